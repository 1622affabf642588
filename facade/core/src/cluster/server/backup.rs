//! Backs up, restores and migrates all of a cluster's objects. Objects are saved to a single file that an empty cluster
//! can start from, and a cluster can move to another store.

use super::storage::{self, Opener};
use super::store_files;
use super::{ClusterBuilder, DataDirLease, StartError, Storage};
use crate::cluster::storage::{ConcreteStore, OpenStore};
use crate::core::CoreJobs;
use async_trait::async_trait;
use std::net::Ipv4Addr;
use std::sync::Arc;
use steersman_application::client::ApiError;
use steersman_domain::jobs::JobStore;
use steersman_domain::ports::{
    Clock, ClusterAdmin, ClusterAdminError, ListPage, ListQuery, Member, Op, SavedSecrets, SavedState, Store,
    StoreError, Txn,
};
use steersman_domain::{Kind, Object, Stored};
use steersman_http::Peers;
use steersman_store::{KeyError, KeyRing, StateFile, StateText};
use steersman_system::SystemClock;
use tokio::sync::Mutex;

/// The [`ClusterAdmin`] of a cluster: saves its objects, moves them and rotates their keys.
pub(super) struct StoreAdmin {
    store: Arc<dyn Store>,
    /// The background jobs, which are saved along with the objects.
    jobs: Option<Arc<dyn JobStore>>,
    /// The other servers of the same store, if this one can reach them.
    #[cfg_attr(
        not(any(feature = "sqlite", feature = "postgres")),
        allow(dead_code, reason = "only a database can be shared")
    )]
    peers: Option<Arc<Peers>>,
    current: Mutex<CurrentStore>,
}

/// The current store.
struct CurrentStore {
    backend: ConcreteStore,
    keys: Option<KeyRing>,
    /// The configuration that opens this store, or `None` if other servers may use it too.
    #[cfg(any(feature = "sqlite", feature = "postgres"))]
    options: Option<ClusterBuilder>,
}

impl std::fmt::Debug for StoreAdmin {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("StoreAdmin").finish_non_exhaustive()
    }
}

impl StoreAdmin {
    #[cfg_attr(not(any(feature = "sqlite", feature = "postgres")), allow(unused_variables))]
    pub(super) fn new(objects: &OpenStore, options: &ClusterBuilder) -> Self {
        let current = CurrentStore {
            backend: objects.backend.clone(),
            keys: objects.keys.clone(),
            #[cfg(any(feature = "sqlite", feature = "postgres"))]
            options: (objects.group.is_none() || objects.membership.is_some()).then(|| options.clone()),
        };
        StoreAdmin { store: objects.store.clone(), jobs: None, peers: None, current: current.into() }
    }

    /// Sets the other servers of the same store.
    pub(super) fn with_peers(self, peers: Option<Arc<Peers>>) -> Self {
        StoreAdmin { peers, ..self }
    }

    /// Sets the store of the background jobs.
    pub(super) fn with_jobs(self, jobs: &CoreJobs) -> Self {
        StoreAdmin { jobs: Some(jobs.store.clone()), ..self }
    }

    async fn keys(&self) -> Option<KeyRing> {
        self.current.lock().await.keys.clone()
    }
}

#[cfg(any(feature = "sqlite", feature = "postgres"))]
impl StoreAdmin {
    /// Distributes the next key to all servers of the store, before any of them encrypts with it.
    async fn distribute_key(&self, keys: Option<&KeyRing>) -> Result<(), ClusterAdminError> {
        let (Some(peers), Some(keys)) = (&self.peers, keys) else { return Ok(()) };
        // The store records which key is in use.
        self.store.fresh().await.map_err(|error| unavailable(&error))?;
        let key = keys.next().map_err(|error| unavailable(&error))?;
        keys.learn(&key).map_err(|error| unavailable(&error))?;
        let sent = peers.give_key(&key).await;
        sent.map_err(|error| {
            ClusterAdminError::Unavailable(format!(
                "{error}; nothing was re-encrypted. Retry when that server is back. If you stopped it on purpose, \
                 retry after 15 seconds"
            ))
        })
    }
}

#[cfg(any(feature = "sqlite", feature = "postgres"))]
impl CurrentStore {
    /// Moves the objects to another store while the cluster runs.
    async fn move_store(&mut self, storage: Storage) -> Result<(), ClusterAdminError> {
        let refused = |reason: &str| Err(ClusterAdminError::Refused(reason.into()));
        let Some(options) = &self.options else {
            return refused(
                "several servers may be using this store: stop them all, then move it with --store set to this store",
            );
        };
        match &storage {
            #[cfg(feature = "sqlite")]
            Storage::Sqlite(path) if path.is_absolute() => {}
            #[cfg(feature = "postgres")]
            Storage::Postgres(_) => {}
            _ => {
                return refused(
                    "a running server can only move to sqlite:PATH (with an absolute path) or postgres://…",
                );
            }
        }
        let marker = store_files::marker_path(options);
        let to = options.clone().storage(storage.clone());
        let target = to.clone();
        let mark_moved = move || store_files::mark_moved(marker, &target);
        match self.backend.clone() {
            ConcreteStore::Sql(store) => {
                let moved = match &storage {
                    #[cfg(feature = "sqlite")]
                    Storage::Sqlite(path) => store.move_to_sqlite(path, mark_moved).await,
                    #[cfg(feature = "postgres")]
                    Storage::Postgres(url) => store.move_to_postgres(url, mark_moved).await,
                    _ => return refused("the objects cannot be moved to this store"),
                };
                moved.map_err(|error| unavailable(&error))?;
            }
            #[cfg(feature = "replication")]
            ConcreteStore::Raft(group, store) => {
                // A server that joins now would get the old store and none of the later changes.
                group.reject_joins(true);
                let moved = Box::pin(self.replace_raft_store(&group, &store, &to, mark_moved)).await;
                group.reject_joins(moved.is_ok());
                moved?;
            }
            ConcreteStore::Host | ConcreteStore::Memory(_) => {
                return refused(
                    "the objects of this cluster are in memory or in a store of the host program: save them with \
                        `steer state save`, then load them into the new store",
                );
            }
        }
        self.options = Some(to);
        Ok(())
    }

    /// Replaces the store of a server that is the only member of its Raft cluster.
    #[cfg(feature = "replication")]
    async fn replace_raft_store(
        &mut self,
        group: &steersman_raft::Group,
        store: &steersman_store::ReplaceableStore,
        to: &ClusterBuilder,
        mark_moved: impl FnOnce() -> std::io::Result<()> + Send,
    ) -> Result<(), ClusterAdminError> {
        if group.member().peers().len() > 1 {
            return Err(ClusterAdminError::Refused(
                "these objects are replicated across several servers and cannot be moved while those are running: stop \
                    the servers, then move one server's copy with --data-dir"
                    .into(),
            ));
        }
        let next = async {
            let initial = group.member().view().initial_state();
            let mut objects =
                storage::open_local(to, None, Some(initial)).await.map_err(|error| unavailable(&error))?;
            if let Err(error) = mark_moved() {
                objects.lease.release().await;
                return Err(ClusterAdminError::Unavailable(format!(
                    "the old store cannot be marked as moved ({error}), so this cluster keeps using the old store; \
                     delete the data that was copied to the new store"
                )));
            }
            (self.backend, self.keys) = (objects.backend, objects.keys);
            Ok(((objects.store, objects.meter), objects.lease))
        };
        store.replace(next).await?;
        // Watches resume in the new store.
        group.member().view().close();
        Ok(())
    }
}

fn unavailable(error: &impl ToString) -> ClusterAdminError {
    ClusterAdminError::Unavailable(error.to_string())
}

/// Adds job records to a list of all objects. They replace the objects with the same keys, and each gets a new revision,
/// because no two objects in a store may share one.
fn add_jobs(page: &mut ListPage, records: Vec<Object>) {
    let stored = Vec::from_iter(records.into_iter().map(|mut object| {
        page.revision.0 += 1;
        object.meta_mut().resource_version = page.revision;
        Arc::new(Stored::new(object.key(), page.revision, object))
    }));
    page.items.splice(..0, stored);
    page.items.sort_by(|a, b| a.key.cmp(&b.key));
    page.items.dedup_by(|later, earlier| later.key == earlier.key);
}

/// Copies the jobs that are not among a store's objects to the objects of another store.
async fn copy_jobs(from: &OpenStore, to: &dyn Store) -> Result<(), StoreError> {
    /// How many jobs one commit writes.
    const MAX_JOBS_PER_COMMIT: usize = 500;
    let clock: Arc<dyn Clock> = Arc::new(SystemClock::new());
    for records in from.jobs.open(&from.store, &clock).store.export().await?.chunks(MAX_JOBS_PER_COMMIT) {
        let ops = records.iter().map(|record| Op::Put(record.key(), record.clone())).collect();
        to.commit(vec![Txn { preconditions: Vec::new(), ops, at: clock.now(), by: "job-queues".into() }]).await?;
    }
    Ok(())
}

#[async_trait]
impl ClusterAdmin for StoreAdmin {
    async fn save(&self, secrets: SavedSecrets) -> Result<SavedState, ClusterAdminError> {
        let mut page = self.store.list(ListQuery::default()).await.map_err(|error| unavailable(&error))?;
        let time = self.store.time_of(page.revision).await.map_err(|error| unavailable(&error))?;
        // The jobs are read second. One that moves from the objects to the job store in between is then in both.
        if let Some(jobs) = &self.jobs {
            add_jobs(&mut page, jobs.export().await.map_err(|error| unavailable(&error))?);
        }
        let keys = self.keys().await.filter(|_| secrets == SavedSecrets::Encrypted);
        let has_plaintext = keys.is_none() && page.items.iter().any(|stored| stored.key.kind == Kind::Secret);
        if has_plaintext && secrets == SavedSecrets::Encrypted {
            let reason = "this cluster persists nothing and has no encryption keys: save its Secrets in plain text";
            return Err(ClusterAdminError::Refused(reason.into()));
        }
        let text = StateText::new(page, time, keys).map_err(|error| unavailable(&error))?;
        Ok(Box::new(text))
    }

    async fn move_to(&self, target: &str) -> Result<(), ClusterAdminError> {
        let storage = target.parse::<Storage>().map_err(|error| ClusterAdminError::Refused(error.to_string()))?;
        #[cfg(any(feature = "sqlite", feature = "postgres"))]
        return Box::pin(self.current.lock().await.move_store(storage)).await;
        #[cfg(not(any(feature = "sqlite", feature = "postgres")))]
        Err(ClusterAdminError::Refused(format!(
            "this program was built without support for the target database: {storage:?}"
        )))
    }

    async fn learn_key(&self, key: &str) -> Result<(), ClusterAdminError> {
        let keys = self
            .keys()
            .await
            .ok_or_else(|| ClusterAdminError::Refused("this cluster has no encryption keys".into()))?;
        keys.learn(key).map_err(|error| match error {
            KeyError::NoKey => ClusterAdminError::Refused(error.to_string()),
            error => unavailable(&error),
        })
    }

    async fn rotate_keys(&self) -> Result<(), ClusterAdminError> {
        // Waits until a running move is complete.
        let current = self.current.lock().await;
        let rotated: Result<(), StoreError> = match &current.backend {
            ConcreteStore::Host => {
                return Err(ClusterAdminError::Refused("encryption is controlled by the host program's store".into()));
            }
            ConcreteStore::Memory(store) => store.rotate_keys(),
            #[cfg(any(feature = "sqlite", feature = "postgres"))]
            ConcreteStore::Sql(store) => {
                self.distribute_key(current.keys.as_ref()).await?;
                store.rotate_keys().await
            }
            #[cfg(feature = "replication")]
            ConcreteStore::Raft(group, _) => group.member().rotate_keys().await,
        };
        rotated.map_err(|error| unavailable(&error))
    }
}

/// Returns the ClusterIP of one Service, which identifies the address block of the former cluster. An address from the
/// overflow of a full block does not.
pub(super) fn service_address(state: &StateFile, keys: &KeyRing) -> Option<Ipv4Addr> {
    let services = state.objects.iter().filter(|object| object.key.kind == Kind::Service);
    let mut addresses = services.filter_map(|service| {
        let service: serde_json::Value = serde_json::from_slice(&service.json(keys).ok()?).ok()?;
        service["spec"]["clusterIP"].as_str()?.parse().ok()
    });
    addresses.find(|address: &Ipv4Addr| !matches!(address.octets(), [127, 68..72, ..]))
}

impl ClusterBuilder {
    /// Saves this cluster's objects while it is stopped. For a running cluster, use
    /// [`Cluster::admin`](super::Cluster::admin).
    ///
    /// # Errors
    /// Fails if the data directory or the store is in use or cannot be read.
    pub async fn save_state(self, secrets: SavedSecrets) -> Result<SavedState, StartError> {
        storage::ensure_exists(&self)?;
        let data_dir = self.data_dir.as_deref().map(|path| DataDirLease::open(path, None)).transpose()?;
        let mut objects = storage::open_local(&self, data_dir.as_ref(), None).await?;
        let jobs = objects.jobs.open(&objects.store, &crate::cluster::start::clock(&self));
        let saved = StoreAdmin::new(&objects, &self).with_jobs(&jobs).save(secrets).await;
        objects.lease.release().await;
        Ok(saved?)
    }

    /// Loads saved objects into this cluster, which must be empty. Does not start the cluster.
    ///
    /// UIDs, owners and revision order are preserved. If the cluster next starts in the same data directory, it adopts
    /// the running pods. Anywhere else, it restarts them. To load encrypted Secrets, this cluster must have their key.
    ///
    /// # Errors
    /// Fails if the cluster already has objects or a key is missing. In that case, nothing is written.
    pub async fn load_state(self, state: &StateFile) -> Result<(), StartError> {
        let keys = crate::cluster::storage::keys(&self).ok_or(StartError::NoPlace)??;
        #[cfg(any(feature = "postgres", feature = "replication"))]
        let state = &super::shared_config::without_shared_config(state);
        store_files::ensure_restore_finished(&self)?;
        let initial = state.beginning(&keys)?;
        let services = service_address(state, &keys);
        let data_dir = self.data_dir.as_deref().map(|path| DataDirLease::open(path, services)).transpose()?;
        let mut objects = storage::open_local(&self, data_dir.as_ref(), Some(initial)).await?;
        objects.lease.release().await;
        // A marker of an earlier move does not apply to the restored objects.
        match store_files::marker_path(&self).filter(|marker| marker.exists()) {
            Some(marker) => std::fs::remove_file(marker).map_err(StartError::Note),
            None => Ok(()),
        }
    }

    /// Copies this cluster to another store, which must be empty. No server may be running.
    ///
    /// Objects, revisions and the retained history are copied, then read back and compared. The old store is left
    /// unchanged. If it is a file, a marker that points to the new store is written next to it. From then on, start the
    /// cluster with the new store and the same keys.
    ///
    /// # Errors
    /// Fails if a server is using the store, or if the new store already has objects or cannot be written. In that
    /// case, nothing is changed.
    pub async fn move_state(self, to: Storage) -> Result<(), StartError> {
        storage::ensure_exists(&self)?;
        let data_dir = self.data_dir.as_deref().map(|path| DataDirLease::open(path, None)).transpose()?;
        let name = "steer state move";
        let member = Member { name: name.into(), ..Member::default() };
        let opener = Opener { member, clock: Arc::new(SystemClock::new()), router: None, show_wait: None };
        // The files of a Raft member are only read. Starting it would contact the other servers.
        let mut objects = match crate::cluster::storage::is_replicated(&self) {
            true => storage::open_local(&self, data_dir.as_ref(), None).await?,
            false => storage::open(&self, data_dir.as_ref(), opener).await?,
        };
        let moved = self.copy_to(to, data_dir.as_ref(), &objects, name).await;
        objects.lease.release().await;
        moved
    }

    async fn copy_to(
        &self,
        to: Storage,
        data_dir: Option<&DataDirLease>,
        objects: &OpenStore,
        name: &str,
    ) -> Result<(), StartError> {
        let members = match &objects.group {
            Some(group) => group.members().await,
            None => Vec::new(),
        };
        let others = members.iter().map(|member| &*member.name).filter(|other| *other != name);
        let others: Vec<&str> = others.chain(objects.others.iter().map(String::as_str)).collect();
        if !others.is_empty() {
            return Err(StartError::Others(others.join(", ")));
        }
        let initial = objects.backend.initial_state().ok_or(StartError::NoPlace)?;
        let marker = store_files::marker_path(self);
        let target = self.clone().storage(to);
        let mut copy = storage::open_local(&target, data_dir, Some(initial)).await?;
        let copied = copy_jobs(objects, &*copy.store).await;
        copy.lease.release().await;
        copied.map_err(ApiError::from)?;
        store_files::mark_moved(marker, &target).map_err(StartError::Note)
    }
}
