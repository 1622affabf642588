//! The last write of a move or a promotion, which gives a volume to the node that has activated its standby.

use super::group::{Group, Member};
use crate::controllers::Outcome;
use crate::node_lease::{LEASE_NAMESPACE, RENEWALS_PER_LEASE};
use crate::snapshot::Snapshot;
use crate::storage::relocated;
use steersman_domain::meta::condition;
use steersman_domain::volume_copies::{Cleanup, Ending, Leftover, Stage, StandbyRecord};
use steersman_domain::{Lease, Node, PersistentVolume, Str, Time};

/// Hands over each volume that has arrived. One job has written that stage to all volumes of the group at once, so each
/// goes on by itself even if the write of another one is lost.
pub(super) fn complete(snapshot: &Snapshot, group: Group<'_>, now: Time) -> Outcome {
    let mut outcome = Outcome::default();
    for mut member in group.members.into_iter().filter(|member| member.copies.stage.has_arrived()) {
        let stage = std::mem::take(&mut member.copies.stage);
        let target = member.copies.standby_node().and_then(|name| snapshot.get::<Node>("", name));
        let Some(volume) = target.and_then(|node| relocated(member.volume, node)) else {
            outcome.why.push("the standby's node no longer exists: the volume is not moved".into());
            outcome.writes.extend(member.write(PersistentVolume::clone(member.volume), false));
            continue;
        };
        let message =
            swap_roles(&mut member, stage, &group.node, silent_since(snapshot, &group.node).unwrap_or(now), now);
        outcome.why.push(message.clone());
        let note = match stage {
            Stage::Promoted => member.note(true, "StandbyPromoted", message),
            _ => member.note(false, "VolumeMoved", message),
        };
        if let Some(write) = member.write(volume, true) {
            outcome.write_with_event(write, note);
        }
    }
    outcome
}

/// Returns when a lost node missed its first heartbeat, which is the latest that it can have failed.
fn silent_since(snapshot: &Snapshot, node: &str) -> Option<Time> {
    let ready = condition(&snapshot.get::<Node>("", node)?.status.conditions, "Ready")?;
    let lease = i64::from(snapshot.get::<Lease>(LEASE_NAMESPACE, node)?.spec.lease_duration_seconds?);
    let expired = ready.last_transition_time.filter(|_| ready.status == "Unknown")?;
    Some(Time::from_secs(expired.secs() - lease + lease / i64::from(RENEWALS_PER_LEASE) + 1))
}

/// Changes the record of a volume that leaves the node `from`, and returns a description.
fn swap_roles(member: &mut Member<'_>, stage: Stage, from: &Str, failed_at: Time, now: Time) -> String {
    let standby = member.copies.standby.take().unwrap_or_default();
    let taken_at = standby.taken_at.unwrap_or(now);
    let to = standby.node.clone();
    // The new node still has the record of a standby, though without files.
    member.discard(Some(standby));
    let previous = member.copies.previous.take();
    member.discard(previous);
    let copies = &mut member.copies;
    copies.generation += 1;
    copies.moved_at = Some(now.truncated());
    copies.obstacle = None;
    copies.lost_seconds = (stage == Stage::Promoted).then(|| failed_at.since(taken_at).as_secs());
    let message = if let Some(seconds) = copies.lost_seconds {
        format!(
            "The standby on node {to} is now the volume. Writes after {taken_at} are lost: up to {seconds}s of them, \
             or more if node {from} was only cut off and kept serving. You may be able to recover them from its old \
             directory, which is left untouched"
        )
    } else {
        let mut cleanup = Cleanup::RemoveDirectory;
        if member.settings.standby.is_some() {
            cleanup = Cleanup::Demote(taken_at);
            copies.standby = Some(StandbyRecord { node: from.clone(), taken_at: Some(taken_at), ..Default::default() });
        }
        copies.leftovers.push(Leftover { node: from.clone(), cleanup, generation: copies.generation });
        format!("The volume moved from node {from} to node {to}")
    };
    copies.ending = Some(Ending { has_succeeded: true, message: message.clone() });
    message
}
