//! Local volumes with a standby on another node: those that are lost, on their way, or behind with their rounds.

use super::pod_claims;
use super::pod_claims::{BEHIND, MISPLACED};
use crate::facts::node_state;
use crate::finding::{Finding, argument};
use crate::view::{LONG_GRACE, View};
use steersman_domain::meta::condition;
use steersman_domain::volume_copies::{Copies, FailureKind, PROMOTE, STANDBY_CONDITION, Stage};
use steersman_domain::volume_settings::{ANY_NODE_ANNOTATION, allows_any_node};
use steersman_domain::{Kind, Node, PersistentVolume, PersistentVolumeClaim, Pod, Resource as _, StorageClass};
use steersman_kubernetes::human_duration;

/// The reason of a finding that offers a promotion.
const LOST: &str = "StandbyAvailable";
/// The reasons of findings about a move that is under way, and about one that has met an obstacle.
const MOVING: &str = "VolumeMoving";
const NOT_MOVED: &str = "VolumeNotMoved";

/// Explains a volume that is lost and has a standby, or that is on its way to another node.
pub(super) fn displaced(view: &View<'_>, claim: &PersistentVolumeClaim, volume: &PersistentVolume) -> Option<Finding> {
    let copies = Copies::of(volume)?;
    if let Some(finding) = lost_volume(view, claim, volume, &copies) {
        return Some(finding);
    }
    // The loss of the node is the deeper cause.
    view.get::<Node>("", volume.made_by()?).filter(|node| node.is_ready())?;
    unfinished_move(view, claim, &copies)
}

/// Returns the offers to promote the standbys of a pod's claims.
pub(crate) fn promotions(view: &View<'_>, pod: &Pod) -> Vec<Finding> {
    let mut findings = pod_claims::check_claims_of(view, pod);
    findings.retain(|finding| finding.reason == LOST);
    findings
}

/// Returns the moves for which a drained node keeps a pod that has ended.
pub(crate) fn departures(view: &View<'_>, pod: &Pod) -> Vec<Finding> {
    let mut findings = pod_claims::check_claims_of(view, pod);
    findings.retain(|finding| finding.reason == MOVING || finding.reason == NOT_MOVED);
    findings
}

fn lost_volume(
    view: &View<'_>,
    claim: &PersistentVolumeClaim,
    volume: &PersistentVolume,
    copies: &Copies,
) -> Option<Finding> {
    let name = volume.made_by()?;
    let standby = copies.standby_node()?;
    let taken_at = copies.taken_at()?;
    if !view.knows(Kind::Node, "") {
        return None;
    }
    let (state, first_remedy, since) = match view.get::<Node>("", name) {
        None => ("was deleted".to_owned(), "Rejoin that node to the cluster", None),
        Some(node) if !node.is_ready() => {
            if let Some(finding) = node_state::cut_off(view, node) {
                return Some(finding);
            }
            let since = condition(&node.status.conditions, "Ready").and_then(|ready| ready.last_transition_time);
            (format!("has not been ready for {}", view.age(since)), "Start that node", since)
        }
        Some(_) if copies.is_missing() => ("has lost its directory".to_owned(), "Restore the volume's directory", None),
        Some(_) => return None,
    };
    let loss = since.unwrap_or(view.scene.now).since(taken_at).as_secs();
    let loss = human_duration(loss.try_into().unwrap_or(i64::MAX));
    let key = claim.key();
    let cause = format!(
        "its volume is on node {name}, which {state}. The standby on node {standby} is missing up to {loss} of writes"
    );
    let promote = format!("steer volume promote {}", argument(&key));
    let remedy = match &copies.obstacle {
        _ if !view.get::<Node>("", standby).is_some_and(Node::is_ready) => {
            format!("{first_remedy}. A promotion would need node {standby}, which is not ready.")
        }
        // A manual promotion would wait for the same pod.
        Some(obstacle) if obstacle.contains("may still be running") => {
            format!("The promotion is waiting, because {obstacle}.")
        }
        _ if volume.metadata.annotations.contains_key(PROMOTE) => {
            format!("A promotion has been requested. To cancel it, run `{promote} --cancel`.")
        }
        _ => format!("{first_remedy}, or promote the standby and lose those writes with `{promote}`."),
    };
    let mut finding = Finding::error(&key, LOST, cause).remedy(&remedy).since(since);
    if let Some(obstacle) = copies.obstacle.as_deref().filter(|obstacle| !remedy.contains(obstacle)) {
        finding = finding.with_clause(&format!("the promotion is blocked: {obstacle}"));
    }
    if copies.stage == Stage::Promoting
        && let Some(failure) = copies.failure()
    {
        finding = finding.evidence(format!("the promotion failed: {failure}"));
    }
    Some(finding)
}

/// Explains a move that is under way, or a drain that cannot begin.
fn unfinished_move(view: &View<'_>, claim: &PersistentVolumeClaim, copies: &Copies) -> Option<Finding> {
    let key = claim.key();
    let target = copies.standby_node()?;
    let (cause, remedy) = match (copies.stage, &copies.obstacle, copies.failure()) {
        (Stage::Settled, None, _) => return None,
        (Stage::Settled, Some(obstacle), _) => (
            format!("its volume cannot be moved to another node: {obstacle}"),
            "Fix that problem, or uncordon its node.",
        ),
        (_, Some(obstacle), _) => (
            format!("the move of its volume to node {target} is blocked: {obstacle}"),
            "Fix that problem, or cancel the move with `steer volume move --cancel`.",
        ),
        (_, None, Some(failure)) => (
            format!("the move of its volume to node {target} keeps failing: {failure}"),
            "Fix that problem. In the meantime, the volume stays intact on its node.",
        ),
        (_, None, None) => {
            let cause = format!("its volume is moving to node {target}");
            return Some(Finding::warning(&key, MOVING, cause).remedy("Wait, and keep both nodes running."));
        }
    };
    view.load(Kind::Pod, &key.namespace);
    let has_waiting_pod =
        view.scene.snapshot.pods_with(&key.namespace, &key.name).any(|pod| pod.spec.node_name.is_empty());
    Some(Finding::error(&key, NOT_MOVED, cause).remedy(remedy).warning_if(!has_waiting_pod))
}

/// Warns of a claim that would lose more than its interval with its node.
pub(super) fn standby_behind(view: &View<'_>, claim: &PersistentVolumeClaim) -> Option<Finding> {
    condition(&claim.status.conditions, STANDBY_CONDITION)?;
    let volume = view.get::<PersistentVolume>("", &claim.spec.volume_name)?;
    let copies = Copies::of(volume)?;
    // The finding about a lost volume states the age of its standby.
    if lost_volume(view, claim, volume, &copies).is_some() {
        return None;
    }
    let key = claim.key();
    let Some(standby) = &copies.standby else {
        let cause = format!("the claim requests a standby, but {}", copies.obstacle.as_ref()?);
        let remedy = "Add a node, or set the claim's steersman.io/standby annotation to off.";
        return Some(Finding::warning(&key, BEHIND, cause).remedy(remedy));
    };
    let node = &standby.node;
    let state = match standby.taken_at {
        Some(taken_at) => format!("its standby on node {node} is {} old", view.age(Some(taken_at))),
        None => format!("its standby on node {node} has no complete copy"),
    };
    let finding = match &standby.failure {
        Some(failure) => {
            let remedy = match failure.kind {
                FailureKind::Pause => {
                    "Fix that problem. A database that is too busy for a standby needs its own replication."
                }
                _ => "Fix that problem. The next round starts within a minute.",
            };
            Finding::warning(&key, BEHIND, format!("{state}, and the last sync failed: {failure}")).remedy(remedy)
        }
        None if view.is_older(standby.taken_at, copies.interval()?.saturating_mul(2) + LONG_GRACE) => {
            Finding::warning(&key, BEHIND, format!("{state}, which is far longer than the sync interval"))
                .remedy("Check that all servers run this release, and check disk and network speed.")
        }
        None => return None,
    };
    Some(finding.since(standby.taken_at))
}

/// Warns of a standby that was placed before a selector excluded its node.
pub(super) fn misplaced_standby(view: &View<'_>, claim: &PersistentVolumeClaim) -> Option<Finding> {
    condition(&claim.status.conditions, STANDBY_CONDITION)?;
    let copies = Copies::of(view.get::<PersistentVolume>("", &claim.spec.volume_name)?)?;
    let node = view.get::<Node>("", copies.standby_node()?)?;
    let key = claim.key();
    view.load(Kind::Pod, &key.namespace);
    let mut pods = view.scene.snapshot.pods_with(&key.namespace, &key.name);
    let pod = pods.find(|pod| !pod.is_terminal() && !pod.spec.selects(&node.metadata))?;
    if allows_any_node(claim, view.get::<StorageClass>("", claim.class())) || !view.knows(Kind::StorageClass, "") {
        return None;
    }
    let cause = format!(
        "its standby is on node {}, which the selectors of pod {} exclude",
        node.metadata.name, pod.metadata.name
    );
    let remedy = format!(
        "If the data may be stored on that node, annotate the claim with {ANY_NODE_ANNOTATION}=true. If not, set the \
         claim's steersman.io/standby annotation to off, then back on."
    );
    Some(Finding::warning(&key, MISPLACED, cause).remedy(remedy))
}
