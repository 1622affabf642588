//! Reservations: resources that a pod will use once its victims have terminated, or once its bind
//! is written.

use super::Nodes;
use crate::scheduling::demand::{Demand, Load};
use crate::scheduling::gpus::GpuRequest;
use crate::scheduling::index::placed_pod::PlacementState;
use crate::scheduling::runtime_classes::RuntimeClasses;
use std::sync::Arc;
use steersman_domain::{Key, Pod, Resource as _, Str};

impl Nodes {
    /// Reserves resources for a pod that waits for its victims to terminate.
    pub(crate) fn reserve(&mut self, pod: Arc<Pod>, load: Arc<Load>, terms: Option<Arc<Demand>>, at: u32) {
        let key = pod.key();
        // A share waits on the device that will have room.
        let info = &self.infos[at as usize];
        let mut gpus = info.gpus().clone();
        for leaving in self.bound_on(info).filter(|placed| placed.is_terminating()) {
            gpus.remove(GpuRequest::of(&leaving.load.request), leaving.device);
        }
        let device = gpus.add(GpuRequest::of(&load.request), None);
        self.place(pod, load, terms, at, Some(device));
        self.set_state(&key, PlacementState::Reserved);
    }

    /// Returns whether the pod only has a reservation.
    pub(crate) fn is_reserved(&self, key: &Key) -> bool {
        let bound = self.slot(key).and_then(|slot| self.bound[slot as usize].as_ref());
        bound.is_some_and(|b| b.state == PlacementState::Reserved)
    }

    /// Removes the reservation of a pod. Returns the index of its node.
    pub(crate) fn unreserve(&mut self, pod: &Pod) -> Option<u32> {
        if self.reserved == 0 {
            return None;
        }
        let key = pod.key();
        if !self.is_reserved(&key) {
            return None;
        }
        let improved = self.improved;
        let node = self.take_pod(&key).map(|bound| bound.node);
        self.improved = improved;
        node
    }

    /// Reserves resources on the nominated node in the pod's status. Returns whether the
    /// reservation is new.
    pub fn put_nominated(&mut self, pod: &Arc<Pod>, classes: &RuntimeClasses) -> bool {
        let node = &pod.status.nominated_node_name;
        if self.slot(&pod.key()).is_some() || self.get(node).is_none() {
            return false;
        }
        self.update_context(classes);
        self.put_reservation(pod, node, classes);
        true
    }

    /// Reserves resources for a pod on a known node.
    pub(crate) fn put_reservation(&mut self, pod: &Arc<Pod>, node: &Str, classes: &RuntimeClasses) {
        let demand = self.demands.of(pod, classes);
        let terms = (!demand.terms.is_empty()).then(|| demand.clone());
        let at = self.entry(node);
        self.reserve(pod.clone(), demand.load.clone(), terms, at);
    }

    /// Assumes a pod on `node` before the bind is written.
    pub fn assume(&mut self, pod: &Arc<Pod>, node: &Str, classes: &RuntimeClasses) {
        self.update_context(classes);
        let demand = self.demands.of(pod, classes);
        let old = self.take_pod(&pod.key());
        let terms = (!demand.terms.is_empty()).then(|| demand.clone());
        let at = self.entry(node);
        self.place(pod.clone(), demand.load.clone(), terms, at, old.and_then(|old| old.device_for(pod, at)));
    }
}
