//! Decisions about a state, taken by Steersman's own controllers and scheduler. The state becomes a
//! simulated cluster in virtual time, which runs until nothing changes. The result is converted
//! back. This takes milliseconds and depends only on the state.
//!
//! | kclone | in the cluster | decided by |
//! |---|---|---|
//! | a deployment | a ReplicaSet, which adopts all pods that it selects | the ReplicaSet controller |
//! | a pending pod | a pod without a node | the scheduler, with [`super::score`] |
//! | a service | a Service with the same address | the endpoints controller |
//!
//! kclone accepts any text as a name or label, so object names are positions in the state, and
//! labels are numbers.

use super::labels::Labels;
use super::score::{self, MEGABYTE};
use super::state::{Deployment, Phase, Pod, Service, Size, State, Template};
use anyhow::Context as _;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::time::Duration;
use steersman_core::Snapshot;
use steersman_core::domain::{EndpointSlice, Node, ReplicaSet, Resource, Resources};
use steersman_core::simulation::{Order, SimulatedCluster, SimulatedNode, Simulation, SimulationBuilder};
use steersman_domain::meta::condition;
use steersman_domain::object;

/// Time without writes, by the cluster's clock, after which the cluster has converged.
const QUIET_PERIOD: Duration = Duration::from_secs(3);
/// Timeout for the cluster to converge, by its clock.
const CONVERGE_TIMEOUT: Duration = Duration::from_secs(3600);
/// Interval of lease renewals. No node fails here, and each renewal costs time.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(1200);
/// Pod capacity of a node: kclone has no limit.
const MAX_PODS: i64 = 1_000_000;
/// The label of all pods. An empty selector becomes this label, since it selects all pods in
/// kclone.
const COMMON_LABEL: &str = "kclone";
/// The annotation that orders deletions by a ReplicaSet: the lowest cost first.
const DELETION_COST: &str = "controller.kubernetes.io/pod-deletion-cost";

/// Maps label texts to numbers, which are valid labels.
#[derive(Debug, Default)]
struct Interner(BTreeMap<String, usize>);

impl Interner {
    fn number(&mut self, text: &str) -> usize {
        let next = self.0.len();
        *self.0.entry(text.to_owned()).or_insert(next)
    }

    fn labels(&mut self, labels: &Labels) -> Value {
        let mut map = serde_json::Map::from_iter([(COMMON_LABEL.to_owned(), "".into())]);
        for (key, value) in labels.iter() {
            map.insert(format!("k{}", self.number(key)), format!("v{}", self.number(value)).into());
        }
        map.into()
    }
}

fn pod_name(uid: u64) -> String {
    // Pending pods are scheduled in the order of their names.
    format!("pod-{uid:020}")
}

fn pod_uid(name: &str) -> Option<u64> {
    name.strip_prefix("pod-").filter(|digits| digits.len() == 20)?.parse().ok()
}

fn resources(size: Size) -> Resources {
    let cpu_milli = i64::from(size.cpu) * 1000;
    let memory_bytes = i64::from(size.mem) * MEGABYTE;
    Resources { cpu_milli, memory_bytes, pods: MAX_PODS, ..Resources::default() }
}

fn spec(request: Size) -> Value {
    let requests = json!({"cpu": request.cpu.to_string(), "memory": format!("{}Mi", request.mem)});
    json!({"containers": [{"name": "main", "image": "kclone", "resources": {"requests": requests}}]})
}

async fn create<T: Resource + DeserializeOwned>(cluster: &SimulatedCluster, object: Value) -> anyhow::Result<()> {
    cluster.create::<T>(object::from_value(&object)?).await?;
    Ok(())
}

/// Creates a pod of the state, on a node if one is given.
async fn create_pod(cluster: &SimulatedCluster, pod: &Pod, labels: Value, node: Option<&str>) -> anyhow::Result<()> {
    // The newest pods have the lowest deletion cost.
    let cost = i32::MAX - i32::try_from(pod.uid % u64::from(i32::MAX.unsigned_abs())).unwrap_or_default();
    let metadata =
        json!({"name": pod_name(pod.uid), "labels": labels, "annotations": {DELETION_COST: cost.to_string()}});
    let mut spec = spec(pod.template.request);
    if let Some(node) = node {
        spec["nodeName"] = node.into();
    }
    create::<steersman_core::domain::Pod>(cluster, json!({"metadata": metadata, "spec": spec})).await
}

fn builder() -> SimulationBuilder {
    let builder = Simulation::builder().order(Order::Arrival).heartbeat(HEARTBEAT_INTERVAL).start_delay(Duration::ZERO);
    // Only the explicitly created nodes.
    builder.nodes(0, Resources::default()).untraced()
}

/// Runs a cluster without a scheduler until it is prepared, then returns the objects once it has
/// converged.
fn run_until_converged(
    builder: SimulationBuilder,
    prepare: impl AsyncFnOnce(&SimulatedCluster) -> anyhow::Result<()> + Send,
) -> anyhow::Result<Snapshot> {
    let mut simulation = builder.start()?;
    simulation.run(async |cluster| {
        cluster.kill_scheduler();
        prepare(cluster).await?;
        cluster.wait_until_idle(QUIET_PERIOD, CONVERGE_TIMEOUT).await?;
        Ok(cluster.snapshot())
    })?
}

/// Creates and deletes pods until every deployment has its replicas. New pods are pending.
///
/// # Errors
/// When the cluster rejects an object or does not converge.
pub(super) fn reconcile(state: &mut State) -> anyhow::Result<()> {
    // One at a time: with overlapping selectors, pods of one deployment count for the next.
    for deployment in &state.deployments.clone() {
        let replicas = replicas(deployment, &state.pods).with_context(|| format!("deployment {}", deployment.name))?;
        state.pods.retain(|pod| !replicas.surplus.contains(&pod.uid));
        for number in 1..=replicas.missing {
            state.add_pod(format!("{}-{}", deployment.name, replicas.count + number), deployment.template.clone());
        }
    }
    Ok(())
}

/// The difference between the current and the desired pods of a deployment.
#[derive(Debug, PartialEq, Eq)]
struct ReplicaDiff {
    /// Current number of pods.
    count: usize,
    missing: usize,
    surplus: Vec<u64>,
}

fn replicas(deployment: &Deployment, pods: &[Pod]) -> anyhow::Result<ReplicaDiff> {
    let mut interner = Interner::default();
    let active: Vec<(&Pod, Value)> =
        pods.iter().filter(|pod| pod.is_active()).map(|pod| (pod, interner.labels(&pod.template.labels))).collect();
    let selector = interner.labels(&deployment.selector);
    let template = json!({"metadata": {"labels": selector}, "spec": spec(deployment.template.request)});
    let spec = json!({"replicas": deployment.replicas, "selector": {"matchLabels": selector}, "template": template});
    let snapshot = run_until_converged(builder(), async |cluster| {
        for (pod, labels) in &active {
            // Without nodes all pods rank equal, so the newest surplus pods are deleted.
            create_pod(cluster, pod, labels.clone(), None).await?;
        }
        create::<ReplicaSet>(cluster, json!({"metadata": {"name": "deployment"}, "spec": spec})).await
    })?;
    let remaining: Vec<&str> =
        snapshot.all::<steersman_core::domain::Pod>().map(|pod| pod.metadata.name.as_str()).collect();
    let surviving: Vec<u64> = remaining.iter().filter_map(|name| pod_uid(name)).collect();
    let surplus: Vec<u64> =
        active.iter().map(|(pod, _)| pod.uid).filter(|uid| surviving.binary_search(uid).is_err()).collect();
    let set = snapshot.get::<ReplicaSet>("default", "deployment").context("the ReplicaSet no longer exists")?;
    let missing = remaining.len() - surviving.len();
    let owned = usize::try_from(set.status.replicas.0)?;
    Ok(ReplicaDiff { count: owned + surplus.len() - missing, missing, surplus })
}

/// Schedules the pending pods that fit.
///
/// # Errors
/// As [`reconcile`].
pub(super) fn schedule(state: &mut State) -> anyhow::Result<()> {
    if state.pods.iter().all(|pod| pod.phase != Phase::Pending) {
        return Ok(());
    }
    let node_name = |at: usize| format!("node-{at:010}");
    let mut builder = builder().scheduling(score::scheduling()?);
    for (node, at) in state.nodes.iter().zip(0..) {
        // The requests of placed pods reduce the free capacity.
        let reserved = state.used(&node.name).min(node.capacity);
        let machine = SimulatedNode::new(&node_name(at), resources(node.capacity));
        builder = builder.machine(machine.reserved(Resources { pods: 0, ..resources(reserved) }));
    }
    let cordoned = state.nodes.iter().zip(0..).filter(|(node, _)| !node.ready || !node.taints.is_empty());
    let cordoned: Vec<String> = cordoned.map(|(_, at)| node_name(at)).collect();
    let snapshot = run_until_converged(builder, async |cluster| {
        for name in &cordoned {
            cluster.edit::<Node>("", name, |node| node.spec.unschedulable = true).await?;
        }
        for pod in state.pods.iter().filter(|pod| pod.phase == Phase::Pending) {
            create_pod(cluster, pod, json!({}), None).await?;
        }
        cluster.start_scheduler();
        Ok(())
    })?;
    let names: Vec<String> = state.nodes.iter().map(|node| node.name.clone()).collect();
    for pod in state.pods.iter_mut().filter(|pod| pod.phase == Phase::Pending) {
        let object = snapshot.get::<steersman_core::domain::Pod>("default", &pod_name(pod.uid));
        let object = object.with_context(|| format!("{} is gone", pod.id()))?;
        let at = object.spec.node_name.strip_prefix("node-").and_then(|digits| digits.parse::<usize>().ok());
        match at.and_then(|at| names.get(at)) {
            Some(name) => {
                (pod.phase, pod.node) = (Phase::Running, Some(name.clone()));
                (pod.message, pod.start_time) = (String::new(), super::now());
            }
            None => {
                let scheduled = condition(&object.status.conditions, "PodScheduled");
                pod.message = scheduled.map(|condition| condition.message.to_string()).unwrap_or_default();
            }
        }
    }
    Ok(())
}

/// Returns the UIDs of the pods behind each service, in order of creation.
///
/// # Errors
/// As [`reconcile`].
pub(super) fn endpoints(services: &[Service], pods: &[Pod]) -> anyhow::Result<Vec<Vec<u64>>> {
    if services.is_empty() {
        return Ok(Vec::new());
    }
    let mut interner = Interner::default();
    // The node of a pod does not matter here, only that it runs.
    let small = |pod: &Pod| {
        let template = Template { request: Size::default(), ..pod.template.clone() };
        Pod { template, ..pod.clone() }
    };
    let running = pods.iter().filter(|pod| pod.phase == Phase::Running).map(small);
    let running: Vec<(Pod, Value)> = running
        .map(|pod| {
            let labels = interner.labels(&pod.template.labels);
            (pod, labels)
        })
        .collect();
    let objects = services.iter().zip(0..).map(|(service, at)| {
        let port = json!({"port": service.port, "targetPort": service.target_port});
        let selector = interner.labels(&service.selector);
        let spec = json!({"clusterIP": service.vip, "selector": selector, "ports": [port]});
        json!({"metadata": {"name": format!("service-{at}")}, "spec": spec})
    });
    let objects: Vec<Value> = objects.collect();
    let snapshot = run_until_converged(builder().node("all", resources(Size { cpu: 1, mem: 1 })), async |cluster| {
        for (pod, labels) in &running {
            create_pod(cluster, pod, labels.clone(), Some("all")).await?;
        }
        for object in objects {
            create::<steersman_core::domain::Service>(cluster, object).await?;
        }
        Ok(())
    })?;
    let mut found = vec![Vec::new(); services.len()];
    for slice in snapshot.all::<EndpointSlice>() {
        let service = slice.metadata.labels.get("kubernetes.io/service-name");
        let at = service.and_then(|name| name.strip_prefix("service-")?.parse::<usize>().ok());
        let Some(uids) = at.and_then(|at| found.get_mut(at)) else { continue };
        let ready = slice.endpoints.iter().filter(|endpoint| endpoint.conditions.ready != Some(false));
        uids.extend(ready.filter_map(|endpoint| pod_uid(&endpoint.target_ref.as_ref()?.name)));
    }
    found.iter_mut().for_each(|uids: &mut Vec<u64>| uids.sort_unstable());
    Ok(found)
}
