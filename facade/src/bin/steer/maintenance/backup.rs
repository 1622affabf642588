//! `steer backup`: saves, lists, prunes and restores backups.

mod node_names;
mod plan;
mod repository;
pub(crate) mod repository_restore;
mod sources;

use crate::config::{cluster_setting, server_setting};
use crate::maintenance::state::{StoreOptions, download_state};
use crate::server::repository_flags::RepositoryFlags;
use anyhow::Context as _;
use clap::{Args, Subcommand};
use plan::RestoreChoices;
use sources::{RunningCluster, StoppedCluster, Terminal};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use steersman::domain::ports::{Clock as _, SavedSecrets};
use steersman::{BackupFolder, Backups, Cluster, ClusterBuilder, Restored, StateFile, Storage, SystemClock};
use steersman_application::backups::contents::{Contents, Extent, KINDS};
use steersman_application::backups::folder::Expired;
use steersman_application::backups::restore::cluster::{ClusterPlan, Files};
use steersman_application::backups::selection::LATEST;
use steersman_backup::{DiskQueue, FolderStore, VolumeArchives, objects_of};
use steersman_cli::client::{Api, ClientFlags};
use steersman_cli::local;
use steersman_cli::out;
use steersman_domain::Time;
use steersman_domain::backups::{BackupRetention, BackupStore as _, RepositoryBackup, sanitize, split_name};
use steersman_driver::backups::Source;

/// Subcommands of `backup`.
#[derive(Debug, Subcommand)]
pub(crate) enum Backup {
    /// Back up the running cluster and its volumes, or a stopped one if you pass --data-dir or --store
    Save(Save),
    /// List backups, oldest first
    #[command(visible_alias = "ls")]
    List(BackupDirArgs),
    /// Remove the oldest backups in each series, except those that hold the last copy of a volume
    Prune(Prune),
    /// Restore a whole stopped cluster, or with --namespace, part of a running one. A copy of anything that it replaces
    /// is kept
    Restore(Box<Restore>),
    /// Manage the restic repository, which holds encrypted, incremental backups that include volumes
    #[command(subcommand, visible_alias = "repo")]
    Repository(repository::Command),
}

/// Location of backups.
#[derive(Debug, Args)]
pub(crate) struct BackupDirArgs {
    /// Backup directory. Default: the configured directory, or `backups` in the data directory
    #[arg(long, value_name = "DIR")]
    backup_dir: Option<PathBuf>,
    /// The server's data directory. Default: the configured directory
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
}

/// Arguments of `backup save`.
#[derive(Debug, Args)]
pub(crate) struct Save {
    /// Prefix for the file name
    #[arg(long, value_name = "NAME", default_value = "on-demand")]
    name: String,
    /// Save only the objects, and leave out the files in volumes and bind mounts
    #[arg(long)]
    without_volumes: bool,
    /// Include the files in volumes and bind mounts, which is the default
    #[arg(long, hide = true, conflicts_with = "without_volumes")]
    volumes: bool,
    /// Backup directory. Default: the configured directory, or `backups` in the data directory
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
    /// Number of backups to keep. Default: the configured number, or 5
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
    /// A saved state's path, a name from `steer backup list` or `steer backup repository list`, or the --name of a
    /// `steer backup save`. `latest` is the newest backup in the repository if there is one, or else in the backup
    /// directory. Default with --namespace: `latest`
    #[arg(value_name = "NAME|FILE", required_unless_present = "namespace")]
    backup: Option<PathBuf>,
    /// Restore only this namespace, from the running cluster's repository
    #[arg(short, long, value_name = "NAME", help_heading = PART, conflicts_with_all = WHOLE_CLUSTER_FLAGS)]
    namespace: Option<String>,
    #[command(flatten)]
    part: repository::PartFlags,
    #[command(flatten)]
    choices: RestoreChoices,
    /// Restore only volumes that are missing from their nodes. This is the default if no server has ever run in the
    /// data directory
    #[arg(long, conflicts_with_all = ["replace", "without_volumes"])]
    only_missing: bool,
    /// Backup directory. Default: the configured directory, or `backups` in the data directory
    #[arg(long, value_name = "DIR")]
    backup_dir: Option<PathBuf>,
    #[command(flatten)]
    repository: RepositoryFlags,
    #[command(flatten)]
    place: StoreOptions,
    #[command(flatten)]
    client: ClientFlags,
}

/// The heading of the flags that restore part of a running cluster.
const PART: &str = "Part of a running cluster";
/// The flags that apply only to a stopped cluster.
const WHOLE_CLUSTER_FLAGS: [&str; 9] = [
    "without_volumes",
    "only_missing",
    "backup_dir",
    "backup_repository",
    "backup_key_file",
    "backup_env_file",
    "data_dir",
    "store",
    "encryption_keys",
];

/// Runs `backup`.
///
/// # Errors
/// When a backup or a store cannot be read or written.
pub(crate) async fn run(backup: Backup) -> anyhow::Result<()> {
    match backup {
        Backup::Save(save) => Box::pin(save_backup(save)).await,
        Backup::List(dir) => list(&dir.open()?).await,
        Backup::Prune(prune) => prune_series(&prune).await,
        Backup::Restore(arguments) => Box::pin(restore(*arguments)).await,
        Backup::Repository(command) => Box::pin(repository::run(command)).await,
    }
}

/// Returns the backup directory that a flag selects, or else the one that the server uses.
fn resolve_backup_dir(backups: Option<&PathBuf>, data: Option<&PathBuf>) -> anyhow::Result<BackupFolder> {
    let path = match backups {
        Some(path) => path.clone(),
        None => match cluster_setting(data.map(PathBuf::as_path), "backup-dir")? {
            Some(path) => path.into(),
            None => local::data_dir(data.cloned())?.join(Backups::FOLDER),
        },
    };
    Ok(BackupFolder::new(std::path::absolute(path)?))
}

impl BackupDirArgs {
    fn open(&self) -> anyhow::Result<BackupFolder> {
        resolve_backup_dir(self.backup_dir.as_ref(), self.data_dir.as_ref())
    }
}

async fn save_backup(arguments: Save) -> anyhow::Result<()> {
    let Save { name, without_volumes, volumes, backup_dir, client, place: store_options } = arguments;
    let store = FolderStore::new(resolve_backup_dir(backup_dir.as_ref(), store_options.data_dir.as_ref())?);
    let source: Box<dyn Source>;
    let is_stopped = store_options.is_set();
    let text = if is_stopped {
        source = Box::new(StoppedCluster(
            store_options.data_dir.clone().or_else(|| local::data_dir(None).ok()).unwrap_or_default(),
        ));
        let chunks: Vec<_> = store_options.stopped_cluster()?.save_state(SavedSecrets::Encrypted).await?.collect();
        String::from_utf8(chunks.concat())?
    } else {
        source = Box::new(RunningCluster(Api::new(&client)?));
        download_state(&client, SavedSecrets::Encrypted).await?
    };
    // Detects an interrupted download.
    let state = StateFile::read(&text)?;
    let extent = if without_volumes { Extent::Objects } else { Extent::VolumesAndBinds };
    let contents = Contents::of(&objects_of(&state, |kind| KINDS.contains(&kind))?, extent, &store.location());
    let clock = SystemClock::new();
    let save = steersman_driver::backups::Save::new(&*source, &store, &clock, &Terminal);
    let backup = RepositoryBackup::new(&name, clock.now(), "");
    let saved = save.run(backup, &contents, Box::new(std::iter::once(text.into()))).await;
    if !without_volumes && !is_stopped {
        let location = store.location();
        let problem = match &saved {
            Ok(saved) => saved.problem(&location),
            Err(error) => Some(format!("an on-demand backup to {location} failed: {error}")),
        };
        if let Err(error) = RunningCluster(Api::new(&client)?).record_backup(problem.as_deref(), clock.now()).await {
            out::eprintln(format!("warning: the result could not be recorded for `steer why`: {error:#}"));
        }
    }
    let saved = saved.context("writing the backup")?;
    let file = store.file_of(&saved.backup);
    out::println(format!("{} objects saved to {}", state.objects.len(), file.display()))?;
    if volumes || !contents.groups.is_empty() {
        let archives = VolumeArchives::of(&file);
        // Scripts copy this directory, even if it is empty.
        std::fs::create_dir_all(archives.path()).with_context(|| archives.path().display().to_string())?;
        out::println(format!("{} in {}", saved.count(), archives.path().display()))?;
    }
    saved.incomplete().map_or(Ok(()), |error| Err(error.into()))
}

async fn list(dir: &BackupFolder) -> anyhow::Result<()> {
    let all = dir.list().with_context(|| dir.path().display().to_string())?;
    let describe = |backup: &steersman::Backup| FolderStore::describe(&backup.path, &backup.series, backup.time);
    let Some(newest) = all.last().map(|backup| FolderStore::describe_for_restore(&backup.path, backup.time)) else {
        return out::println(format!("no backups in {}", dir.path().display()));
    };
    let titles = ["NAME", "SIZE", "CREATED", "LOCATION", "VOLUMES"].map(str::to_owned).to_vec();
    let rows = all.iter().map(|backup| {
        vec![
            backup.name().to_owned(),
            backup.size.to_string(),
            backup.time.to_string(),
            backup.path.display().to_string(),
            describe(backup).copies.len().to_string(),
        ]
    });
    out::print_escaped(&out::columns(&std::iter::once(titles).chain(rows).collect::<Vec<_>>(), false))?;
    let lacks = match FolderStore::new(dir.clone()).read_objects(&newest).await {
        Ok(objects) => ClusterPlan::of(&newest, &objects, Files::Missing).warnings,
        Err(error) => vec![format!("it cannot be read: {error}")],
    };
    print_lacks("the newest backup", &lacks);
    Ok(())
}

/// Prints what a backup lacks, if anything. It goes to standard error, so that the table stays one.
fn print_lacks(backup: &str, lacks: &[String]) {
    if !lacks.is_empty() {
        out::eprintln(format!("{backup}:"));
    }
    for line in lacks {
        out::eprintln(format!("  {line}"));
    }
}

async fn prune_series(prune: &Prune) -> anyhow::Result<()> {
    let dir = prune.folder.open()?;
    let from_settings = || {
        let text = cluster_setting(prune.folder.data_dir.as_deref(), "backup-retention")?;
        text.map(|text| text.parse::<usize>()).transpose().context("backup-retention")
    };
    let retention = prune.backup_retention.map_or_else(from_settings, |flag| Ok(Some(flag.into())))?;
    let retention = BackupRetention::last(retention.unwrap_or(Backups::RETENTION));
    let store = FolderStore::new(dir);
    let all = store.list().await?;
    let existing = existing_volumes(&store, &all).await;
    let exists = |volume: &str| existing.as_ref().is_none_or(|names| names.contains(volume));
    let end_of_time = Time::from_micros(i64::MAX);
    let mut expired = Expired::of(&all, &retention, usize::MAX, &exists, end_of_time).backups;
    expired.retain(|backup| backup.series.starts_with(&prune.name));
    store.remove("", &expired, end_of_time, true).await?;
    for backup in &expired {
        out::println(format!("{} removed", store.file_of(backup).file_name().unwrap_or_default().display()))?;
    }
    if expired.is_empty() { out::println("nothing to remove") } else { Ok(()) }
}

/// Returns the volumes and bind mounts that the cluster had in its newest backup, or `None` if that cannot be read.
async fn existing_volumes(store: &FolderStore, all: &[RepositoryBackup]) -> Option<BTreeSet<String>> {
    let objects = store.read_objects(all.last()?).await.ok()?;
    Some(Contents::of(&objects, Extent::VolumesAndBinds, "").items().map(|item| item.name.to_string()).collect())
}

/// Returns the cluster that `up` and `server` would start with these flags and settings.
pub(super) fn cluster_builder(store_options: &StoreOptions) -> anyhow::Result<ClusterBuilder> {
    let data_dir = local::data_dir(store_options.data_dir.clone())?;
    let setting = |key: &str| server_setting(&data_dir, key);
    let from_settings = || anyhow::Ok(setting("store")?.map(|text| text.parse::<Storage>()).transpose()?);
    let storage = store_options.store.clone().map_or_else(from_settings, |store| Ok(Some(store)))?;
    let builder = Cluster::builder().data_dir(data_dir.clone());
    let builder = builder.storage(storage.unwrap_or(Storage::Raft));
    let keys = store_options.encryption_keys.clone().or(setting("encryption-keys")?.map(PathBuf::from));
    let keys = keys.map(std::path::absolute).transpose()?;
    Ok(keys.into_iter().fold(builder, ClusterBuilder::encryption_keys))
}

/// Resolves a name or path to the file of a backup.
fn resolve_file(backup: &Path, dir: &BackupFolder) -> PathBuf {
    let is_name = backup.components().count() == 1 && !backup.exists();
    if is_name { dir.path().join(backup) } else { backup.to_owned() }
}

/// Returns the directory's newest backup for `latest`, or the newest one that was saved with this `--name`.
fn newest_file(name: &str, dir: &BackupFolder) -> anyhow::Result<Option<PathBuf>> {
    // A mistyped path must not select another backup.
    if name.contains('/') {
        return Ok(None);
    }
    let series = sanitize(name);
    let all = dir.list().with_context(|| dir.path().display().to_string())?;
    Ok(all.into_iter().rfind(|backup| name == LATEST || backup.series == series).map(|backup| backup.path))
}

/// Restores from whatever the arguments name: the running cluster's repository, a file, or a repository.
async fn restore(arguments: Restore) -> anyhow::Result<()> {
    let Restore { backup, namespace, part, choices, only_missing, backup_dir, repository, place, client } = arguments;
    let backup = backup.unwrap_or_else(|| LATEST.into());
    let name = backup.to_string_lossy();
    if let Some(namespace) = namespace {
        let mut request = part.request(&name, namespace)?;
        request.replace = choices.replace;
        request.dry_run = choices.dry_run;
        return repository::restore(&client, request).await;
    }
    anyhow::ensure!(
        !client.is_set(),
        "a whole cluster is restored on its own machine, while it is stopped: to restore part of a running cluster, add \
         --namespace"
    );
    let dir = resolve_backup_dir(backup_dir.as_ref(), place.data_dir.as_ref())?;
    let file = resolve_file(&backup, &dir);
    if !repository.is_set() && !matches!(file.try_exists(), Ok(false)) {
        return restore_file(&file, &choices, only_missing, &place).await;
    }
    let may_be_in_repository = name == LATEST || split_name(&name).is_some();
    let data_dir = local::data_dir(place.data_dir.clone())?;
    if repository.is_set() || (may_be_in_repository && server_setting(&data_dir, "backup-repository")?.is_some()) {
        return repository_restore::restore_stopped(repository, &name, &choices, &place).await;
    }
    match newest_file(&name, &dir)? {
        Some(newest) => restore_file(&newest, &choices, only_missing, &place).await,
        None if name == LATEST => anyhow::bail!(
            "there are no backups in {}: pass --backup-dir, or name a repository with --backup-repository",
            dir.path().display()
        ),
        None => anyhow::bail!(
            "{} does not exist: see `steer backup list`, or name a repository with --backup-repository",
            file.display()
        ),
    }
}

async fn restore_file(
    file: &Path,
    choices: &RestoreChoices,
    only_missing: bool,
    store_options: &StoreOptions,
) -> anyhow::Result<()> {
    let context = || file.display().to_string();
    let state = StateFile::read(&BackupFolder::read(file).with_context(context)?).with_context(context)?;
    let data_dir = local::data_dir(store_options.data_dir.clone())?;
    // Where the cluster still is, this command takes it back as a whole. Elsewhere, it has lost its server.
    let is_rollback = data_dir.join("kubeconfig").exists() && !only_missing;
    let files = choices.files(if is_rollback { Files::OwnReplaced } else { Files::Missing });
    let plan = plan::show(&context(), &FolderStore::describe_for_restore(file, state.time), &state, files)?;
    for archive in plan.fills.iter().filter(|it| !it.fill.lacks_archive()).map(|planned| &planned.fill.snapshot) {
        FolderStore::verify(archive.as_ref()).with_context(|| {
            format!(
                "{archive} is damaged: move that archive elsewhere and restore without it, or use \
                --without-volumes"
            )
        })?;
    }
    if choices.dry_run {
        return plan::end_dry_run();
    }
    let restored = cluster_builder(store_options)?.restore_state(&state, SystemClock::new().now()).await?;
    DiskQueue::new(&data_dir, None).stage(&plan::entries(&plan)).with_context(|| {
        format!(
            "the objects were restored, but the volumes were not: free up space in {}, then restore again",
            data_dir.display()
        )
    })?;
    repository_restore::finish(&data_dir)?;
    let objects = state.objects.len();
    let time = state.time;
    out::println(format!("restored {objects} objects as of {time}; start the server again"))?;
    print_former(&restored)?;
    node_names::keep(&state, &data_dir)?;
    plan::print_rest(&plan)
}

/// Says where the state before a restore remains.
pub(super) fn print_former(restored: &Restored) -> anyhow::Result<()> {
    if let Some(former) = &restored.former {
        out::println(format!("the old state is kept in {former}"))?;
    }
    if !restored.others.is_empty() {
        out::println(format!(
            "the other servers ({}) still have the old state: do not start them; give each a new data directory and \
                rejoin it with `steer cluster add`",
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

    #[test]
    fn latest_and_a_prefix_select_the_newest_backup_by_time() {
        let home = tempfile::tempdir().expect("a folder");
        let dir = BackupFolder::new(home.path());
        let newest = |name: &str| newest_file(name, &dir).expect("listed");
        assert_eq!(newest(LATEST), None);
        let save = |series: &str, second: i64| {
            dir.save(series, Time::from_secs(second), Box::new(std::iter::empty())).expect("written").path
        };
        save("v1:old", 1);
        let second = save("v1:old", 2);
        let third = save("on-demand", 3);
        assert_eq!(newest(LATEST), Some(third));
        assert_eq!(newest("v1:old"), Some(second));
        assert_eq!(newest("v1"), None);
        assert_eq!(newest("v1/old"), None);
    }
}
