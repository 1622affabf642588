//! The part of the decision that applies after the loss of a node or of a directory: promotion.
//!
//! The standbys stay as they are meanwhile, whatever the settings say, since they may be all that is left.

use super::group::is_fenced;
use super::obstacle::Obstacle;
use super::plan::{Plan, check_files};
use super::standbys::unready_since;
use steersman_domain::volume_copies::{FailureKind, MIXED_MOMENTS, MOVE_TO, PROMOTE, Stage};
use steersman_domain::volume_settings::OnNodeLoss;
use steersman_domain::{Pod, Str};

/// Returns the obstacle that a pod on a lost node is.
fn may_still_run(pod: &Pod) -> Obstacle {
    let name = pod.metadata.name.clone();
    let node = pod.spec.node_name.clone();
    if is_fenced(pod) { Obstacle::Fence { pod: name, node } } else { Obstacle::Unfenced { pod: name, node } }
}

impl Plan<'_> {
    /// Returns the reason why only the standbys have the data, if that is so.
    pub(super) fn loss(&self) -> Option<Obstacle> {
        if !self.is_ready(&self.group.node) {
            return Some(Obstacle::NotReady(self.group.node.clone()));
        }
        let mut members = self.group.members.iter();
        let missing = members.find(|member| member.copies.is_missing() && member.copies.taken_at().is_some())?;
        Some(Obstacle::Missing { volume: missing.title() })
    }

    /// Returns the next stage of volumes that are lost.
    pub(super) fn while_lost(&mut self, loss: Obstacle) -> Result<Stage, Obstacle> {
        for member in &mut self.group.members {
            member.fall_back();
        }
        if self.group.annotation(PROMOTE).is_some() {
            return match self.check_requested_promotion() {
                Ok(()) => self.promote(),
                Err(obstacle) => {
                    self.refusal = Some(obstacle);
                    Ok(Stage::Settled)
                }
            };
        }
        if self.group.annotation(MOVE_TO).is_some() {
            self.refusal = Some(loss);
        }
        // A directory that is missing on a ready node may only be on a disk that is not mounted yet.
        let is_chosen = !self.is_ready(&self.group.node)
            && self.group.members.iter().all(|member| member.settings.on_node_loss == OnNodeLoss::Promote);
        // As long as no pod needs the volumes, a promotion would lose data and gain nothing.
        if !is_chosen || self.group.pods.is_empty() {
            return Ok(Stage::Settled);
        }
        let target = self.check_standbys()?;
        self.check_loss()?;
        let stage = self.promote()?;
        self.fit.check(self.snapshot, &self.group.pods, &target)?;
        Ok(stage)
    }

    fn check_requested_promotion(&self) -> Result<(), Obstacle> {
        self.check_standbys()?;
        let accepts_mixed = self.group.annotation(PROMOTE).is_some_and(|value| value == MIXED_MOMENTS);
        match self.lasting_failure() {
            Some(Obstacle::Failed(failure)) if failure.kind == FailureKind::MixedMoments && accepts_mixed => Ok(()),
            Some(failure) if self.group.stage() == Stage::Promoting => Err(failure),
            _ => Ok(()),
        }
    }

    /// Returns the node of the standbys, if it can turn all of them into volumes.
    pub(super) fn check_standbys(&self) -> Result<Str, Obstacle> {
        if let Some(member) = self.group.members.iter().find(|member| member.copies.taken_at().is_none()) {
            return Err(Obstacle::NoCopy { volume: member.title() });
        }
        self.group.members.iter().try_for_each(check_files)?;
        let target = self.common_standby()?;
        if self.is_ready(&target) { Ok(target) } else { Err(Obstacle::NotReady(target)) }
    }

    /// Checks the age that the standbys had when the node was lost. The wait since then does not count.
    fn check_loss(&self) -> Result<(), Obstacle> {
        let lost_at = self.node(&self.group.node).and_then(unready_since).unwrap_or(self.now);
        for member in &self.group.members {
            let loss = lost_at.since(member.copies.taken_at().unwrap_or_default());
            if let Some(allowed) = member.settings.max_loss.filter(|allowed| loss > *allowed) {
                return Err(Obstacle::TooOld {
                    volume: member.title(),
                    loss: loss.as_secs(),
                    allowed: allowed.as_secs(),
                });
            }
        }
        Ok(())
    }

    /// Returns `Promoting` once no pod can write to the lost volumes. The object of a pod on a lost node goes only when
    /// its node must have stopped it, or when an administrator says so.
    fn promote(&mut self) -> Result<Stage, Obstacle> {
        if self.is_ready(&self.group.node) {
            return self.stop_pods(Stage::Promoting);
        }
        match self.group.pods_on_node().first() {
            Some(pod) => Err(may_still_run(pod)),
            None => Ok(Stage::Promoting),
        }
    }
}
