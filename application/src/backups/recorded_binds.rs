//! The record of a Compose project's bind mounts, which lets backups find them after the project's pods are gone.
//!
//! Backups read host paths with the node's privileges, so the record lists only paths that an admitted pod has mounted.
//! It is stored on the Namespace, because anyone who can edit that object can also turn off its Pod Security.

use super::binds::written_by;
use super::contents::objection;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::sync::Arc;
use steersman_domain::compose::{ONE_OFF, PROJECT_LABEL, SERVICE_LABEL};
use steersman_domain::{Job, ObjectMeta, Pod, Str, Uid};

/// On a namespace: a JSON list of the bind mounts that its Compose services last wrote to. The server maintains it, so
/// that backups still include these paths after `compose down`. Remove it to stop backing up the bind mounts of removed
/// services.
pub const BIND_MOUNTS: &str = "steersman.io/bind-mounts";

/// A writable bind mount of a Compose service.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct RecordedBind {
    pub(super) project: Str,
    service: Str,
    pub(super) node: Str,
    pub(super) path: String,
}

/// Returns the bind mounts that are recorded on a namespace.
pub(super) fn read(namespace: &ObjectMeta) -> BTreeSet<RecordedBind> {
    namespace.annotations.get(BIND_MOUNTS).and_then(|json| serde_json::from_str(json).ok()).unwrap_or_default()
}

/// Updates a namespace's record from the pods and Jobs in it. A service without a scheduled pod keeps its entries.
pub fn update(namespace: &mut ObjectMeta, pods: &[Arc<Pod>], jobs: &[Arc<Job>]) {
    let mut record = read(namespace);
    let mut current = Vec::new();
    let regular = jobs.iter().filter(|job| !job.metadata.annotations.contains_key(ONE_OFF));
    let regular_jobs: BTreeSet<&Uid> = regular.map(|job| &job.metadata.uid).collect();
    for pod in pods.iter().filter(|pod| !pod.spec.node_name.is_empty() && !is_one_off(pod, &regular_jobs)) {
        let labels = &pod.metadata.labels;
        let (Some(project), Some(service)) = (labels.get(PROJECT_LABEL), labels.get(SERVICE_LABEL)) else { continue };
        record.retain(|bind| bind.project != *project || bind.service != *service);
        for mount in written_by(&pod.spec) {
            if !mount.is_nfs && objection(pod, &mount, "").is_none() {
                let node = pod.spec.node_name.clone();
                current.push(RecordedBind {
                    project: project.clone(),
                    service: service.clone(),
                    node,
                    path: mount.path,
                });
            }
        }
    }
    record.extend(current);
    if record.is_empty() {
        namespace.annotations.remove(BIND_MOUNTS);
    } else {
        namespace.annotations.insert(BIND_MOUNTS, serde_json::json!(record).to_string().into());
    }
}

/// Returns whether a pod may belong to a `compose run`, whose extra mounts are not the project's data.
fn is_one_off(pod: &Pod, regular_jobs: &BTreeSet<&Uid>) -> bool {
    pod.metadata.controller().is_some_and(|owner| owner.kind == "Job" && !regular_jobs.contains(&owner.uid))
}
