//! Pods: the order in which their troubles are looked for, and those of a pod as a whole.

use super::{first_of, list};
use crate::finding::{Finding, argument};
use crate::view::{GRACE, LONG_GRACE, View, last_seen};
use steersman_domain::meta::condition;
use steersman_domain::{Job, Key, Kind, ObjectMeta, Pod, PodPhase, Resource as _};

impl View<'_> {
    /// Returns the workload that a user edits to change an object.
    pub(super) fn workload_of(&self, key: Key, meta: &ObjectMeta) -> Key {
        match meta.controller().and_then(|owner| owner.key(&meta.namespace)).filter(|key| key.kind != Kind::Node) {
            Some(owner) if matches!(owner.kind, Kind::ReplicaSet | Kind::Job) => {
                // Owners of other kinds have no owners in turn, so a cycle ends here.
                let top = self.object(&owner).and_then(|it| it.meta().controller()?.key(&meta.namespace));
                top.unwrap_or(owner)
            }
            owner => owner.unwrap_or(key),
        }
    }

    pub(super) fn workload(&self, pod: &Pod) -> Key {
        self.workload_of(pod.key(), &pod.metadata)
    }

    /// Suspects the changes of some fields from which a pod was made.
    pub(super) fn blame_template(&self, finding: Finding, pod: &Pod, fields: &'static str) -> Finding {
        let workload = self.workload(pod);
        finding.suspect_before(&workload, fields, pod.metadata.creation_timestamp.filter(|_| workload != pod.key()))
    }

    /// Returns a finding about the workload of a pod.
    pub(super) fn of_pod(&self, pod: &Pod, reason: &str, cause: impl AsRef<str>, fields: &'static str) -> Finding {
        let mut finding = Finding::error(&self.workload(pod), reason, cause);
        if let Some(owner) = pod.metadata.controller().filter(|owner| owner.key(&pod.metadata.namespace).is_none()) {
            finding.object.group = owner.api_version.rsplit_once('/').map_or("", |(group, _)| group).into();
            finding.object.kind = owner.kind.clone();
            finding.object.name = owner.name.clone();
        }
        self.blame_template(finding, pod, fields).since(pod.metadata.creation_timestamp)
    }

    pub(super) fn pod(&self, pod: &Pod) -> Vec<Finding> {
        match pod.status.phase {
            PodPhase::Succeeded => Vec::new(),
            PodPhase::Failed if self.is_superseded(pod) => Vec::new(),
            PodPhase::Failed => self.failed_pod(pod),
            _ if pod.spec.node_name.is_empty() => self.placement(pod),
            _ => first_of(&[
                &|| self.lost_node(pod),
                &|| self.configuration(pod),
                &|| self.containers(pod),
                &|| list(self.slow_start(pod)),
                &|| list(self.readiness_gate(pod)),
                &|| if pod.is_ready() { self.once(pod, "ready", || self.blocked_connections(pod)) } else { Vec::new() },
            ]),
        }
    }

    /// Returns whether a failed pod is of a Job that has succeeded all the same.
    fn is_superseded(&self, pod: &Pod) -> bool {
        let owner = pod.metadata.controller().filter(|owner| owner.kind == "Job");
        let job = owner.and_then(|owner| self.get::<Job>(&pod.metadata.namespace, &owner.name));
        !self.is_subject(&pod.key()) && job.is_some_and(|job| self.is_past(job))
    }

    fn failed_pod(&self, pod: &Pod) -> Vec<Finding> {
        let status = &pod.status;
        let is_replaced = pod.metadata.controller().is_some_and(|owner| owner.kind != "Job");
        let (remedy, fields) = match status.reason.as_str() {
            "" => {
                let found = self.containers(pod).into_iter().map(|finding| finding.minor_if(is_replaced));
                return found.collect();
            }
            "Evicted" => ("Request as much of that resource as the pod uses, or make it use less.", "resources|Limit"),
            "DeadlineExceeded" => ("Raise activeDeadlineSeconds, or find out why it takes so long.", "DeadlineSeconds"),
            _ => ("Create the pod again once that is resolved.", "spec"),
        };
        let verb = if status.reason == "Evicted" { "was evicted" } else { "has failed" };
        let detail = if status.message.is_empty() { &status.reason } else { &status.message };
        let finding = self.of_pod(pod, &status.reason, format!("a pod {verb}: {detail}"), fields);
        vec![finding.remedy(remedy).minor_if(is_replaced)]
    }

    /// Explains a pod that has a node and has not started.
    fn slow_start(&self, pod: &Pod) -> Option<Finding> {
        let mut statuses = pod.status.init_container_statuses.iter().chain(&pod.status.container_statuses);
        if pod.status.phase != PodPhase::Pending || statuses.any(|status| status.state.running.is_some()) {
            return None;
        }
        let scheduled = condition(&pod.status.conditions, "PodScheduled").and_then(|it| it.last_transition_time);
        let since = scheduled.or(pod.metadata.creation_timestamp);
        if !self.is_older(since, GRACE) {
            return None;
        }
        let node = &pod.spec.node_name;
        let warnings = self.warnings("Pod", &pod.metadata);
        let is_current = |time| !self.is_older(Some(time), LONG_GRACE);
        if let Some(event) = warnings.iter().find(|it| it.reason != "FailedScheduling" && is_current(last_seen(it))) {
            let (step, remedy) = match event.reason.as_str() {
                "FailedMount" | "FailedAttachVolume" if event.message.contains("Multi-Attach") => (
                    "attach its volume",
                    "Only one node can use the volume: end the other pod. A Deployment needs strategy.type: Recreate.",
                ),
                "FailedMount" | "FailedAttachVolume" => ("mount a volume", "Check the volume's source and its driver."),
                "FailedCreatePodSandBox" => ("get its sandbox", "Check the network and the runtime of the node."),
                _ => ("start", "Check the log of the node's agent."),
            };
            let cause = format!("a pod cannot {step} on node {node}: {}", event.message);
            return Some(self.of_pod(pod, &event.reason, cause, "volumes|runtimeClass").remedy(remedy).since(since));
        }
        let cause = format!("a pod has not started on node {node} for {}, and no error was reported", self.age(since));
        let remedy =
            format!("A large image may still be downloading: see `kubectl describe {}`.", argument(&pod.key()));
        let finding = self.of_pod(pod, "SlowStart", cause, "image").remedy(remedy).since(since).minor_if(true);
        self.is_older(since, LONG_GRACE).then_some(finding)
    }

    fn readiness_gate(&self, pod: &Pod) -> Option<Finding> {
        let conditions = &pod.status.conditions;
        let ready = condition(conditions, "ContainersReady").filter(|ready| ready.is_true() && !pod.is_ready())?;
        let gates = pod.spec.readiness_gates();
        let gate = gates.iter().find(|gate| !condition(conditions, gate).is_some_and(|it| it.is_true()))?;
        let cause = format!("the containers are ready, but the condition {gate} of a readiness gate is not True");
        let finding = self.of_pod(pod, "ReadinessGate", cause, "readinessGates").since(ready.last_transition_time);
        let finding = finding.remedy("Check the controller that sets this condition, or remove the gate.");
        let finding = finding.evidence(condition(conditions, gate).map(|it| &it.message));
        self.is_older(ready.last_transition_time, GRACE * 2).then_some(finding)
    }
}
