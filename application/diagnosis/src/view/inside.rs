//! The sockets and the files of a pod, as its node sees them.

use super::View;
use crate::scene::Want;
use steersman_domain::compose::is_stopped;
use steersman_domain::inspection::{Inspection, Query, Sockets};
use steersman_domain::{Pod, Resource as _, Time};

impl<'a> View<'a> {
    /// Returns the answer of a pod's node, or `None` if there is none, as on Kubernetes.
    pub(crate) fn inspect(&self, pod: &Pod, query: Query) -> Option<&'a Inspection> {
        self.answer(&self.scene.inspections, (pod.key(), query), |(pod, query)| Want::Inspection(pod, query))?.as_ref()
    }

    /// Returns the sockets of a running pod, if its node shows them.
    pub(crate) fn sockets(&self, pod: &Pod) -> Option<&'a Sockets> {
        self.inspect(pod, Query::default())?.sockets.as_ref()
    }

    /// Returns whether a pod is known to listen on any port.
    pub(crate) fn has_listeners(&self, pod: &Pod) -> bool {
        self.sockets(pod).is_some_and(|sockets| !sockets.listeners.is_empty())
    }

    /// Returns whether a pod is still in the state in which it was listed. Call this after finding a closed port, and
    /// before reporting it: the pod may have been evicted, stopped or restarted since the diagnosis began.
    pub(crate) fn is_unchanged(&self, pod: &Pod) -> bool {
        let latest = self.answer(&self.scene.latest, pod.key(), Want::Latest).and_then(Option::as_ref);
        latest.is_some_and(|latest| {
            latest.metadata.uid == pod.metadata.uid
                && latest.metadata.is_deleting() == pod.metadata.is_deleting()
                && is_stopped(latest) == is_stopped(pod)
                && runs(latest).eq(runs(pod))
        })
    }

    /// Returns whether the sockets of a pod have been asked for in vain, so that a check has to do without them.
    pub(crate) fn lacks_sockets(&self, pod: &Pod) -> bool {
        self.sockets(pod).is_none() && self.scene.inspections.contains_key(&(pod.key(), Query::default()))
    }
}

/// Returns the readiness and the start time of each container, including sidecars.
fn runs(pod: &Pod) -> impl Iterator<Item = (bool, Option<Time>)> {
    let statuses = pod.status.init_container_statuses.iter().chain(&pod.status.container_statuses);
    statuses.map(|status| (status.ready.0, status.state.running.as_ref().and_then(|run| run.started_at)))
}
