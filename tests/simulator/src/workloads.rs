//! Workloads and user actions: a Deployment with frequent rollouts, StatefulSets, manually bound
//! pods, evictions and node maintenance. In the end everything must be healthy, and then be
//! deleted.

use crate::connection::Connection;
use crate::invariants::EVICTOR;
use crate::machines::{Machines, name};
use crate::recovery::{retry, wait_until};
use crate::sim::Sim;
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;
use steersman_application::client::{ApiError, Client as _, DeleteOptions, Part, Write, WriteOptions};
use steersman_application::fencing::ONE_SERVER;
use steersman_application::snapshot::Snapshot as Cluster;
use steersman_domain::ports::Clock as _;
use steersman_domain::{
    Deployment, Key, Kind, LOCAL_PROVISIONER, Node, NodeLedger, Object, Pod, ReplicaSet, StatefulSet, Stored, Taint,
};
use steersman_driver::virtual_time::SeededRng;

const REPLICAS: i32 = 4;
const DB_REPLICAS: i32 = 2;

/// The StatefulSets with one pod whose fencing is suspended: at times for its default toleration, and always for its volume.
const UNFENCED: [&str; 2] = ["db-plain", "db-local"];

/// The taint for node maintenance.
const MAINTENANCE: &str = "example.com/maintenance";

fn template(app: &str, version: &str, cpu: &str) -> Value {
    let ports = json!([{"containerPort": 8080}]);
    let container = json!({"name": "main", "image": version, "ports": ports, "resources": {"requests": {"cpu": cpu}}});
    let toleration = |key| json!({"key": key, "operator": "Exists", "effect": "NoExecute", "tolerationSeconds": 5});
    let tolerations = json!([toleration("node.kubernetes.io/unreachable"), toleration("node.kubernetes.io/not-ready")]);
    json!({"metadata": {"labels": {"app": app}}, "spec": {"containers": [container], "tolerations": tolerations}})
}

fn manifests() -> [(Kind, Value); 6] {
    let selector = |app: &str| json!({"matchLabels": {"app": app}});
    let named = |name: &str| json!({"name": name, "namespace": "default"});
    let rolling = json!({"type": "RollingUpdate", "rollingUpdate": {"maxSurge": 1, "maxUnavailable": 1}});
    let web = json!({
        "metadata": named("web"),
        "spec": {
            "replicas": REPLICAS, "selector": selector("web"), "strategy": rolling, "template": template("web", "v0", "700m"),
        },
    });
    let db = json!({
        "metadata": named("db"),
        "spec": {
            "replicas": DB_REPLICAS, "serviceName": "db", "selector": selector("db"), "template": template("db", "v0", "500m"),
        },
    });
    let [mut plain, mut local] = UNFENCED.map(|name| {
        let spec = json!({"serviceName": name, "selector": selector(name), "template": template(name, "v0", "1m"), "replicas": 1});
        json!({"metadata": named(name), "spec": spec})
    });
    plain["spec"]["template"]["spec"]["tolerations"] = json!([]);
    let class = json!({"metadata": {"name": "local"}, "provisioner": LOCAL_PROVISIONER, "volumeBindingMode": "WaitForFirstConsumer"});
    let size = json!({"requests": {"storage": "1Gi"}});
    let claim = json!({"storageClassName": "local", "accessModes": ["ReadWriteOnce"], "resources": size});
    local["spec"]["template"]["spec"]["containers"][0]["volumeMounts"] =
        json!([{"name": "data", "mountPath": "/data"}]);
    local["spec"]["volumeClaimTemplates"] = json!([{"metadata": {"name": "data"}, "spec": claim}]);
    let budget = json!({"metadata": named("web"), "spec": {"minAvailable": 2, "selector": selector("web")}});
    // The budget exists before the pods it covers.
    [
        (Kind::StorageClass, class),
        (Kind::PodDisruptionBudget, budget),
        (Kind::Deployment, web),
        (Kind::StatefulSet, db),
        (Kind::StatefulSet, plain),
        (Kind::StatefulSet, local),
    ]
}

fn key(kind: Kind, name: &str) -> Key {
    if kind == Kind::StorageClass { Key::cluster(kind, name) } else { Key::new(kind, "default", name) }
}

/// A user of the cluster.
pub(crate) struct User {
    sim: Arc<Sim>,
    client: Arc<Connection>,
    rng: SeededRng,
    versions: u64,
}

impl User {
    pub(crate) fn new(sim: Arc<Sim>, client: Arc<Connection>, rng: SeededRng) -> Self {
        User { sim, client, rng, versions: 0 }
    }

    /// Creates the workloads and changes them until the end of the run.
    pub(crate) async fn run(mut self) {
        self.create_workloads().await;
        while !self.sim.is_over() && self.keep_pods_without_server().await.is_err() {
            self.sim.clock.sleep(Duration::from_millis(500)).await;
        }
        while !self.sim.is_over() {
            self.sim.clock.sleep(self.rng.duration(Duration::from_secs(3))).await;
            let (label, result) = match self.rng.below(9) {
                0 | 1 => ("a new version", self.roll_out().await),
                2 | 3 => ("an eviction", self.evict().await),
                4 | 5 => ("a pod bound by hand", self.bind().await),
                6 => ("node maintenance", self.maintain().await),
                _ => ("a pod deletion", self.remove("by-hand").await),
            };
            self.sim.trace.record(format_args!("{label}: {:?}", result.err().map(|error| error.to_string())));
        }
    }

    /// Creates all objects as soon as the API accepts them.
    async fn create_workloads(&self) {
        for (kind, manifest) in manifests() {
            let object = Object::from_value(kind, manifest).expect("the manifest is valid");
            while !self.sim.is_over() {
                let created = match self.client.bootstrap().await {
                    Ok(()) => self.client.create(object.clone(), &WriteOptions::default()).await,
                    Err(error) => Err(error),
                };
                if matches!(created, Ok(_) | Err(ApiError::AlreadyExists(_))) {
                    break;
                }
                self.sim.clock.sleep(Duration::from_millis(500)).await;
            }
        }
    }

    /// Asks the cluster to suspend fencing whenever it counts one server.
    async fn keep_pods_without_server(&self) -> Result<Arc<Stored>, ApiError> {
        let stored = self.client.get(&Key::cluster(Kind::Namespace, "kube-system")).await?;
        let mut system = stored.object.clone();
        system.meta_mut().annotations.insert(ONE_SERVER, "true".into());
        self.client.update(system, Part::Main, &WriteOptions::default()).await
    }

    /// Rolls out another version.
    pub(crate) async fn roll_out(&mut self) -> Result<Arc<Stored>, ApiError> {
        self.versions += 1;
        let stored = self.client.get(&key(Kind::Deployment, "web")).await?;
        let mut web: Value = serde_json::from_slice(&stored.json()).expect("stored objects are JSON");
        web["spec"]["template"]["spec"]["containers"][0]["image"] = format!("v{}", self.versions).into();
        let web = Object::from_value(Kind::Deployment, web).expect("the manifest is valid");
        self.client.update(web, Part::Main, &WriteOptions::default()).await
    }

    /// Returns a pod with this name prefix, as last observed.
    fn any_pod(&self, prefix: &str) -> Option<Key> {
        let cluster = self.sim.oracle().cluster();
        let pods = cluster.in_namespace::<Pod>("default").filter(|pod| pod.metadata.name.starts_with(prefix));
        let names: Vec<_> = pods.map(|pod| pod.metadata.name.clone()).collect();
        names.get(self.rng.below(names.len())).map(|name| key(Kind::Pod, name))
    }

    async fn evict(&self) -> Result<Arc<Stored>, ApiError> {
        let Some(pod) = self.any_pod("web-") else { return Err(ApiError::BadRequest("there is no pod".into())) };
        let options = WriteOptions { user: EVICTOR.into(), ..WriteOptions::default() };
        let mut results = self.client.write(vec![Write::Evict(pod, DeleteOptions::default())], &options).await;
        results.pop().unwrap_or_else(|| Err(ApiError::BadRequest("no response".into())))
    }

    /// Creates a pod on a fixed node, bypassing the scheduler.
    async fn bind(&self) -> Result<Arc<Stored>, ApiError> {
        let addresses: Vec<_> = Machines::addresses().collect();
        let node = name(addresses[self.rng.below(addresses.len())]);
        let mut pod = template("by-hand", "v0", "900m");
        pod["metadata"]["name"] = format!("by-hand-{}", self.rng.below(1_000_000)).into();
        pod["metadata"]["namespace"] = "default".into();
        pod["spec"]["nodeName"] = node.into();
        let pod = Object::from_value(Kind::Pod, pod).expect("the manifest is valid");
        self.client.create(pod, &WriteOptions::default()).await
    }

    /// Starts or ends the maintenance of a node.
    async fn maintain(&self) -> Result<Arc<Stored>, ApiError> {
        let addresses: Vec<_> = Machines::addresses().collect();
        let node = name(addresses[self.rng.below(addresses.len())]);
        self.taint(&node, |is_maintained| !is_maintained).await
    }

    /// Sets or removes the maintenance taint, depending on its current state.
    async fn taint(&self, node: &str, wanted: impl Fn(bool) -> bool) -> Result<Arc<Stored>, ApiError> {
        let stored = self.client.get(&Key::new(Kind::Node, "", node)).await?;
        let Some(node) = stored.typed::<Node>() else { return Ok(stored) };
        let mut node = Node::clone(node);
        let is_maintained = node.spec.taints.iter().any(|taint| taint.key == MAINTENANCE);
        match wanted(is_maintained) {
            wanted if wanted == is_maintained => return Ok(stored),
            true => {
                let key = MAINTENANCE.into();
                let effect = "NoExecute".into();
                node.spec.taints.push(Taint { key, effect, ..Taint::default() });
            }
            false => node.spec.taints.retain(|taint| taint.key != MAINTENANCE),
        }
        self.client.update(Object::Node(Arc::new(node)), Part::Main, &WriteOptions::default()).await
    }

    async fn remove(&self, prefix: &str) -> Result<Arc<Stored>, ApiError> {
        let Some(pod) = self.any_pod(prefix) else { return Err(ApiError::BadRequest("there is no pod".into())) };
        self.client.delete(&pod, &DeleteOptions::default()).await
    }

    /// Without failures, all workloads must reach their desired state and then be deleted
    /// completely.
    pub(crate) async fn check_recovery(mut self) {
        self.reset().await;
        self.versions += 1000;
        let sim = self.sim.clone();
        retry(&sim, async || self.roll_out().await.map(drop)).await;
        let version = format!("v{}", self.versions);
        wait_until(&self.sim, "everything serves", |cluster| is_healthy(cluster, &version)).await;
        for (kind, manifest) in manifests().into_iter().rev() {
            let name = manifest["metadata"]["name"].as_str().expect("the manifest has a name");
            retry(&self.sim, async || match self.client.delete(&key(kind, name), &DeleteOptions::default()).await {
                Ok(_) | Err(ApiError::NotFound(_)) => Ok(()),
                Err(error) => Err(error),
            })
            .await;
        }
        wait_until(&self.sim, "nothing is left", |cluster| {
            let nothing = |ledger: &Arc<NodeLedger>| ledger.allocated.pods == 0 && ledger.allocated.cpu_milli == 0;
            let objects = cluster.all::<Pod>().count() + cluster.all::<ReplicaSet>().count();
            objects == 0 && cluster.all::<NodeLedger>().all(nothing)
        })
        .await;
    }

    /// Creates what could not be created during the failures, deletes the manually bound pod and
    /// ends node maintenance.
    async fn reset(&self) {
        for (kind, manifest) in manifests() {
            let object = Object::from_value(kind, manifest).expect("the manifest is valid");
            retry(&self.sim, async || {
                self.client.bootstrap().await?;
                match self.client.create(object.clone(), &WriteOptions::default()).await {
                    Ok(_) | Err(ApiError::AlreadyExists(_)) => Ok(()),
                    Err(error) => Err(error),
                }
            })
            .await;
        }
        for node in Machines::addresses().map(name) {
            retry(&self.sim, async || match self.taint(&node, |_| false).await {
                Ok(_) | Err(ApiError::NotFound(_)) => Ok(()),
                Err(error) => Err(error),
            })
            .await;
        }
        while self.any_pod("by-hand").is_some() && self.sim.oracle().violations.is_empty() {
            // Some pods are already terminating.
            retry(&self.sim, async || match self.remove("by-hand").await {
                Ok(_) | Err(ApiError::NotFound(_) | ApiError::BadRequest(_)) => Ok(()),
                Err(error) => Err(error),
            })
            .await;
            self.sim.clock.sleep(Duration::from_secs(1)).await;
        }
    }
}

/// Returns whether all nodes are ready, and all workloads run this version.
fn is_healthy(cluster: &Cluster, version: &str) -> bool {
    let nodes = cluster.all::<Node>().filter(|node| node.is_ready()).count();
    let pods = |app: &str| {
        let app = app.to_owned();
        cluster.in_namespace::<Pod>("default").filter(move |pod| pod.metadata.name.starts_with(app.as_str()))
    };
    let new = |pod: &Arc<Pod>| pod.spec.containers.iter().all(|container| container.image == version);
    let ready = |pod: &Arc<Pod>| pod.is_active() && pod.is_ready();
    let web = cluster.get::<Deployment>("default", "web").is_some_and(|web| {
        let status = &web.status;
        status.observed_generation == web.metadata.generation && status.available_replicas == REPLICAS
    });
    let db = cluster.get::<StatefulSet>("default", "db").is_some_and(|db| db.status.ready_replicas == DB_REPLICAS);
    let counts = (pods("web-").count(), pods("db-").count());
    nodes == Machines::addresses().count()
        && (web, db, counts) == (true, true, (REPLICAS as usize, DB_REPLICAS as usize + UNFENCED.len()))
        && pods("web-").all(|pod| new(pod) && ready(pod))
        && pods("db-").all(ready)
}
