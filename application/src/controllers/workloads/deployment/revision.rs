//! Deployment revisions: names and annotations of ReplicaSets, as used by `kubectl rollout history`
//! and `undo`.

use super::Rollout;
use super::conditions::{self, CREATE_ERROR, NEW_SET_CREATED, NEW_SET_FOUND, PROGRESSING};
use super::sets::Set;
use crate::controllers::ownership::controller_reference;
use crate::controllers::workloads::awaited_jobs::{COMPLETED_JOBS, Record};
pub(super) use crate::rollout::REVISION;
use crate::rollout::bounds;
use std::sync::Arc;
use steersman_domain::{Deployment, ObjectMeta, PodTemplateSpec, ReplicaSet, Str, meta, names};

/// The label that distinguishes the pods of different templates.
pub(super) const HASH: &str = "pod-template-hash";
pub(super) const HISTORY: &str = "deployment.kubernetes.io/revision-history";
pub(super) const DESIRED_REPLICAS: &str = "deployment.kubernetes.io/desired-replicas";
pub(super) const MAX_REPLICAS: &str = "deployment.kubernetes.io/max-replicas";
/// Annotations of a Deployment that do not apply to its ReplicaSets.
const NOT_COPIED: [&str; 8] = [
    "kubectl.kubernetes.io/last-applied-configuration",
    REVISION,
    HISTORY,
    DESIRED_REPLICAS,
    MAX_REPLICAS,
    COMPLETED_JOBS,
    "deprecated.deployment.rollback.to",
    "deprecated.daemonset.template.generation",
];
/// Maximum size in bytes of the list of earlier revisions; the oldest are dropped first.
const MAX_HISTORY: usize = 2000;

/// Returns whether two templates are equal except for the hash label.
pub(super) fn same_template(a: &PodTemplateSpec, b: &PodTemplateSpec) -> bool {
    let labels = |t: &PodTemplateSpec| {
        let mut labels = t.metadata.labels.clone();
        labels.remove(HASH);
        labels
    };
    if a.spec != b.spec || labels(a) != labels(b) {
        return false;
    }
    let mut a = a.metadata.clone();
    let mut b = b.metadata.clone();
    a.labels = Default::default();
    b.labels = Default::default();
    a == b
}

/// Returns the hash of a template: 32-bit FNV-1a over its JSON and, if there were any, the number
/// of collisions.
pub(in crate::controllers) fn hash(template: &PodTemplateSpec, collisions: Option<i32>) -> String {
    // A template has only string keys, so serialization cannot fail.
    let json = serde_json::to_vec(template).unwrap_or_default();
    let salt = collisions.map(i32::to_le_bytes);
    let bytes = json.iter().chain(salt.iter().flatten());
    names::safe_encode(bytes.fold(0x811c_9dc5_u32, |hash, byte| (hash ^ u32::from(*byte)).wrapping_mul(0x0100_0193)))
}

/// Returns the revision in the annotations; 0 if there is none.
pub(super) fn of(meta: &ObjectMeta) -> i64 {
    meta.annotations.get(REVISION).and_then(|r| r.parse().ok()).unwrap_or(0)
}

/// Returns a number from the annotations.
pub(super) fn count(meta: &ObjectMeta, key: &str) -> Option<i32> {
    meta.annotations.get(key).and_then(|n| n.parse().ok())
}

/// Stores the desired and the maximum number of replicas of the Deployment in the annotations.
pub(super) fn set_replicas(meta: &mut ObjectMeta, wanted: i32, max: i32) {
    for (key, value) in [(DESIRED_REPLICAS, wanted), (MAX_REPLICAS, max)] {
        if count(meta, key) != Some(value) {
            meta.annotations.insert(key, value.to_string().into());
        }
    }
}

fn copy_annotations(from: &Deployment, to: &mut ObjectMeta) {
    for (key, value) in from.metadata.annotations.iter() {
        if !NOT_COPIED.contains(&key.as_str()) {
            to.annotations.insert(key.clone(), value.clone());
        }
    }
}

/// Makes the ReplicaSet the newest revision. An earlier revision number moves to its history.
fn set_revision(meta: &mut ObjectMeta, new: i64) {
    let old = of(meta);
    let previous = meta.annotations.get(REVISION).cloned();
    if previous.as_ref().is_some_and(|text| text.parse::<i64>().is_err() && !text.is_empty()) || old >= new {
        return;
    }
    meta.annotations.insert(REVISION, new.to_string().into());
    if let Some(old) = previous {
        let history = meta.annotations.get(HISTORY).cloned().unwrap_or_default();
        let mut list: Vec<&str> = history.split(',').filter(|r| !r.is_empty()).collect();
        list.push(&old);
        while list.iter().map(|r| r.len() + 1).sum::<usize>() > MAX_HISTORY + 1 {
            list.remove(0);
        }
        meta.annotations.insert(HISTORY, list.join(",").into());
    }
}

impl Rollout<'_> {
    /// Returns the revision of the new ReplicaSet, existing or future.
    fn new_revision(&self) -> i64 {
        self.old().into_iter().map(|at| of(&self.sets[at].desired.metadata)).max().unwrap_or(0).saturating_add(1)
    }

    /// Updates an existing new ReplicaSet: annotations, revision and `minReadySeconds`.
    pub(super) fn sync_new(&mut self) {
        let (Some(at), new_revision) = (self.new, self.new_revision()) else { return };
        let set = &mut self.sets[at].desired;
        copy_annotations(&self.deployment, &mut set.metadata);
        set_revision(&mut set.metadata, new_revision);
        set.spec.min_ready_seconds = self.deployment.spec.min_ready_seconds;
        let record = Record::of(&set.metadata);
        let has_ready_pod = set.status.ready_replicas > 0;
        if let Some(value) = record.updated(&self.key.namespace, &set.spec.template, has_ready_pod, self.snapshot) {
            set.metadata.annotations.insert(COMPLETED_JOBS, value);
        }
        let name = set.metadata.name.clone();
        let revision = set.metadata.annotations.get(REVISION).cloned();
        self.set_deployment_revision(revision.unwrap_or_default());
        let list = &mut self.deployment.status.conditions;
        if conditions::progress_deadline(self.before).is_some() && meta::condition(list, PROGRESSING).is_none() {
            let message = format!("Found new replica set {name:?}");
            conditions::set(list, conditions::new(PROGRESSING, "True", NEW_SET_FOUND, message, self.now));
        }
    }

    fn set_deployment_revision(&mut self, revision: Str) {
        let annotations = &mut self.deployment.metadata.annotations;
        if annotations.get(REVISION) != Some(&revision) {
            annotations.insert(REVISION, revision);
        }
    }

    /// Returns the new ReplicaSet; creates it if it does not exist. `None` if another template has
    /// the same name: the collision count increases, which gives another name in the next pass.
    pub(super) fn ensure_new(&mut self) -> Option<usize> {
        if self.new.is_some() {
            self.sync_new();
            return self.new;
        }
        let hash = hash(&self.deployment.spec.template, self.deployment.status.collision_count);
        let name = format!("{}-{hash}", self.before.metadata.name);
        let namespace = &self.before.metadata.namespace;
        if self.snapshot.get::<ReplicaSet>(namespace, &name).is_some() {
            let count = self.deployment.status.collision_count.unwrap_or(0).saturating_add(1);
            self.deployment.status.collision_count = Some(count);
            self.explain(format!("the name {name} is taken by another ReplicaSet: retrying with another name"));
            return None;
        }
        let revision = self.new_revision();
        let mut set = new_set(self.before, &hash, name.as_str().into());
        copy_annotations(&self.deployment, &mut set.metadata);
        set_revision(&mut set.metadata, revision);
        self.sets.push(Set::to_create(set));
        let at = self.sets.len() - 1;
        self.new = Some(at);
        let replicas = self.new_replicas(at);
        self.explain(format!("no ReplicaSet has the current template: creating {name} as revision {revision}"));
        self.scale_to(at, replicas);
        self.set_deployment_revision(revision.to_string().into());
        if conditions::progress_deadline(self.before).is_some() {
            let condition = match self.last_error {
                None => {
                    let message = format!("Created new replica set {name:?}");
                    conditions::new(PROGRESSING, "True", NEW_SET_CREATED, message, self.now)
                }
                Some(error) => {
                    let message = format!("Failed to create new replica set {name:?}: {error}");
                    conditions::new(PROGRESSING, "False", CREATE_ERROR, message, self.now)
                }
            };
            conditions::set(&mut self.deployment.status.conditions, condition);
        }
        Some(at)
    }
}

/// Returns a ReplicaSet with the current template and 0 replicas.
pub(super) fn new_set(deployment: &Deployment, hash: &str, name: Str) -> ReplicaSet {
    let mut template = PodTemplateSpec::clone(&deployment.spec.template);
    template.metadata.labels.insert(HASH, hash.into());
    let mut set = ReplicaSet::default();
    set.metadata.name = name;
    set.metadata.namespace = deployment.metadata.namespace.clone();
    set.metadata.owner_references = vec![controller_reference(deployment)];
    set.metadata.labels = template.metadata.labels.clone();
    set.spec.replicas = Some(0);
    set.spec.min_ready_seconds = deployment.spec.min_ready_seconds;
    set.spec.selector = deployment.spec.selector.clone();
    set.spec.selector.match_labels.insert(HASH, hash.into());
    bounds_annotations(deployment, &mut set.metadata);
    set.spec.template = Arc::new(template);
    set
}

fn bounds_annotations(deployment: &Deployment, meta: &mut ObjectMeta) {
    set_replicas(meta, deployment.replicas(), bounds::max_total(deployment));
}
