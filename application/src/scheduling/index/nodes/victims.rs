//! The pods of a node in the order in which preemption spares them.

use super::Nodes;
use crate::scheduling::index::victim::VictimCandidate;
use std::cmp::Reverse;
use steersman_domain::{Key, Pod, Resource as _, Str};

impl Nodes {
    /// Builds the list of pods that preemption uses, if it is missing: highest priority first, then
    /// earliest start, then name.
    pub(crate) fn list_victim_candidates(&mut self, node: u32) {
        let info = &self.infos[node as usize];
        if !info.victim_candidates().is_empty() {
            return;
        }
        let bound = info.pods.iter().filter_map(|slot| Some((*slot, self.bound_in(*slot)?)));
        let mut candidates: Vec<VictimCandidate> = bound
            .map(|(slot, bound)| VictimCandidate {
                slot,
                load: bound.load.clone(),
                device: bound.device,
                started: bound.pod.status.start_time.or(bound.pod.metadata.creation_timestamp),
                is_terminating: bound.is_terminating(),
            })
            .collect();
        candidates.sort_by(|a, b| {
            let sort_key = |candidate: &VictimCandidate| (Reverse(candidate.load.priority), candidate.started);
            sort_key(a).cmp(&sort_key(b)).then_with(|| self.name_of(a.slot).cmp(&self.name_of(b.slot)))
        });
        self.infos[node as usize].set_victim_candidates(candidates);
    }

    /// Returns the pod in a slot.
    pub(crate) fn pod_in(&self, slot: u32) -> Option<&Pod> {
        self.bound_in(slot).map(|bound| &*bound.pod)
    }

    /// Returns the key of the pod in a slot.
    pub(crate) fn key_of(&self, slot: u32) -> Option<Key> {
        self.pod_in(slot).map(Pod::key)
    }

    fn name_of(&self, slot: u32) -> Option<(&Str, &Str)> {
        self.pod_in(slot).map(|pod| (&pod.metadata.namespace, &pod.metadata.name))
    }
}
