//! Opens the store of a server, which may be in its data directory.

#[cfg(feature = "replication")]
mod replicated;

use super::endpoint::ShowWait;
use super::store_files::{JOURNAL, SQLITE_FILE, ensure_restore_finished, marker_path};
use super::{ClusterBuilder, DataDirLease, StartError, Storage};
#[cfg(feature = "replication")]
use crate::cluster::storage::is_replicated;
use crate::cluster::storage::{OpenStore, attach, check_consensus, keys, open_elsewhere};
use std::path::PathBuf;
use std::sync::Arc;
use steersman_domain::ports::{Clock, Member};
use steersman_http::ApiService;
use steersman_http::serve::SniRouter;
use steersman_store::{InitialState, KeyRing};

/// The server that opens a store.
#[cfg_attr(
    not(feature = "replication"),
    allow(dead_code, reason = "a store with a single server ignores these fields")
)]
pub(super) struct Opener {
    /// Name and API address of the server.
    pub(super) member: Member,
    pub(super) clock: Arc<dyn Clock>,
    /// Router for connections from other servers.
    pub(super) router: Option<Arc<SniRouter<ApiService>>>,
    /// Tells clients why the server waits.
    pub(super) show_wait: Option<ShowWait>,
}

/// Rejects a store that does not exist, which opening it would create.
pub(super) fn ensure_exists(options: &ClusterBuilder) -> Result<(), StartError> {
    ensure_restore_finished(options)?;
    let (location, files) = match (&options.storage, &options.data_dir) {
        #[cfg(feature = "replication")]
        (Storage::DataDir | Storage::Raft, Some(path)) if steersman_raft::member_dir::has_files(path) => return Ok(()),
        #[cfg(feature = "replication")]
        (Storage::Raft, Some(path)) => (path, vec![path.join(SQLITE_FILE), path.join(JOURNAL)]),
        #[cfg(feature = "replication")]
        (Storage::Raft, None) => return Err(StartError::NoPlace),
        (Storage::DataDir, Some(path)) => (path, vec![path.join(SQLITE_FILE), path.join(JOURNAL)]),
        (Storage::DataDir, None) | (Storage::Memory, _) => return Err(StartError::NoPlace),
        #[cfg(feature = "sqlite")]
        (Storage::Sqlite(path), _) => (path, vec![path.clone()]),
        #[cfg(feature = "postgres")]
        (Storage::Postgres(_), _) => return Ok(()),
    };
    if files.iter().any(|file| file.exists()) { Ok(()) } else { Err(StartError::Absent(location.clone())) }
}

/// Opens the configured store, and joins the other servers that use it.
pub(super) async fn open(
    options: &ClusterBuilder,
    data_dir: Option<&DataDirLease>,
    opener: Opener,
) -> Result<OpenStore, StartError> {
    ensure_restore_finished(options)?;
    if let Some(location) = marker_path(options).and_then(|marker| std::fs::read_to_string(marker).ok()) {
        return Err(StartError::Moved(location));
    }
    check_consensus(options)?;
    #[cfg(feature = "replication")]
    if let (true, Some(data_dir)) = (is_replicated(options), data_dir) {
        return replicated::open(options, data_dir, opener).await;
    }
    attach(open_local(options, data_dir, None).await?, options, opener.member, opener.clock).await
}

/// Opens the store without joining other servers. With `initial`, the store must be empty and
/// starts with that content.
pub(super) async fn open_local(
    options: &ClusterBuilder,
    data_dir: Option<&DataDirLease>,
    initial: Option<InitialState>,
) -> Result<OpenStore, StartError> {
    if options.store.is_some() {
        return open_elsewhere(options, initial).await;
    }
    let keys = keys(options).transpose()?;
    #[cfg(feature = "replication")]
    if let (true, Some(data_dir), Some(keys)) = (is_replicated(options), data_dir, &keys) {
        return replicated::read(data_dir.dir.path(), keys, initial).await;
    }
    match (&options.storage, data_dir) {
        (Storage::DataDir, Some(data_dir)) => {
            let path = data_dir.dir.path();
            let keys = keys.expect("there is a data directory");
            in_data_dir(path.join(SQLITE_FILE), path.join(JOURNAL), keys, initial, options.syncs_journal).await
        }
        _ => open_elsewhere(options, initial).await,
    }
}

#[cfg(feature = "sqlite")]
async fn in_data_dir(
    file: PathBuf,
    journal: PathBuf,
    keys: KeyRing,
    initial: Option<InitialState>,
    _syncs_journal: bool,
) -> Result<OpenStore, StartError> {
    use crate::cluster::storage::database;
    use steersman_store::{JournalError, SqlStore};

    if let Some(initial) = initial {
        if journal.exists() {
            return Err(JournalError::Occupied { path: journal }.into());
        }
        return Ok(database(SqlStore::sqlite_from(&file, keys.clone(), &initial).await?, keys));
    }
    let store = SqlStore::sqlite_after(&file, &journal, keys.clone()).await?;
    if journal.exists() {
        tracing::warn!(journal = %journal.display(), "ignoring this journal because it is older than the store next to \
            it: move it elsewhere");
    }
    Ok(database(store, keys))
}

#[cfg(not(feature = "sqlite"))]
async fn in_data_dir(
    file: PathBuf,
    journal: PathBuf,
    keys: KeyRing,
    beginning: Option<InitialState>,
    syncs_journal: bool,
) -> Result<OpenStore, StartError> {
    use crate::cluster::storage::memory;
    use steersman_store::MemoryStore;

    if file.exists() {
        return Err(StartError::NeedsSqlite(file));
    }
    let store = match beginning {
        None => MemoryStore::open_with(&journal, keys.clone())?,
        Some(beginning) => MemoryStore::open_from(&journal, keys.clone(), beginning)?,
    };
    Ok(memory(if syncs_journal { store } else { store.without_sync() }, Some(keys)))
}
