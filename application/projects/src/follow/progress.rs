//! The progress of workloads, computed from watch events without I/O. Each workload has one line,
//! redrawn on a terminal; otherwise plain lines report changes.

use super::problems::{Key, Problems};
use super::state::{self, State};
use crate::files::{self, Document};
use crate::ports::{RowHealth, StatusRow};
use crate::typed;
use std::collections::{BTreeMap, BTreeSet};
use steersman_application::pod::PULL_PROGRESS;
use steersman_domain::compose::{UNLISTED_VOLUME_REMEDY, VOLUMES_KEPT};
use steersman_domain::meta::condition;
use steersman_domain::{Kind, Object, Pod};

/// Workloads by lower-case kind, namespace and name.
pub type Workloads = BTreeSet<(String, String, String)>;

/// Returns the workloads in manifests; `namespace` is the default namespace.
pub fn workloads(documents: &[Document], namespace: &str) -> Workloads {
    let mut found = Workloads::new();
    for Document { object, .. } in documents {
        let (_, kind_name) = files::object_kind(object);
        let Some(kind) = state::WORKLOAD_KINDS.into_iter().find(|kind| kind.info().kind == kind_name) else { continue };
        let metadata = typed::metadata(object);
        let namespace = if metadata.namespace.is_empty() { namespace } else { &metadata.namespace };
        found.insert((kind.info().singular.to_owned(), namespace.to_owned(), metadata.name.to_string()));
    }
    found
}

/// Returns the warning for a pod whose image has volumes that end with the pod.
pub(crate) fn unkept_volumes(pod: &Pod) -> Option<String> {
    let unkept = condition(&pod.status.conditions, VOLUMES_KEPT)?;
    Some(format!("Warning: {}: {}. {UNLISTED_VOLUME_REMEDY}", pod.metadata.namespace, unkept.message))
}

/// The progress of workloads.
#[derive(Debug, Default)]
pub struct Progress {
    /// If set, all other workloads are ignored.
    only: Option<Workloads>,
    workloads: BTreeMap<Key, State>,
    /// The number of those that are not ready.
    waiting: usize,
    problems: Problems,
    /// The states at the last look for workloads that stand still.
    earlier: BTreeMap<Key, State>,
    /// The warnings that have been shown.
    warnings: BTreeSet<String>,
}

impl Progress {
    /// Processes a watch event (`ADDED`, `MODIFIED`, `DELETED`) of a workload or pod, and returns
    /// plain lines that report changes. Other kinds are ignored.
    pub fn observe(&mut self, event: &str, object: &Object) -> Vec<String> {
        let metadata = object.meta();
        // A bookmark has no UID.
        let is_workload = state::WORKLOAD_KINDS.contains(&object.kind()) && !metadata.uid.as_str().is_empty();
        if !is_workload || self.is_healthy_owned_pod(object) {
            return Vec::new();
        }
        // Only the lines of the workloads to which the object belonged or belongs can change.
        let mut affected = BTreeSet::from([workload_of(object)]);
        affected.extend(self.problems.workload_of(&metadata.uid).cloned());
        affected.extend(metadata.controller().and_then(|owner| self.problems.workload_of(&owner.uid)).cloned());
        let before = self.lines(&affected);
        self.record(object, event == "DELETED");
        self.lines(&affected).into_iter().filter(|line| !before.contains(line)).collect()
    }

    /// Returns the warning for a pod in the namespace of a tracked workload, unless it has been shown.
    pub(crate) fn new_warning(&mut self, object: &Object) -> Option<String> {
        let Object::Pod(pod) = object else { return None };
        let warning = unkept_volumes(pod)?;
        let namespace = pod.metadata.namespace.as_str();
        let is_tracked = self.only.as_ref().is_none_or(|only| only.iter().any(|(_, other, _)| other == namespace));
        // The successor of a deleted pod may have the volume.
        let is_deleted = pod.metadata.is_deleting();
        (is_tracked && !is_deleted && self.warnings.insert(warning.clone())).then_some(warning)
    }

    /// Returns whether this is a pod of a workload that neither has nor had a problem. Most pods of
    /// a large workload are.
    fn is_healthy_owned_pod(&self, object: &Object) -> bool {
        let Object::Pod(pod) = object else { return false };
        let had_problem = self.problems.is_failing(&pod.metadata.uid);
        pod.metadata.controller().is_some() && state::problem(pod).is_none() && !had_problem
    }

    fn record(&mut self, object: &Object, deleted: bool) {
        let workload = workload_of(object);
        let uid = &object.meta().uid;
        let owner = object.meta().controller().map(|owner| &owner.uid);
        if let Object::Pod(pod) = object {
            self.problems.set(uid, owner, if deleted { None } else { state::problem(pod) });
        } else {
            self.problems.set_owner(uid, (!deleted).then(|| workload.clone()));
        }
        if owner.is_none() {
            self.put(workload, if deleted { None } else { state::of(object) });
        }
    }

    /// Tracks these workloads, or all if `None`.
    pub fn new(only: Option<Workloads>) -> Self {
        Self { only, ..Self::default() }
    }

    fn put(&mut self, key: Key, state: Option<State>) {
        let named = || (key.kind.to_owned(), key.namespace.to_string(), key.name.to_string());
        if self.only.as_ref().is_some_and(|only| !only.contains(&named())) {
            return;
        }
        let is_waiting = |state: &State| !state.waiting_for.is_empty();
        self.waiting += usize::from(state.as_ref().is_some_and(is_waiting));
        let former = match state {
            Some(state) => self.workloads.insert(key, state),
            None => self.workloads.remove(&key),
        };
        self.waiting -= usize::from(former.as_ref().is_some_and(is_waiting));
    }

    /// Returns whether every workload is ready; true if there are none.
    pub fn is_ready(&self) -> bool {
        self.waiting == 0
    }

    /// Returns the workloads that cannot become ready by themselves, with reasons.
    pub fn failed(&self) -> Vec<String> {
        let failed = self.workloads.iter().filter(|(_, state)| state.failed);
        failed.map(|(key, state)| format!("{}: {}", display_name(key), state.waiting_for)).collect()
    }

    /// Returns a line for each of these workloads that is tracked.
    fn lines(&self, keys: &BTreeSet<Key>) -> Vec<String> {
        let tracked = keys.iter().filter_map(|key| self.workloads.get_key_value(key));
        tracked.map(|(key, state)| format!("{} {}", display_name(key), self.status_text(key, state))).collect()
    }

    fn status_text(&self, key: &Key, state: &State) -> String {
        let mut status =
            format!("{}/{} {}", state.ready, state.desired, if key.kind == "job" { "done" } else { "ready" });
        if state.updated < state.desired {
            status.push_str(&format!(", {} updated", state.updated));
        }
        if state.waiting_for.is_empty() {
            return status;
        }
        match self.problems.of(key) {
            Some(problem) => status.push_str(&format!(": {problem}")),
            // The counts already show that the rollout waits for updated pods.
            None if state.waiting_for.ends_with("have been updated") => {}
            None => status.push_str(&format!(": {}", state.waiting_for)),
        }
        status
    }

    /// Returns the workloads that are not ready, and have a problem or the same state as at the last call. Those that
    /// have failed come first.
    pub fn stuck(&mut self) -> Vec<steersman_domain::Key> {
        let earlier = std::mem::replace(&mut self.earlier, self.workloads.clone());
        let unready = self.workloads.iter().filter(|(_, state)| !state.waiting_for.is_empty());
        let mut stuck: Vec<_> = unready
            .filter(|(key, state)| state.failed || self.problems.of(key).is_some() || earlier.get(*key) == Some(state))
            .collect();
        stuck.sort_by_key(|(_, state)| !state.failed);
        let kind = |key: &Key| Kind::ALL.iter().copied().find(|kind| kind.info().singular == key.kind);
        let keys = stuck.into_iter().map(|(key, _)| key);
        keys.filter_map(|key| Some(steersman_domain::Key::new(kind(key)?, &key.namespace, &key.name))).collect()
    }

    /// Returns a row for each workload, for a live display.
    pub fn rows(&self) -> impl ExactSizeIterator<Item = StatusRow> {
        self.workloads.iter().map(|(key, state)| {
            let is_failing = state.failed || self.problems.of(key).is_some_and(|text| !text.starts_with(PULL_PROGRESS));
            let health = match (is_failing, state.waiting_for.is_empty()) {
                (_, true) => RowHealth::Ready,
                (true, false) => RowHealth::Failing,
                (false, false) => RowHealth::Progressing,
            };
            StatusRow { name: display_name(key), status: self.status_text(key, state), health }
        })
    }
}

fn display_name(key: &Key) -> String {
    let namespace = if key.namespace == "default" { String::new() } else { format!("{}/", key.namespace) };
    format!("{namespace}{}/{}", key.kind, key.name)
}

/// Returns the Deployment that controls an object, or else the object itself.
fn workload_of(object: &Object) -> Key {
    let metadata = object.meta();
    let namespace = metadata.namespace.clone();
    match metadata.controller() {
        Some(owner) if owner.kind == "Deployment" => Key { kind: "deployment", namespace, name: owner.name.clone() },
        _ => Key { kind: object.kind().info().singular, namespace, name: metadata.name.clone() },
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn decoded(json: &Value) -> Object {
        let kind = state::WORKLOAD_KINDS.into_iter().find(|kind| json["kind"] == kind.info().kind);
        typed::object(kind.expect("a workload"), json)
    }

    fn web(updated: i64, available: i64) -> Value {
        json!({"kind": "Deployment", "metadata": {"namespace": "default", "name": "web", "uid": "web"}, "spec": {"replicas": 2},
            "status": {"replicas": updated, "updatedReplicas": updated, "readyReplicas": available, "availableReplicas": available}})
    }

    fn owned(kind: &str, name: &str, owner_kind: &str, owner: &str, status: Value) -> Value {
        json!({"kind": kind, "metadata": {"namespace": "default", "name": name, "uid": name, "ownerReferences": [
            {"controller": true, "kind": owner_kind, "name": owner, "uid": owner}]}, "status": status})
    }

    #[test]
    fn only_changes_produce_lines() {
        let mut progress = Progress::default();
        assert!(progress.is_ready());
        let lines = progress.observe("ADDED", &decoded(&web(0, 0)));
        assert_eq!(lines, ["deployment/web 0/2 ready, 0 updated"]);
        assert!(progress.observe("MODIFIED", &decoded(&web(0, 0))).is_empty());
        assert!(!progress.is_ready());
        assert_eq!(progress.observe("MODIFIED", &decoded(&web(2, 2))), ["deployment/web 2/2 ready"]);
        assert!(progress.is_ready() && progress.failed().is_empty());
        assert!(progress.observe("DELETED", &decoded(&web(2, 2))).is_empty());
        assert_eq!(progress.rows().len(), 0);
    }

    #[test]
    fn a_pod_problem_is_shown_on_its_deployment() {
        let mut progress = Progress::default();
        progress.observe("ADDED", &decoded(&web(2, 1)));
        progress.observe("ADDED", &decoded(&owned("ReplicaSet", "web-1", "Deployment", "web", json!({}))));
        let waiting = json!({"containerStatuses": [{"state": {"waiting": {"reason": "CrashLoopBackOff", "message": "again in 10s"}}}]});
        let lines = progress.observe("ADDED", &decoded(&owned("Pod", "web-1-x", "ReplicaSet", "web-1", waiting)));
        assert_eq!(lines, ["deployment/web 1/2 ready: web-1-x: CrashLoopBackOff (again in 10s)"]);
        let lines = progress.observe("MODIFIED", &decoded(&owned("Pod", "web-1-x", "ReplicaSet", "web-1", json!({}))));
        assert_eq!(lines, ["deployment/web 1/2 ready: 1 of 2 updated replicas are available"]);
    }

    #[test]
    fn the_warning_of_a_pod_is_shown_once() {
        let status = json!({"conditions": [{"type": VOLUMES_KEPT, "status": "False", "message": "/data is lost"}]});
        let [first, second] = ["db-0", "db-1"].map(|name| owned("Pod", name, "StatefulSet", "db", status.clone()));
        assert_eq!(Progress::new(Some(Workloads::new())).new_warning(&decoded(&first)), None);
        let mut progress = Progress::default();
        let expected = format!("Warning: default: /data is lost. {UNLISTED_VOLUME_REMEDY}");
        assert_eq!(progress.new_warning(&decoded(&first)), Some(expected));
        assert_eq!(progress.new_warning(&decoded(&second)), None);
    }

    #[test]
    fn a_bare_pod_is_a_workload() {
        let mut progress = Progress::default();
        let pod = |status: Value| json!({"kind": "Pod", "metadata": {"namespace": "x", "name": "p", "uid": "u"}, "status": status});
        assert_eq!(progress.observe("ADDED", &decoded(&pod(json!({})))), ["x/pod/p 0/1 ready: it is Pending"]);
        let unscheduled = json!({"phase": "Pending", "conditions": [
            {"type": "PodScheduled", "status": "False", "reason": "Unschedulable", "message": "no node fits"}]});
        assert_eq!(
            progress.observe("MODIFIED", &decoded(&pod(unscheduled))),
            ["x/pod/p 0/1 ready: p: Unschedulable (no node fits)"]
        );
        progress.observe("MODIFIED", &decoded(&pod(json!({"phase": "Failed", "reason": "Evicted"}))));
        assert_eq!(progress.failed(), ["x/pod/p: p: Evicted"]);
    }

    #[test]
    fn other_workloads_are_left_out() {
        let document = |object: Value| Document { origin: String::new(), object };
        let documents = [document(web(0, 0)), document(json!({"kind": "Service", "metadata": {"name": "web"}}))];
        let only = workloads(&documents, "default");
        assert_eq!(only.len(), 1);
        let mut progress = Progress::new(Some(only));
        let mut other = web(0, 0);
        other["metadata"]["namespace"] = json!("elsewhere");
        assert!(progress.observe("ADDED", &decoded(&other)).is_empty() && progress.is_ready());
        assert_eq!(progress.observe("ADDED", &decoded(&web(0, 0))).len(), 1);
    }

    #[test]
    fn a_row_shows_the_health_of_its_workload() {
        let mut progress = Progress::default();
        for (available, health) in [(2, RowHealth::Ready), (1, RowHealth::Progressing)] {
            progress.observe("MODIFIED", &decoded(&web(2, available)));
            let row = progress.rows().next().expect("a row");
            assert_eq!((row.name.as_str(), row.health), ("deployment/web", health));
            assert!(row.status.starts_with(&format!("{available}/2 ready")), "{row:?}");
        }
    }
}
