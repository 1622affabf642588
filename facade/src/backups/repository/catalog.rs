//! The backups of a repository, as the tags of its snapshots describe them.
//!
//! A backup has one snapshot for each volume, and one of the cluster's objects. That one is written last and names the
//! others, so an interrupted backup does not exist. For a volume that could not be read, it names the copy of the backup
//! before. Retention then only has to keep what the remaining backups name.

use super::error::BackupRepositoryError;
use super::restic::Snapshot;
use super::retention::BackupRetention;
use crate::backups::folder::split_name;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::time::Duration;
use steersman_domain::Time;

/// Tags of all snapshots: the name of the backup that wrote it, and the UID of the cluster's namespace `kube-system`.
const BACKUP: &str = "backup=";
const CLUSTER: &str = "cluster=";
/// Tags of a volume's snapshot: its name, and `NAMESPACE/NAME` of its claim if it is bound.
const VOLUME: &str = "volume=";
const CLAIM: &str = "claim=";
/// Tags of the snapshot of the objects: a mark, and `VOLUME:SNAPSHOT` for each volume. Without a copy, the ID is empty.
const OBJECTS: &str = "objects";
const COPY: &str = "copy=";

/// The name that selects the newest backup.
const LATEST: &str = "latest";
/// Time after which a volume's snapshot is removed if no backup names it. Until then, its backup may still be running.
const UNFINISHED_LIFETIME: Duration = Duration::from_secs(7 * 86_400);

/// A backup in a repository.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RepositoryBackup {
    /// The series and the time, such as `scheduled-20260105T120000.002Z`.
    pub name: String,
    /// The prefix of the name. Retention applies to each series.
    pub series: String,
    /// The time at which the backup began.
    pub time: Time,
    /// The UID of the cluster's namespace `kube-system`.
    pub cluster: String,
    /// The ID of the snapshot with the objects.
    pub snapshot: String,
    /// The copies of its volumes, some of which an earlier backup may have made.
    pub copies: Vec<VolumeCopy>,
    /// The names of the volumes without a copy.
    pub missing: Vec<String>,
}

/// The snapshot of a volume.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct VolumeCopy {
    /// The name of the volume.
    pub volume: String,
    /// `NAMESPACE/NAME` of its claim; empty if it had none.
    pub claim: String,
    /// The ID of the snapshot.
    pub snapshot: String,
    /// The name of the backup that made the copy.
    pub backup: String,
}

impl RepositoryBackup {
    /// Returns the copy of a volume.
    pub fn copy_of(&self, volume: &str) -> Option<&VolumeCopy> {
        self.copies.iter().find(|copy| copy.volume == volume)
    }

    /// Returns the number of volumes that this backup has not read itself.
    pub fn gaps(&self) -> usize {
        self.missing.len() + self.copies.iter().filter(|copy| copy.backup != self.name).count()
    }
}

/// Writes the tags of a new backup.
pub(super) struct Tags {
    pub(super) backup: String,
    pub(super) cluster: String,
}

impl Tags {
    fn common(&self) -> Vec<String> {
        vec![format!("{BACKUP}{}", self.backup), format!("{CLUSTER}{}", self.cluster)]
    }

    pub(super) fn of_volume(&self, volume: &str, claim: Option<&str>) -> Vec<String> {
        let mut tags = self.common();
        tags.push(format!("{VOLUME}{volume}"));
        tags.extend(claim.map(|claim| format!("{CLAIM}{claim}")));
        tags
    }

    /// Returns the tags of the objects, from the name of each volume and the ID of its snapshot.
    pub(super) fn of_objects(&self, copies: &[(String, Option<String>)]) -> Vec<String> {
        let mut tags = self.common();
        tags.push(OBJECTS.to_owned());
        for (volume, snapshot) in copies {
            tags.push(format!("{COPY}{volume}:{}", snapshot.as_deref().unwrap_or_default()));
        }
        tags
    }
}

fn tag<'a>(snapshot: &'a Snapshot, prefix: &str) -> Option<&'a str> {
    snapshot.tags.iter().find_map(|tag| tag.strip_prefix(prefix))
}

/// The backups of a repository, which several clusters may share.
pub(super) struct Catalog {
    /// Oldest first.
    pub(super) backups: Vec<RepositoryBackup>,
    snapshots: Vec<Snapshot>,
}

impl Catalog {
    pub(super) fn new(mut snapshots: Vec<Snapshot>) -> Self {
        snapshots.sort_by(|a, b| a.id.cmp(&b.id));
        let mut backups: Vec<_> = snapshots.iter().filter_map(|snapshot| read_backup(snapshot, &snapshots)).collect();
        backups.sort_by_key(|backup| backup.time);
        Catalog { backups, snapshots }
    }

    /// Returns the backups of a cluster, oldest first.
    pub(super) fn of_cluster(&self, cluster: &str) -> Vec<&RepositoryBackup> {
        self.backups.iter().filter(|backup| backup.cluster == cluster).collect()
    }

    /// Returns the backups of a cluster that have expired. `series` limits them to one series.
    pub(super) fn expired(
        &self,
        cluster: &str,
        series: Option<&str>,
        retention: &BackupRetention,
        now: Time,
    ) -> Vec<&RepositoryBackup> {
        let own = self.of_cluster(cluster);
        let mut names: BTreeSet<&str> = own.iter().map(|backup| backup.series.as_str()).collect();
        names.retain(|name| series.is_none_or(|series| series == *name));
        let mut expired = Vec::new();
        for name in names {
            let mut backups = own.clone();
            backups.retain(|backup| backup.series == name);
            let times: BTreeSet<Time> = backups.iter().map(|backup| backup.time).collect();
            let kept = retention.kept(&times, now);
            expired.extend(backups.into_iter().filter(|backup| !kept.contains(&backup.time)));
        }
        expired
    }

    /// Returns the snapshots of a cluster that nothing needs once some of its backups are gone.
    pub(super) fn unneeded(&self, cluster: &str, expired: &[&RepositoryBackup], now: Time) -> Vec<&str> {
        let mut released = BTreeSet::new();
        let mut needed = BTreeSet::new();
        for backup in &self.backups {
            let ids = if expired.contains(&backup) { &mut released } else { &mut needed };
            ids.insert(backup.snapshot.as_str());
            ids.extend(backup.copies.iter().map(|copy| copy.snapshot.as_str()));
        }
        let mut unneeded = Vec::new();
        for snapshot in self.snapshots.iter().filter(|snapshot| tag(snapshot, CLUSTER) == Some(cluster)) {
            let id = snapshot.id.as_str();
            let began = tag(snapshot, BACKUP).and_then(split_name);
            let is_abandoned = began.is_some_and(|(_, time)| time.after(UNFINISHED_LIFETIME) < now);
            if !needed.contains(id) && (released.contains(id) || is_abandoned) {
                unneeded.push(id);
            }
        }
        unneeded
    }
}

/// Returns the backup of a snapshot with objects. `all` is sorted by ID.
fn read_backup(snapshot: &Snapshot, all: &[Snapshot]) -> Option<RepositoryBackup> {
    if !snapshot.tags.iter().any(|tag| tag == OBJECTS) {
        return None;
    }
    let name = tag(snapshot, BACKUP)?;
    let (series, time) = split_name(name)?;
    let mut backup = RepositoryBackup {
        name: name.to_owned(),
        series: series.to_owned(),
        time,
        cluster: tag(snapshot, CLUSTER)?.to_owned(),
        snapshot: snapshot.id.clone(),
        copies: Vec::new(),
        missing: Vec::new(),
    };
    for (volume, id) in snapshot.tags.iter().filter_map(|tag| tag.strip_prefix(COPY)?.split_once(':')) {
        match find_copy(volume, id, all) {
            Some(copy) => backup.copies.push(copy),
            None => backup.missing.push(volume.to_owned()),
        }
    }
    Some(backup)
}

/// Finds the snapshot of a volume by the beginning of its ID.
fn find_copy(volume: &str, id: &str, all: &[Snapshot]) -> Option<VolumeCopy> {
    if id.is_empty() {
        return None;
    }
    let first = all.partition_point(|snapshot| snapshot.id.as_str() < id);
    let mut candidates = all[first..].iter().take_while(|snapshot| snapshot.id.starts_with(id));
    let snapshot = candidates.find(|snapshot| tag(snapshot, VOLUME) == Some(volume))?;
    Some(VolumeCopy {
        volume: volume.to_owned(),
        claim: tag(snapshot, CLAIM).unwrap_or_default().to_owned(),
        snapshot: snapshot.id.clone(),
        backup: tag(snapshot, BACKUP)?.to_owned(),
    })
}

/// Returns whether a name leaves the choice of the backup to [`select`].
pub(super) fn is_latest(name: &str) -> bool {
    name == LATEST
}

/// Selects a backup by its name, or the last one for `latest`.
///
/// `latest` never chooses between clusters. A new machine that was started once before its restore has written backups
/// too, of an empty cluster.
pub(super) fn select<'a>(
    backups: &[&'a RepositoryBackup],
    name: &str,
) -> Result<&'a RepositoryBackup, BackupRepositoryError> {
    if !is_latest(name) {
        let found = backups.iter().copied().find(|backup| backup.name == name);
        return found.ok_or_else(|| BackupRepositoryError::NotFound(format!("the repository has no backup {name}")));
    }
    let Some(&last) = backups.last() else {
        return Err(BackupRepositoryError::NotFound("the repository has no backups".into()));
    };
    match backups.iter().rfind(|backup| backup.cluster != last.cluster) {
        None => Ok(last),
        Some(other) => Err(BackupRepositoryError::Refused(format!(
            "the repository has backups of several clusters, such as {} and {}: name one of them",
            last.name, other.name
        ))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tags(cluster: &str, series: &str, day: u32) -> Tags {
        Tags { backup: format!("{series}-202601{day:02}T000000.000Z"), cluster: cluster.into() }
    }

    fn volume(id: &str, tags: &Tags) -> Snapshot {
        Snapshot { id: id.into(), tags: tags.of_volume("pvc-1", Some("shop/db")) }
    }

    fn objects(id: &str, tags: &Tags, copy: Option<&str>) -> Snapshot {
        Snapshot { id: id.into(), tags: tags.of_objects(&[("pvc-1".into(), copy.map(str::to_owned))]) }
    }

    /// Returns the snapshots that the cluster `a` removes on a day, if it keeps one backup of each series.
    fn removed(snapshots: &[Snapshot], series: Option<&str>, day: u32) -> Vec<String> {
        let catalog = Catalog::new(snapshots.to_vec());
        let now = Time::parse(&format!("2026-01-{day:02}T12:00:00Z")).expect("a time");
        let expired = catalog.expired("a", series, &"last=1".parse::<BackupRetention>().expect("valid"), now);
        catalog.unneeded("a", &expired, now).into_iter().map(str::to_owned).collect()
    }

    #[test]
    fn a_backup_has_the_copies_that_it_names_and_that_exist() {
        let days = [1, 2, 3, 4, 5].map(|day| tags("a", "on-demand", day));
        let catalog = Catalog::new(vec![
            objects("o4", &days[3], Some("gone")),
            objects("o3", &days[2], None),
            objects("o2", &days[1], Some("v1")),
            objects("o1", &days[0], Some("v1")),
            volume("v1-and-the-rest", &days[0]),
            volume("interrupted", &days[4]),
        ]);
        let shown: Vec<_> = catalog.backups.iter().map(|backup| (backup.copies.len(), backup.gaps())).collect();
        assert_eq!(shown, [(1, 0), (1, 1), (0, 1), (0, 1)]);
        let copy = catalog.backups[1].copy_of("pvc-1").expect("the copy of the first day");
        assert_eq!((copy.snapshot.as_str(), copy.claim.as_str()), ("v1-and-the-rest", "shop/db"));
        assert_eq!(copy.backup, days[0].backup);
    }

    #[test]
    fn the_last_copy_of_an_unreachable_volume_outlives_its_backup() {
        let days = [1, 2, 3].map(|day| tags("a", "scheduled", day));
        let mut snapshots =
            vec![volume("v1", &days[0]), objects("o1", &days[0], Some("v1")), objects("o2", &days[1], Some("v1"))];
        assert_eq!(removed(&snapshots, None, 31), ["o1"]);
        snapshots.extend([volume("v3", &days[2]), objects("o3", &days[2], Some("v3"))]);
        assert_eq!(removed(&snapshots, None, 3), ["o1", "o2", "v1"]);
    }

    #[test]
    fn retention_spares_other_clusters_other_series_and_running_backups() {
        let mut snapshots = vec![volume("running", &tags("a", "scheduled", 3))];
        for (cluster, series) in [("a", "scheduled"), ("a", "mine"), ("b", "scheduled")] {
            for day in [1, 2] {
                snapshots.push(objects(&format!("{cluster}-{series}-{day}"), &tags(cluster, series, day), None));
            }
        }
        assert_eq!(removed(&snapshots, Some("scheduled"), 4), ["a-scheduled-1"]);
        assert_eq!(removed(&snapshots, None, 4), ["a-mine-1", "a-scheduled-1"]);
        assert_eq!(removed(&snapshots, Some("scheduled"), 11), ["a-scheduled-1", "running"]);
    }

    #[test]
    fn latest_does_not_choose_between_clusters() {
        let catalog = Catalog::new(vec![
            objects("1", &tags("a", "scheduled", 1), None),
            objects("2", &tags("a", "mine", 2), None),
            objects("3", &tags("empty", "scheduled", 3), None),
        ]);
        assert_eq!(select(&catalog.of_cluster("a"), "latest").expect("one cluster").snapshot, "2");
        let all: Vec<_> = catalog.backups.iter().collect();
        assert!(matches!(select(&all, "latest"), Err(BackupRepositoryError::Refused(_))));
        assert_eq!(select(&all, &all[0].name).expect("it is named").snapshot, "1");
        assert!(matches!(select(&all, "other"), Err(BackupRepositoryError::NotFound(_))));
        assert!(matches!(select(&[], "latest"), Err(BackupRepositoryError::NotFound(_))));
    }
}
