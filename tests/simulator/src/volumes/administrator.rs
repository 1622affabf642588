//! The databases, and the user who moves them, drains their nodes and promotes their standbys.

use super::databases::CLAIMS;
use crate::connection::Connection;
use crate::machines::{COUNT, FIRST_ADDRESS, Machines, name};
use crate::recovery::{retry, wait_until};
use crate::sim::Sim;
use serde_json::json;
use std::sync::Arc;
use std::time::Duration;
use steersman_application::client::{ApiError, Client as _, DeleteOptions, Part, WriteOptions};
use steersman_application::snapshot::Snapshot as Cluster;
use steersman_domain::ports::Clock as _;
use steersman_domain::volume_copies::{Copies, MOVE_TO, PROMOTE, Stage};
use steersman_domain::{Key, Kind, LOCAL_PROVISIONER, Node, Object, PersistentVolume, Pod, Resource as _};
use steersman_driver::virtual_time::SeededRng;

/// A database, with the parameters of its StorageClass.
pub(crate) struct Settings {
    pub(crate) name: &'static str,
    pub(crate) standby: &'static str,
    pub(crate) on_node_loss: &'static str,
}

const DATABASES: [Settings; 3] = [
    Settings { name: "automatic", standby: "5s", on_node_loss: "promote" },
    Settings { name: "manual", standby: "10s", on_node_loss: "wait" },
    Settings { name: "single", standby: "off", on_node_loss: "wait" },
];

impl Settings {
    pub(crate) fn storage_class(&self) -> Object {
        let class = json!({
            "metadata": {"name": self.name},
            "provisioner": LOCAL_PROVISIONER,
            "volumeBindingMode": "WaitForFirstConsumer",
            "parameters": {"standby": self.standby, "onNodeLoss": self.on_node_loss},
        });
        Object::from_value(Kind::StorageClass, class).expect("the manifest is valid")
    }

    pub(crate) fn stateful_set(&self, namespace: &str, claims: &[&str]) -> Object {
        let size = json!({"requests": {"storage": "1Gi"}});
        let spec = json!({"storageClassName": self.name, "accessModes": ["ReadWriteOnce"], "resources": size});
        let mounts: Vec<_> =
            claims.iter().map(|claim| json!({"name": claim, "mountPath": format!("/{claim}")})).collect();
        let claims: Vec<_> = claims.iter().map(|claim| json!({"metadata": {"name": claim}, "spec": spec})).collect();
        let toleration = json!({
            "key": "node.kubernetes.io/unreachable", "operator": "Exists", "effect": "NoExecute", "tolerationSeconds": 8,
        });
        let pod = json!({
            "containers": [{"name": "main", "image": "database", "volumeMounts": mounts}],
            "tolerations": [toleration],
            "terminationGracePeriodSeconds": 2,
        });
        let set = json!({
            "metadata": {"name": self.name, "namespace": namespace},
            "spec": {
                "replicas": 1,
                "serviceName": self.name,
                "selector": {"matchLabels": {"app": self.name}},
                "template": {"metadata": {"labels": {"app": self.name}}, "spec": pod},
                "volumeClaimTemplates": claims,
            },
        });
        Object::from_value(Kind::StatefulSet, set).expect("the manifest is valid")
    }
}

/// The administrator of the databases.
pub(crate) struct Administrator {
    sim: Arc<Sim>,
    client: Arc<Connection>,
    rng: SeededRng,
}

impl Administrator {
    pub(crate) fn new(sim: Arc<Sim>, client: Arc<Connection>, rng: SeededRng) -> Self {
        Administrator { sim, client, rng }
    }

    /// Creates the databases, and waits for them and their standbys.
    pub(crate) async fn create_databases(&self) {
        retry(&self.sim, async || self.client.bootstrap().await).await;
        for object in
            DATABASES.iter().flat_map(|database| [database.storage_class(), database.stateful_set("default", &CLAIMS)])
        {
            retry(&self.sim, async || match self.client.create(object.clone(), &WriteOptions::default()).await {
                Ok(_) | Err(ApiError::AlreadyExists(_)) => Ok(()),
                Err(error) => Err(error),
            })
            .await;
        }
        wait_until(&self.sim, "the databases have started", is_healthy).await;
    }

    /// Makes requests until the end of the run.
    pub(crate) async fn run(self) {
        while !self.sim.is_over() {
            let cluster = self.sim.oracle().cluster();
            let node = name(FIRST_ADDRESS + self.rng.below(COUNT));
            let all: Vec<_> = cluster.all::<PersistentVolume>().collect();
            let (label, result) = match self.rng.below(10) {
                0..=2 => ("a move", self.annotate_one(&all, MOVE_TO, Some(&node)).await),
                3 => ("a cancelled move", self.cancel_move(&cluster).await),
                4 => ("a drain", self.drain(&cluster, &node).await),
                5 | 6 => ("the end of all drains", self.uncordon_all().await),
                _ => ("a promotion", self.promote(&cluster).await),
            };
            self.sim.trace.record(format_args!("{label}: {:?}", result.err().map(|error| error.to_string())));
            self.sim.clock.sleep(self.rng.duration(Duration::from_secs(4))).await;
        }
    }

    /// Sets or removes an annotation of one of these volumes.
    async fn annotate_one(
        &self,
        volumes: &[&Arc<PersistentVolume>],
        annotation: &'static str,
        value: Option<&str>,
    ) -> Result<(), ApiError> {
        let Some(volume) = volumes.get(self.rng.below(volumes.len())) else {
            return Err(ApiError::BadRequest("there is no such volume".into()));
        };
        let mut changed = self.client.get(&volume.key()).await?.object.clone();
        if let Some(value) = value {
            changed.meta_mut().annotations.insert(annotation, value.into());
        } else {
            changed.meta_mut().annotations.remove(annotation);
        }
        self.client.update(changed, Part::Main, &WriteOptions::default()).await.map(drop)
    }

    async fn cancel_move(&self, cluster: &Cluster) -> Result<(), ApiError> {
        let moving: Vec<_> = cluster
            .all::<PersistentVolume>()
            .filter(|volume| volume.metadata.annotations.contains_key(MOVE_TO))
            .collect();
        self.annotate_one(&moving, MOVE_TO, None).await
    }

    async fn promote(&self, cluster: &Cluster) -> Result<(), ApiError> {
        let lost: Vec<_> = cluster.all::<PersistentVolume>().filter(|volume| is_lost(cluster, volume)).collect();
        self.annotate_one(&lost, PROMOTE, Some("true")).await
    }

    async fn drain(&self, cluster: &Cluster, node: &str) -> Result<(), ApiError> {
        self.cordon(node, true).await?;
        let pods: Vec<Key> = cluster.pods_on(node).map(|pod| pod.key()).collect();
        for pod in pods {
            self.client.delete(&pod, &DeleteOptions::default()).await?;
        }
        Ok(())
    }

    async fn uncordon_all(&self) -> Result<(), ApiError> {
        for address in Machines::addresses() {
            self.cordon(&name(address), false).await?;
        }
        Ok(())
    }

    async fn cordon(&self, node: &str, is_cordoned: bool) -> Result<(), ApiError> {
        let stored = self.client.get(&Key::cluster(Kind::Node, node)).await?;
        let Some(node) = stored.typed::<Node>().filter(|node| node.spec.unschedulable != is_cordoned) else {
            return Ok(());
        };
        let mut node = Node::clone(node);
        node.spec.unschedulable = is_cordoned;
        self.client.update(Object::Node(Arc::new(node)), Part::Main, &WriteOptions::default()).await.map(drop)
    }

    /// Without failures, all requests must end, and all databases must run with their standbys.
    pub(crate) async fn check_recovery(self) {
        retry(&self.sim, async || self.uncordon_all().await).await;
        wait_until(&self.sim, "the databases have settled", is_healthy).await;
    }
}

fn is_lost(cluster: &Cluster, volume: &PersistentVolume) -> bool {
    volume.made_by().and_then(|node| cluster.get::<Node>("", node)).is_some_and(|node| !node.is_ready())
}

/// Returns whether a volume has no request, no cleanup, and a working standby if it should have one.
fn is_settled(volume: &PersistentVolume) -> bool {
    let copies = Copies::of(volume).unwrap_or_default();
    let class = &volume.spec.storage_class_name;
    let wants_standby = DATABASES.iter().any(|database| *class == database.name && database.standby != "off");
    let has_request = [MOVE_TO, PROMOTE].iter().any(|request| volume.metadata.annotations.contains_key(request));
    !has_request
        && copies.stage == Stage::Settled
        && copies.leftovers.is_empty()
        && copies.failure().is_none()
        && copies.taken_at().is_some() == wants_standby
}

fn is_healthy(cluster: &Cluster) -> bool {
    cluster.all::<Node>().filter(|node| node.is_ready()).count() == COUNT
        && cluster.all::<Pod>().filter(|pod| pod.is_active() && pod.is_ready()).count() == DATABASES.len()
        && cluster.all::<PersistentVolume>().all(|volume| is_settled(volume))
}
