//! Adds pods to nodes and removes them, and finds them by name.

use super::Nodes;
use crate::scheduling::demand::{Demand, Load};
use crate::scheduling::gpus::Device;
use crate::scheduling::index::node_info::NodeInfo;
use crate::scheduling::index::placed_pod::{PlacedPod, PlacementState, hash_of};
use crate::scheduling::index::siblings::controller;
use crate::scheduling::runtime_classes::RuntimeClasses;
use crate::scheduling::terms::Terms;
use std::hint::black_box;
use std::sync::Arc;
use steersman_domain::compose::has_released_ports;
use steersman_domain::{Gang, Key, Pod, Resource as _, Revision, Str, ledger};

/// Returns whether the slot holds the pod of this name.
fn slot_matches(bound: &[Option<PlacedPod>], slot: u32, namespace: &str, name: &str) -> bool {
    let pod = bound[slot as usize].as_ref().map(|b| &b.pod.metadata);
    pod.is_some_and(|pod| pod.name == name && pod.namespace == namespace)
}

static NO_TERMS: Terms = Terms {
    required: Vec::new(),
    preferred: Vec::new(),
    anti_required: Vec::new(),
    anti_preferred: Vec::new(),
    spread: Vec::new(),
};

impl Nodes {
    /// Returns the pod in a slot.
    pub(crate) fn bound_in(&self, slot: u32) -> Option<&PlacedPod> {
        self.bound.get(slot as usize)?.as_ref()
    }

    /// Returns the slot of a pod.
    pub(crate) fn slot(&self, key: &Key) -> Option<u32> {
        let hash = hash_of(&key.namespace, &key.name);
        self.slots.get(hash, |slot| slot_matches(&self.bound, slot, &key.namespace, &key.name))
    }

    pub(crate) fn bound_on<'a>(&'a self, node: &'a NodeInfo) -> impl Iterator<Item = &'a PlacedPod> + 'a {
        node.pods.iter().filter_map(|slot| self.bound[*slot as usize].as_ref())
    }

    /// Returns the pods that occupy resources on a node, in name order.
    pub fn pods_on(&self, node: &NodeInfo) -> Vec<&Arc<Pod>> {
        let mut pods: Vec<&Arc<Pod>> =
            node.pods.iter().filter_map(|slot| self.bound[*slot as usize].as_ref()).map(|b| &b.pod).collect();
        pods.sort_by(|a, b| (&a.metadata.namespace, &a.metadata.name).cmp(&(&b.metadata.namespace, &b.metadata.name)));
        pods
    }

    /// Adds or updates a pod. Returns whether that freed resources.
    pub fn put_pod(&mut self, pod: &Arc<Pod>) -> bool {
        if !ledger::counts(pod) {
            return self.remove_pod(&pod.key());
        }
        // The resources of a pod rarely change, so most updates move nothing.
        if let Some(slot) = self.slot(&pod.key())
            && let Some(bound) = &mut self.bound[slot as usize]
            && bound.pod.metadata.uid == pod.metadata.uid
            && self.infos[bound.node as usize].name == pod.spec.node_name
            && bound.pod.metadata.labels == pod.metadata.labels
            && bound.pod.metadata.is_deleting() == pod.metadata.is_deleting()
            && controller(&bound.pod) == controller(pod)
            && bound.pod.has_same_requests(pod)
            && has_released_ports(&bound.pod) == has_released_ports(pod)
        {
            bound.pod = pod.clone();
            self.infos[bound.node as usize].clear_victim_candidates();
            if bound.state == PlacementState::Reserved {
                self.set_state(&pod.key(), PlacementState::Bound);
            }
            return false;
        }
        let improved = self.improved;
        let old = self.take_pod(&pod.key());
        let at = self.entry(&pod.spec.node_name);
        let terms = !Terms::of(pod).is_empty();
        let demand = terms.then(|| Arc::new(Demand::new(pod, &RuntimeClasses::default())));
        let load = demand.as_ref().map_or_else(|| Arc::new(Load::of(pod)), |d| d.load.clone());
        self.place(pod.clone(), load, demand, at, old.as_ref().and_then(|old| old.device_for(pod, at)));
        // A bind adds the zone and region of the node to the labels of an assumed pod, which frees nothing.
        if old.as_ref().is_some_and(|old| old.is_assumption_of(pod, at)) {
            self.improved = improved;
            return false;
        }
        old.is_some()
    }

    /// Adds a pod to a node, given by its index. `device` is the GPU for its share.
    pub(crate) fn place(
        &mut self,
        pod: Arc<Pod>,
        load: Arc<Load>,
        terms: Option<Arc<Demand>>,
        at: u32,
        device: Option<Device>,
    ) {
        // Remove an older pod of the same name first. Removing it later would also drop the volumes
        // promised to the new pod.
        self.take_pod(&pod.key());
        let bound = self.count_pod(pod, load, terms, at, device);
        self.index_pod(bound.hash(), &mut Some(bound));
    }

    /// Counts a pod on its node, which is all that the next decision needs. [`Nodes::flush`] does
    /// the rest, for many pods at once.
    pub(crate) fn place_deferred(
        &mut self,
        pod: Arc<Pod>,
        load: Arc<Load>,
        terms: Option<Arc<Demand>>,
        at: u32,
        device: Option<Device>,
    ) {
        if load.has_claims {
            return self.place(pod, load, terms, at, device);
        }
        let bound = self.count_pod(pod, load, terms, at, device);
        self.deferred.push(Some(bound));
    }

    /// Adds counted pods to the lookup tables. These tables are large and miss the CPU cache, so
    /// this runs once per batch, where many loads can overlap.
    pub(crate) fn flush(&mut self) {
        if self.deferred.is_empty() {
            return;
        }
        let mut deferred = std::mem::take(&mut self.deferred);
        let hashes: Vec<u64> = deferred.iter().flatten().map(PlacedPod::hash).collect();
        self.prefetch_slots(&hashes);
        deferred.iter_mut().zip(hashes).for_each(|(bound, hash)| self.index_pod(hash, bound));
        deferred.clear();
        self.deferred = deferred;
    }

    /// Prefetches the table slots of the next pods. The loops are short, so that many loads are in
    /// flight at once. The values read are not used.
    fn prefetch_slots(&self, hashes: &[u64]) {
        let taken = self.vacant.iter().rev().take(hashes.len()).filter(|s| self.bound[**s as usize].is_some()).count();
        let likely = hashes.iter().filter(|hash| self.slots.get(**hash, |_| true).is_some()).count();
        black_box((taken, likely));
    }

    fn count_pod(
        &mut self,
        pod: Arc<Pod>,
        load: Arc<Load>,
        terms: Option<Arc<Demand>>,
        at: u32,
        device: Option<Device>,
    ) -> PlacedPod {
        let device = self.infos[at as usize].add_load(&load, device);
        if !self.topology.is_idle() || terms.is_some() {
            self.topology.add_pod(at, &pod, terms.as_ref().map_or(&NO_TERMS, |d| &d.terms));
        }
        if load.has_claims {
            self.volumes.add_pod(&pod, at, &self.infos[at as usize]);
        }
        let siblings = self.siblings.add_pod(at, &pod);
        self.rankings.changed(at);
        self.changed += 1;
        PlacedPod { pod, load, terms, node: at, at: 0, device, state: PlacementState::Bound, siblings }
    }

    /// Adds a counted pod to the lookup tables. It is swapped into its slot, because moving freshly
    /// written data would stall on memory.
    fn index_pod(&mut self, hash: u64, deferred: &mut Option<PlacedPod>) {
        let Some(bound) = deferred else { return };
        let next = self.vacant.last().copied();
        let slot = next.unwrap_or_else(|| u32::try_from(self.bound.len()).unwrap_or(u32::MAX));
        let namespace = &bound.pod.metadata.namespace;
        let name = &bound.pod.metadata.name;
        if !self.slots.insert_new(hash, slot, |slot| slot_matches(&self.bound, slot, namespace, name)) {
            // Remove an older pod of the same name first.
            self.take_pod(&bound.pod.key());
            return self.index_pod(hash, deferred);
        }
        self.vacant.pop();
        self.count_gang(&bound.pod, true);
        match self.priorities.get_mut(&bound.load.priority) {
            Some(count) => *count += 1,
            None => {
                self.priorities.insert(bound.load.priority, 1);
            }
        }
        let pods = &mut self.infos[bound.node as usize].pods;
        let at = u32::try_from(pods.len()).unwrap_or(u32::MAX);
        pods.push(slot);
        if self.bound.len() <= slot as usize {
            self.bound.push(None);
        }
        let entry = &mut self.bound[slot as usize];
        std::mem::swap(entry, deferred);
        if let Some(bound) = entry {
            bound.at = at;
        }
    }

    /// Removes a pod. Returns whether that freed resources.
    pub fn remove_pod(&mut self, key: &Key) -> bool {
        self.take_pod(key).is_some()
    }

    /// Removes a pod and returns its entry.
    pub(crate) fn take_pod(&mut self, key: &Key) -> Option<PlacedPod> {
        let hash = hash_of(&key.namespace, &key.name);
        let slot = self.slots.remove(hash, |slot| slot_matches(&self.bound, slot, &key.namespace, &key.name))?;
        let bound = self.bound[slot as usize].take()?;
        self.vacant.push(slot);
        if bound.state == PlacementState::Reserved {
            self.reserved -= 1;
        } else {
            self.count_gang(&bound.pod, false);
        }
        if let Some(count) = self.priorities.get_mut(&bound.load.priority) {
            *count -= 1;
            if *count == 0 {
                self.priorities.remove(&bound.load.priority);
            }
        }
        if bound.load.has_claims {
            self.volumes.remove_pod(&bound.pod);
        }
        let info = &mut self.infos[bound.node as usize];
        info.remove_load(&bound.load, bound.device);
        info.pods.swap_remove(bound.at as usize);
        if let Some(moved) = info.pods.get(bound.at as usize).copied()
            && let Some(moved) = &mut self.bound[moved as usize]
        {
            moved.at = bound.at;
        }
        if !self.topology.is_idle() {
            self.topology.remove_pod(bound.node, &bound.pod, bound.terms.as_ref().map_or(&NO_TERMS, |d| &d.terms));
        }
        self.siblings.remove_pod(bound.node, bound.siblings);
        self.rankings.changed(bound.node);
        self.changed += 1;
        self.improved += 1;
        self.drop_if_unused(bound.node);
        Some(bound)
    }

    /// Adds a pod back that [`Nodes::take_pod`] removed, in the same state.
    pub(crate) fn restore(&mut self, bound: PlacedPod) {
        let key = bound.pod.key();
        let state = bound.state;
        self.place(bound.pod, bound.load, bound.terms, bound.node, Some(bound.device));
        self.set_state(&key, state);
    }

    pub(super) fn set_state(&mut self, key: &Key, state: PlacementState) {
        if let Some(slot) = self.slot(key)
            && let Some(bound) = &mut self.bound[slot as usize]
        {
            let before = std::mem::replace(&mut bound.state, state);
            self.infos[bound.node as usize].clear_victim_candidates();
            let counted = [before, state].map(|state| state != PlacementState::Reserved);
            self.reserved = self.reserved + usize::from(counted[0]) - usize::from(counted[1]);
            if counted[0] != counted[1] {
                let pod = bound.pod.clone();
                self.count_gang(&pod, counted[1]);
            }
        }
    }

    /// Updates the number of placed members of the pod's gang.
    fn count_gang(&mut self, pod: &Pod, is_added: bool) {
        let Some(gang) = pod.gang() else { return };
        let key = (gang.namespace.clone(), gang.name.clone());
        let count = self.gangs.entry(key.clone()).or_default();
        *count = if is_added { *count + 1 } else { count.saturating_sub(1) };
        if *count == 0 {
            self.gangs.remove(&key);
        }
    }

    /// Returns the number of placed members of a gang.
    pub(crate) fn gang_members(&self, gang: &Gang<'_>) -> usize {
        self.gangs.get(&(gang.namespace.clone(), gang.name.clone())).copied().unwrap_or_default()
    }

    /// Reverts a placement of the current decision.
    pub(crate) fn revert_placement(&mut self, key: &Key) {
        let improved = self.improved;
        self.take_pod(key);
        self.improved = improved;
    }

    /// Marks a pod as being preempted, or reverts that.
    pub fn set_terminating(&mut self, key: &Key, terminating: bool) {
        self.set_state(key, if terminating { PlacementState::Terminating } else { PlacementState::Bound });
    }

    /// Returns the lowest priority of all placed pods.
    pub(crate) fn lowest_priority(&self) -> Option<i32> {
        self.priorities.keys().next().copied()
    }

    /// Returns a bound pod as it was added.
    pub fn bound(&self, key: &Key) -> Option<&Arc<Pod>> {
        let slot = self.slot(key)?;
        self.bound[slot as usize].as_ref().map(|b| &b.pod)
    }

    /// Returns the name of a pod's node.
    pub fn node_of(&self, key: &Key) -> Option<&Str> {
        let slot = self.slot(key)?;
        self.bound[slot as usize].as_ref().map(|b| &self.infos[b.node as usize].name)
    }

    /// Returns the revision at which a bound pod was added.
    pub fn bound_revision(&self, key: &Key) -> Option<Revision> {
        self.bound(key).map(|pod| pod.metadata.resource_version)
    }
}
