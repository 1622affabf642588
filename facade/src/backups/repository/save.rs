//! Writes a backup of the running cluster to its repository, and removes the expired ones.

use super::catalog::{RepositoryBackup, Tags};
use super::cluster_archive;
use super::error::BackupRepositoryError;
use super::server::{Report, Server, decode};
use super::volume_stream::{self, CopyError, NodeArchives};
use crate::backups::folder::join_name;
use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::Arc;
use steersman_application::claims::companions::Companions;
use steersman_application::claims::last_backup::{BackupPlace, LAST_BACKUP, LastBackup};
use steersman_application::client::{ApiError, Part, WriteOptions};
use steersman_domain::ports::{SavedSecrets, SavedState};
use steersman_domain::{DIRECTORY, Key, Kind, Object, PersistentVolume, PersistentVolumeClaim, Pod, Resource as _};
use steersman_driver::api::saves::SaveVolumes;
use steersman_driver::api::streams::{VolumeCommand as _, VolumeTransfer};
use steersman_store::StateFile;

/// The annotation of a claim whose files are not worth a backup, such as a cache. Its value is `true`.
const SKIP: &str = "steersman.io/skip-backup";
/// Maximum number of copies of a group whose files change meanwhile, as when a pod starts. Each reads all files again.
const MAX_ATTEMPTS: u32 = 2;
/// Maximum number of attempts to update a volume that a controller changes too.
const MAX_WRITES: u32 = 5;

/// Returns whether the files of a claim are left out of backups.
pub(super) fn is_skipped(claim: &PersistentVolumeClaim) -> bool {
    claim.metadata.annotations.get(SKIP).is_some_and(|value| value == "true")
}

/// A volume to save.
#[derive(Clone, Debug)]
struct Wanted {
    volume: Arc<PersistentVolume>,
    /// `NAMESPACE/NAME` of the claim that is bound to it.
    claim: Option<String>,
}

impl Wanted {
    fn name(&self) -> &str {
        &self.volume.metadata.name
    }

    fn title(&self) -> String {
        self.claim.as_ref().map_or_else(|| format!("volume {}", self.name()), |claim| format!("claim {claim}"))
    }
}

/// The volumes of a state.
#[derive(Debug)]
struct Contents {
    /// The volumes with files. Those of one pod are in one group, since their files only fit together at one moment.
    groups: Vec<Vec<Wanted>>,
    /// The volumes that no node has provisioned.
    foreign: Vec<Wanted>,
}

impl Contents {
    fn of(objects: &[Object]) -> Self {
        let claims = objects.iter().filter_map(PersistentVolumeClaim::from_object);
        let claims: BTreeMap<Key, &Arc<PersistentVolumeClaim>> = claims.map(|claim| (claim.key(), claim)).collect();
        let mut local = Vec::new();
        let mut foreign = Vec::new();
        for volume in objects.iter().filter_map(PersistentVolume::from_object) {
            let reference = volume.spec.claim_ref.as_ref();
            let key = reference.map(|to| Key::new(Kind::PersistentVolumeClaim, &to.namespace, &to.name));
            let claim = key.and_then(|key| claims.get(&key).copied()).filter(|claim| volume.belongs_to(claim));
            if volume.metadata.is_deleting() || claim.is_some_and(|claim| is_skipped(claim)) {
                continue;
            }
            let claim = claim.map(|claim| format!("{}/{}", claim.metadata.namespace, claim.metadata.name));
            let wanted = Wanted { volume: Arc::clone(volume), claim };
            if volume.made_by().is_none() {
                foreign.push(wanted);
            } else if volume.metadata.has_finalizer(DIRECTORY) {
                local.push(wanted);
            }
        }
        let pods = objects.iter().filter_map(Pod::from_object).map(|pod| &**pod);
        let companions = Companions::of(local.iter().map(|wanted| &*wanted.volume), pods);
        Contents { groups: companions.divide(local, |wanted| &wanted.volume.metadata.name), foreign }
    }
}

/// Returns the archive of a state, and its volumes. Blocks.
fn prepare(state: SavedState, data_dir: &Path) -> Result<(Vec<u8>, Contents), BackupRepositoryError> {
    let text = String::from_utf8(state.collect::<Vec<_>>().concat()).map_err(io::Error::other)?;
    let mut objects = Vec::new();
    for saved in &StateFile::read(&text)?.objects {
        if matches!(saved.key.kind, Kind::PersistentVolume | Kind::PersistentVolumeClaim | Kind::Pod) {
            objects.push(decode(saved)?);
        }
    }
    Ok((cluster_archive::pack(&text, data_dir)?, Contents::of(&objects)))
}

/// Writes a backup of a series. A volume that cannot be read does not keep the rest from being saved, but the result is
/// then [`BackupRepositoryError::Incomplete`].
pub(super) async fn save(server: &Server, series: &str, report: &dyn Report) -> Result<(), BackupRepositoryError> {
    let restic = &server.repository.restic;
    // An unreachable repository fails here, before any pod is paused.
    let catalog = server.repository.catalog().await?;
    restic.unlock(server.core.clock.now()).await?;
    let cluster = server.cluster().await?;
    let previous = catalog.of_cluster(&cluster).pop();
    let began = server.core.clock.now();
    let tags = Tags { backup: join_name(series, began), cluster };
    let state = server.admin.save(SavedSecrets::Plain).await?;
    let data_dir = server.data_dir.clone();
    let prepared = tokio::task::spawn_blocking(move || prepare(state, &data_dir)).await;
    let (archive, contents) = prepared.map_err(io::Error::from)??;

    let mut copies = Vec::new();
    let mut saved: Vec<&Wanted> = Vec::new();
    for group in &contents.groups {
        let snapshots = match save_group(server, &tags, group, report).await {
            Ok(snapshots) => {
                saved.extend(group);
                snapshots
            }
            Err(CopyError::Repository(error)) => return Err(error),
            Err(error) => earlier_copies(group, previous, &error, report),
        };
        copies.extend(group.iter().map(|wanted| wanted.name().to_owned()).zip(snapshots));
    }
    let mut upload = restic.upload(cluster_archive::FILE, &tags.of_objects(&copies))?;
    upload.write(&archive).await?;
    upload.finish().await?;

    let record = LastBackup::new(began, BackupPlace::Repository(tags.backup.clone()));
    for &wanted in &saved {
        if let Err(error) = record_backup(server, &wanted.volume, &record).await {
            report.warn(format!("{} is saved, but `steer why` will not know: {error}", wanted.title()));
        }
    }
    for wanted in &contents.foreign {
        report.warn(format!("the files of {} are not included, since no node has provisioned it", wanted.title()));
    }
    let total = copies.len();
    report.note(format!("the objects and {} of {total} volumes saved as {}", saved.len(), tags.backup));
    match total - saved.len() {
        0 => Ok(()),
        gaps => Err(BackupRepositoryError::Incomplete(format!(
            "the backup lacks the present files of {gaps} of {total} volumes"
        ))),
    }
}

/// Notes a backup in the object of a volume, for `steer why`.
async fn record_backup(server: &Server, saved: &PersistentVolume, record: &LastBackup) -> Result<(), ApiError> {
    let options = WriteOptions { field_manager: "backup".into(), ..WriteOptions::default() };
    let mut attempts = 1;
    loop {
        let Some(mut volume) = server.find::<PersistentVolume>(&saved.key()).await? else { return Ok(()) };
        Arc::make_mut(&mut volume).metadata.annotations.insert(LAST_BACKUP, record.to_annotation().into());
        match server.core.client().update(Object::PersistentVolume(volume), Part::Main, &options).await {
            Err(ApiError::Conflict { .. }) if attempts < MAX_WRITES => attempts += 1,
            result => return result.map(drop),
        }
    }
}

/// Returns the snapshots that the backup before has of a group that could not be saved.
fn earlier_copies(
    group: &[Wanted],
    previous: Option<&RepositoryBackup>,
    error: &CopyError,
    report: &dyn Report,
) -> Vec<Option<String>> {
    let mut snapshots = Vec::new();
    for wanted in group {
        let copy = previous.and_then(|backup| backup.copy_of(wanted.name()));
        let instead = copy.map(|copy| format!("; the backup has its files of {}", copy.backup)).unwrap_or_default();
        report.warn(format!("{} is not saved: {error}{instead}", wanted.title()));
        snapshots.push(copy.map(|copy| copy.snapshot.clone()));
    }
    snapshots
}

/// Writes a snapshot of each volume of a group, and returns their IDs.
async fn save_group(
    server: &Server,
    tags: &Tags,
    group: &[Wanted],
    report: &dyn Report,
) -> Result<Vec<Option<String>>, CopyError> {
    let mut attempts = 1;
    loop {
        match copy_group(server, tags, group, report).await {
            Err(CopyError::NoMoment { is_worth_repeating: true, .. }) if attempts < MAX_ATTEMPTS => attempts += 1,
            result => return result,
        }
    }
}

async fn copy_group(
    server: &Server,
    tags: &Tags,
    group: &[Wanted],
    report: &dyn Report,
) -> Result<Vec<Option<String>>, CopyError> {
    let mut archives = open_group(server, group).await?;
    let mut summaries = Vec::new();
    for wanted in group {
        let tags = tags.of_volume(wanted.name(), wanted.claim.as_deref());
        let mut upload = server.repository.restic.upload(volume_stream::FILE, &tags)?;
        archives.receive(&mut upload).await?;
        if summaries.len() + 1 == group.len() {
            archives.check_moment().await?;
        }
        summaries.push(upload.finish().await?);
    }
    for (wanted, summary) in group.iter().zip(&summaries) {
        report.note(format!(
            "{}: {:.1} MiB read, {:.1} MiB new, paused for {} ms",
            wanted.title(),
            mebibytes(summary.total_bytes_processed),
            mebibytes(summary.data_added),
            archives.pause.as_millis()
        ));
    }
    Ok(summaries.into_iter().map(|summary| Some(summary.snapshot_id)).collect())
}

/// Asks the node of a group for its archives.
async fn open_group(server: &Server, group: &[Wanted]) -> Result<NodeArchives, ApiError> {
    // The volumes may have changed their node since the backup began.
    let key = group.first().expect("no group is empty").volume.key();
    let volume = server.find::<PersistentVolume>(&key).await?.ok_or(ApiError::NotFound(key))?;
    let node = volume.made_by().cloned().unwrap_or_default();
    let request = SaveVolumes::new(group.iter().map(|wanted| wanted.volume.metadata.name.clone()).collect());
    let api = &server.core.api;
    let stream = match api.open_volume(&node, &volume, request.target()).await {
        // A node of an earlier release knows only the stream of one volume.
        Err(ApiError::BadRequest(_)) if group.len() == 1 => {
            api.open_volume(&node, &volume, VolumeTransfer::Save.target()).await?
        }
        opened => opened?,
    };
    Ok(NodeArchives::new(stream))
}

fn mebibytes(bytes: u64) -> f64 {
    bytes as f64 / f64::from(1 << 20)
}

/// Removes the expired backups of this cluster, of one series or of all.
pub(super) async fn prune(
    server: &Server,
    series: Option<&str>,
    report: &dyn Report,
) -> Result<(), BackupRepositoryError> {
    let catalog = server.repository.catalog().await?;
    let cluster = server.cluster().await?;
    let now = server.core.clock.now();
    let expired = catalog.expired(&cluster, series, &server.repository.retention, now);
    let unneeded = catalog.unneeded(&cluster, &expired, now);
    // On request, restic also runs for the data that interrupted backups have left.
    if !unneeded.is_empty() || series.is_none() {
        server.repository.restic.unlock(now).await?;
        server.repository.restic.remove(&unneeded).await?;
    }
    for backup in &expired {
        report.note(format!("{} removed", backup.name));
    }
    if expired.is_empty() {
        report.note("no backup has expired".into());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};
    use steersman_domain::{LOCAL_PROVISIONER, PROVISIONED_BY, VOLUME_NODE};

    /// Returns a claim and its volume, which has a directory unless `change` says otherwise.
    fn bound(name: &str, change: impl FnOnce(&mut Value, &mut Value)) -> [Object; 2] {
        let mut claim = json!({"metadata": {"namespace": "shop", "name": name, "uid": name}});
        let mut volume = json!({
            "metadata": {"name": name, "labels": {VOLUME_NODE: "a"}, "annotations": {PROVISIONED_BY: LOCAL_PROVISIONER},
                "finalizers": [DIRECTORY]},
            "spec": {"claimRef": {"namespace": "shop", "name": name, "uid": name}}});
        change(&mut claim, &mut volume);
        [
            Object::from_value(Kind::PersistentVolumeClaim, claim).expect("a claim"),
            Object::from_value(Kind::PersistentVolume, volume).expect("a volume"),
        ]
    }

    fn pod(claims: [&str; 2]) -> Object {
        let volumes = claims.map(|claim| json!({"name": claim, "persistentVolumeClaim": {"claimName": claim}}));
        let pod = json!({"metadata": {"namespace": "shop", "name": "p"}, "spec": {"volumes": volumes}});
        Object::from_value(Kind::Pod, pod).expect("a pod")
    }

    fn titles(group: &[Wanted]) -> String {
        let mut titles: Vec<String> = group.iter().map(Wanted::title).collect();
        titles.sort();
        titles.join(", ")
    }

    #[test]
    fn volumes_with_files_are_saved_together_with_those_that_share_a_pod() {
        let mut objects = vec![pod(["data", "log"]), pod(["log", "archive"])];
        for name in ["alone", "archive", "data", "log"] {
            objects.extend(bound(name, |_, _| {}));
        }
        objects.extend(bound("released", |claim, _| claim["metadata"]["uid"] = json!("another")));
        objects.extend(bound("cache", |claim, _| claim["metadata"]["annotations"] = json!({SKIP: "true"})));
        objects.extend(bound("unused", |_, volume| volume["metadata"]["finalizers"] = json!([])));
        objects.extend(bound("host", |_, volume| volume["metadata"]["annotations"] = json!({})));
        let contents = Contents::of(&objects);
        let groups: Vec<String> = contents.groups.iter().map(|group| titles(group)).collect();
        let together = "claim shop/archive, claim shop/data, claim shop/log";
        assert_eq!(groups, ["claim shop/alone", together, "volume released"]);
        assert_eq!(titles(&contents.foreign), "claim shop/host");
    }
}
