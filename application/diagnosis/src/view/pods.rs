//! Pods by their labels, and what only their nodes can tell: their logs, their usage and their open ports.

use super::View;
use super::index::Index;
use crate::cost::LOG_BYTES_PER_STEP;
use crate::finding::{Finding, Severity};
use crate::labels::has_labels;
use crate::logs::Digest;
use crate::reader::{Log, Predecessor, Usage};
use crate::scene::{PodPort, Want};
use std::time::Duration;
use steersman_application::trends::Trend;
use steersman_domain::pod_logs::owner;
use steersman_domain::{Kind, Map, Pod, Resource as _, Str, Time, Uid};

/// The age up to which the log lines of a ready container count.
const RECENT: Duration = Duration::from_secs(30 * 60);

/// Identifies the pods of one controller that fail in the same way. One of them is examined in place of all.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Symptom {
    owner: Uid,
    description: String,
}

/// A run of a container. A node keeps the logs of the last two.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Run {
    Current,
    Previous,
}

impl<'a> View<'a> {
    /// Returns the pods that match a selector and have not ended. An empty selector matches no pod.
    pub(crate) fn selected(&self, namespace: &str, selector: &Map<Str>) -> Vec<&'a Pod> {
        let index = self.labels.get_or_build(namespace, || self.index_labels(namespace));
        let with_each_label = selector.iter().map(|(key, value)| index.get(key, value));
        let mut pods = with_each_label.min_by_key(|pods| pods.len()).unwrap_or_default().to_vec();
        self.spend(namespace, pods.len());
        pods.retain(|pod| !pod.is_terminal() && has_labels(&pod.metadata.labels, selector));
        pods
    }

    fn index_labels(&self, namespace: &str) -> Index<'a, Pod> {
        let mut index = Index::new();
        for pod in self.all::<Pod>(namespace) {
            for (key, value) in pod.metadata.labels.iter() {
                index.insert(key, value, pod);
            }
        }
        index
    }

    /// Runs a costly check for the first pod of a controller with a symptom, and reuses the result for the others.
    pub(crate) fn once_per_controller(
        &self,
        pod: &Pod,
        symptom: &str,
        check: impl FnOnce() -> Vec<Finding>,
    ) -> Vec<Finding> {
        // Each pod of a DaemonSet is tied to another node, so its pods do not stand for each other.
        let Some(owner) = pod.metadata.controller().filter(|owner| owner.kind != "DaemonSet") else { return check() };
        let symptom = Symptom { owner: owner.uid.clone(), description: symptom.to_owned() };
        if let Some(findings) = self.shared_findings.borrow().get(&symptom) {
            return findings.clone();
        }
        let findings = check();
        self.shared_findings.borrow_mut().insert(symptom, findings.clone());
        findings
    }

    /// Returns the last lines of a container's log, without blank ones. If an earlier pod of the same controller has
    /// shown the same symptom, it returns the log of that pod, which saves a request.
    pub(crate) fn log(&self, pod: &Pod, container: &Str, run: Run, symptom: &str) -> Vec<&'a str> {
        let owner = pod.metadata.controller().map_or(&pod.metadata.uid, |owner| &owner.uid);
        let symptom = Symptom { owner: owner.clone(), description: format!("{container} {symptom}") };
        let own = Log { pod: pod.key(), container: container.clone(), previous: run == Run::Previous, max_age: None };
        let sample = self.sample_logs.borrow_mut().entry(symptom).or_insert(own).clone();
        let text = self.answer(&self.scene.logs, sample, Want::Log).and_then(Option::as_deref).unwrap_or_default();
        self.spend(&pod.metadata.namespace, text.len() / LOG_BYTES_PER_STEP);
        text.lines().filter(|line| !line.trim().is_empty()).collect()
    }

    /// Returns the failures in the recent lines of a running container, or `None` if those have not been read.
    pub(crate) fn recent_log(&self, pod: &Pod, container: &Str) -> Option<&'a Digest> {
        let log = Log { pod: pod.key(), container: container.clone(), previous: false, max_age: Some(RECENT) };
        self.answer(&self.scene.digests, log, Want::Log)?.as_ref()
    }

    /// Returns the failures that the same container has logged in its last run before a time, if a node has kept that
    /// log.
    pub(crate) fn earlier_log(&self, pod: &Pod, container: &Str, before: Option<Time>) -> Option<&'a Digest> {
        let workload = self.workload(pod);
        let predecessor = Predecessor {
            pod: pod.key(),
            created: before?,
            owner: owner(workload.kind_names().kind, &workload.name),
            container: container.clone(),
        };
        self.answer(&self.scene.earlier_digests, predecessor, Want::EarlierLog)?.as_ref()
    }

    /// Returns the pod that shows the failure of a finding.
    pub(crate) fn witness(&self, finding: &Finding) -> Option<&'a Pod> {
        let pod = self.scene.snapshot.object(finding.witness.as_ref()?)?;
        Some(Pod::from_object(pod)?)
    }

    /// Returns the CPU and memory that a pod uses, or `None` if that is not known.
    pub(crate) fn usage(&self, pod: &Pod) -> Option<&'a Usage> {
        self.answer(&self.scene.usages, pod.key(), Want::Usage)?.as_ref()
    }

    /// Returns the last week of a pod's workload, or `None` if that is not known.
    pub(crate) fn trend(&self, pod: &Pod) -> Option<&'a Trend> {
        self.answer(&self.scene.trends, self.workload(pod), Want::Trend)?.as_ref()
    }

    /// Returns the pods that the checks have reached.
    pub(crate) fn checked_pods(&self) -> Vec<&'a Pod> {
        let checked = self.checked.borrow();
        checked
            .keys()
            .filter(|key| key.kind == Kind::Pod)
            .filter_map(|key| self.get(&key.namespace, &key.name))
            .collect()
    }

    /// Returns whether a pod has been checked, and has a finding.
    pub(crate) fn has_findings(&self, pod: &Pod) -> bool {
        self.checked.borrow().get(&pod.key()).is_some_and(|findings| !findings.is_empty())
    }

    /// Returns the pods that have been checked without an error, and are neither ending nor have ended.
    pub(crate) fn pods_without_error(&self) -> Vec<&'a Pod> {
        let mut pods = self.checked_pods();
        let checked = self.checked.borrow();
        pods.retain(|pod| !pod.is_terminal() && !pod.metadata.is_deleting());
        pods.retain(|pod| checked[&pod.key()].iter().all(|finding| finding.severity != Severity::Error));
        pods
    }

    /// Returns whether a pod accepts TCP connections on a port, or `None` if that is not known.
    pub(crate) fn is_listening(&self, pod: &Pod, number: u16) -> Option<bool> {
        *self.answer(&self.scene.ports, PodPort { pod: pod.key(), number }, Want::Port)?
    }
}
