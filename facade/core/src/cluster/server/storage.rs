//! Opens the store of a server, which may be in its data directory.

use super::endpoint::ShowWait;
#[cfg(feature = "replication")]
use super::store_files::marker_beside;
use super::store_files::{JOURNAL, SQLITE_FILE, ensure_restore_finished, marker_path};
use super::{ClusterBuilder, DataDirLease, StartError, Storage};
#[cfg(feature = "sqlite")]
use crate::cluster::storage::database;
#[cfg(any(feature = "replication", not(feature = "sqlite")))]
use crate::cluster::storage::memory;
#[cfg(feature = "replication")]
use crate::cluster::storage::{ConcreteStore, is_replicated};
use crate::cluster::storage::{OpenStore, attach, check_consensus, keys, open_elsewhere};
#[cfg(feature = "replication")]
use crate::replication;
#[cfg(feature = "replication")]
use std::path::Path;
use std::path::PathBuf;
use std::sync::Arc;
#[cfg(feature = "replication")]
use steersman_domain::ports::Consensus as _;
use steersman_domain::ports::{Clock, Member};
use steersman_http::ApiService;
use steersman_http::serve::SniRouter;
#[cfg(any(feature = "sqlite", feature = "replication"))]
use steersman_store::JournalError;
#[cfg(not(feature = "sqlite"))]
use steersman_store::MemoryStore;
#[cfg(feature = "sqlite")]
use steersman_store::SqlStore;
use steersman_store::{InitialState, KeyRing};
#[cfg(feature = "replication")]
use steersman_store::{ReplaceableStore, Replica, SingleMemberGroup, StoreLease};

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
        (Storage::DataDir | Storage::Raft, Some(path)) if replication::has_files(path) => return Ok(()),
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
        return open_replicated(options, data_dir, opener).await;
    }
    attach(open_local(options, data_dir, None).await?, options, opener.member, opener.clock).await
}

/// Reads the files of a Raft member without starting it.
#[cfg(feature = "replication")]
async fn read_replica(path: &Path, keys: &KeyRing, initial: Option<InitialState>) -> Result<OpenStore, StartError> {
    if let Some(initial) = initial {
        if replication::has_files(path) {
            return Err(JournalError::Occupied { path: path.join("raft") }.into());
        }
        let term = initial.term();
        replication::bootstrap_from(path, keys, &Member::default(), initial, term).await?;
    }
    let (initial, others) = replication::read(path, keys).await?;
    let store = Replica::from(initial).view().clone();
    Ok(OpenStore { others, ..memory(store, Some(keys.clone())) })
}

/// Opens the store that this server replicates with others. Objects of a former SQLite store in the
/// data directory are imported; the file itself stays unchanged.
#[cfg(feature = "replication")]
async fn open_replicated(
    options: &ClusterBuilder,
    data_dir: &DataDirLease,
    opener: Opener,
) -> Result<OpenStore, StartError> {
    let path = data_dir.dir.path();
    let keys = keys(options).expect("there is a data directory")?;
    let config = replication::GroupConfig {
        path,
        keys: keys.clone(),
        local: opener.member.clone(),
        clock: opener.clock.clone(),
        router: opener.router.clone(),
        partitions: options.server.partitions.clone(),
        timing: options.history.raft_timing(),
        hints: options.server.join.iter().map(|(server, _)| server.trim_end_matches('/').into()).collect(),
        show_wait: opener.show_wait.clone(),
    };
    let group = replication::open(config, async || read_former_store(options, data_dir, &opener).await).await?;
    let group = Arc::new(group);
    let marker = marker_beside(path.join(SQLITE_FILE));
    if path.join(SQLITE_FILE).exists() && !marker.exists() {
        std::fs::write(marker, "raft").map_err(StartError::Note)?;
    }
    let member = Arc::new(group.member().clone());
    let store = ReplaceableStore::new(member.clone(), Some(Arc::new(member.view().clone())));
    let closing = group.clone();
    let ending = store.clone();
    let end = async move {
        closing.close().await;
        ending.release().await;
    };
    Ok(OpenStore {
        meter: Some(Arc::new(store.clone())),
        store: Arc::new(store.clone()),
        lease: StoreLease::default().with(end),
        backend: ConcreteStore::Raft(group.clone(), store),
        keys: Some(keys),
        group: Some(member),
        membership: Some(group),
        others: Vec::new(),
        repositories: None,
    })
}

/// Reads the objects and the last term of a former local store, if the data directory has one.
#[cfg(feature = "replication")]
async fn read_former_store(
    options: &ClusterBuilder,
    data_dir: &DataDirLease,
    opener: &Opener,
) -> Result<Option<(InitialState, u64)>, StartError> {
    let path = data_dir.dir.path();
    if ![SQLITE_FILE, JOURNAL].iter().any(|file| path.join(file).exists()) {
        return Ok(None);
    }
    let former = options.clone().storage(Storage::DataDir);
    let mut objects = open_local(&former, Some(data_dir), None).await?;
    let initial = objects.backend.initial_state().ok_or(StartError::NoPlace)?;
    objects.lease.release().await;
    let consensus = path.join("consensus");
    let last_term = if consensus.exists() {
        SingleMemberGroup::open(&consensus, &opener.member.name, opener.clock.clone())?.state().await.term
    } else {
        0
    };
    let term = initial.term().max(last_term);
    Ok(Some((initial, term)))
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
        return read_replica(data_dir.dir.path(), keys, initial).await;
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
    if file.exists() {
        return Err(StartError::NeedsSqlite(file));
    }
    let store = match beginning {
        None => MemoryStore::open_with(&journal, keys.clone())?,
        Some(beginning) => MemoryStore::open_from(&journal, keys.clone(), beginning)?,
    };
    Ok(memory(if syncs_journal { store } else { store.without_sync() }, Some(keys)))
}
