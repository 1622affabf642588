//! Pods without a node: whether a scheduler has looked at them, and whether they only wait for something.

use super::messages::{before, mentions};
use super::standbys::{BEHIND, MISPLACED};
use crate::finding::{Finding, named};
use crate::view::{GRACE, View};
use steersman_application::backups::health::RESTORE_FAILED;
use steersman_application::claims::usage::Concern;
use steersman_domain::meta::condition;
use steersman_domain::{Condition, Key, Kind, Pod, Resource as _, Time};

impl View<'_> {
    pub(super) fn placement(&self, pod: &Pod) -> Vec<Finding> {
        if let Some(gate) = pod.spec.scheduling_gates.first() {
            return Vec::from_iter(self.gated(pod, &gate.name));
        }
        match condition(&pod.status.conditions, "PodScheduled") {
            Some(scheduled) if !scheduled.is_true() => self.not_scheduled(pod, scheduled),
            _ => self.ignored_by_scheduler(pod),
        }
    }

    fn gated(&self, pod: &Pod, gate: &str) -> Option<Finding> {
        if !self.is_older(pod.metadata.creation_timestamp, GRACE) && !self.is_subject(&pod.key()) {
            return None;
        }
        let cause = format!("a pod waits for the scheduling gate {gate}");
        let finding = self.of_pod(pod, "SchedulingGated", cause, &["Gates"]);
        Some(finding.remedy("Check the controller that removes this gate.").into_warning())
    }

    /// Explains a pod about which no scheduler has reported anything.
    fn ignored_by_scheduler(&self, pod: &Pod) -> Vec<Finding> {
        let created = pod.metadata.creation_timestamp;
        if !self.is_older(created, GRACE) {
            return Vec::new();
        }
        let of_claims = self.claims_of(pod);
        if !of_claims.is_empty() {
            return of_claims;
        }
        let scheduler = pod.scheduler_name();
        let cause = format!("the scheduler {scheduler} has not looked at a pod for {}", self.age(created));
        let remedy = if scheduler == "default-scheduler" {
            "Check that a server leads, and read its /livez and its log."
        } else {
            "Start that scheduler, or correct schedulerName."
        };
        vec![self.of_pod(pod, "NoScheduler", cause, &["schedulerName"]).remedy(remedy)]
    }

    /// Explains a pod that the scheduler has tried to place. `refusal` is its condition PodScheduled.
    fn not_scheduled(&self, pod: &Pod, refusal: &Condition) -> Vec<Finding> {
        let since = refusal.last_transition_time;
        if refusal.reason == "SchedulerError" {
            let cause = format!("a pod could not be scheduled: {}", refusal.message);
            let finding = self
                .of_pod(pod, "SchedulerError", cause, &["schedulerName"])
                .remedy("Read the log of the scheduler, and correct it or what refuses its choice.");
            return vec![finding.since(since)];
        }
        // After the reasons, kube-scheduler goes on to report its attempts to make room. That part names no cause.
        let message = before(before(&refusal.message, " no new claims"), " preemption:");
        let mut findings = self.claims_of(pod);
        if findings.is_empty() && mentions(message, &["to provision a volume"]) {
            return Vec::from_iter(self.awaits_provisioner(pod, message, since));
        }
        if findings.is_empty() {
            if self.may_fit_soon(pod, message) && !self.is_older(since, GRACE * 2) {
                return Vec::new();
            }
            findings = self.once_per_controller(pod, message, || self.unmet_requirement(pod, message));
        }
        let evidence = format!("scheduler: {message}");
        findings.into_iter().map(|finding| finding.evidence(&evidence).since(since)).collect()
    }

    /// Explains a pod that fits on a node, and waits for its volume there. `message` is that of the scheduler.
    fn awaits_provisioner(&self, pod: &Pod, message: &str, since: Option<Time>) -> Option<Finding> {
        if !self.is_older(since, GRACE) && !self.is_subject(&pod.key()) {
            return None;
        }
        let finding = self
            .of_pod(pod, "NoProvisioner", format!("a pod is {message}"), &["volumes"])
            .remedy("If that takes longer than usual, check that this provisioner is installed and runs.");
        Some(finding.since(since).warning_if(!self.is_older(since, GRACE * 2)))
    }

    /// Returns whether something is under way that may let a pod fit: a preemption, the binding of a claim, or the end
    /// of another pod of its workload.
    fn may_fit_soon(&self, pod: &Pod, message: &str) -> bool {
        !pod.status.nominated_node_name.is_empty()
            || mentions(message, &["unbound immediate"])
            || self.has_terminating_sibling(pod)
    }

    fn has_terminating_sibling(&self, pod: &Pod) -> bool {
        self.load(Kind::Pod, &pod.metadata.namespace);
        let shrinking = self.shrinking.get_or_init(|| {
            let terminating = self.scene.snapshot.all::<Pod>().filter(|other| other.metadata.is_deleting());
            terminating.map(|other| self.workload(other)).collect()
        });
        shrinking.contains(&self.workload(pod))
    }

    /// Checks the claims of a pod, without whose volumes it gets no node.
    pub(super) fn claims_of(&self, pod: &Pod) -> Vec<Finding> {
        let mut findings = Vec::new();
        for (volume, claim) in pod.claims() {
            let key = Key::new(Kind::PersistentVolumeClaim, &pod.metadata.namespace, &claim);
            let need = format!("{} needs it for the volume {}", named(&self.workload(pod)), volume.name);
            // A controller creates the claim of an ephemeral volume, so its absence is no mistake of the user.
            if volume.ephemeral.is_none()
                && let Some(missing) = self.missing(&key, &need)
            {
                findings.push(self.blame_template(missing, pod, &["volumes"]));
            } else {
                // A claim that holds too much does not keep a pod from a node.
                let of_claim = self.check_key(&key).into_iter();
                findings.extend(of_claim.filter(|finding| Concern::of_reason(&finding.reason).is_none()));
            }
        }
        findings.retain(|finding| ![BEHIND, MISPLACED, RESTORE_FAILED].contains(&finding.reason.as_str()));
        findings
    }
}
