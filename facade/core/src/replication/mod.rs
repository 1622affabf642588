//! Servers that replicate their store by Raft. The data directory records the identity of this
//! server. It bootstraps a new Raft cluster, joins the one of a token, or resumes its former
//! membership.

mod identity;
mod membership;
mod partitions;
mod promotion;
mod raft_handler;
mod stored_formats;
mod waiting;

use crate::error::{GroupError, StartError};
use identity::{FIRST_MEMBER_ID, Identity, MEMBER_FILE};
pub(crate) use membership::Group;
use partitions::PartitionedPeers;
pub(crate) use partitions::Partitions;
pub(crate) use promotion::promote_learners;
use raft_handler::RaftHandler;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use steersman_domain::Str;
use steersman_domain::ports::{self, Clock, JoinBundle};
use steersman_http::auth::pki::{Authority, write_private};
use steersman_http::serve::SniRouter;
use steersman_http::{ApiService, JoinToken, join_servers};
use steersman_raft::{Disk as _, Host, LocalDisk, Member, MemberId, Peer, PeerKeys, Settings, Timing, TlsPeers};
use steersman_store::{InitialState, KeyRing, Reserve};
use steersman_system::{OsEntropy, TokioSpawner};
use waiting::{ShowWait, Wait};

/// Folder of the Raft log and its snapshots.
const RAFT_DIR: &str = "raft";
/// Folder of the CA that signs the certificates between servers.
const PEERS_DIR: &str = "peers";

/// The configuration of a Raft member.
pub(crate) struct GroupConfig<'a> {
    /// The data directory.
    pub(crate) path: &'a Path,
    pub(crate) keys: KeyRing,
    /// Name and API address of this server.
    pub(crate) local: ports::Member,
    pub(crate) clock: Arc<dyn Clock>,
    /// Router for connections from other servers. `None`: the server does not listen.
    pub(crate) router: Option<Arc<SniRouter<ApiService>>>,
    /// Simulated network partitions between the servers of this process.
    pub(crate) partitions: Option<Partitions>,
    pub(crate) timing: Timing,
    /// Addresses at which other servers may be, if they are not at those that this one knows.
    pub(crate) hints: Vec<Str>,
    pub(crate) show_wait: Option<ShowWait>,
}

/// Returns the folder of the CA for certificates between servers, and creates it if it is missing.
fn ensure_peers_dir(path: &Path) -> Result<PathBuf, GroupError> {
    let dir = path.join(PEERS_DIR);
    let created = std::fs::create_dir_all(&dir);
    created.map(|()| dir.clone()).map_err(|source| GroupError::Io { path: dir, source })
}

/// Issues the certificate that a server presents to the others.
fn issue_certificate(path: &Path, id: MemberId) -> Result<PeerKeys, StartError> {
    let authority = Authority::open(&ensure_peers_dir(path)?)?;
    let issued = authority.both_ways(&PeerKeys::name(id))?;
    Ok(PeerKeys { authority: authority.certificate().to_owned(), certificate: issued.certificate, key: issued.key })
}

/// Returns whether a data directory has the files of a Raft member.
pub(crate) fn has_files(path: &Path) -> bool {
    path.join(RAFT_DIR).exists() || path.join(MEMBER_FILE).exists()
}

/// Rejects a data directory that a newer release wrote.
pub(crate) fn check_format(path: &Path) -> Result<(), GroupError> {
    Identity::read(path).map(drop)
}

/// Prepares a new data directory for a server that joins others: fetches the CAs and keys that all
/// servers share. A server that has joined before needs no token.
///
/// # Errors
/// When the directory belongs to another cluster, or the others reject the server. The directory is
/// unchanged then.
pub(crate) async fn join(
    path: &Path,
    server: &str,
    token: Option<&JoinToken>,
    name: &str,
    keys: &KeyRing,
) -> Result<(), StartError> {
    // The first server has not joined either, but once it has others, the address can only be one of theirs.
    if let Some(identity) = Identity::read(path)?
        && (identity.id != FIRST_MEMBER_ID || !other_server_names(path, keys).await.is_empty())
    {
        return Ok(());
    }
    let cluster_files = ["ca.crt", "objects.db", "journal", RAFT_DIR, KeyRing::FILE, MEMBER_FILE];
    if cluster_files.iter().any(|file| path.join(file).exists()) {
        return Err(GroupError::Occupied { path: path.to_owned() }.into());
    }
    let token = token.ok_or(GroupError::NoToken)?;
    let joined = join_servers(server, token, name).await;
    let (id, JoinBundle { files, servers }) =
        joined.map_err(|source| GroupError::Join { server: server.to_owned(), source })?;
    ensure_peers_dir(path)?;
    for (file, text) in files.iter().filter(|(file, _)| membership::SHARED_FILES.contains(&file.as_str())) {
        write_private(&path.join(file), text)?;
    }
    // Written last: a directory without it counts as an incomplete join and is rejected.
    Ok(Identity::new(id, servers).save(path)?)
}

/// Opens the replicated store. A new Raft cluster starts with the content of `load_initial`.
///
/// # Errors
/// When its files are unusable, or this server was removed from the cluster.
pub(crate) async fn open(
    config: GroupConfig<'_>,
    load_initial: impl AsyncFnOnce() -> Result<Option<(InitialState, u64)>, StartError>,
) -> Result<Group, StartError> {
    let GroupConfig { path, keys, local, clock, router, partitions, timing, hints, show_wait } = config;
    let identity = match Identity::read(path)? {
        Some(identity) if identity.servers.is_empty() && !path.join(RAFT_DIR).exists() => {
            return Err(GroupError::Lost { path: path.to_owned() }.into());
        }
        Some(identity) => identity,
        None => {
            if !path.join(RAFT_DIR).exists()
                && let Some((initial, term)) = load_initial().await?
            {
                bootstrap_from(path, &keys, &local, initial, term).await?;
            }
            Identity::new(FIRST_MEMBER_ID, Vec::new())
        }
    };
    let id = identity.id;
    let peer_keys = issue_certificate(path, id)?;
    let dir = path.join(RAFT_DIR);
    let disk = LocalDisk::open(&dir).map_err(|source| GroupError::Io { path: dir, source })?;
    let disk = disk.with_reserve(Reserve::new(path.join(Reserve::FILE)));
    let spawner = Arc::new(TokioSpawner::new(tokio::runtime::Handle::current()));
    let unusable = |source| GroupError::Io { path: path.join(PEERS_DIR), source };
    let peer = Peer { name: local.name.clone(), address: local.address.clone() };
    let transport = Arc::new(TlsPeers::new(&peer_keys).map_err(unusable)?);
    let settings = Settings {
        id,
        peer: peer.clone(),
        disk: Arc::new(disk),
        keys: Some(keys.clone()),
        host: Host::new(clock.clone(), spawner, Arc::new(OsEntropy)),
        peers: Arc::new(PartitionedPeers { local_name: local.name, partitions, transport: transport.clone() }),
        timing,
    };
    let is_joining = !identity.servers.is_empty();
    let member = if id == FIRST_MEMBER_ID { Member::open_single(settings).await } else { Member::open(settings).await };
    let member = member.map_err(GroupError::from)?;
    let handler = Arc::new(RaftHandler::new(member.clone(), &peer_keys).map_err(unusable)?);
    let group = Group::new(member.clone(), path.to_owned(), keys, handler.clone(), transport);
    match router {
        Some(router) => router.register(handler),
        None if is_joining => return Err(GroupError::Unheard.into()),
        None => {}
    }
    if !is_joining && id != FIRST_MEMBER_ID && !member.is_initialized().await {
        // This server was a member. Without its log it could vote twice in one term.
        group.close().await;
        return Err(GroupError::Lost { path: path.to_owned() }.into());
    }
    let wait = Wait { member: &member, clock: &*clock, hints: &hints, show: show_wait };
    if is_joining {
        let servers = identity.servers.into_iter();
        let known = servers.map(|(id, name, address)| (id, Peer { name: name.into(), address: address.into() }));
        wait.during(member.join(known.collect())).await.map_err(GroupError::from)?;
    }
    // A new Raft cluster is recognised by this file, too.
    Identity::new(id, Vec::new()).save(path)?;
    wait.until_ready(&peer).await?;
    Ok(group)
}

/// Creates the files of a Raft cluster with this server as its only member. It starts with the
/// content of another store, at a given term.
pub(crate) async fn bootstrap_from(
    path: &Path,
    keys: &KeyRing,
    local: &ports::Member,
    initial: InitialState,
    term: u64,
) -> Result<(), GroupError> {
    // Built beside its final path and renamed when complete, so that an interrupted start is
    // repeated.
    let temp = path.join(format!("{RAFT_DIR}.new"));
    let target = path.join(RAFT_DIR);
    let failed = |source| GroupError::Io { path: temp.clone(), source };
    if temp.exists() {
        std::fs::remove_dir_all(&temp).map_err(failed)?;
    }
    let disk = Arc::new(LocalDisk::open(&temp).map_err(failed)?);
    let peer = Peer { name: local.name.clone(), address: local.address.clone() };
    let written =
        steersman_raft::create_single_member(disk.clone(), Some(keys.clone()), FIRST_MEMBER_ID, peer, initial, term)
            .await;
    disk.close();
    written?;
    std::fs::rename(&temp, &target).map_err(failed)
}

/// Reads the content of a stopped member, and the names of the other servers.
pub(crate) async fn read(path: &Path, keys: &KeyRing) -> Result<(InitialState, Vec<String>), GroupError> {
    let id = Identity::read(path)?.map_or(FIRST_MEMBER_ID, |identity| identity.id);
    let dir = path.join(RAFT_DIR);
    let disk = Arc::new(LocalDisk::open(&dir).map_err(|source| GroupError::Io { path: dir, source })?);
    let read = steersman_raft::read(disk.clone(), Some(keys.clone()), id).await;
    disk.close();
    let (initial, mut peers) = read?;
    peers.remove(&id);
    Ok((initial, peers.into_values().map(|peer| peer.name.to_string()).collect()))
}

/// Returns the names of the other servers, according to the files of a stopped server.
pub(crate) async fn other_server_names(path: &Path, keys: &KeyRing) -> Vec<String> {
    read(path, keys).await.map(|(_, others)| others).unwrap_or_default()
}
