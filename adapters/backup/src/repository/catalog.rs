//! The backups of a repository, as the tags of its snapshots describe them.
//!
//! A backup has one snapshot for each volume, and one of the cluster's objects. That one is written last and names the
//! others, so an interrupted backup does not exist. For a volume that could not be read, it names the copy of the backup
//! before. Retention then only has to keep what the remaining backups name.

use super::restic::Snapshot;
use super::{cluster_archive, image_stream, volume_stream};
use percent_encoding::{AsciiSet, CONTROLS, percent_decode_str, utf8_percent_encode};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use steersman_domain::Time;
use steersman_domain::backups::{Bind, CopyContent, ImageCopy, RepositoryBackup, VolumeCopy, split_name};

/// Tags of all snapshots: the name of the backup that wrote it, and the UID of the cluster's namespace `kube-system`.
const BACKUP: &str = "backup=";
const CLUSTER: &str = "cluster=";
/// Tags of a volume's snapshot: its name, and `NAMESPACE/NAME` of its claim if it is bound.
const VOLUME: &str = "volume=";
const CLAIM: &str = "claim=";
/// Further tags of such a snapshot: `NAMESPACE:NODE:PATH` of a bind mount, and the fingerprint of the files.
const BIND: &str = "bind=";
const FINGERPRINT: &str = "fingerprint=";
/// Tags of the snapshot of the objects: a mark, and `VOLUME:SNAPSHOT` for each volume. Without a copy, the ID is empty.
const OBJECTS: &str = "objects";
const COPY: &str = "copy=";
/// Further tags of that snapshot: `VOLUME:BACKUP` for the time of each copy, which is later than its snapshot if the
/// files were unchanged. A text for all data that is left out, and a mark if bind mounts were to be saved.
const AS_OF: &str = "as-of=";
const LEFT_OUT: &str = "left-out=";
const WITH_BINDS: &str = "with-binds";
/// `VOLUME:files`, `VOLUME:empty`, or `VOLUME:SNAPSHOT` for an empty volume whose files are in that snapshot.
const CONTENT: &str = "content=";
const HAS_FILES: &str = "files";
const IS_EMPTY: &str = "empty";
/// `NAMESPACE:SNAPSHOT:ID@NAME` for each name of an image.
const IMAGE: &str = "image=";
/// The mark on the snapshot of an image.
const IMAGE_DATA: &str = "image-data";

/// restic splits tags at commas, and trims them.
const ESCAPED: &AsciiSet = &CONTROLS.add(b',').add(b'%').add(b' ').add(b'"');
/// Limits for the texts about left-out data, since tags are arguments of restic.
const MAX_LEFT_OUT: usize = 100;
const MAX_LEFT_OUT_CHARACTERS: usize = 300;
/// Time after which a volume's snapshot is removed if no backup names it. Until then, its backup may still be running.
const UNFINISHED_LIFETIME: Duration = Duration::from_secs(7 * 86_400);

fn common_tags(backup: &RepositoryBackup) -> Vec<String> {
    vec![format!("{BACKUP}{}", backup.name), format!("{CLUSTER}{}", backup.cluster)]
}

pub(super) fn tags_of_copy(backup: &RepositoryBackup, copy: &VolumeCopy) -> Vec<String> {
    let mut tags = common_tags(backup);
    tags.push(format!("{VOLUME}{}", copy.volume));
    if !copy.claim.is_empty() {
        tags.push(format!("{CLAIM}{}", copy.claim));
    }
    if let Some(Bind { node, path, namespace }) = &copy.bind {
        tags.push(format!("{BIND}{namespace}:{node}:{}", utf8_percent_encode(path, ESCAPED)));
    }
    tags.extend(copy.fingerprint.iter().map(|text| format!("{FINGERPRINT}{}", utf8_percent_encode(text, ESCAPED))));
    tags
}

pub(super) fn tags_of_image(backup: &RepositoryBackup) -> Vec<String> {
    [common_tags(backup), vec![IMAGE_DATA.to_owned()]].concat()
}

/// Returns the name of the only file in a snapshot.
pub(super) fn file_of(snapshot: &Snapshot) -> &'static str {
    match (snapshot.tags.iter().any(|tag| tag == OBJECTS), snapshot.tags.iter().any(|tag| tag == IMAGE_DATA)) {
        (true, _) => cluster_archive::FILE,
        (_, true) => image_stream::FILE,
        _ => volume_stream::FILE,
    }
}

pub(super) fn tags_of_objects(backup: &RepositoryBackup) -> Vec<String> {
    let mut tags = common_tags(backup);
    tags.push(OBJECTS.to_owned());
    for VolumeCopy { volume, snapshot, backup, .. } in &backup.copies {
        tags.extend([format!("{COPY}{volume}:{snapshot}"), format!("{AS_OF}{volume}:{backup}")]);
    }
    for VolumeCopy { volume, content, .. } in &backup.copies {
        let value = match content {
            CopyContent::Files => HAS_FILES,
            CopyContent::Empty => IS_EMPTY,
            CopyContent::Emptied(snapshot) => snapshot,
            _ => continue,
        };
        tags.push(format!("{CONTENT}{volume}:{value}"));
    }
    for ImageCopy { namespace, name, id, snapshot } in &backup.images {
        tags.push(format!("{IMAGE}{namespace}:{snapshot}:{id}@{name}"));
    }
    tags.extend(backup.missing.iter().map(|volume| format!("{COPY}{volume}:")));
    let more = backup.left_out.len().checked_sub(MAX_LEFT_OUT + 1).map(|more| format!("{} more", more + 1));
    for text in backup.left_out.iter().take(MAX_LEFT_OUT).chain(&more) {
        let text: String = text.chars().take(MAX_LEFT_OUT_CHARACTERS).collect();
        tags.push(format!("{LEFT_OUT}{}", utf8_percent_encode(&text, ESCAPED)));
    }
    tags.extend(backup.has_binds.then(|| WITH_BINDS.to_owned()));
    tags
}

fn decoded(text: &str) -> String {
    percent_decode_str(text).decode_utf8_lossy().into_owned()
}

fn tags<'a>(snapshot: &'a Snapshot, prefix: &str) -> impl Iterator<Item = &'a str> {
    snapshot.tags.iter().filter_map(move |tag| tag.strip_prefix(prefix))
}

fn tag<'a>(snapshot: &'a Snapshot, prefix: &str) -> Option<&'a str> {
    tags(snapshot, prefix).next()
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

    /// Returns the snapshots of a cluster that nothing needs once some of its backups are gone.
    pub(super) fn unneeded(&self, cluster: &str, expired: &[RepositoryBackup], now: Time) -> Vec<&str> {
        let mut released = BTreeSet::new();
        let mut needed = BTreeSet::new();
        for backup in &self.backups {
            let is_expired = expired.iter().any(|other| other.snapshot == backup.snapshot);
            let ids = if is_expired { &mut released } else { &mut needed };
            ids.extend(backup.snapshots());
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
    let (series, time) = split_name(tag(snapshot, BACKUP)?)?;
    let mut backup = RepositoryBackup::new(series, time, tag(snapshot, CLUSTER)?);
    backup.snapshot.clone_from(&snapshot.id);
    backup.left_out = tags(snapshot, LEFT_OUT).map(decoded).collect();
    backup.has_binds = snapshot.tags.iter().any(|tag| tag == WITH_BINDS);
    let as_of: BTreeMap<&str, &str> = tags(snapshot, AS_OF).filter_map(|tag| tag.split_once(':')).collect();
    for (volume, id) in tags(snapshot, COPY).filter_map(|tag| tag.split_once(':')) {
        match find_copy(volume, id, as_of.get(volume).copied(), all) {
            Some(copy) => backup.copies.push(copy),
            None => backup.missing.push(volume.to_owned()),
        }
    }
    let contents: BTreeMap<&str, &str> = tags(snapshot, CONTENT).filter_map(|tag| tag.split_once(':')).collect();
    for copy in &mut backup.copies {
        copy.content = match contents.get(copy.volume.as_str()).copied() {
            None => CopyContent::Unknown,
            Some(HAS_FILES) => CopyContent::Files,
            Some(IS_EMPTY) => CopyContent::Empty,
            Some(snapshot) => CopyContent::Emptied(snapshot.to_owned()),
        };
    }
    backup.images = tags(snapshot, IMAGE).filter_map(|tag| find_image(tag, all)).collect();
    Some(backup)
}

/// Returns the snapshots whose IDs begin with `id`.
fn with_prefix<'a>(id: &'a str, all: &'a [Snapshot]) -> impl Iterator<Item = &'a Snapshot> {
    let first = all.partition_point(|snapshot| snapshot.id.as_str() < id);
    all[first..].iter().take_while(move |snapshot| snapshot.id.starts_with(id))
}

fn find_image(tag: &str, all: &[Snapshot]) -> Option<ImageCopy> {
    let (namespace, rest) = tag.split_once(':')?;
    let (snapshot, rest) = rest.split_once(':')?;
    let (id, name) = rest.split_once('@')?;
    let snapshot = with_prefix(snapshot, all).find(|snapshot| file_of(snapshot) == image_stream::FILE)?.id.clone();
    Some(ImageCopy { namespace: namespace.into(), name: name.into(), id: id.into(), snapshot })
}

/// Finds the snapshot of a volume by the beginning of its ID.
fn find_copy(volume: &str, id: &str, as_of: Option<&str>, all: &[Snapshot]) -> Option<VolumeCopy> {
    if id.is_empty() {
        return None;
    }
    let snapshot = with_prefix(id, all).find(|snapshot| tag(snapshot, VOLUME) == Some(volume))?;
    let mut copy = VolumeCopy::new(volume, as_of.or(tag(snapshot, BACKUP))?);
    copy.claim = tag(snapshot, CLAIM).unwrap_or_default().to_owned();
    copy.snapshot.clone_from(&snapshot.id);
    copy.fingerprint = tag(snapshot, FINGERPRINT).map(decoded);
    copy.bind = tag(snapshot, BIND).and_then(|bind| {
        let (namespace, rest) = bind.split_once(':')?;
        let (node, path) = rest.split_once(':')?;
        Some(Bind { node: node.into(), path: decoded(path), namespace: namespace.into() })
    });
    Some(copy)
}

#[cfg(test)]
mod tests {
    use super::*;
    use steersman_application::backups::selection::expired;
    use steersman_domain::backups::BackupRetention;

    fn day(number: u32) -> Time {
        Time::parse(&format!("2026-01-{number:02}T00:00:00Z")).expect("a time")
    }

    fn volume(id: &str, backup: &RepositoryBackup) -> Snapshot {
        let mut copy = VolumeCopy::new("pvc-1", &backup.name);
        copy.claim = "shop/db".into();
        Snapshot { id: id.into(), tags: tags_of_copy(backup, &copy) }
    }

    /// Returns the snapshot of the objects as 0.1.3 writes it.
    fn objects(id: &str, backup: &RepositoryBackup, copy: Option<&str>) -> Snapshot {
        let mut tags = tags_of_objects(backup);
        tags.push(format!("copy=pvc-1:{}", copy.unwrap_or_default()));
        Snapshot { id: id.into(), tags }
    }

    /// Returns the snapshots that the cluster `a` removes on a day, if it keeps one backup of each series.
    fn removed(snapshots: &[Snapshot], today: u32) -> Vec<String> {
        let catalog = Catalog::new(snapshots.to_vec());
        let own: Vec<_> = catalog.backups.iter().filter(|backup| backup.cluster == "a").cloned().collect();
        let expired = expired(&own, &BackupRetention::last(1), day(today));
        catalog.unneeded("a", &expired, day(today)).into_iter().map(str::to_owned).collect()
    }

    #[test]
    fn a_backup_has_the_copies_that_it_names_and_that_exist() {
        let days = [1, 2, 3, 4, 5].map(|number| RepositoryBackup::new("on-demand", day(number), "a"));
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
        assert_eq!(copy.backup, days[0].name);
    }

    #[test]
    fn an_unchanged_copy_a_bind_mount_and_all_that_is_left_out_return_from_the_tags() {
        let first = RepositoryBackup::new("scheduled", day(1), "a");
        let mut second = RepositoryBackup::new("scheduled", day(2), "a");
        let mut copy = VolumeCopy::new("bind-1", &second.name);
        copy.bind = Some(Bind { node: "a".into(), path: "/my shop/a,b:%é".into(), namespace: "shop".into() });
        copy.fingerprint = Some("f".into());
        copy.snapshot = "v1".into();
        let volume = Snapshot { id: "v1".into(), tags: tags_of_copy(&first, &copy) };
        second.copies.push(copy);
        second.missing.push("pvc-2".into());
        second.left_out.push("claim shop/cache: skipped, as asked".into());
        second.has_binds = true;
        second.snapshot = "o2".into();
        let objects = Snapshot { id: "o2".into(), tags: tags_of_objects(&second) };
        assert!(objects.tags.iter().chain(&volume.tags).all(|tag| !tag.contains([',', ' '])));
        assert_eq!(Catalog::new(vec![volume, objects]).backups, [second]);
    }

    #[test]
    fn the_last_copy_of_an_unreachable_volume_outlives_its_backup() {
        let days = [1, 2, 3].map(|number| RepositoryBackup::new("scheduled", day(number), "a"));
        let mut snapshots =
            vec![volume("v1", &days[0]), objects("o1", &days[0], Some("v1")), objects("o2", &days[1], Some("v1"))];
        assert_eq!(removed(&snapshots, 31), ["o1"]);
        snapshots.extend([volume("v3", &days[2]), objects("o3", &days[2], Some("v3"))]);
        assert_eq!(removed(&snapshots, 3), ["o1", "o2", "v1"]);
    }

    #[test]
    fn retention_spares_other_clusters_and_running_backups() {
        let mut snapshots = vec![volume("running", &RepositoryBackup::new("scheduled", day(3), "a"))];
        for (cluster, series) in [("a", "scheduled"), ("a", "mine"), ("b", "scheduled")] {
            for number in [1, 2] {
                let backup = RepositoryBackup::new(series, day(number), cluster);
                snapshots.push(objects(&format!("{cluster}-{series}-{number}"), &backup, None));
            }
        }
        assert_eq!(removed(&snapshots, 4), ["a-mine-1", "a-scheduled-1"]);
        assert_eq!(removed(&snapshots, 11), ["a-mine-1", "a-scheduled-1", "running"]);
    }
}
