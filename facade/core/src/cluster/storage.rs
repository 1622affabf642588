//! The store of a cluster, and the opening of those that need no data directory.

use super::host_ports::HostStore;
use super::jobs::JobStorage;
use super::storage_kind::Storage;
use super::{ClusterBuilder, StartError};
use std::sync::Arc;
use steersman_application::client::ApiError;
use steersman_domain::ports::{Clock, Consensus, Member, Membership, Meter, Store};
#[cfg(any(feature = "sqlite", feature = "postgres"))]
use steersman_store::SqlStore;
#[cfg(feature = "postgres")]
use steersman_store::{DatabaseGroup, PostgresJobs};
use steersman_store::{InitialState, KeyRing, MemoryStore, StoreLease, WriteThroughStore};
use steersman_system::OsEntropy;

/// The concrete store, for operations that the [`Store`] port lacks.
#[derive(Clone)]
pub(super) enum ConcreteStore {
    /// The store of the host program.
    Host,
    Memory(MemoryStore),
    #[cfg(any(feature = "sqlite", feature = "postgres"))]
    Sql(SqlStore),
    #[cfg(feature = "replication")]
    #[cfg_attr(
        not(any(feature = "sqlite", feature = "postgres")),
        allow(dead_code, reason = "only a move uses the store")
    )]
    Raft(Arc<steersman_raft::Group>, steersman_store::ReplaceableStore),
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
            #[cfg(feature = "replication")]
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
    pub(super) jobs: JobStorage,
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

pub(super) fn memory(store: MemoryStore, keys: Option<KeyRing>) -> OpenStore {
    let backend = ConcreteStore::Memory(store.clone());
    let store = Arc::new(store);
    OpenStore {
        meter: Some(store.clone()),
        store,
        lease: StoreLease::default(),
        backend,
        jobs: JobStorage::Objects,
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

/// Opens a store that is in no data directory. With `initial`, it must be empty and starts with that content.
pub(super) async fn open_elsewhere(
    options: &ClusterBuilder,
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
            jobs: JobStorage::Objects,
            keys: None,
            group: None,
            membership: None,
            others: Vec::new(),
            repositories: None,
        });
    }
    let keys = keys(options).transpose()?;
    match &options.storage {
        Storage::Memory | Storage::DataDir if initial.is_some() => Err(StartError::NoPlace),
        Storage::Memory | Storage::DataDir => {
            Ok(OpenStore { jobs: JobStorage::Memory, ..memory(MemoryStore::new(), keys) })
        }
        #[cfg(feature = "replication")]
        Storage::Raft => Err(StartError::NoPlace),
        #[cfg(feature = "sqlite")]
        Storage::Sqlite(path) => {
            let keys = keys.expect("the keys are beside the file");
            let store = match initial {
                None => SqlStore::sqlite_with(path, keys.clone()).await?,
                Some(initial) => SqlStore::sqlite_from(path, keys.clone(), &initial).await?,
            };
            Ok(database(store, keys))
        }
        #[cfg(feature = "postgres")]
        Storage::Postgres(url) => {
            let keys = keys.ok_or(StartError::NeedsKeys)?;
            let store = match initial {
                None => SqlStore::postgres(url, keys.clone()).await?,
                Some(initial) => SqlStore::postgres_from(url, keys.clone(), &initial).await?,
            };
            let mut objects = database(store, keys);
            let jobs = Arc::new(PostgresJobs::new(url)?);
            objects.jobs = JobStorage::Postgres(jobs.clone());
            objects.lease = std::mem::take(&mut objects.lease).with(async move { jobs.close() });
            Ok(objects)
        }
    }
}

/// Adds the repositories of the host program to a store, or joins the other servers of its database as `member`.
#[cfg_attr(not(feature = "postgres"), expect(unused_variables))]
pub(super) async fn attach(
    mut objects: OpenStore,
    options: &ClusterBuilder,
    member: Member,
    clock: Arc<dyn Clock>,
) -> Result<OpenStore, StartError> {
    if let Some(repositories) = &options.repositories {
        match repositories.open(objects.store.clone(), clock, &OsEntropy).await {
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
        let group = Arc::new(join_database(options, url, member, clock).await?);
        let leaving = group.clone();
        objects.lease = std::mem::take(&mut objects.lease).with(async move { leaving.leave().await });
        objects.group = Some(group);
    }
    Ok(objects)
}

#[cfg(feature = "postgres")]
#[cfg_attr(not(feature = "redis"), expect(unused_variables))]
async fn join_database(
    options: &ClusterBuilder,
    url: &str,
    member: Member,
    clock: Arc<dyn Clock>,
) -> Result<DatabaseGroup, StartError> {
    #[cfg(feature = "redis")]
    if let Some(redis) = &options.redis {
        return Ok(DatabaseGroup::join_with_redis(url, &redis.0, member, clock).await?);
    }
    Ok(DatabaseGroup::join(url, member, clock).await?)
}

/// Rejects repositories in a cluster that can have several servers, each of which would write to its own.
pub(super) fn check_repositories(options: &ClusterBuilder) -> Result<(), StartError> {
    let is_shared = is_replicated(options);
    #[cfg(feature = "replication")]
    let is_shared = is_shared || options.server.join.is_some();
    #[cfg(feature = "postgres")]
    let is_shared = is_shared || matches!(options.storage, Storage::Postgres(_));
    if options.repositories.is_some() && is_shared {
        let problem = "`repositories` require a single server, but `join` and a Raft or PostgreSQL `store` are for \
            multiple servers: remove one or the other";
        return Err(ApiError::BadRequest(problem.into()).into());
    }
    Ok(())
}

/// Rejects a consensus that the store cannot use.
pub(super) fn check_consensus(options: &ClusterBuilder) -> Result<(), StartError> {
    let problem = match () {
        () if options.consensus.is_some() && is_replicated(options) => {
            "the `raft` store provides its own consensus: select another store, or remove `consensus`"
        }
        #[cfg(feature = "redis")]
        () if options.redis.is_some()
            && (options.consensus.is_some() || !matches!(options.storage, Storage::Postgres(_))) =>
        {
            "`redis` requires a PostgreSQL `store` and cannot be combined with another consensus"
        }
        () => return Ok(()),
    };
    Err(ApiError::BadRequest(problem.into()).into())
}

/// Returns whether the store is, or is to be, replicated by Raft.
pub(super) fn is_replicated(options: &ClusterBuilder) -> bool {
    #[cfg(feature = "replication")]
    {
        let has_group = || options.data_dir.as_deref().is_some_and(steersman_raft::member_dir::has_files);
        let wanted = options.storage == Storage::Raft || options.storage == Storage::DataDir && has_group();
        options.store.is_none() && wanted
    }
    #[cfg(not(feature = "replication"))]
    {
        let _none = options;
        false
    }
}

#[cfg(any(feature = "sqlite", feature = "postgres"))]
pub(super) fn database(store: SqlStore, keys: KeyRing) -> OpenStore {
    let backend = ConcreteStore::Sql(store.clone());
    let closing = store.clone();
    let lease = StoreLease::default().with(async move { closing.close().await });
    let store = Arc::new(store);
    OpenStore {
        meter: Some(store.clone()),
        store,
        lease,
        backend,
        jobs: JobStorage::Objects,
        keys: Some(keys),
        group: None,
        membership: None,
        others: Vec::new(),
        repositories: None,
    }
}
