//! The problems of pods by their workload. A pod and its owner can arrive in any order.

use std::collections::{BTreeMap, BTreeSet};

/// A workload without an owner.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Key {
    pub(super) kind: &'static str,
    pub(super) namespace: String,
    pub(super) name: String,
}

/// Pods and their owners are given by UID.
#[derive(Debug, Default)]
pub(super) struct Problems {
    /// The workload of each owner, and the reverse.
    workloads: BTreeMap<String, Key>,
    owners: BTreeSet<(Key, String)>,
    /// The owner of each pod with a problem.
    failing: BTreeMap<String, String>,
    /// The problems by owner and pod.
    texts: BTreeMap<(String, String), String>,
}

impl Problems {
    /// Sets or removes the workload of an owner.
    pub(super) fn set_owner(&mut self, owner: &str, workload: Option<Key>) {
        if let Some(former) = self.workloads.remove(owner) {
            self.owners.remove(&(former, owner.to_owned()));
        }
        if let Some(workload) = workload {
            self.workloads.insert(owner.to_owned(), workload.clone());
            self.owners.insert((workload, owner.to_owned()));
        }
    }

    /// Sets or removes the problem of a pod. Only that of a pod with an owner is kept.
    pub(super) fn set(&mut self, pod: &str, owner: Option<&str>, problem: Option<String>) {
        if let Some(former) = self.failing.remove(pod) {
            self.texts.remove(&(former, pod.to_owned()));
        }
        if let (Some(owner), Some(problem)) = (owner, problem) {
            self.failing.insert(pod.to_owned(), owner.to_owned());
            self.texts.insert((owner.to_owned(), pod.to_owned()), problem);
        }
    }

    pub(super) fn is_failing(&self, pod: &str) -> bool {
        self.failing.contains_key(pod)
    }

    /// Returns the workload of an owner, or of a pod with a problem.
    pub(super) fn workload_of(&self, uid: &str) -> Option<&Key> {
        self.workloads.get(self.failing.get(uid).map_or(uid, String::as_str))
    }

    /// Returns the problem of the first failing pod of a workload.
    pub(super) fn of(&self, workload: &Key) -> Option<&str> {
        let owners = self.owners.range((workload.clone(), String::new())..).take_while(|(key, _)| key == workload);
        let firsts = owners.filter_map(|(_, owner)| {
            let ((found, pod), text) = self.texts.range((owner.clone(), String::new())..).next()?;
            (found == owner).then_some((pod, text))
        });
        firsts.min().map(|(_, text)| text.as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_workload_has_the_problem_of_its_first_pod_whatever_the_order_of_arrival() {
        let key = |name: &str| Key { kind: "deployment", namespace: "default".into(), name: name.into() };
        let mut problems = Problems::default();
        problems.set("pod-2", Some("old"), Some("crashes".into()));
        assert_eq!(problems.of(&key("web")), None);
        for (owner, workload) in [("old", "web"), ("young", "web"), ("healthy", "db")] {
            problems.set_owner(owner, Some(key(workload)));
        }
        problems.set("pod-1", Some("young"), Some("no image".into()));
        assert_eq!([problems.of(&key("web")), problems.of(&key("db"))], [Some("no image"), None]);
        problems.set("pod-1", Some("young"), None);
        assert_eq!(problems.of(&key("web")), Some("crashes"));
        assert_eq!(problems.workload_of("pod-2"), Some(&key("web")));
        problems.set_owner("old", None);
        assert_eq!(problems.of(&key("web")), None);
    }
}
