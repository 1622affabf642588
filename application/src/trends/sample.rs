//! A point-in-time sample of a cluster's workloads and their resource usage.

use crate::releases::WRITTEN_BY;
use crate::rollout;
use std::collections::BTreeMap;
use steersman_domain::usage::NodeUsage;
use steersman_domain::{Kind, Map, Object, ObjectMeta, Pod, Str, Time, Uid};

/// The kinds that a sample is built from, in addition to node Leases.
pub const KINDS: [Kind; 7] =
    [Kind::Pod, Kind::ReplicaSet, Kind::Job, Kind::Deployment, Kind::StatefulSet, Kind::DaemonSet, Kind::Service];

/// Maximum stored length of a revision or release name, in characters. Both come from annotations that tenants can
/// write.
const MAX_LABEL: usize = 80;
/// Maximum length of a `KIND/NAME`. An owner reference can contain arbitrary text.
const MAX_NAME: usize = 320;

/// The current state of one workload.
#[derive(Debug, Default)]
pub(super) struct WorkloadSample<'a> {
    pub(super) pods: u32,
    pub(super) cpu_nano_cores: u64,
    pub(super) memory_bytes: u64,
    /// Each pod's total restart count.
    pub(super) restarts: Vec<(&'a Uid, u32)>,
    /// The pod template's labels or, if there is no template, the labels of one of the pods.
    pub(super) labels: Option<&'a Map<Str>>,
    pub(super) created: Option<Time>,
    /// An identifier that changes with each rollout. Empty for kinds without rollouts.
    pub(super) revision: String,
    pub(super) release: String,
}

/// A namespace's workloads, keyed by `KIND/NAME`, and its Service selectors.
#[derive(Debug, Default)]
pub(super) struct NamespaceSample<'a> {
    pub(super) workloads: BTreeMap<String, WorkloadSample<'a>>,
    pub(super) selectors: BTreeMap<&'a str, &'a Map<Str>>,
}

/// A sample of every workload in the cluster, grouped by namespace.
#[derive(Debug, Default)]
pub struct ClusterSample<'a>(pub(super) BTreeMap<&'a str, NamespaceSample<'a>>);

/// Returns a pod's workload as `KIND/NAME`. `managers` contains the ReplicaSets and Jobs.
fn workload_of(pod: &Pod, managers: &BTreeMap<&Uid, &ObjectMeta>) -> String {
    let Some(owner) = pod.metadata.controller().filter(|owner| owner.kind != "Node") else {
        return format!("Pod/{}", pod.metadata.name);
    };
    let manager = managers.get(&owner.uid).filter(|meta| meta.namespace == pod.metadata.namespace);
    let top = manager.and_then(|meta| meta.controller()).unwrap_or(owner);
    format!("{}/{}", top.kind, top.name)
}

/// Returns whether a pod's ReplicaSet or Job has been deleted, which leaves its workload unknown. The garbage collector
/// only starts deleting the pod a moment later.
fn has_lost_manager(pod: &Pod, managers: &BTreeMap<&Uid, &ObjectMeta>) -> bool {
    let Some(owner) = pod.metadata.controller() else { return false };
    let has_manager =
        owner.key(&pod.metadata.namespace).is_some_and(|key| matches!(key.kind, Kind::ReplicaSet | Kind::Job));
    has_manager && !managers.contains_key(&owner.uid)
}

/// Returns the FNV-1a hash of some bytes. It is stored, so it must be the same in every release.
fn fingerprint(bytes: &[u8]) -> String {
    let hash = bytes.iter().fold(0x811c_9dc5_u32, |hash, byte| (hash ^ u32::from(*byte)).wrapping_mul(0x0100_0193));
    format!("{hash:08x}")
}

impl<'a> ClusterSample<'a> {
    /// Builds a sample from the objects of [`KINDS`] and the usage that the nodes report.
    pub fn of(objects: &[&'a Object], usages: &[NodeUsage]) -> Self {
        let used: BTreeMap<&Uid, _> =
            usages.iter().flat_map(|node| &node.pods).map(|pod| (&pod.uid, pod.sum())).collect();
        let managers = objects.iter().filter(|object| matches!(object, Object::ReplicaSet(_) | Object::Job(_)));
        let managers: BTreeMap<_, _> = managers.map(|object| (&object.meta().uid, object.meta())).collect();
        let mut sample = ClusterSample::default();
        for &object in objects {
            let meta = object.meta();
            match object {
                Object::Pod(pod) if has_lost_manager(pod, &managers) => {}
                Object::Pod(pod) if !pod.is_terminal() && !pod.spec.node_name.is_empty() => {
                    let workload = workload_of(pod, &managers);
                    if workload.len() <= MAX_NAME {
                        let (cpu, memory) = used.get(&meta.uid).copied().unwrap_or_default();
                        sample.workload(meta, workload).add_pod(pod, cpu, memory);
                    }
                }
                Object::Deployment(deployment) => {
                    let revision = meta.annotations.get(rollout::REVISION).map_or("", |revision| revision.as_str());
                    sample.add_template("Deployment", meta, &deployment.spec.template.metadata.labels, revision);
                }
                Object::StatefulSet(set) => {
                    let hash = set.status.update_revision.rsplit('-').next().unwrap_or_default();
                    sample.add_template("StatefulSet", meta, &set.spec.template.metadata.labels, hash);
                }
                Object::DaemonSet(set) => {
                    // A DaemonSet does not record its current revision, so hash the template instead.
                    let hash = fingerprint(&serde_json::to_vec(&set.spec.template).unwrap_or_default());
                    sample.add_template("DaemonSet", meta, &set.spec.template.metadata.labels, &hash);
                }
                Object::Service(service) if !service.spec.selector.is_empty() => {
                    let namespace_sample = sample.0.entry(meta.namespace.as_str()).or_default();
                    namespace_sample.selectors.insert(meta.name.as_str(), &service.spec.selector);
                }
                _ => {}
            }
        }
        sample
    }

    fn workload(&mut self, meta: &'a ObjectMeta, name: String) -> &mut WorkloadSample<'a> {
        self.0.entry(meta.namespace.as_str()).or_default().workloads.entry(name).or_default()
    }

    fn add_template(&mut self, kind: &str, meta: &'a ObjectMeta, labels: &'a Map<Str>, revision: &str) {
        let workload = self.workload(meta, format!("{kind}/{}", meta.name));
        let release = meta.annotations.get(WRITTEN_BY).and_then(|mark| mark.split('/').next());
        workload.labels = Some(labels);
        workload.created = meta.creation_timestamp;
        workload.revision = revision.chars().take(MAX_LABEL).collect();
        workload.release = release.unwrap_or_default().chars().take(MAX_LABEL).collect();
    }
}

impl<'a> WorkloadSample<'a> {
    fn add_pod(&mut self, pod: &'a Pod, cpu_nano_cores: u64, memory_bytes: u64) {
        let statuses = pod.status.init_container_statuses.iter().chain(&pod.status.container_statuses);
        let restarts = statuses.map(|status| status.restart_count.0.unsigned_abs()).fold(0, u32::saturating_add);
        self.pods += 1;
        self.cpu_nano_cores = self.cpu_nano_cores.saturating_add(cpu_nano_cores);
        self.memory_bytes = self.memory_bytes.saturating_add(memory_bytes);
        self.restarts.push((&pod.metadata.uid, restarts));
        self.labels.get_or_insert(&pod.metadata.labels);
    }
}
