//! `steer backup`: saves, lists, prunes and restores backups.

mod download;
mod node_names;
mod repository;
pub(crate) mod repository_restore;
mod volumes;

use crate::maintenance::state::{StoreOptions, download_state};
use anyhow::Context as _;
use clap::{Args, Subcommand};
use download::Source;
use std::path::{Path, PathBuf};
use steersman::domain::ports::{Clock as _, SavedSecrets, SavedState};
use steersman::{
    BackupFolder, Backups, Cluster, ClusterBuilder, Restored, StateFile, Storage, SystemClock, VolumeArchives,
};
use steersman_cli::client::{Api, ClientFlags};
use steersman_cli::local;
use steersman_cli::out;
use volumes::{Volume, print_list, volumes_of};

/// Subcommands of `backup`.
#[derive(Debug, Subcommand)]
pub(crate) enum Backup {
    /// Save a backup of the running cluster or, with --data-dir or --store, of a stopped one
    Save(Save),
    /// List backups, oldest first
    #[command(visible_alias = "ls")]
    List(BackupDirArgs),
    /// Remove the oldest backups of each series
    Prune(Prune),
    /// Restore a stopped cluster from a backup or a saved state; the old state is kept aside
    Restore(Restore),
    /// Use the restic repository, whose backups are encrypted, incremental, and have the volumes
    #[command(subcommand, visible_alias = "repo")]
    Repository(repository::Command),
}

/// Location of backups.
#[derive(Debug, Args)]
pub(crate) struct BackupDirArgs {
    /// Directory of backups. Default: as in the settings, or `backups` in the data directory
    #[arg(long, value_name = "DIR")]
    backup_dir: Option<PathBuf>,
    /// Data directory of the server. Default: as in the settings
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
}

/// Arguments of `backup save`.
#[derive(Debug, Args)]
pub(crate) struct Save {
    /// Prefix of the file name
    #[arg(long, value_name = "NAME", default_value = "on-demand")]
    name: String,
    /// Also save the files of the volumes that nodes have provisioned for claims
    #[arg(long)]
    volumes: bool,
    /// Directory of backups. Default: as in the settings, or `backups` in the data directory
    #[arg(long, value_name = "DIR")]
    backup_dir: Option<PathBuf>,
    #[command(flatten)]
    client: ClientFlags,
    #[command(flatten)]
    place: StoreOptions,
}

/// Arguments of `backup prune`.
#[derive(Debug, Args)]
pub(crate) struct Prune {
    /// Number of backups to keep. Default: as in the settings, or 5
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..))]
    backup_retention: Option<u16>,
    /// Prune only backups with this prefix
    #[arg(long, value_name = "NAME", default_value = "")]
    name: String,
    #[command(flatten)]
    folder: BackupDirArgs,
}

/// Arguments of `backup restore`.
#[derive(Debug, Args)]
pub(crate) struct Restore {
    /// Name from `steer backup list`, or path of a saved state
    #[arg(value_name = "NAME|FILE")]
    backup: PathBuf,
    /// Restore only the objects, and leave the files of volumes as they are
    #[arg(long)]
    without_volumes: bool,
    /// Directory of backups. Default: as in the settings, or `backups` in the data directory
    #[arg(long, value_name = "DIR")]
    backup_dir: Option<PathBuf>,
    #[command(flatten)]
    place: StoreOptions,
}

/// Runs `backup`.
///
/// # Errors
/// When a backup or a store cannot be read or written.
pub(crate) async fn run(backup: Backup) -> anyhow::Result<()> {
    match backup {
        Backup::Save(save) => Box::pin(save_backup(save)).await,
        Backup::List(dir) => list(&dir.open()?),
        Backup::Prune(prune) => prune_series(&prune),
        Backup::Restore(restore) => Box::pin(restore_cluster(restore)).await,
        Backup::Repository(command) => Box::pin(repository::run(command)).await,
    }
}

/// Returns a path from a flag or from the settings.
fn path_setting(flag: Option<&PathBuf>, key: &str) -> anyhow::Result<Option<PathBuf>> {
    let flag = flag
        .cloned()
        .map_or_else(|| Ok(steersman_cli::settings::setting(key)?.map(PathBuf::from)), |path| anyhow::Ok(Some(path)));
    Ok(flag?.map(std::path::absolute).transpose()?)
}

fn resolve_backup_dir(backups: Option<&PathBuf>, data: Option<&PathBuf>) -> anyhow::Result<BackupFolder> {
    // `backup-dir` in the settings is not for another data directory.
    let path = match (backups, data) {
        (None, Some(data)) => Some(data.join(Backups::FOLDER)),
        (backups, _) => path_setting(backups, "backup-dir")?,
    };
    let path = path.map_or_else(|| Ok(local::data_dir(data.cloned())?.join(Backups::FOLDER)), anyhow::Ok)?;
    Ok(BackupFolder::new(path))
}

impl BackupDirArgs {
    fn open(&self) -> anyhow::Result<BackupFolder> {
        resolve_backup_dir(self.backup_dir.as_ref(), self.data_dir.as_ref())
    }
}

async fn save_backup(Save { name, volumes, backup_dir, client, place: store_options }: Save) -> anyhow::Result<()> {
    let source = match (volumes, store_options.is_set()) {
        (false, _) => None,
        (true, false) => Some(Source::Running(Api::new(&client)?)),
        (true, true) => Some(Source::Stopped(local::data_dir(store_options.data_dir.clone())?)),
    };
    let dir = resolve_backup_dir(backup_dir.as_ref(), store_options.data_dir.as_ref())?;
    let state: SavedState = match store_options.is_set() {
        true => store_options.stopped_cluster()?.save_state(SavedSecrets::Encrypted).await?,
        false => {
            let text = download_state(&client, SavedSecrets::Encrypted).await?;
            Box::new(std::iter::once(bytes::Bytes::from(text)))
        }
    };
    let text: Vec<_> = state.collect();
    // Detects an interrupted download.
    let state = StateFile::read(&String::from_utf8(text.concat())?)?;
    let saved = dir.save(&name, SystemClock::new().now(), Box::new(text.into_iter()));
    let saved = saved.with_context(|| format!("writing to {}", dir.path().display()))?;
    out::println(format!("{} objects saved to {}", state.objects.len(), saved.path.display()))?;
    let volumes = volumes_of(&state)?;
    let Some(source) = source else {
        print_list(
            "the files of volumes are not included; --volumes saves those that nodes have provisioned",
            &volumes,
        );
        return Ok(());
    };
    let companions = volumes::companions_of(&state)?;
    download::save_all(&source, volumes, &companions, &VolumeArchives::of(&saved.path)).await
}

fn list(dir: &BackupFolder) -> anyhow::Result<()> {
    let all = dir.list().with_context(|| dir.path().display().to_string())?;
    if all.is_empty() {
        return out::println(format!("no backups in {}", dir.path().display()));
    }
    let titles = ["NAME", "SIZE", "CREATED", "LOCATION", "VOLUMES"].map(str::to_owned).to_vec();
    let rows = all.iter().map(|backup| {
        vec![
            backup.name().to_owned(),
            backup.size.to_string(),
            backup.time.to_string(),
            backup.path.display().to_string(),
            count_archives(&VolumeArchives::of(&backup.path)).to_string(),
        ]
    });
    out::print_escaped(&out::columns(&std::iter::once(titles).chain(rows).collect::<Vec<_>>(), false))
}

fn count_archives(archives: &VolumeArchives) -> usize {
    let files = std::fs::read_dir(archives.path()).into_iter().flatten().flatten();
    files.filter(|file| file.path().extension().is_some_and(|extension| extension == "gz")).count()
}

fn prune_series(prune: &Prune) -> anyhow::Result<()> {
    let dir = prune.folder.open()?;
    let from_settings = || {
        anyhow::Ok(steersman_cli::settings::setting("backup-retention")?.map(|text| text.parse::<usize>()).transpose()?)
    };
    let retention = prune.backup_retention.map_or_else(from_settings, |flag| Ok(Some(flag.into())))?;
    let context = || dir.path().display().to_string();
    let names = dir.list().with_context(context)?.into_iter().map(|backup| backup.series);
    let series: std::collections::BTreeSet<_> = names.filter(|series| series.starts_with(&prune.name)).collect();
    let mut count = 0;
    for series in series {
        for removed in dir.prune(&series, retention.unwrap_or(Backups::RETENTION)).with_context(context)? {
            out::println(format!("{} removed", removed.name()))?;
            count += 1;
        }
    }
    if count == 0 { out::println("nothing to remove") } else { Ok(()) }
}

/// Returns the cluster that `up` and `server` would start with these flags and settings.
fn cluster_builder(store_options: &StoreOptions) -> anyhow::Result<ClusterBuilder> {
    let from_settings =
        || anyhow::Ok(steersman_cli::settings::setting("store")?.map(|text| text.parse::<Storage>()).transpose()?);
    let storage = store_options.store.clone().map_or_else(from_settings, |store| Ok(Some(store)))?;
    let builder = Cluster::builder().data_dir(local::data_dir(store_options.data_dir.clone())?);
    let builder = builder.storage(storage.unwrap_or(Storage::Raft));
    let keys = path_setting(store_options.encryption_keys.as_ref(), "encryption-keys")?;
    Ok(keys.into_iter().fold(builder, ClusterBuilder::encryption_keys))
}

/// Resolves a name or path to the file of a backup.
fn resolve_file(backup: &Path, dir: &BackupFolder) -> PathBuf {
    let is_name = backup.components().count() == 1 && !backup.exists();
    if is_name { dir.path().join(backup) } else { backup.to_owned() }
}

async fn restore_cluster(
    Restore { backup, without_volumes, backup_dir, place: store_options }: Restore,
) -> anyhow::Result<()> {
    let file = resolve_file(&backup, &resolve_backup_dir(backup_dir.as_ref(), store_options.data_dir.as_ref())?);
    anyhow::ensure!(
        !matches!(file.try_exists(), Ok(false)),
        "{} does not exist: see `steer backup list`",
        file.display()
    );
    let context = || file.display().to_string();
    let state = StateFile::read(&BackupFolder::read(&file).with_context(context)?).with_context(context)?;
    let archives = VolumeArchives::of(&file);
    let is_included =
        |volume: &Volume| !without_volumes && volume.node.is_some() && archives.file(&volume.name).exists();
    let (included, others): (Vec<_>, Vec<_>) = volumes_of(&state)?.into_iter().partition(is_included);
    for volume in &included {
        let archive = archives.file(&volume.name);
        volumes::verify(volume, &archive).with_context(|| {
            format!("{} is damaged: move it away to restore the rest, or use --without-volumes", archive.display())
        })?;
    }
    let restored = cluster_builder(&store_options)?.restore_state(&state, SystemClock::new().now()).await?;
    let data_dir = local::data_dir(store_options.data_dir.clone())?;
    if !included.is_empty() {
        archives.stage(included.iter().map(|volume| volume.name.as_str()), &data_dir).with_context(|| {
            format!(
                "the objects are restored, but not the volumes: make room in {}, and restore again",
                data_dir.display()
            )
        })?;
    }
    repository_restore::finish(&data_dir)?;
    let objects = state.objects.len();
    let time = state.time;
    out::println(format!("restored {objects} objects as of {time}; start the server again"))?;
    print_former(&restored)?;
    node_names::keep(&state, &data_dir)?;
    print_list("after its start, the server copies these volumes to their nodes; their pods wait for that", &included);
    print_list("the files of these volumes are not included; they stay as they are, or missing", &others);
    Ok(())
}

/// Says where the state before a restore remains.
fn print_former(restored: &Restored) -> anyhow::Result<()> {
    if let Some(former) = &restored.former {
        out::println(format!("the old state is kept in {former}"))?;
    }
    if !restored.others.is_empty() {
        out::println(format!(
            "the other servers ({}) have the old state: do not start them; give each a new data directory and let it join \
                again with `steer cluster add`",
            restored.others.join(", ")
        ))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_backup_is_selected_by_name_or_path() {
        let home = tempfile::tempdir().expect("a folder");
        let dir = BackupFolder::new("/backups");
        assert_eq!(resolve_file(Path::new("a.state.gz"), &dir), Path::new("/backups/a.state.gz"));
        assert_eq!(resolve_file(Path::new("./a.state.gz"), &dir), Path::new("./a.state.gz"));
        let there = home.path().join("a");
        assert_eq!(resolve_file(&there, &dir), there);
    }
}
