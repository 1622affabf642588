//! Finds the configured store's files: the ones that a restore replaces, and the marker that says where the objects were
//! moved.

use super::{ClusterBuilder, StartError, Storage};
use std::path::PathBuf;
use steersman_domain::Time;
#[cfg(feature = "replication")]
use steersman_raft::member_dir;
use steersman_store::OldState;

/// Name of the SQLite file in the data directory.
pub(super) const SQLITE_FILE: &str = "objects.db";
/// Name of the journal in the data directory.
pub(super) const JOURNAL: &str = "journal";

/// Returns the store's directory and every file name that it may use there, or `None` if the store has no files.
fn files(options: &ClusterBuilder) -> Option<(PathBuf, Vec<String>)> {
    let database = |name: &str| ["", "-wal", "-shm", ".moved"].map(|suffix| format!("{name}{suffix}"));
    match (&options.storage, &options.data_dir) {
        #[cfg(feature = "sqlite")]
        (Storage::Sqlite(path), _) => {
            let name = path.file_name()?.to_string_lossy();
            let dir = path.parent().filter(|dir| !dir.as_os_str().is_empty());
            Some((dir.map_or_else(|| PathBuf::from("."), PathBuf::from), database(&name).into()))
        }
        #[cfg(feature = "postgres")]
        (Storage::Postgres(_), _) => None,
        (Storage::Memory, _) | (_, None) => None,
        // `peers` holds the servers' CA. Replacing it keeps servers that still have the old state from replicating that
        // state to the restored server.
        (_, Some(dir)) => {
            let group = ["raft", "raft.new", "raft.moved", "member.json", "peers", JOURNAL].map(str::to_owned);
            Some((dir.clone(), group.into_iter().chain(database(SQLITE_FILE)).collect()))
        }
    }
}

/// Returns an error if a restore into the store was interrupted.
pub(super) fn ensure_restore_finished(options: &ClusterBuilder) -> Result<(), StartError> {
    match files(options) {
        Some((dir, _)) if options.store.is_none() => Ok(OldState::ensure_finished(&dir)?),
        _ => Ok(()),
    }
}

/// Moves the store's files aside for a restore.
pub(super) fn move_aside(options: &ClusterBuilder, now: Time) -> Result<OldState, StartError> {
    let (dir, names) = files(options).ok_or(StartError::NoPlace)?;
    Ok(OldState::move_aside(&dir, names, now)?)
}

/// Returns where restores have left old states, sorted by name.
pub(super) async fn kept_aside(options: ClusterBuilder) -> Vec<String> {
    #[cfg(feature = "postgres")]
    if let Storage::Postgres(url) = &options.storage {
        let schemas = steersman_store::SqlStore::old_postgres_schemas(url).await.unwrap_or_default();
        return schemas.into_iter().map(|name| format!("the schema {name}")).collect();
    }
    let Some((dir, _)) = files(&options) else { return Vec::new() };
    OldState::list(&dir).iter().map(|path| path.display().to_string()).collect()
}

/// Returns the path of the marker that says where the objects were moved, so that no server keeps
/// using the old ones.
pub(super) fn marker_path(options: &ClusterBuilder) -> Option<PathBuf> {
    let store = match (&options.storage, &options.data_dir) {
        #[cfg(feature = "replication")]
        (Storage::DataDir | Storage::Raft, Some(path)) if member_dir::has_files(path) => path.join("raft"),
        #[cfg(feature = "replication")]
        (Storage::Raft, Some(path)) => path.join(SQLITE_FILE),
        (Storage::DataDir, Some(path)) => path.join(SQLITE_FILE),
        #[cfg(feature = "sqlite")]
        (Storage::Sqlite(path), _) => path.clone(),
        _ => return None,
    };
    Some(marker_beside(store))
}

/// Returns the path of the marker beside a store.
pub(super) fn marker_beside(file: PathBuf) -> PathBuf {
    let mut name = file.into_os_string();
    name.push(".moved");
    name.into()
}

/// Writes the marker at `old_marker`, the path that [`marker_path`] returned before the move.
pub(super) fn mark_moved(old_marker: Option<PathBuf>, to: &ClusterBuilder) -> std::io::Result<()> {
    if let Some(marker) = marker_path(to).filter(|marker| marker.exists()) {
        std::fs::remove_file(marker)?;
    }
    let location = match &to.storage {
        Storage::DataDir => "the data directory".to_owned(),
        #[cfg(feature = "replication")]
        Storage::Raft => "raft".to_owned(),
        Storage::Memory => "memory".to_owned(),
        #[cfg(feature = "sqlite")]
        Storage::Sqlite(path) => format!("sqlite:{}", path.display()),
        #[cfg(feature = "postgres")]
        Storage::Postgres(url) => without_credentials(url),
    };
    old_marker.map_or(Ok(()), |old_marker| std::fs::write(old_marker, location))
}

/// Returns a PostgreSQL URL without its user and its parameters: both can contain a password.
#[cfg(feature = "postgres")]
fn without_credentials(url: &str) -> String {
    let rest = url.split_once("//").map_or("", |(_, rest)| rest);
    let rest = rest.split('?').next().unwrap_or_default();
    format!("postgres://{}", rest.rsplit('@').next().unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_server_starts_until_a_restore_is_finished() {
        let dir = tempfile::tempdir().expect("a directory");
        std::fs::write(dir.path().join(JOURNAL), "old").expect("written");
        let options = ClusterBuilder::new().data_dir(dir.path());
        let old = move_aside(&options, Time::from_secs(9)).expect("moved");
        let error = ensure_restore_finished(&options).expect_err("unfinished").to_string();
        assert!(error.contains("run `steer backup restore` again"), "{error}");
        let former = old.finish().expect("finished").expect("there was a journal");
        assert!(former.join(JOURNAL).exists());
        ensure_restore_finished(&options).expect("finished");
    }

    #[cfg(feature = "postgres")]
    #[test]
    fn marker_contains_no_password() {
        for url in ["postgres://me:secret@db/x", "postgresql://db/x?password=secret", "postgres://me@db/x?password=a@b"]
        {
            assert_eq!(without_credentials(url), "postgres://db/x");
        }
    }
}
