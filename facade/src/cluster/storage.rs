//! Opens the store of a cluster.

use super::endpoint::ShowWait;
use super::host_ports::HostStore;
use super::lease::StoreLease;
#[cfg(feature = "raft")]
use super::migration::ReplaceableStore;
use super::old_state::OldState;
use super::storage_kind::Storage;
#[cfg(feature = "raft")]
use super::store_files::marker_beside;
use super::store_files::{JOURNAL, SQLITE_FILE, marker_path};
use super::{ClusterBuilder, DataDirLease, StartError};
use crate::live::OsEntropy;
#[cfg(feature = "raft")]
use crate::replication::{self, Group};
#[cfg(feature = "raft")]
use std::path::Path;
use std::path::PathBuf;
use std::sync::Arc;
use steersman_application::client::ApiError;
use steersman_domain::ports::{Clock, Consensus, Member, Membership, Meter, Store};
use steersman_http::ApiService;
use steersman_http::serve::SniRouter;
#[cfg(feature = "postgres")]
use steersman_store::DatabaseGroup;
#[cfg(any(feature = "sqlite", feature = "raft"))]
use steersman_store::JournalError;
#[cfg(any(feature = "sqlite", feature = "postgres"))]
use steersman_store::SqlStore;
use steersman_store::{InitialState, KeyRing, MemoryStore, WriteThroughStore};
#[cfg(feature = "raft")]
use steersman_store::{Replica, SingleMemberGroup};

/// The concrete store, for operations that the [`Store`] port lacks.
#[derive(Clone)]
pub(super) enum ConcreteStore {
    /// The store of the host program.
    Host,
    Memory(MemoryStore),
    #[cfg(any(feature = "sqlite", feature = "postgres"))]
    Sql(SqlStore),
    #[cfg(feature = "raft")]
    #[cfg_attr(
        not(any(feature = "sqlite", feature = "postgres")),
        allow(dead_code, reason = "only a move uses the store")
    )]
    Raft(Arc<Group>, ReplaceableStore),
}

impl ConcreteStore {
    /// Returns the content of the store, from which another store can start. `None` for a store of
    /// the host program.
    pub(super) fn initial_state(&self) -> Option<InitialState> {
        match self {
            ConcreteStore::Host => None,
            ConcreteStore::Memory(store) => Some(store.initial_state()),
            #[cfg(any(feature = "sqlite", feature = "postgres"))]
            ConcreteStore::Sql(store) => Some(store.beginning()),
            #[cfg(feature = "raft")]
            ConcreteStore::Raft(group, _) => Some(group.member().view().initial_state()),
        }
    }
}

/// The open store of a cluster.
pub(super) struct OpenStore {
    pub(super) store: Arc<dyn Store>,
    pub(super) meter: Option<Arc<dyn Meter>>,
    pub(super) lease: StoreLease,
    pub(super) backend: ConcreteStore,
    /// Keys that encrypt Secrets in the store and in saved states.
    pub(super) keys: Option<KeyRing>,
    /// Leader election among the servers of the store. `None` if there can be no others.
    pub(super) group: Option<Arc<dyn Consensus>>,
    /// The Raft cluster, if servers can join it.
    pub(super) membership: Option<Arc<dyn Membership>>,
    /// Names of other servers of the same store, as its files list them.
    pub(super) others: Vec<String>,
    /// The part of the store that writes to the repositories of the host program.
    pub(super) repositories: Option<Arc<WriteThroughStore>>,
}

/// The server that opens a store.
#[cfg_attr(
    not(all(feature = "postgres", feature = "raft")),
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

fn memory(store: MemoryStore, keys: Option<KeyRing>) -> OpenStore {
    let backend = ConcreteStore::Memory(store.clone());
    let store = Arc::new(store);
    OpenStore {
        meter: Some(store.clone()),
        store,
        lease: StoreLease::default(),
        backend,
        keys,
        group: None,
        membership: None,
        others: Vec::new(),
        repositories: None,
    }
}

/// Opens the keys that encrypt Secrets at rest: the configured file, else the one in the data
/// directory, else the one beside the SQLite file.
pub(super) fn keys(options: &ClusterBuilder) -> Option<Result<KeyRing, StartError>> {
    let path = match (&options.encryption_keys, &options.data_dir, &options.storage) {
        (Some(file), _, _) => file.clone(),
        (None, Some(data_dir), _) => data_dir.join(KeyRing::FILE),
        #[cfg(feature = "sqlite")]
        (None, None, Storage::Sqlite(file)) => file.with_file_name(KeyRing::FILE),
        (None, None, _) => return None,
    };
    Some(KeyRing::open(path).map_err(StartError::from))
}

/// Rejects a store that does not exist, which opening it would create.
pub(super) fn ensure_exists(options: &ClusterBuilder) -> Result<(), StartError> {
    OldState::ensure_finished(options)?;
    let (location, files) = match (&options.storage, &options.data_dir) {
        #[cfg(feature = "raft")]
        (Storage::DataDir | Storage::Raft, Some(path)) if replication::has_files(path) => return Ok(()),
        #[cfg(feature = "raft")]
        (Storage::Raft, Some(path)) => (path, vec![path.join(SQLITE_FILE), path.join(JOURNAL)]),
        #[cfg(feature = "raft")]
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
    OldState::ensure_finished(options)?;
    if let Some(location) = marker_path(options).and_then(|marker| std::fs::read_to_string(marker).ok()) {
        return Err(StartError::Moved(location));
    }
    check_consensus(options)?;
    #[cfg(feature = "raft")]
    if let (true, Some(data_dir)) = (is_replicated(options), data_dir) {
        return open_replicated(options, data_dir, opener).await;
    }
    let mut objects = open_local(options, data_dir, None).await?;
    if let Some(repositories) = &options.repositories {
        match repositories.open(objects.store.clone(), opener.clock, &OsEntropy).await {
            Ok(open) => {
                objects.store = open.store.clone();
                objects.repositories = Some(open.store.clone());
                objects.lease = std::mem::take(&mut objects.lease).with(open.close());
                return Ok(objects);
            }
            Err(error) => {
                objects.lease.release().await;
                return Err(error.into());
            }
        }
    }
    #[cfg(feature = "postgres")]
    if let (Storage::Postgres(url), ConcreteStore::Sql(_)) = (&options.storage, &objects.backend) {
        if let Some(consensus) = &options.consensus {
            objects.group = Some(consensus.0.clone());
            return Ok(objects);
        }
        let group = Arc::new(join_database(options, url, opener).await?);
        let leaving = group.clone();
        objects.lease = std::mem::take(&mut objects.lease).with(async move { leaving.leave().await });
        objects.group = Some(group);
    }
    Ok(objects)
}

#[cfg(feature = "postgres")]
#[cfg_attr(not(feature = "redis"), expect(unused_variables))]
async fn join_database(options: &ClusterBuilder, url: &str, opener: Opener) -> Result<DatabaseGroup, StartError> {
    #[cfg(feature = "redis")]
    if let Some(redis) = &options.redis {
        return Ok(DatabaseGroup::join_with_redis(url, &redis.0, opener.member, opener.clock).await?);
    }
    Ok(DatabaseGroup::join(url, opener.member, opener.clock).await?)
}

/// Rejects repositories in a cluster that can have several servers, each of which would write to its own.
pub(super) fn check_repositories(options: &ClusterBuilder) -> Result<(), StartError> {
    let is_shared = is_replicated(options);
    #[cfg(feature = "raft")]
    let is_shared = is_shared || options.join.is_some();
    #[cfg(feature = "postgres")]
    let is_shared = is_shared || matches!(options.storage, Storage::Postgres(_));
    if options.repositories.is_some() && is_shared {
        let problem = "`repositories` are for a single server, but `join` and a `store` in Raft or PostgreSQL are for \
            several: leave out one or the other";
        return Err(ApiError::BadRequest(problem.into()).into());
    }
    Ok(())
}

/// Rejects a consensus that the store cannot use.
fn check_consensus(options: &ClusterBuilder) -> Result<(), StartError> {
    let problem = match () {
        () if options.consensus.is_some() && is_replicated(options) => {
            "the store `raft` has its own consensus: select another store, or leave out `consensus`"
        }
        #[cfg(feature = "redis")]
        () if options.redis.is_some()
            && (options.consensus.is_some() || !matches!(options.storage, Storage::Postgres(_))) =>
        {
            "`redis` needs a `store` in PostgreSQL, and no other consensus"
        }
        () => return Ok(()),
    };
    Err(ApiError::BadRequest(problem.into()).into())
}

/// Returns whether the store is, or is to be, replicated by Raft.
pub(super) fn is_replicated(options: &ClusterBuilder) -> bool {
    #[cfg(feature = "raft")]
    {
        let has_group = || options.data_dir.as_deref().is_some_and(replication::has_files);
        let wanted = options.storage == Storage::Raft || options.storage == Storage::DataDir && has_group();
        options.store.is_none() && wanted
    }
    #[cfg(not(feature = "raft"))]
    {
        let _none = options;
        false
    }
}

/// Reads the files of a Raft member without starting it.
#[cfg(feature = "raft")]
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
#[cfg(feature = "raft")]
async fn open_replicated(
    options: &ClusterBuilder,
    data_dir: &DataDirLease,
    opener: Opener,
) -> Result<OpenStore, StartError> {
    let path = data_dir.dir.path();
    let keys = keys(options).expect("there is a data directory")?;
    let import = async || {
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
    };
    let config = replication::GroupConfig {
        path,
        keys: keys.clone(),
        local: opener.member.clone(),
        clock: opener.clock.clone(),
        router: opener.router.clone(),
        partitions: options.partitions.clone(),
        timing: options.history.raft_timing(),
        hints: options.join.iter().map(|(server, _)| server.trim_end_matches('/').into()).collect(),
        show_wait: opener.show_wait.clone(),
    };
    let group = Arc::new(replication::open(config, import).await?);
    let marker = marker_beside(path.join(SQLITE_FILE));
    if path.join(SQLITE_FILE).exists() && !marker.exists() {
        std::fs::write(marker, "raft").map_err(StartError::Note)?;
    }
    let member = Arc::new(group.member().clone());
    let store = ReplaceableStore::new((member.clone(), Some(Arc::new(member.view().clone()))));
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

/// Opens the store without joining other servers. With `initial`, the store must be empty and
/// starts with that content.
pub(super) async fn open_local(
    options: &ClusterBuilder,
    data_dir: Option<&DataDirLease>,
    initial: Option<InitialState>,
) -> Result<OpenStore, StartError> {
    if let Some(HostStore(store)) = &options.store {
        if initial.is_some() {
            return Err(StartError::NoPlace);
        }
        let lease = StoreLease::default();
        let backend = ConcreteStore::Host;
        return Ok(OpenStore {
            store: store.clone(),
            meter: None,
            lease,
            backend,
            keys: None,
            group: None,
            membership: None,
            others: Vec::new(),
            repositories: None,
        });
    }
    let keys = keys(options).transpose()?;
    #[cfg(feature = "raft")]
    if let (true, Some(data_dir), Some(keys)) = (is_replicated(options), data_dir, &keys) {
        return read_replica(data_dir.dir.path(), keys, initial).await;
    }
    match (&options.storage, data_dir) {
        (Storage::DataDir, Some(data_dir)) => {
            let path = data_dir.dir.path();
            let keys = keys.expect("there is a data directory");
            in_data_dir(path.join(SQLITE_FILE), path.join(JOURNAL), keys, initial).await
        }
        (Storage::Memory, _) | (Storage::DataDir, None) if initial.is_some() => Err(StartError::NoPlace),
        (Storage::Memory, _) | (Storage::DataDir, None) => Ok(memory(MemoryStore::new(), keys)),
        #[cfg(feature = "raft")]
        (Storage::Raft, _) => Err(StartError::NoPlace),
        #[cfg(feature = "sqlite")]
        (Storage::Sqlite(path), _) => {
            let keys = keys.expect("the keys are beside the file");
            let store = match initial {
                None => SqlStore::sqlite_with(path, keys.clone()).await?,
                Some(initial) => SqlStore::sqlite_from(path, keys.clone(), &initial).await?,
            };
            Ok(database(store, keys))
        }
        #[cfg(feature = "postgres")]
        (Storage::Postgres(url), _) => {
            let keys = keys.ok_or(StartError::NeedsKeys)?;
            let store = match initial {
                None => SqlStore::postgres(url, keys.clone()).await?,
                Some(initial) => SqlStore::postgres_from(url, keys.clone(), &initial).await?,
            };
            Ok(database(store, keys))
        }
    }
}

#[cfg(any(feature = "sqlite", feature = "postgres"))]
fn database(store: SqlStore, keys: KeyRing) -> OpenStore {
    let backend = ConcreteStore::Sql(store.clone());
    let closing = store.clone();
    let lease = StoreLease::default().with(async move { closing.close().await });
    let store = Arc::new(store);
    OpenStore {
        meter: Some(store.clone()),
        store,
        lease,
        backend,
        keys: Some(keys),
        group: None,
        membership: None,
        others: Vec::new(),
        repositories: None,
    }
}

#[cfg(feature = "sqlite")]
async fn in_data_dir(
    file: PathBuf,
    journal: PathBuf,
    keys: KeyRing,
    initial: Option<InitialState>,
) -> Result<OpenStore, StartError> {
    if let Some(initial) = initial {
        if journal.exists() {
            return Err(JournalError::Occupied { path: journal }.into());
        }
        return Ok(database(SqlStore::sqlite_from(&file, keys.clone(), &initial).await?, keys));
    }
    let store = SqlStore::sqlite_after(&file, &journal, keys.clone()).await?;
    if journal.exists() {
        tracing::warn!(journal = %journal.display(), "this journal is older than the store beside it and is ignored: \
            move it away");
    }
    Ok(database(store, keys))
}

#[cfg(not(feature = "sqlite"))]
async fn in_data_dir(
    file: PathBuf,
    journal: PathBuf,
    keys: KeyRing,
    beginning: Option<InitialState>,
) -> Result<OpenStore, StartError> {
    if file.exists() {
        return Err(StartError::NeedsSqlite(file));
    }
    let store = match beginning {
        None => MemoryStore::open_with(&journal, keys.clone())?,
        Some(beginning) => MemoryStore::open_from(&journal, keys.clone(), beginning)?,
    };
    Ok(memory(store, Some(keys)))
}
