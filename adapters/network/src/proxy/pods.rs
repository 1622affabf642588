//! The pods behind all ports of a proxy.

use super::backend::Pod;
use super::spec::{Endpoint, PodUid};
use std::collections::{HashMap, VecDeque};
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// Time for which a drained pod is remembered, so that an endpoint list from before the drain does
/// not revive it. Such lists are seconds old. A pod that a port still lists is remembered for longer.
const DRAIN_MEMORY: Duration = Duration::from_secs(300);

/// Maximum number of drained pods to remember.
const MAX_DRAINED_PODS: usize = 16_384;

/// The average number of pods at which one change of a Service looks, in the search for unused ones.
const PODS_PER_CHANGE: usize = 256;

/// All pods that a port lists, and the drained ones.
#[derive(Default)]
pub(super) struct Pods {
    by_uid: HashMap<PodUid, Arc<Pod>>,
    /// The times of drains, oldest first.
    drained: VecDeque<(Instant, Arc<Pod>)>,
    /// The changes that may have left pods unused since the last search.
    changes: usize,
}

/// Returns whether a port, a connection or a recent drain holds a pod.
fn is_used(pod: &Arc<Pod>) -> bool {
    Arc::strong_count(pod) > 1
}

impl Pods {
    fn get_or_insert(&mut self, uid: &PodUid) -> Arc<Pod> {
        if let Some(pod) = self.find(uid) {
            return pod.clone();
        }
        // An unused entry that waits for its removal has the addresses of former ports.
        let pod = Arc::new(Pod::new(uid.clone()));
        self.by_uid.insert(uid.clone(), pod.clone());
        pod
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
        let now = Instant::now();
        if !pod.is_drained() {
            self.drained.push_back((now, pod.clone()));
        }
        pod.drain();
        let expired = self.drained.partition_point(|(at, _)| *at + DRAIN_MEMORY < now);
        let count = expired.max(self.drained.len().saturating_sub(MAX_DRAINED_PODS));
        if count > 0 {
            self.drained.drain(..count);
            self.prune();
        }
        pod
    }

    pub(super) fn set_up(&mut self, uid: &PodUid) {
        if let Some(pod) = self.by_uid.get(uid) {
            pod.set_up();
            self.drained.retain(|(_, drained)| !Arc::ptr_eq(drained, pod));
        }
    }

    /// Returns a pod that a port lists.
    pub(super) fn find(&self, uid: &PodUid) -> Option<&Arc<Pod>> {
        self.by_uid.get(uid).filter(|pod| is_used(pod))
    }

    /// Returns the pods that this host reaches directly at an IP address. A pod that has ended may still be among them.
    pub(super) fn with_ip(&self, ip: Ipv4Addr) -> Vec<Arc<Pod>> {
        self.by_uid.values().filter(|pod| is_used(pod) && pod.has_ip(ip)).cloned().collect()
    }

    /// Removes unused pods after a change. If there are many pods, one search follows several changes.
    pub(super) fn prune(&mut self) {
        self.changes += 1;
        if self.changes * PODS_PER_CHANGE >= self.by_uid.len() {
            self.changes = 0;
            self.by_uid.retain(|_, pod| is_used(pod));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_drained_pod_is_forgotten_after_a_while_unless_a_port_lists_it() {
        let [ended, listed, later] = ["ended", "listed", "later"].map(PodUid::from);
        let mut pods = Pods::default();
        pods.drain(&ended);
        let _of_a_port = pods.drain(&listed);
        pods.prune();
        assert!(pods.find(&ended).is_some_and(|pod| pod.is_drained()));

        tokio::time::advance(DRAIN_MEMORY * 2).await;
        pods.drain(&later);
        assert!(pods.find(&ended).is_none());
        assert!(pods.find(&listed).is_some_and(|pod| pod.is_drained()));
    }

    #[test]
    fn an_unused_pod_among_many_is_hidden_at_once_and_removed_later() {
        let uid = |number: usize| PodUid::from(number.to_string().as_str());
        let mut pods = Pods::default();
        let mut listed: Vec<_> = (0..PODS_PER_CHANGE * 2).map(|number| pods.get_or_insert(&uid(number))).collect();
        listed.remove(0);
        pods.prune();
        assert!(pods.find(&uid(0)).is_none() && pods.find(&uid(1)).is_some());
        assert_eq!(pods.by_uid.len(), listed.len() + 1);
        pods.prune();
        assert_eq!(pods.by_uid.len(), listed.len());
    }

    #[test]
    fn an_unused_pod_returns_without_its_former_state() {
        let uid = PodUid::from("a");
        let mut pods = Pods::default();
        pods.get_or_insert(&uid).drain();
        assert!(!pods.get_or_insert(&uid).is_drained());
    }
}
