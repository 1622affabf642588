//! Rollouts that block themselves: the old pod runs until its replacement is ready, and holds something that the
//! replacement needs.

use crate::facts::configured::volume_of;
use crate::facts::observed::{Explanation, Observed};
use crate::finding::Finding;
use crate::logs::lines::is_address_in_use;
use crate::view::View;
use steersman_application::hiding::words_of;
use steersman_domain::{Object, Pod, ReplicaSet, Volume, VolumeMount};

const REMEDY: &str = "Let the old pod stop first: set maxUnavailable: 1 or strategy.type: Recreate. With a single \
    replica, each update then causes a short outage.";

/// Returns the pods of earlier revisions that a Deployment does not stop until `pod` is ready.
pub(super) fn old_pods<'a>(view: &View<'a>, pod: &Pod) -> Vec<&'a Pod> {
    let Some(Object::Deployment(deployment)) = view.peek(&view.workload(pod)) else { return Vec::new() };
    // If a replica is missing, the rollout has stopped an old pod already, and that has not helped.
    if deployment.status.available_replicas < deployment.replicas() {
        return Vec::new();
    }
    let own = pod.metadata.controller().map(|owner| &owner.uid);
    let mut sets = view.controlled::<ReplicaSet>(&deployment.metadata);
    sets.retain(|set| Some(&set.metadata.uid) != own);
    let mut pods = Vec::from_iter(sets.into_iter().flat_map(|set| view.controlled::<Pod>(&set.metadata)));
    view.spend(&pod.metadata.namespace, pods.len());
    pods.retain(|old| {
        old.is_ready()
            && !old.metadata.is_deleting()
            && old.metadata.creation_timestamp < pod.metadata.creation_timestamp
    });
    pods
}

fn held_by(old: &Pod, what: &str) -> Explanation {
    let why = format!("the old pod {} holds {what} that its replacement needs", old.metadata.name);
    Explanation { why, remedy: REMEDY.to_owned() }
}

/// Explains a pod that fits on no node by the old pod that is in its way. `what` is, for example, `the memory`.
pub(super) fn blocked_by(mut finding: Finding, old: &Pod, what: &str) -> Finding {
    finding.is_blocked_by_old_pod = true;
    held_by(old, what).added_to(finding)
}

/// Explains a pod whose `hostPort` is in use on every node, if an old pod uses it.
pub(super) fn with_held_host_port(view: &View<'_>, pod: &Pod, finding: Finding) -> Finding {
    for old in old_pods(view, pod) {
        if let Some((_, port)) = pod.host_ports().find(|(_, port)| old.host_ports().any(|(_, held)| held == *port)) {
            return blocked_by(finding, old, &format!("the host port {port}"));
        }
    }
    finding
}

/// Explains a log line of a new pod about a port or a lock that it shares with an old pod.
pub(crate) fn explain(view: &View<'_>, container: Observed<'_>, line: &str) -> Option<Explanation> {
    if is_address_in_use(line) {
        return Some(held_by(on_same_network(view, container.pod)?, "the port"));
    }
    if !words_of(line).iter().any(|word| ["lock", "locked"].contains(&word.as_str())) {
        return None;
    }
    let (old, mount) = on_same_volume(view, container)?;
    Some(held_by(old, &format!("a lock in {}", mount.mount_path)))
}

/// Returns a clause about what a failing new pod shares with an old one, for a log that doesn't name the conflict.
pub(crate) fn lead(view: &View<'_>, container: Observed<'_>) -> Option<String> {
    let (old, what) = match on_same_network(view, container.pod) {
        Some(old) => (old, "a port on the host".to_owned()),
        None => on_same_volume(view, container).map(|(old, mount)| (old, format!("a lock in {}", mount.mount_path)))?,
    };
    let name = &old.metadata.name;
    Some(format!(
        "the old pod {name} is still running and may hold {what}, which strategy.type: Recreate would prevent"
    ))
}

/// Returns an old pod that uses the same host network as a pod that is not ready.
fn on_same_network<'a>(view: &View<'a>, pod: &Pod) -> Option<&'a Pod> {
    if pod.is_ready() || !pod.spec.host_network() {
        return None;
    }
    old_pods(view, pod).into_iter().find(|old| old.spec.node_name == pod.spec.node_name && old.spec.host_network())
}

/// Returns an old pod that shares a writable volume with a container that is not ready, and the container's mount.
fn on_same_volume<'a, 'c>(view: &View<'a>, container: Observed<'c>) -> Option<(&'a Pod, &'c VolumeMount)> {
    let pod = container.pod;
    if pod.is_ready() {
        return None;
    }
    let old_pods = old_pods(view, pod);
    let mut writable = container.spec.volume_mounts.iter().filter(|mount| !mount.read_only);
    writable.find_map(|mount| {
        let volume = volume_of(pod, mount)?;
        Some((*old_pods.iter().find(|old| shares_volume(pod, old, volume))?, mount))
    })
}

/// Returns whether another pod sees the same files as a volume of `pod`.
fn shares_volume(pod: &Pod, other: &Pod, volume: &Volume) -> bool {
    let is_on_same_host = volume.host_path.is_some() && other.spec.node_name == pod.spec.node_name;
    (volume.persistent_volume_claim.is_some() || is_on_same_host) && other.spec.volumes.iter().any(|it| **it == *volume)
}
