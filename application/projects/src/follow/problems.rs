//! The problems of pods by their workload. A pod and its owner can arrive in any order.

use std::collections::{BTreeMap, BTreeSet};
use steersman_domain::{Str, Uid};

/// A workload without an owner.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Key {
    pub(super) kind: &'static str,
    pub(super) namespace: Str,
    pub(super) name: Str,
}

/// The failing pods. An owner is the controller of a pod, such as a ReplicaSet, and belongs to a workload.
#[derive(Debug, Default)]
pub(super) struct Problems {
    workload_of_owner: BTreeMap<Uid, Key>,
    owners_of_workload: BTreeMap<Key, BTreeSet<Uid>>,
    owner_of_failing_pod: BTreeMap<Uid, Uid>,
    /// For each owner, the problem of each of its failing pods.
    problems_of_owner: BTreeMap<Uid, BTreeMap<Uid, String>>,
}

impl Problems {
    /// Sets or removes the workload of an owner.
    pub(super) fn set_owner(&mut self, owner: &Uid, workload: Option<Key>) {
        if let Some(former) = self.workload_of_owner.remove(owner)
            && let Some(owners) = self.owners_of_workload.get_mut(&former)
        {
            owners.remove(owner);
            if owners.is_empty() {
                self.owners_of_workload.remove(&former);
            }
        }
        if let Some(workload) = workload {
            self.workload_of_owner.insert(owner.clone(), workload.clone());
            self.owners_of_workload.entry(workload).or_default().insert(owner.clone());
        }
    }

    /// Sets or removes the problem of a pod. The problem of a pod without an owner is not kept.
    pub(super) fn set(&mut self, pod: &Uid, owner: Option<&Uid>, problem: Option<String>) {
        if let Some(former) = self.owner_of_failing_pod.remove(pod)
            && let Some(problems) = self.problems_of_owner.get_mut(&former)
        {
            problems.remove(pod);
            if problems.is_empty() {
                self.problems_of_owner.remove(&former);
            }
        }
        if let (Some(owner), Some(problem)) = (owner, problem) {
            self.owner_of_failing_pod.insert(pod.clone(), owner.clone());
            self.problems_of_owner.entry(owner.clone()).or_default().insert(pod.clone(), problem);
        }
    }

    pub(super) fn is_failing(&self, pod: &Uid) -> bool {
        self.owner_of_failing_pod.contains_key(pod)
    }

    /// Returns the workload of an owner, or of a pod with a problem.
    pub(super) fn workload_of(&self, uid: &Uid) -> Option<&Key> {
        let owner = self.owner_of_failing_pod.get(uid).unwrap_or(uid);
        self.workload_of_owner.get(owner)
    }

    /// Returns the problem of the failing pod of a workload that has the lowest UID.
    pub(super) fn of(&self, workload: &Key) -> Option<&str> {
        let owners = self.owners_of_workload.get(workload)?;
        let firsts = owners.iter().filter_map(|owner| self.problems_of_owner.get(owner)?.first_key_value());
        firsts.min().map(|(_, problem)| problem.as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_workload_has_the_problem_of_its_first_pod_whatever_the_order_of_arrival() {
        let key = |name: &str| Key { kind: "deployment", namespace: "default".into(), name: name.into() };
        let mut problems = Problems::default();
        problems.set(&Uid::from("pod-2"), Some(&Uid::from("old")), Some("crashes".into()));
        assert_eq!(problems.of(&key("web")), None);
        for (owner, workload) in [("old", "web"), ("young", "web"), ("healthy", "db")] {
            problems.set_owner(&Uid::from(owner), Some(key(workload)));
        }
        problems.set(&Uid::from("pod-1"), Some(&Uid::from("young")), Some("no image".into()));
        assert_eq!([problems.of(&key("web")), problems.of(&key("db"))], [Some("no image"), None]);
        problems.set(&Uid::from("pod-1"), Some(&Uid::from("young")), None);
        assert_eq!(problems.of(&key("web")), Some("crashes"));
        assert_eq!(problems.workload_of(&Uid::from("pod-2")), Some(&key("web")));
        problems.set_owner(&Uid::from("old"), None);
        assert_eq!(problems.of(&key("web")), None);
    }
}
