//! The decision about one group, and the part of it that applies while the node has the volumes: moves and drains.

use super::condition;
use super::fit::PodFit;
use super::group::{Group, Member, is_ephemeral};
use super::obstacle::Obstacle;
use crate::client::{DeleteOptions, Write};
use crate::controllers::Outcome;
use crate::controllers::disruption::budgets::RemainingDisruptions;
use crate::snapshot::Snapshot;
use std::time::Duration;
use steersman_domain::volume_copies::{Ending, MAX_FAILURES, MOVE_TO, PROMOTE, RESTORING, Stage};
use steersman_domain::{DIRECTORY, Node, PersistentVolume, Resource, Str, Time};

/// Interval at which an obstacle is checked again. The room on other nodes and disruption budgets trigger nothing.
const OBSTACLE_INTERVAL: Duration = Duration::from_secs(10);

/// A decision in the making.
pub(super) struct Plan<'a> {
    pub(super) snapshot: &'a Snapshot,
    pub(super) fit: &'a mut PodFit,
    pub(super) group: Group<'a>,
    pub(super) now: Time,
    pub(super) outcome: Outcome,
    /// The reason why the user's request ends without success.
    pub(super) refusal: Option<Obstacle>,
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// Checks that a volume has files that a round can copy.
pub(super) fn check_files(member: &Member<'_>) -> Result<(), Obstacle> {
    let meta = &member.volume.metadata;
    if meta.annotations.contains_key(RESTORING) {
        Err(Obstacle::Restoring { volume: member.title() })
    } else if !meta.has_finalizer(DIRECTORY) {
        Err(Obstacle::Unused { volume: member.title() })
    } else if member.claim.is_some_and(|claim| is_ephemeral(claim)) {
        Err(Obstacle::Ephemeral { volume: member.title() })
    } else {
        Ok(())
    }
}

impl<'a> Plan<'a> {
    pub(super) fn new(snapshot: &'a Snapshot, fit: &'a mut PodFit, group: Group<'a>, now: Time) -> Self {
        Plan { snapshot, fit, group, now, outcome: Outcome::default(), refusal: None }
    }

    /// Returns the writes for the group.
    pub(super) fn decide(mut self) -> Outcome {
        self.refresh_records();
        let stage = self.group.stage();
        let next = if self.is_abandoned() {
            self.abandon_standbys();
            Ok(Stage::Settled)
        } else if stage == Stage::Activating && self.can_activate() {
            // The standby has all data, so neither the first node nor the request matters any more.
            Ok(stage)
        } else if let Some(loss) = self.loss() {
            self.while_lost(loss)
        } else {
            self.while_available()
        };
        let (stage, obstacle) = match next {
            Ok(stage) => (stage, None),
            // The pods that have been evicted must not come back while another waits for its budget.
            Err(obstacle @ Obstacle::Budget { .. }) => (Stage::Stopping, Some(obstacle)),
            Err(obstacle) => (Stage::Settled, Some(obstacle)),
        };
        self.group.set_stage(stage);
        self.release_previous();
        self.remove_misplaced_pods();
        self.into_outcome(obstacle.as_ref())
    }

    pub(super) fn node(&self, name: &str) -> Option<&'a Node> {
        self.snapshot.get::<Node>("", name).map(|node| &**node)
    }

    pub(super) fn is_ready(&self, node: &str) -> bool {
        self.node(node).is_some_and(Node::is_ready)
    }

    /// Brings the settings and the group into the records, and forgets the copies on nodes that were deleted.
    fn refresh_records(&mut self) {
        let snapshot = self.snapshot;
        let names: Vec<Str> = self.group.members.iter().map(|member| member.volume.metadata.name.clone()).collect();
        for Member { copies, settings, .. } in &mut self.group.members {
            copies.group.clone_from(&names);
            copies.interval_millis = settings.standby.map(millis);
            copies.max_pause_millis = millis(settings.max_pause);
            copies.leftovers.retain(|leftover| snapshot.get::<Node>("", &leftover.node).is_some());
            for standby in [&mut copies.standby, &mut copies.previous] {
                // A node that was renamed may have got the name of its standby's node.
                standby.take_if(|it| it.node == self.group.node || snapshot.get::<Node>("", &it.node).is_none());
            }
        }
    }

    /// Returns whether the volume is being deleted, and its claim is gone. Such a volume is alone in its group.
    fn is_abandoned(&self) -> bool {
        self.group.members.iter().all(|member| member.volume.metadata.is_deleting() && member.claim.is_none())
    }

    /// Returns the failure with which the present step has to be given up.
    pub(super) fn lasting_failure(&self) -> Option<Obstacle> {
        let mut standbys = self.group.members.iter().filter_map(|member| member.copies.standby.as_ref());
        standbys.find(|standby| standby.failures >= MAX_FAILURES)?.failure.clone().map(Obstacle::Failed)
    }

    fn can_activate(&self) -> bool {
        self.lasting_failure().is_none()
            && self.common_standby().is_ok_and(|node| self.is_ready(&node))
            && self.group.members.iter().all(|member| check_files(member).is_ok())
    }

    /// Returns the next stage of volumes that their node still has.
    fn while_available(&mut self) -> Result<Stage, Obstacle> {
        if self.group.annotation(PROMOTE).is_some() {
            self.refusal = self.check_standbys().err().or_else(|| Some(Obstacle::NotLost(self.group.node.clone())));
        } else if let Some(target) = self.group.annotation(MOVE_TO) {
            match self.check_move(target) {
                Ok(()) => return self.move_to(target),
                Err(obstacle) => self.refusal = Some(obstacle),
            }
        }
        let is_cordoned = self.node(&self.group.node).is_some_and(|node| node.spec.unschedulable);
        let is_drained = is_cordoned && self.group.pods_on_node().is_empty();
        let has_standby = self.keep_standbys(is_drained && self.group.has_waiting_pod())?;
        if is_drained && has_standby { self.drain() } else { Ok(Stage::Settled) }
    }

    /// Checks that a requested move can begin or go on.
    fn check_move(&mut self, target: &Str) -> Result<(), Obstacle> {
        if *target == self.group.node {
            return Err(Obstacle::SameNode(target.clone()));
        }
        self.check_node(target)?;
        self.group.members.iter().try_for_each(check_files)?;
        let pods = self.group.pods_on_node();
        if let Some(pod) = pods.iter().find(|pod| pod.metadata.controller().is_none() && !pod.metadata.is_deleting()) {
            return Err(Obstacle::BarePod(pod.metadata.name.clone()));
        }
        if self.group.stage() != Stage::Settled
            && let Some(failure) = self.lasting_failure()
        {
            return Err(failure);
        }
        self.fit.check(self.snapshot, &self.group.pods, target)
    }

    /// Returns the next stage of a requested move. The jobs take the steps from `Copying` and from `LastRound`.
    fn move_to(&mut self, target: &Str) -> Result<Stage, Obstacle> {
        let has_target = self.common_standby().is_ok_and(|node| node == *target);
        for member in &mut self.group.members {
            member.place_standby(target, false);
        }
        match self.group.stage() {
            Stage::Stopping | Stage::LastRound if has_target => self.stop_pods(Stage::LastRound),
            _ => Ok(Stage::Copying),
        }
    }

    /// Evicts the pods on the node. Returns `then` once none is left.
    pub(super) fn stop_pods(&mut self, then: Stage) -> Result<Stage, Obstacle> {
        let pods = self.group.pods_on_node();
        if pods.is_empty() {
            return Ok(then);
        }
        // The scheduler is held first, since it would give the same node to a replacement.
        if !self.group.stage().holds_scheduling() {
            return Ok(Stage::Stopping);
        }
        let mut budgets = RemainingDisruptions::new(self.snapshot);
        for pod in pods.into_iter().filter(|pod| !pod.metadata.is_deleting()) {
            match budgets.removal_write(pod) {
                Ok(write) => self.outcome.writes.push(write),
                Err(reason) => return Err(Obstacle::Budget { pod: pod.metadata.name.clone(), reason }),
            }
        }
        Ok(Stage::Stopping)
    }

    /// Returns the next stage of volumes on a cordoned node that has none of their pods.
    fn drain(&mut self) -> Result<Stage, Obstacle> {
        let target = self.common_standby()?;
        self.check_node(&target)?;
        self.group.members.iter().try_for_each(check_files)?;
        let mut standbys = self.group.members.iter().filter_map(|member| member.copies.standby.as_ref());
        if self.group.pods.is_empty() && standbys.any(|standby| standby.is_unfit) {
            // The next pod shows whether that is still so.
            return Ok(Stage::Settled);
        }
        self.fit.check(self.snapshot, &self.group.pods, &target)?;
        Ok(Stage::LastRound)
    }

    /// Deletes the pods that a scheduler gave to the former node during a move. They could never start there.
    fn remove_misplaced_pods(&mut self) {
        let Some(moved_at) = self.group.members.iter().filter_map(|member| member.copies.moved_at).max() else {
            return;
        };
        for pod in &self.group.pods {
            let meta = &pod.metadata;
            let is_elsewhere = !pod.spec.node_name.is_empty() && pod.spec.node_name != self.group.node;
            // A later pod names that node itself, and so would each of its replacements.
            let is_earlier = meta.creation_timestamp.is_some_and(|created| created.truncated() <= moved_at);
            if is_elsewhere && is_earlier && meta.controller().is_some() && !meta.is_deleting() {
                let options = DeleteOptions { uid: Some(meta.uid.clone()), ..DeleteOptions::default() };
                self.outcome.why.push(format!("deleting {}, because its volume has moved to another node", pod.key()));
                self.outcome.writes.push(Write::Delete(pod.key(), options));
            }
        }
    }

    fn into_outcome(self, obstacle: Option<&Obstacle>) -> Outcome {
        let Plan { mut group, mut outcome, refusal, now, .. } = self;
        if let Some(obstacle) = obstacle {
            outcome.why.push(obstacle.to_string());
            outcome.requeue_after(OBSTACLE_INTERVAL);
        }
        let has_request = group.annotation(MOVE_TO).or(group.annotation(PROMOTE)).is_some();
        let pods = group.pods_on_node();
        for member in &mut group.members {
            if let (Some(node), Some(taken_at)) = (member.copies.standby_node(), member.copies.taken_at()) {
                outcome.why.push(format!("the standby of {} on node {node} has data from {taken_at}", member.title()));
            }
            if has_request {
                member.copies.ending = None;
            }
            member.copies.obstacle = obstacle.map(Obstacle::to_string);
            if let Some(refusal) = &refusal {
                member.copies.ending = Some(Ending { has_succeeded: false, message: refusal.to_string() });
            }
            match (member.write(PersistentVolume::clone(member.volume), refusal.is_some()), &refusal) {
                (Some(write), Some(refusal)) => {
                    let message = format!("The volume stays on node {}: {refusal}", group.node);
                    outcome.write_with_event(write, member.note(true, "VolumeNotMoved", message));
                }
                (write, _) => outcome.writes.extend(write),
            }
            outcome.writes.extend(condition::write(member, &pods, now));
        }
        outcome
    }
}
