//! Opens the store that a server replicates with Raft.

use super::{Opener, open_local};
use crate::cluster::jobs::JobStorage;
use crate::cluster::server::data_dir_lease::DataDirLease;
use crate::cluster::server::store_files::{JOURNAL, SQLITE_FILE, marker_beside};
use crate::cluster::storage::{ConcreteStore, OpenStore, keys, memory};
use crate::cluster::{ClusterBuilder, Storage};
use crate::error::StartError;
use crate::replication;
use std::path::Path;
use std::sync::Arc;
use steersman_domain::ports::{Consensus as _, Member};
use steersman_raft::{Group, GroupConfig, Host, member_dir};
use steersman_store::{InitialState, JournalError, KeyRing, ReplaceableStore, Replica, SingleMemberGroup, StoreLease};
use steersman_system::{OsEntropy, TokioSpawner};

/// Reads a Raft member's files without starting it. With `initial`, creates the files first.
pub(super) async fn read(path: &Path, keys: &KeyRing, initial: Option<InitialState>) -> Result<OpenStore, StartError> {
    if let Some(initial) = initial {
        if member_dir::has_files(path) {
            return Err(JournalError::Occupied { path: path.join("raft") }.into());
        }
        let term = initial.term();
        member_dir::bootstrap_from(path, keys, &Member::default(), initial, term).await?;
    }
    let (initial, others) = member_dir::read(path, keys).await?;
    let store = Replica::from(initial).view().clone();
    Ok(OpenStore { others, ..memory(store, Some(keys.clone())) })
}

/// Starts the Raft member. If the data directory has only an SQLite store or a journal, its objects are imported first.
pub(super) async fn open(
    options: &ClusterBuilder,
    data_dir: &DataDirLease,
    opener: Opener,
) -> Result<OpenStore, StartError> {
    let path = data_dir.dir.path();
    let keys = keys(options).expect("there is a data directory")?;
    if !member_dir::has_files(path)
        && let Some((initial, term)) = read_former_store(options, data_dir, &opener).await?
    {
        member_dir::bootstrap_from(path, &keys, &opener.member, initial, term).await?;
    }
    let peer_keys = replication::issue_certificate(path, member_dir::member_id(path)?)?;
    let spawner = Arc::new(TokioSpawner::new(tokio::runtime::Handle::current()));
    let config = GroupConfig {
        path,
        keys: keys.clone(),
        peer_keys,
        local: opener.member,
        host: Host::new(opener.clock, spawner, Arc::new(OsEntropy)),
        listen: opener.router.map(replication::listen_on),
        partitions: options.server.partitions.clone(),
        timing: options.history.raft_timing(),
        hints: options.server.join.iter().map(|(server, _)| server.trim_end_matches('/').into()).collect(),
        show_wait: opener.show_wait,
    };
    let group = Arc::new(Box::pin(Group::open(config)).await?);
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
        jobs: JobStorage::Objects,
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
