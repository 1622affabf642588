//! Restores a whole cluster from the repository, into the data directory of a stopped or a new server.

use super::node_names;
use super::plan::{self, RestoreChoices};
use super::sources::Terminal;
use crate::server::settings::ServeOptions;
use anyhow::{Context as _, ensure};
use std::fs::{self, DirBuilder, File};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::Path;
use std::sync::Arc;
use steersman::domain::ports::Clock as _;
use steersman::{BackupRepository, Cluster, ClusterArchive, ClusterBuilder, SystemClock, write_whole};
use steersman_application::backups::restore::cluster::Files;
use steersman_backup::{DiskQueue, ResticStore};
use steersman_cli::out;
use steersman_serving::BACKGROUND_ENV;

/// The file that exists while the directory has only some of the authority, the objects and the list of volumes.
const MARKER: &str = "restore-cluster.unfinished";

/// Returns whether a data directory has a whole cluster.
fn has_cluster(data_dir: &Path) -> bool {
    ClusterArchive::has_authority(data_dir) && !data_dir.join(MARKER).exists()
}

/// Carries out `--restore`. A directory with a cluster is left alone, so that the setting may stay for later starts.
///
/// # Errors
/// When the restore fails, or an earlier one was interrupted and is not repeated.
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
    if has_cluster(data_dir) {
        // With `--detach`, the process in the foreground has been here first.
        if std::env::var_os(BACKGROUND_ENV).is_none() {
            out::eprintln(format!(
                "note: nothing was restored because {shown} already contains a cluster: to replace it, run `steer \
                 backup repository restore-cluster`"
            ));
        }
        return Ok(());
    }
    let mut builder = Cluster::builder().data_dir(data_dir).storage(options.store.clone());
    if let Some(keys) = &options.encryption_keys {
        builder = builder.encryption_keys(keys);
    }
    Box::pin(restore_cluster(repository, backup, &RestoreChoices::default(), builder, data_dir)).await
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

/// Restores the objects of a backup, and leaves its volumes to the next start of the server.
///
/// # Errors
/// When the backup cannot be read or a server uses the directory, which changes nothing. When a write fails.
pub(super) async fn restore_cluster(
    repository: &BackupRepository,
    name: &str,
    choices: &RestoreChoices,
    builder: ClusterBuilder,
    data_dir: &Path,
) -> anyhow::Result<()> {
    let (backup, archive) = ResticStore::new(repository, Arc::new(Terminal)).read(name).await?;
    let plan = plan::show(&backup.name, &backup, &archive.state, choices.files(Files::Missing))?;
    if choices.dry_run {
        return plan::end_dry_run();
    }
    let had_cluster = has_cluster(data_dir);
    let context = || format!("cannot write to {}", data_dir.display());
    DirBuilder::new().recursive(true).mode(0o700).create(data_dir).with_context(context)?;
    write_whole(&data_dir.join(MARKER), |_| Ok(())).with_context(context)?;
    let has_its_authority = archive.install_authority(data_dir)?;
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
    DiskQueue::new(data_dir, Some(repository.clone())).stage(&plan::entries(&plan)).with_context(context)?;
    node_names::keep(&archive.state, data_dir)?;
    finish(data_dir)?;
    out::println(format!("restored {} objects from {}", archive.state.objects.len(), backup.name))?;
    super::print_former(&restored)?;
    plan::print_rest(&plan)?;
    if !has_its_authority {
        out::eprintln(
            "the data directory keeps its own certificate authority: nodes and kubeconfigs that only have the backup's \
             authority will be rejected",
        );
    }
    Ok(())
}
