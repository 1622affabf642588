//! The stop of all pods when their agent ends.

use super::core::Registry;
use std::collections::BTreeSet;
use std::time::Duration;
use steersman_application::pod::{Observation, deletion_grace, grace};
use steersman_domain::compose::{first_to_stop, stop_turns};
use steersman_domain::{ObjectMeta, Uid};

/// Returns the time in which the pods end, if each takes its whole grace period.
pub(super) fn longest_stop(registry: &Registry) -> Duration {
    let pods = registry.all();
    let metadata: Vec<&ObjectMeta> = pods.iter().map(|(_, pod)| &pod.metadata).collect();
    let mut total = Duration::ZERO;
    for turn in stop_turns(&metadata) {
        let periods = turn.into_iter().map(|index| &pods[index].1).map(|pod| grace(pod).max(deletion_grace(pod)));
        total = total.saturating_add(periods.max().unwrap_or_default());
    }
    total
}

/// Asks each pod to stop as soon as no running pod depends on it. Returns when all have been asked.
pub(super) async fn stop_in_order(registry: &Registry) {
    let mut asked = BTreeSet::<Uid>::new();
    loop {
        let changed = registry.changed();
        let mut views = registry.views();
        views.retain(|view| view.has_running_container() || !asked.contains(&view.pod.metadata.uid));
        let metadata: Vec<&ObjectMeta> = views.iter().map(|view| &view.pod.metadata).collect();
        let are_first = first_to_stop(&metadata);
        for (view, is_first) in views.iter().zip(&are_first) {
            let uid = &view.pod.metadata.uid;
            if *is_first
                && asked.insert(uid.clone())
                && let Some(inbox) = registry.inbox(uid)
            {
                inbox.push(Observation::StopRequested { grace: grace(&view.pod) });
            }
        }
        if !are_first.contains(&false) {
            return;
        }
        changed.await;
    }
}

/// Asks all pods to stop without a grace period.
pub(super) fn kill_all(registry: &Registry) {
    for (inbox, _) in registry.all() {
        inbox.push(Observation::StopRequested { grace: Duration::ZERO });
    }
}
