//! Chooses the node of a group's standbys, and gives up those that are no longer needed.

use super::group::Member;
use super::obstacle::Obstacle;
use super::plan::Plan;
use crate::snapshot::Snapshot;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;
use steersman_domain::meta::condition;
use steersman_domain::volume_copies::{Copies, StandbyRecord};
use steersman_domain::volume_settings::allows_any_node;
use steersman_domain::{DIRECTORY, Node, PersistentVolume, Quantity, StorageClass, Str, Time, VOLUMES_DIRECTORY};

/// Time for which a node that is not ready keeps its standbys. A reboot is shorter, and must not cause a whole new copy.
const STANDBY_PATIENCE: Duration = Duration::from_secs(600);
/// Maximum number of nodes on which the pods are tried for one choice.
const MAX_TRIALS: usize = 32;

/// Returns when a node stopped being ready.
pub(super) fn unready_since(node: &Node) -> Option<Time> {
    condition(&node.status.conditions, "Ready").filter(|ready| !ready.is_true())?.last_transition_time
}

/// The volumes and standbys on a node.
#[derive(Clone, Copy, Default)]
struct Load {
    /// The sum of their requested sizes.
    bytes: i64,
    count: usize,
}

/// Returns the load of each node that has any.
fn loads(snapshot: &Snapshot) -> BTreeMap<Str, Load> {
    let mut loads = BTreeMap::<Str, Load>::new();
    for volume in snapshot.all::<PersistentVolume>() {
        let copies = Copies::of(volume).unwrap_or_default();
        let bytes = volume.size();
        for node in volume.made_by().into_iter().chain(copies.standby_node()) {
            let load = loads.entry(node.clone()).or_default();
            load.bytes = load.bytes.saturating_add(bytes);
            load.count += 1;
        }
    }
    loads
}

/// Returns the bytes of a node's disk that no volume or standby has requested. Requests may exceed the disk.
fn room(node: &Node, load: Load) -> i64 {
    node.status.allocatable.get("ephemeral-storage").map_or(0, Quantity::value).saturating_sub(load.bytes)
}

fn has_disk_pressure(node: &Node) -> bool {
    condition(&node.status.conditions, "DiskPressure").is_some_and(|pressure| pressure.is_true())
}

impl Member<'_> {
    fn wants_standby(&self) -> bool {
        self.settings.standby.is_some() && self.volume.metadata.has_finalizer(DIRECTORY)
    }

    /// Puts the standby on a node. The former one stays as long as it has the only complete copy.
    pub(super) fn place_standby(&mut self, node: &Str, is_unfit: bool) {
        if self.copies.standby_node() == Some(node) {
            return;
        }
        let kept = self.copies.previous.take_if(|previous| previous.node == *node);
        let new = kept.unwrap_or_else(|| StandbyRecord { node: node.clone(), is_unfit, ..StandbyRecord::default() });
        let mut unneeded = self.copies.standby.replace(new);
        if unneeded.as_ref().is_some_and(|former| former.taken_at.is_some()) {
            std::mem::swap(&mut unneeded, &mut self.copies.previous);
        }
        self.discard(unneeded);
    }

    /// Returns to the former standby if the present one has no complete copy.
    pub(super) fn fall_back(&mut self) {
        if self.copies.taken_at().is_none()
            && let Some(previous) = self.copies.previous.take()
        {
            let unfinished = self.copies.standby.replace(previous);
            self.discard(unfinished);
        }
    }

    fn drop_standbys(&mut self) {
        for standby in [self.copies.standby.take(), self.copies.previous.take()] {
            self.discard(standby);
        }
    }
}

impl Plan<'_> {
    /// Returns the node that has the standbys of all volumes.
    pub(super) fn common_standby(&self) -> Result<Str, Obstacle> {
        let mut common = None;
        for member in &self.group.members {
            let node = member.copies.standby_node().ok_or_else(|| Obstacle::NoStandby { volume: member.title() })?;
            if common.replace(node).is_some_and(|other| other != node) {
                return Err(Obstacle::Scattered);
            }
        }
        common.cloned().ok_or(Obstacle::NoNode)
    }

    /// Checks that a node can take the volumes now.
    pub(super) fn check_node(&self, name: &Str) -> Result<(), Obstacle> {
        let node = self.node(name).ok_or_else(|| Obstacle::UnknownNode(name.clone()))?;
        if !node.is_ready() {
            return Err(Obstacle::NotReady(name.clone()));
        }
        if node.spec.unschedulable {
            return Err(Obstacle::Cordoned(name.clone()));
        }
        if !node.metadata.annotations.contains_key(VOLUMES_DIRECTORY) {
            return Err(Obstacle::NoVolumes(name.clone()));
        }
        for member in &self.group.members {
            let class = &member.volume.spec.storage_class_name;
            if self.snapshot.get::<StorageClass>("", class).is_some_and(|class| !class.allows(&node.metadata.labels)) {
                return Err(Obstacle::Topology { class: class.clone(), node: name.clone() });
            }
        }
        Ok(())
    }

    /// Gives a standby to each volume that asks for one, all on one node, and removes the others. Returns whether any
    /// has one. `is_needed` means that a pod waits to run on that node.
    pub(super) fn keep_standbys(&mut self, is_needed: bool) -> Result<bool, Obstacle> {
        let has_refusal = self.refusal.is_some();
        for member in &mut self.group.members {
            if !member.wants_standby() {
                member.drop_standbys();
            } else if has_refusal {
                member.fall_back();
            }
        }
        if !self.group.members.iter().any(Member::wants_standby) {
            return Ok(false);
        }
        let present = self.group.members.iter().find_map(|member| member.copies.standby.clone());
        let chosen = match present {
            Some(present) if self.may_stay(&present.node, is_needed) => present,
            // A standby on which the pods cannot run is no reason for a new copy, unless its node is gone.
            Some(present) => match self.choose() {
                Some(other) if !other.is_unfit || !self.is_ready(&present.node) => other,
                _ => present,
            },
            None => self.choose_first()?,
        };
        for member in self.group.members.iter_mut().filter(|member| member.wants_standby()) {
            member.place_standby(&chosen.node, chosen.is_unfit);
        }
        Ok(true)
    }

    /// Returns whether the standbys stay on their node without a look at the others.
    fn may_stay(&mut self, name: &Str, is_needed: bool) -> bool {
        if let Some(since) = self.node(name).and_then(unready_since) {
            let left = STANDBY_PATIENCE.saturating_sub(self.now.since(since));
            if !left.is_zero() {
                self.outcome.requeue_after(left);
            }
            return !left.is_zero() && !is_needed;
        }
        if self.lasting_failure().is_some() && self.node(name).is_some_and(has_disk_pressure) {
            return false;
        }
        !is_needed || self.check_node(name).is_ok() && self.fit.check(self.snapshot, &self.group.pods, name).is_ok()
    }

    /// Returns the standby for volumes that have none. Between two pods, the selectors of the last one still count.
    fn choose_first(&mut self) -> Result<StandbyRecord, Obstacle> {
        let excluded = Some(Obstacle::Excluded.to_string());
        let was_excluded = self.group.members.iter().any(|member| member.copies.obstacle == excluded);
        if was_excluded && self.group.pods.is_empty() && !self.allows_any_node() {
            return Err(Obstacle::Excluded);
        }
        let mut others = self.snapshot.all::<Node>().filter(|node| node.metadata.name != self.group.node);
        let is_any_excluded = others.any(|node| !self.may_hold(node));
        self.choose().ok_or(if is_any_excluded { Obstacle::Excluded } else { Obstacle::NoNode })
    }

    /// Returns a standby on the node with the most room on which the pods can run. If there is no such
    /// node, any without a taint that may hold the data still saves it.
    fn choose(&mut self) -> Option<StandbyRecord> {
        let mut nodes: Vec<&Node> = self.snapshot.all::<Node>().map(|node| &**node).collect();
        nodes.retain(|node| node.metadata.name != self.group.node && self.check_node(&node.metadata.name).is_ok());
        nodes.retain(|node| !has_disk_pressure(node) && self.may_hold(node));
        if nodes.is_empty() {
            return None;
        }
        let loads = loads(self.snapshot);
        nodes.sort_by_key(|node| {
            let load = loads.get(&node.metadata.name).copied().unwrap_or_default();
            (is_tainted(node), Reverse(room(node, load)), load.count)
        });
        for node in nodes.iter().take(MAX_TRIALS) {
            let name = &node.metadata.name;
            // Only a pod can show that a taint is tolerated.
            let is_known = !is_tainted(node) || !self.group.pods.is_empty();
            if is_known && self.fit.check(self.snapshot, &self.group.pods, name).is_ok() {
                return Some(StandbyRecord { node: name.clone(), ..StandbyRecord::default() });
            }
        }
        let node = nodes.first().filter(|node| !is_tainted(node))?;
        Some(StandbyRecord { node: node.metadata.name.clone(), is_unfit: true, ..StandbyRecord::default() })
    }

    /// Returns whether the data may lie on a node. A selector that keeps a pod off a node may be meant for its data.
    fn may_hold(&self, node: &Node) -> bool {
        self.group.pods.iter().all(|pod| pod.spec.selects(&node.metadata)) || self.allows_any_node()
    }

    fn allows_any_node(&self) -> bool {
        let mut claims = self.group.members.iter().filter(|it| it.wants_standby()).filter_map(|member| member.claim);
        claims.all(|claim| allows_any_node(claim, self.snapshot.get::<StorageClass>("", claim.class()).map(|it| &**it)))
    }

    /// Gives up the former standbys whose successors show a moment.
    pub(super) fn release_previous(&mut self) {
        for member in self.group.members.iter_mut().filter(|member| member.copies.taken_at().is_some()) {
            let previous = member.copies.previous.take();
            member.discard(previous);
        }
    }

    /// Removes the standbys of a deleted volume.
    pub(super) fn abandon_standbys(&mut self) {
        let is_lost = self.loss().is_some();
        for member in &mut self.group.members {
            member.fall_back();
            // The policy promises that the data stays, and the standby may be all that is left of it.
            if is_lost
                && member.volume.spec.reclaim_policy == "Retain"
                && let Some(standby) = member.copies.standby.take()
            {
                let message = format!(
                    "The volume is lost, but its standby is kept on node {} because the reclaim policy is Retain",
                    standby.node
                );
                self.outcome.notes.push(member.note(true, "StandbyRetained", message));
            }
            member.drop_standbys();
            for leftover in &member.copies.leftovers {
                self.outcome.why.push(format!("waiting for node {} to remove its copy", leftover.node));
            }
        }
    }
}

fn is_tainted(node: &Node) -> bool {
    node.spec.taints.iter().any(|taint| taint.effect != "PreferNoSchedule")
}
