//! Restores a whole cluster from the repository, into the data directory of a stopped or a new server.

use super::node_names;
use super::plan::{self, RestoreChoices};
use super::sources::Terminal;
use crate::maintenance::state::StoreOptions;
use crate::server::repository_flags::RepositoryFlags;
use crate::server::settings::ServeOptions;
use anyhow::{Context as _, bail, ensure};
use std::fs::{self, DirBuilder, File};
use std::io::Write as _;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::Path;
use std::sync::Arc;
use steersman::domain::Kind;
use steersman::domain::ports::{Clock as _, SavedSecrets};
use steersman::{BackupRepository, Cluster, ClusterBuilder, StateFile, SystemClock};
use steersman_application::backups::restore::cluster::Files;
use steersman_application::backups::selection::{LATEST, of_other_cluster};
use steersman_backup::{ClusterArchive, DiskQueue, ResticStore, objects_of};
use steersman_cli::{local, out};
use steersman_domain::backups::RepositoryBackup;
use steersman_serving::BACKGROUND_ENV;
use steersman_store::write_whole;

/// The file that exists while the directory has only some of the authority, the objects and the list of volumes.
const MARKER: &str = "restore-cluster.unfinished";

/// The file with the name of a backup whose cluster the directory is known to contain.
const RESTORED_FROM: &str = "restored-from";

/// The marker's content if the restore replaces the authority. A repeated restore can no longer tell from the objects.
const REPLACES_AUTHORITY: &str = "replaces the authority";

const KEEPS_AUTHORITY: &str = "the data directory keeps its own certificate authority: nodes and kubeconfigs that only \
    have the backup's authority will be rejected. To use the backup's instead, restore into an empty data directory";

/// Returns whether a data directory has a whole cluster.
fn has_cluster(data_dir: &Path) -> bool {
    ClusterArchive::has_authority(data_dir) && !data_dir.join(MARKER).exists()
}

/// Carries out `--restore`. A directory with the backup's cluster is left alone, so that the setting may stay for later starts.
///
/// # Errors
/// When the restore fails, the directory has another cluster, or an earlier restore was interrupted and is not repeated.
pub(crate) async fn before_start(options: &ServeOptions) -> anyhow::Result<()> {
    let data_dir = &options.data_dir;
    let shown = data_dir.display();
    let (Some(backup), Some(repository)) = (&options.restore, &options.repository) else {
        ensure!(
            !data_dir.join(MARKER).exists(),
            "a restore from the repository into {shown} was interrupted: repeat it, or add --restore"
        );
        return Ok(());
    };
    let mut builder = Cluster::builder().data_dir(data_dir).storage(options.store.clone());
    if let Some(keys) = &options.encryption_keys {
        builder = builder.encryption_keys(keys);
    }
    if !has_cluster(data_dir) {
        return Box::pin(restore_cluster(repository, backup, &RestoreChoices::default(), builder, data_dir))
            .await
            .map(drop);
    }
    // With `--detach`, the process in the foreground has been here first.
    if std::env::var_os(BACKGROUND_ENV).is_none() {
        Box::pin(ensure_same_cluster(repository, backup, builder, data_dir)).await?;
        out::eprintln(format!(
            "note: nothing was restored because {shown} already contains this cluster: to return it to the backup, run \
             `steer backup restore {backup}`"
        ));
    }
    Ok(())
}

/// Fails unless a data directory has the cluster of the backup `name`. The answer is recorded, so that later starts do not
/// depend on the repository.
async fn ensure_same_cluster(
    repository: &BackupRepository,
    name: &str,
    builder: ClusterBuilder,
    data_dir: &Path,
) -> anyhow::Result<()> {
    if fs::read_to_string(data_dir.join(RESTORED_FROM)).is_ok_and(|recorded| recorded == name || name == LATEST) {
        return Ok(());
    }
    let shown = data_dir.display();
    let store = ResticStore::new(repository, Arc::new(Terminal));
    let unknown =
        || format!("cannot check that {shown} contains the backup's cluster (to start it as it is, remove --restore)");
    let other = match Box::pin(cluster_in(builder)).await {
        Ok(Some(cluster)) => of_other_cluster(&store.backups().await.with_context(unknown)?, &cluster, name).cloned(),
        // The objects cannot be read while the server is running.
        Ok(None) | Err(_) => {
            let (backup, archive) = store.read(name).await.with_context(unknown)?;
            archive.differs_from_authority_in(data_dir).then_some(backup)
        }
    };
    if let Some(RepositoryBackup { name, .. }) = other {
        bail!(
            "nothing was restored, because {shown} already contains a different cluster than the backup {name}. To \
             replace that cluster, stop it and run `steer backup restore {name}` with the same data directory and \
             repository settings. To keep it, remove --restore"
        );
    }
    record_origin(data_dir, name)
}

fn record_origin(data_dir: &Path, backup: &str) -> anyhow::Result<()> {
    let path = data_dir.join(RESTORED_FROM);
    write_whole(&path, |file| file.write_all(backup.as_bytes()))
        .with_context(|| format!("cannot write {}", path.display()))
}

/// Returns the identity of a stopped cluster, as backups record it.
async fn cluster_in(builder: ClusterBuilder) -> anyhow::Result<Option<String>> {
    let chunks: Vec<_> = builder.save_state(SavedSecrets::Encrypted).await?.collect();
    let state = StateFile::read(&String::from_utf8(chunks.concat())?)?;
    let namespaces = objects_of(&state, |kind| kind == Kind::Namespace)?;
    Ok(namespaces.iter().find(|it| it.meta().name == "kube-system").map(|it| it.meta().uid.to_string()))
}

/// Allows starts again, once a restore is complete.
///
/// # Errors
/// When the directory cannot be written.
pub(super) fn finish(data_dir: &Path) -> anyhow::Result<()> {
    let marker = data_dir.join(MARKER);
    if marker.exists() {
        let removed = fs::remove_file(&marker).and_then(|()| File::open(data_dir)?.sync_all());
        removed.with_context(|| format!("cannot remove {}", marker.display()))?;
    }
    Ok(())
}

/// Runs `steer backup restore` for a stopped or new cluster and a repository.
pub(super) async fn restore_stopped(
    repository: RepositoryFlags,
    name: &str,
    choices: &RestoreChoices,
    place: &StoreOptions,
) -> anyhow::Result<()> {
    let data_dir = local::data_dir(place.data_dir.clone())?;
    let builder = super::cluster_builder(place)?;
    let repository = repository.or_settings(Some(data_dir.clone()))?;
    match Box::pin(restore_cluster(&repository, name, choices, builder, &data_dir)).await? {
        _ if choices.dry_run => Ok(()),
        Some(node) => out::println(format!("start the server again with --node-name {node}, or its pods cannot start")),
        None => out::println("start the server again"),
    }
}

/// Returns whether a data directory holds another cluster than the backup's, such as the empty one from a first start.
/// The same cluster keeps its authority, which may have replaced the backup's because that one was compromised.
/// Returns `None` if the objects cannot be read, for example because the server is running.
async fn holds_other_cluster(builder: ClusterBuilder, data_dir: &Path, backup: &RepositoryBackup) -> Option<bool> {
    if fs::read_to_string(data_dir.join(MARKER)).is_ok_and(|decided| decided == REPLACES_AUTHORITY) {
        return Some(true);
    }
    Box::pin(cluster_in(builder)).await.ok().map(|identity| identity.is_some_and(|identity| identity != backup.cluster))
}

/// Restores the objects of a backup, and leaves its volumes to the next start of the server. Returns the node name
/// that this start needs, if the server would choose another.
///
/// # Errors
/// When the backup cannot be read or a server uses the directory, which changes nothing. When a write fails.
async fn restore_cluster(
    repository: &BackupRepository,
    name: &str,
    choices: &RestoreChoices,
    builder: ClusterBuilder,
    data_dir: &Path,
) -> anyhow::Result<Option<String>> {
    let (backup, archive) = ResticStore::new(repository, Arc::new(Terminal)).read(name).await?;
    let plan = plan::show(&backup.name, &backup, &archive.state, choices.files(Files::Missing))?;
    let has_other_authority = archive.differs_from_authority_in(data_dir);
    let is_other_cluster =
        if has_other_authority { holds_other_cluster(builder.clone(), data_dir, &backup).await } else { Some(false) };
    let replaces_authority = is_other_cluster == Some(true);
    if replaces_authority {
        out::println("  use the backup's certificate authority, and set aside the one in this data directory")?;
    } else if has_other_authority && is_other_cluster.is_some() {
        out::eprintln(KEEPS_AUTHORITY);
    }
    if choices.dry_run {
        return plan::end_dry_run().map(|()| None);
    }
    let had_cluster = has_cluster(data_dir);
    let context = || format!("cannot write to {}", data_dir.display());
    DirBuilder::new().recursive(true).mode(0o700).create(data_dir).with_context(context)?;
    let decision = if replaces_authority { REPLACES_AUTHORITY } else { "" };
    write_whole(&data_dir.join(MARKER), |file| file.write_all(decision.as_bytes())).with_context(context)?;
    archive.install_authority(data_dir)?;
    let restored = match Box::pin(builder.restore_state(&archive.state, SystemClock::new().now())).await {
        Ok(restored) => restored,
        Err(error) => {
            // The old state is still in place.
            if had_cluster {
                finish(data_dir)?;
            }
            return Err(error.into());
        }
    };
    if replaces_authority {
        let beside_old_state = restored.former.as_deref().map(Path::new).filter(|former| former.is_dir());
        let aside = beside_old_state.map_or_else(|| data_dir.join("former-authority"), Path::to_owned);
        ClusterArchive::set_authority_aside(data_dir, &aside)?;
        archive.install_authority(data_dir)?;
        out::println(format!("the old certificate authority is kept in {}", aside.display()))?;
    }
    if is_other_cluster.is_none() {
        out::eprintln(KEEPS_AUTHORITY);
    }
    DiskQueue::new(data_dir, Some(repository.clone())).stage(&plan::entries(&plan)).with_context(context)?;
    let node_name = node_names::keep(&archive.state, data_dir)?;
    record_origin(data_dir, &backup.name)?;
    finish(data_dir)?;
    out::println(format!("restored {} objects from {}", archive.state.objects.len(), backup.name))?;
    super::print_former(&restored)?;
    plan::print_rest(&plan)?;
    Ok(node_name)
}
