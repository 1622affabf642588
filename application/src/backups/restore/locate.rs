//! Finds the newest files of a volume whose record is that of a backup. The volume may have moved since then, or its
//! standby may have gone on.

use crate::storage::relocated;
use std::sync::Arc;
use steersman_domain::backups::PlaceState;
use steersman_domain::volume_copies::{
    Cleanup, Copies, Failure, FailureKind, Leftover, MOVE_TO, PROMOTE, StandbyRecord,
};
use steersman_domain::{Node, PersistentVolume, Str, Time};

/// A node of the cluster, with what it has of a volume.
#[derive(Clone, Debug)]
pub struct Answer {
    /// The node.
    pub node: Arc<Node>,
    /// `None` if it does not answer.
    pub state: Option<PlaceState>,
}

/// The place of the newest files.
#[derive(Clone, Debug, PartialEq)]
pub enum Location {
    /// The files are where the record expects them.
    Recorded,
    /// The files are in place, but the standby is lost. The volume is given as it must be recorded.
    Unprotected(Box<PersistentVolume>),
    /// A later move or promotion has made them the directory of a node. The volume is given as it must be recorded.
    Moved(Box<PersistentVolume>),
    /// The directory is lost, and the standby of this volume is newer than the backup.
    Standby(Box<PersistentVolume>),
    /// The backup has them.
    Backup,
    /// This node does not answer, and may have them.
    Unknown(Str),
}

struct Search<'a> {
    volume: &'a PersistentVolume,
    record: Copies,
    answers: &'a [Answer],
}

/// Decides from the answers of all nodes. `backup` is the time of the copy in the backup.
pub fn find(volume: &PersistentVolume, answers: &[Answer], backup: Time) -> Location {
    let search = Search { volume, record: Copies::of(volume).unwrap_or_default(), answers };
    let mut silent = answers.iter().filter(|answer| answer.state.is_none()).map(|answer| &answer.node);
    // A restored node counts as ready until it has had the time to connect.
    if let Some(node) = silent.clone().find(|node| node.is_ready()) {
        return Location::Unknown(node.metadata.name.clone());
    }
    if let Some(moved) = search.later_directory() {
        return Location::Moved(Box::new(moved));
    }
    match search.own_state() {
        None => return Location::Unknown(volume.made_by().cloned().unwrap_or_default()),
        Some(own) if own.has_files => {
            return search.without_lost_standby().map_or(Location::Recorded, |it| Location::Unprotected(it.into()));
        }
        Some(_) => {}
    }
    if let Some(node) = silent.find(|node| search.has_standby_on(node)) {
        return Location::Unknown(node.metadata.name.clone());
    }
    search.later_standby(backup).map_or(Location::Backup, |volume| Location::Standby(Box::new(volume)))
}

impl Search<'_> {
    fn states(&self) -> impl Iterator<Item = (&Node, &PlaceState)> {
        self.answers.iter().filter_map(|answer| Some((&*answer.node, answer.state.as_ref()?)))
    }

    fn is_own(&self, node: &Node) -> bool {
        self.volume.made_by() == Some(&node.metadata.name)
    }

    fn own_state(&self) -> Option<&PlaceState> {
        self.states().find(|(node, _)| self.is_own(node)).map(|(_, state)| state)
    }

    /// A directory has the generation that the volume had before it came there, and the first one has 0 too.
    fn later_directory(&self) -> Option<PersistentVolume> {
        let recorded = self.record.generation;
        let directories = self.states().filter(|(_, state)| state.has_files && state.generation >= recorded);
        let (node, newest) = directories.max_by_key(|(node, state)| (state.generation, !self.is_own(node)))?;
        let has_later_rounds = self.states().any(|(_, state)| state.standby.is_some_and(|it| it.generation > recorded));
        let is_only_one = !self.own_state().is_some_and(|own| own.has_files);
        let has_moved = newest.generation > 0 || !self.is_own(node) && (is_only_one || has_later_rounds);
        if has_moved { self.recorded_on(node, newest.generation + 1) } else { None }
    }

    fn without_lost_standby(&self) -> Option<PersistentVolume> {
        let mut record = self.record.clone();
        let standby = record.standby.as_mut().filter(|standby| standby.taken_at.is_some())?;
        self.states().find(|(node, state)| node.metadata.name == standby.node && state.standby.is_none())?;
        standby.taken_at = None;
        let mut volume = self.volume.clone();
        // A new step makes the leader begin a round at once.
        record.step = volume.metadata.resource_version.0;
        record.write_to(&mut volume);
        Some(volume)
    }

    fn later_standby(&self, backup: Time) -> Option<PersistentVolume> {
        let standbys = self.states().filter_map(|(node, state)| Some((node, state.standby?)));
        let (holder, newest) = standbys.filter(|(_, it)| it.taken_at > backup).max_by_key(|(_, it)| *it)?;
        // The volume has left the node that now has its standby. Any other one stands for the node that has lost it.
        let others = self.answers.iter().map(|answer| &answer.node).filter(|node| ***node != *holder);
        let node = others.max_by_key(|node| self.is_own(node))?;
        let mut volume = self.recorded_on(node, newest.generation.max(self.record.generation))?;
        // A promotion would otherwise be refused until the next round has failed.
        let mut record = Copies::of(&volume)?;
        let message = format!("the directory is missing on node {}", node.metadata.name);
        record.standby.as_mut()?.failure = Some(Failure { kind: FailureKind::Missing, message });
        record.write_to(&mut volume);
        Some(volume)
    }

    /// Returns the volume on a node, with the newest standby that another node has, and without the requests of the past.
    fn recorded_on(&self, node: &Node, generation: u64) -> Option<PersistentVolume> {
        let others = self.states().filter(|(other, _)| *other != node);
        let mut standbys: Vec<_> = others.filter_map(|(other, it)| Some((it.standby?, &other.metadata.name))).collect();
        standbys.sort();
        let standby = standbys.pop().map(|(newest, node)| StandbyRecord {
            node: node.clone(),
            taken_at: Some(newest.taken_at),
            ..StandbyRecord::default()
        });
        let leftovers = standbys
            .into_iter()
            .map(|(_, node)| Leftover { node: node.clone(), cleanup: Cleanup::RemoveStandby, generation })
            .collect();
        let Copies { group, interval_millis, max_pause_millis, .. } = self.record.clone();
        // The path of a volume changes only with its node, also if that has another data directory now.
        let mut volume = if self.is_own(node) { self.volume.clone() } else { relocated(self.volume, node)? };
        volume.metadata.annotations.remove(MOVE_TO);
        volume.metadata.annotations.remove(PROMOTE);
        Copies { generation, standby, leftovers, group, interval_millis, max_pause_millis, ..Copies::default() }
            .write_to(&mut volume);
        Some(volume)
    }

    /// Returns whether the record places the current or the previous standby on a node.
    fn has_standby_on(&self, node: &Node) -> bool {
        self.record.standby.iter().chain(&self.record.previous).any(|standby| standby.node == node.metadata.name)
    }
}
