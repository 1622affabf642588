//! The call of the scheduler, which may be code of the host program: it may panic, leave out a pod, or name
//! a node that does not exist. Such a pod gets a condition and an event, and is tried again after a back-off.

use super::SchedulerCore;
use super::suspects::are_one_gang;
use crate::supervision::catch;
use std::collections::BTreeMap;
use std::sync::Arc;
use steersman_application::client::Write;
use steersman_application::limits::TooLarge;
use steersman_application::scheduling::filters::VolumeBinding;
use steersman_application::scheduling::place_with;
use steersman_domain::ports::{Decision, Placement};
use steersman_domain::{Key, Pod, Resource as _};

/// The reason of the condition `PodScheduled` after a fault, as in kube-scheduler.
const SCHEDULER_ERROR: &str = "SchedulerError";

impl SchedulerCore {
    /// Removes the pods from a batch that were stored before their limits existed. Adds the writes that report them to
    /// `reports`.
    pub(super) fn set_aside(&mut self, pods: &mut Vec<Arc<Pod>>, reports: &mut Vec<Write>) {
        pods.retain(|pod| {
            let Some(cause) = TooLarge::of_pod(pod) else { return true };
            reports.extend(self.reject(pod, format!("the pod is too large: {cause}")));
            false
        });
    }

    /// Returns the valid decisions on a batch. Adds the writes that report the other pods to `reports`.
    pub(super) fn decide(&mut self, pods: &[Arc<Pod>], reports: &mut Vec<Write>) -> Vec<Decision> {
        let decisions = match catch(|| place_with(&*self.scheduler, &mut self.nodes, pods, &self.context)) {
            Ok(decisions) => decisions,
            // Without a pod to blame, only a restart of the loop has a back-off.
            Err(panic) if pods.is_empty() => std::panic::resume_unwind(Box::new(panic.to_string())),
            Err(panic) => {
                let first = pods[0].key();
                tracing::error!(%first, pods = pods.len(), %panic, "the scheduler panicked: retrying each pod individually");
                self.is_damaged = true;
                if self.suspects.record_panic(pods, self.clock.monotonic()) {
                    for pod in pods {
                        reports.extend(self.report_error(pod, format!("the scheduler panicked: {panic}")));
                    }
                }
                return Vec::new();
            }
        };
        self.suspects.acquit(pods);
        let is_valid = |(decision, pod): (&Decision, &Arc<Pod>)| {
            decision.pod.metadata.uid == pod.metadata.uid && self.unknown_node(decision).is_none()
        };
        let are_valid = decisions.len() == pods.len() && decisions.iter().zip(pods).all(is_valid);
        let decisions = if are_valid { decisions } else { self.keep_valid(decisions, pods, reports) };
        if self.is_custom {
            self.assume_placements(&decisions);
        }
        decisions
    }

    /// Puts each pod on its chosen node in the index, where its volumes are planned. A custom `place_batch` may not have
    /// assumed the pod, or may have changed its mind afterwards.
    fn assume_placements(&mut self, decisions: &[Decision]) {
        for Decision { pod, placement, .. } in decisions {
            if let Placement::Node(node) = placement
                && self.nodes.node_of(&pod.key()) != Some(node)
            {
                self.nodes.assume(pod, node, &self.context);
            }
        }
    }

    /// Handles a pod whose volumes cannot be bound on its node, and returns the writes that report it.
    pub(super) fn retry_volumes(&mut self, pod: &Arc<Pod>) -> Vec<Write> {
        let key = pod.key();
        let node = self.nodes.node_of(&key).cloned().unwrap_or_default();
        self.nodes.remove_pod(&key);
        self.queue.failed(&key, self.clock.monotonic());
        let obstacle = VolumeBinding::obstacle(&self.nodes, pod, &node);
        // The built-in scheduler has checked the volumes, so for its pods this is a race with another claim.
        if let Some(obstacle) = obstacle
            && self.is_custom
        {
            return self.report_error(pod, format!("the pod's volumes cannot be bound on {node}: {obstacle}"));
        }
        self.records.record_failure(
            &key,
            "its volumes were bound to other claims in the meantime".into(),
            self.clock.now(),
        );
        Vec::new()
    }

    fn keep_valid(&mut self, decisions: Vec<Decision>, pods: &[Arc<Pod>], reports: &mut Vec<Write>) -> Vec<Decision> {
        let mut undecided: BTreeMap<Key, &Arc<Pod>> = pods.iter().map(|pod| (pod.key(), pod)).collect();
        let mut valid = Vec::new();
        let mut rejected = Vec::new();
        for decision in decisions {
            let key = decision.pod.key();
            let Some(pod) = undecided.remove(&key) else {
                tracing::warn!(pod = %key, "ignoring a scheduler decision for a pod that was not submitted");
                continue;
            };
            match self.unknown_node(&decision) {
                Some(node) => {
                    rejected.push((pod, format!("the scheduler chose the node {node:?}, which does not exist")))
                }
                None => valid.push(decision),
            }
        }
        for pod in undecided.into_values() {
            rejected.push((pod, "the scheduler returned no decision for this pod".to_owned()));
        }
        for (pod, message) in rejected {
            reports.extend(self.reject(pod, message));
            // A gang is placed as a whole or not at all.
            for member in valid.extract_if(.., |other: &mut Decision| are_one_gang(pod, &other.pod)) {
                let message = format!("the scheduling decision for pod {} in its gang is invalid", pod.metadata.name);
                reports.extend(self.reject(&member.pod, message));
            }
        }
        valid
    }

    /// Returns the node of a decision if it does not exist.
    fn unknown_node<'a>(&self, decision: &'a Decision) -> Option<&'a str> {
        let node = match &decision.placement {
            Placement::Node(node) => node,
            Placement::Preempt(preemption) => &preemption.node,
            Placement::Unschedulable(_) => return None,
        };
        if self.nodes.get(node).is_some() { None } else { Some(node.as_str()) }
    }

    fn reject(&mut self, pod: &Arc<Pod>, message: String) -> Vec<Write> {
        self.nodes.remove_pod(&pod.key());
        self.queue.failed(&pod.key(), self.clock.monotonic());
        self.report_error(pod, message)
    }

    /// Records why a pod was not placed. Returns its condition and event, unless it has them already.
    pub(super) fn report_error(&self, pod: &Arc<Pod>, message: String) -> Vec<Write> {
        let writes = self.pending_writes(pod, SCHEDULER_ERROR, &message, "");
        self.records.record_failure(&pod.key(), message, self.clock.now());
        writes
    }
}
