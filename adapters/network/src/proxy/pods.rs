//! The pods behind all ports of a proxy.

use super::backend::Pod;
use super::spec::{Endpoint, PodUid};
use std::collections::{HashMap, VecDeque};
use std::sync::Arc;

/// Maximum number of drained pods to remember, so that an endpoint list from before the drain does
/// not revive them. Such lists are seconds old, and fewer pods than this end on one host in that
/// time.
const MAX_DRAINED_PODS: usize = 16_384;

/// All pods that a port lists, and the drained ones.
#[derive(Default)]
pub(super) struct Pods {
    by_uid: HashMap<PodUid, Arc<Pod>>,
    drained: VecDeque<PodUid>,
}

impl Pods {
    fn get_or_insert(&mut self, uid: &PodUid) -> Arc<Pod> {
        self.by_uid.entry(uid.clone()).or_insert_with(|| Arc::new(Pod::new(uid.clone()))).clone()
    }

    /// Returns the pod of an endpoint.
    pub(super) fn for_endpoint(&mut self, endpoint: &Endpoint) -> Arc<Pod> {
        let pod = self.get_or_insert(&endpoint.pod);
        if endpoint.node.is_none() {
            pod.add_address(endpoint.address);
        }
        pod
    }

    pub(super) fn drain(&mut self, uid: &PodUid) -> Arc<Pod> {
        let pod = self.get_or_insert(uid);
        if !pod.is_drained() {
            self.drained.push_back(uid.clone());
        }
        pod.drain();
        if self.drained.len() > MAX_DRAINED_PODS {
            self.drained.pop_front().and_then(|oldest| self.by_uid.remove(&oldest));
        }
        pod
    }

    pub(super) fn set_up(&mut self, uid: &PodUid) {
        if let Some(pod) = self.by_uid.get(uid) {
            pod.set_up();
            self.drained.retain(|drained| drained != uid);
        }
    }

    /// Returns a pod that a port lists.
    pub(super) fn find(&self, uid: &PodUid) -> Option<&Arc<Pod>> {
        self.by_uid.get(uid)
    }

    /// Removes pods without ports and connections.
    pub(super) fn prune(&mut self) {
        self.by_uid.retain(|_, pod| Arc::strong_count(pod) > 1 || pod.is_drained());
    }
}
