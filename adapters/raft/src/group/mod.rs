//! A server's membership in its Raft cluster. The data directory records the server's identity. Depending on that
//! identity, the server starts a new cluster, completes a join, or resumes its membership.
//!
//! The caller issues the certificates, sends the join request and owns the listening socket.

mod error;
mod identity;
mod listener;
pub mod member_dir;
mod membership;
mod partitions;
mod promotion;
mod stored_formats;
mod waiting;

use crate::disk::LocalDisk;
use crate::host::Host;
use crate::member::{Member, Settings, Timing};
use crate::rpc::tls::{PeerKeys, TlsPeers};
use crate::types::Peer;
pub use error::GroupError;
use identity::{FIRST_MEMBER_ID, Identity};
pub use listener::PeerListener;
use member_dir::{PEERS_DIR, RAFT_DIR};
pub use membership::Group;
use partitions::PartitionedPeers;
pub use partitions::Partitions;
pub use promotion::promote_learners;
use std::path::Path;
use std::sync::Arc;
use steersman_domain::Str;
use steersman_domain::ports;
use steersman_store::{KeyRing, Reserve};
pub use waiting::ShowWait;
use waiting::Wait;

/// A callback that starts passing the other servers' connections to a listener.
pub type Listen = Box<dyn FnOnce(Arc<PeerListener>) + Send>;

/// The configuration of a [`Group`].
pub struct GroupConfig<'a> {
    /// The data directory.
    pub path: &'a Path,
    /// The keys that encrypt Secrets on disk.
    pub keys: KeyRing,
    /// The certificate for the ID that [`member_dir::member_id`] returns.
    pub peer_keys: PeerKeys,
    /// This server's name and API address.
    pub local: ports::Member,
    /// The clock, spawner and random numbers.
    pub host: Host,
    /// Called once the member can handle requests. `None` if the server does not listen.
    pub listen: Option<Listen>,
    /// Simulated network partitions between the servers of this process.
    pub partitions: Option<Partitions>,
    /// Timeouts and limits.
    pub timing: Timing,
    /// More addresses to try, in case the other servers have moved.
    pub hints: Vec<Str>,
    /// Told why the server is waiting.
    pub show_wait: Option<ShowWait>,
}

impl std::fmt::Debug for GroupConfig<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("GroupConfig").field("path", &self.path).field("local", &self.local).finish_non_exhaustive()
    }
}

impl Group {
    /// Starts the member in a data directory, and waits until it has caught up with the other servers.
    ///
    /// # Errors
    /// Fails if its files are unusable, or if this server was removed from the cluster.
    pub async fn open(config: GroupConfig<'_>) -> Result<Group, GroupError> {
        let GroupConfig { path, keys, peer_keys, local, host, listen, partitions, timing, hints, show_wait } = config;
        let identity = member_dir::identity(path)?;
        let id = identity.id;
        let dir = path.join(RAFT_DIR);
        let disk = LocalDisk::open(&dir).map_err(|source| GroupError::Io { path: dir, source })?;
        let disk = disk.with_reserve(Reserve::new(path.join(Reserve::FILE)));
        let clock = host.clock().clone();
        let unusable = |source| GroupError::Io { path: path.join(PEERS_DIR), source };
        let peer = Peer { name: local.name.clone(), address: local.address.clone() };
        let transport = Arc::new(TlsPeers::new(&peer_keys).map_err(unusable)?);
        let settings = Settings {
            id,
            peer: peer.clone(),
            disk: Arc::new(disk),
            keys: Some(keys.clone()),
            host,
            peers: Arc::new(PartitionedPeers { local_name: local.name, partitions, transport: transport.clone() }),
            timing,
        };
        let is_joining = !identity.servers.is_empty();
        let member =
            if id == FIRST_MEMBER_ID { Member::open_single(settings).await? } else { Member::open(settings).await? };
        let listener = Arc::new(PeerListener::new(member.clone(), &peer_keys).map_err(unusable)?);
        let group = Group::new(member.clone(), path.to_owned(), keys, listener.clone(), transport);
        match listen {
            Some(listen) => listen(listener),
            None if is_joining => return Err(GroupError::Unheard),
            None => {}
        }
        if !is_joining && id != FIRST_MEMBER_ID && !member.is_initialized().await {
            // This server was a member. Without its log it could vote twice in one term.
            group.close().await;
            return Err(GroupError::Lost { path: path.to_owned() });
        }
        let wait = Wait { member: &member, clock: &*clock, hints: &hints, show: show_wait };
        if is_joining {
            let servers = identity.servers.into_iter();
            let known = servers.map(|(id, name, address)| (id, Peer { name: name.into(), address: address.into() }));
            wait.during(member.join(known.collect())).await?;
        }
        // Marks a join as complete, and gives a new cluster's first server its identity file.
        Identity::new(id, Vec::new()).save(path)?;
        wait.until_ready(&peer).await?;
        Ok(group)
    }
}
