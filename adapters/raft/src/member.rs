//! A member of a Raft cluster: it votes, leads or follows, applies committed entries, and handles
//! the RPCs of other members.

pub(crate) mod addresses;
mod batcher;
pub(crate) mod clean_stop;
pub(crate) mod consensus;
pub(crate) mod disk_monitor;
pub(crate) mod membership;
pub(crate) mod propose;
pub(crate) mod recovery;
pub(crate) mod settings;
pub(crate) mod status;
pub(crate) mod store;

use crate::command::Operation;
use crate::disk::{Disk, IoQueue};
use crate::log::{Log, LogError};
use crate::member::clean_stop::CleanStop;
use crate::member::propose::PendingProposals;
use crate::member::recovery::Recovery;
use crate::rpc::errors::NoLeader;
use crate::rpc::handler::SnapshotReceiver;
use crate::rpc::messages::RaftRequest;
use crate::rpc::network::{NetworkFactory, PeerConnection};
use crate::rpc::payloads::Restart;
use crate::runtime::Runtime;
use crate::state_machine::{PendingResults, SnapshotStore, StateMachine};
use crate::types::{LogId, MemberId, Membership, Peer, Types};
use futures_util::future::BoxFuture;
use openraft::async_runtime::AsyncRuntime as _;
use openraft::async_runtime::watch::WatchReceiver as _;
use openraft::errors::Fatal;
use openraft::{EntryPayload, Raft, RaftMetrics};
use parking_lot::Mutex;
pub use settings::{MemberError, Settings, Timing};
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use steersman_domain::Time;
use steersman_domain::ports::StoreError;
use steersman_store::{KeyRing, MemoryStore, Replica};
use tokio::sync::{oneshot, watch};

pub(crate) struct Inner {
    pub(crate) settings: Settings,
    pub(crate) raft: Raft<Types, StateMachine>,
    pub(crate) log: Log,
    pub(crate) replica: Replica,
    pub(crate) results: Arc<PendingResults>,
    pub(crate) network: NetworkFactory,
    pub(crate) proposals: PendingProposals,
    pub(crate) snapshots: Arc<SnapshotStore>,
    pub(crate) incoming_snapshot: tokio::sync::Mutex<Option<SnapshotReceiver>>,
    /// Time of the last message from a leader.
    pub(crate) last_heartbeat: Mutex<Time>,
    /// True if the member has fully caught up since it started.
    pub(crate) caught_up: AtomicBool,
    /// Progress of the recovery after the start.
    pub(crate) recovery: Recovery,
    /// Reason why it has shut itself down.
    pub(crate) halted: watch::Sender<Option<String>>,
    /// True if its disk is too full to accept writes as the leader.
    pub(crate) disk_full: AtomicBool,
}

/// A running member. Clones share it.
#[derive(Clone)]
pub struct Member(pub(crate) Arc<Inner>);

impl std::fmt::Debug for Member {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Member").field("id", &self.0.settings.id).finish_non_exhaustive()
    }
}

/// Returns the last entry at the clean stop if the log has lost it since. Other members can send it
/// again. For a single voter this is an error.
pub(crate) fn lost_since_clean_stop(
    disk: &dyn Disk,
    log: &Log,
    snapshots: &SnapshotStore,
    own_id: MemberId,
) -> Result<Option<LogId>, MemberError> {
    let Some(marker) = CleanStop::read(disk).map_err(LogError::Io)? else { return Ok(None) };
    let Some(stopped) = marker.lost_entry(log) else { return Ok(None) };
    let members = last_members(log, snapshots).map_err(LogError::Io)?;
    if members.is_some_and(|members| !members.voter_ids().eq([own_id])) {
        return Ok(Some(stopped));
    }
    let last = log.last().map_or(0, |last| last.index);
    Err(LogError::Truncated { revision: marker.revision, stopped: stopped.index, last, file: clean_stop::FILE.into() }
        .into())
}

/// Returns the cluster membership according to the files of one member.
pub(crate) fn last_members(log: &Log, snapshots: &SnapshotStore) -> io::Result<Option<Membership>> {
    let entries = log.read_range(0..u64::MAX)?;
    let logged = entries.into_iter().rev().find_map(|entry| match entry.payload {
        EntryPayload::Membership(members) => Some(members),
        EntryPayload::Blank | EntryPayload::Normal(_) => None,
    });
    Ok(logged.or_else(|| snapshots.current().map(|(meta, _)| meta.last_membership.membership().clone())))
}

impl Member {
    /// Starts a member with its existing files. Without files, it waits until it is added to a
    /// cluster or creates one.
    ///
    /// # Errors
    /// If its files are unusable. They stay unchanged.
    pub async fn open(settings: Settings) -> Result<Self, MemberError> {
        Self::boxed_start(settings).await
    }

    /// Keeps the code of openraft in this crate: an `async fn` is compiled in each crate that awaits it.
    fn boxed_start(settings: Settings) -> BoxFuture<'static, Result<Self, MemberError>> {
        Box::pin(Self::start(settings))
    }

    async fn start(settings: Settings) -> Result<Self, MemberError> {
        let config = Arc::new(settings.timing.config()?);
        let keys = settings.keys.clone();
        keys.as_ref().map(KeyRing::ready).transpose()?;
        let log = Log::open(settings.disk.clone(), keys.clone(), settings.timing.log_cache_bytes)?;
        let snapshots = SnapshotStore::open(settings.disk.clone(), keys).map_err(MemberError::Snapshot)?;
        let lost = lost_since_clean_stop(&*settings.disk, &log, &snapshots, settings.id)?;
        let term = log.ballot().map_or(0, |ballot| ballot.vote.leader_id.term);
        let started = log.record_start().await.map_err(LogError::Io)?;
        let last = log.last().max(snapshots.current().and_then(|(meta, _)| meta.last_log_id));
        let last = last.map(|last| (last.leader_id.term, last.index));
        let restart = Restart { member: settings.id, started, term, last };
        let results = Arc::new(PendingResults::new(settings.id, started));
        let replica = Replica::default();
        let machine = StateMachine::new(replica.clone(), log.clone(), snapshots.clone(), results.clone());
        let network = NetworkFactory::new(settings.peers.clone(), settings.timing.election);
        let host = settings.host.clone();
        let starting = host.run(Raft::new(settings.id, config, network.clone(), log.clone(), machine));
        let raft = Box::pin(starting).await.map_err(|error| MemberError::Raft(error.to_string()))?;
        // Read from the Raft state, since the metrics are updated later.
        let voters = raft.with_raft_state(|state| state.membership_state.effective().voter_ids().collect());
        let voters: Vec<_> = host.run(voters).await.map_err(|error| MemberError::Raft(error.to_string()))?;
        let is_only_voter = voters == [settings.id];
        let last_heartbeat = Mutex::new(settings.host.clock().now());
        let proposals = PendingProposals::new();
        let incoming_snapshot = tokio::sync::Mutex::default();
        let caught_up = AtomicBool::new(false);
        let disk_full = AtomicBool::new(false);
        let recovery = Recovery::default();
        let halted = watch::Sender::default();
        let member = Member(Arc::new(Inner {
            settings,
            raft,
            log,
            replica,
            results,
            network,
            proposals,
            snapshots,
            incoming_snapshot,
            last_heartbeat,
            caught_up,
            recovery,
            halted,
            disk_full,
        }));
        host.in_scope(|| {
            member.spawn_disk_monitor();
            member.recover(restart, lost, voters);
        });
        if is_only_voter {
            // With a single voter, there is no other candidate to wait for.
            let elected = host.run(member.0.raft.trigger().elect(false)).await;
            elected.map_err(|error| MemberError::Raft(error.to_string()))?;
        }
        Ok(member)
    }

    /// Bootstraps a cluster with these members, none of which may have files yet. Only one of them
    /// may call this.
    ///
    /// # Errors
    /// If the cluster is already initialized, or this member is not part of it.
    pub async fn bootstrap(&self, members: BTreeMap<MemberId, Peer>) -> Result<(), MemberError> {
        let initialized = self.0.settings.host.run(self.0.raft.initialize(members)).await;
        initialized.map_err(|error| MemberError::Raft(error.to_string()))?;
        // Openraft returns before the disk has synced.
        Ok(self.0.log.synced().await.map_err(LogError::Io)?)
    }

    /// Opens a single-member cluster, and creates it if there are no files.
    ///
    /// # Errors
    /// As [`Member::open`].
    pub async fn open_single(settings: Settings) -> Result<Self, MemberError> {
        let id = settings.id;
        let peer = settings.peer.clone();
        let member = Self::open(settings).await?;
        if !member.is_initialized().await {
            member.bootstrap([(id, peer)].into()).await?;
        }
        Ok(member)
    }

    /// Returns whether the member's files belong to a cluster. Also true after the member has shut
    /// down.
    pub async fn is_initialized(&self) -> bool {
        self.0.settings.host.run(self.0.raft.is_initialized()).await.unwrap_or(true)
    }

    /// Returns the ID of the member.
    pub fn id(&self) -> MemberId {
        self.0.settings.id
    }

    /// Stops the member and its watches. All acknowledged data is on disk, and the files are
    /// released.
    pub async fn close(&self) {
        self.view().close();
        // If openraft's core task has panicked, it has ended too.
        let ended = self.0.settings.host.run(self.0.raft.shutdown()).await;
        // Writes that wait for disk space are dropped.
        if ended.is_ok() && !self.has_halted() && !self.0.log.is_full() {
            let timeout = self.0.settings.timing.election * 2;
            let marked = async { Runtime::timeout(timeout, self.write_clean_stop()).await };
            if !matches!(Box::pin(self.0.settings.host.run(marked)).await, Ok(Ok(()))) {
                tracing::debug!("failed to write the clean-shutdown marker");
            }
        }
        self.0.settings.disk.close();
    }

    /// Writes the clean-stop marker for the next start.
    async fn write_clean_stop(&self) -> io::Result<()> {
        self.0.log.synced().await?;
        let Some(marker) = CleanStop::new(&self.0.log, self.0.replica.revision().0) else { return Ok(()) };
        let (sender, written) = oneshot::channel();
        let disk = self.0.settings.disk.clone();
        // The caller may have been cancelled.
        self.0.settings.disk.spawn_blocking(IoQueue::Log, Box::new(move || drop(sender.send(marker.write(&*disk)))));
        written.await.map_err(io::Error::other)?
    }

    /// Shuts this member down, since the cluster has replaced an entry that it had applied. Returns
    /// the reason.
    pub(crate) fn halt(&self, lost: LogId) -> String {
        let reason = format!(
            "the other servers replaced log entries that this server had already applied (entry {} of term {}): \
             acknowledged writes may be lost",
            lost.index, lost.leader_id.term
        );
        if self.0.halted.send_replace(Some(reason.clone())).is_none() {
            tracing::error!(server = %self.0.settings.peer.name, "{reason}; this server is shutting down and leaving its data unchanged");
            self.view().close();
            let raft = self.0.raft.clone();
            drop(Runtime::spawn(async move {
                let _ignored = raft.shutdown().await;
            }));
        }
        reason
    }

    /// Returns whether the member has shut down because others replaced entries that it had
    /// applied.
    pub fn has_halted(&self) -> bool {
        self.0.halted.borrow().is_some()
    }

    /// Resolves with the reason once this member has shut down because others replaced entries that
    /// it had applied.
    pub async fn halted(&self) -> String {
        let mut halted = self.0.halted.subscribe();
        // The sender lives as long as the member.
        let reason = halted.wait_for(Option::is_some).await.map(|reason| reason.clone()).unwrap_or_default();
        reason.unwrap_or_default()
    }

    /// Rotates the key that encrypts Secrets on all members, and recreates snapshots that use an
    /// older key. Older keys stay in the key rings, since backups and members that are down may
    /// need them.
    ///
    /// # Errors
    /// If the change is not committed within the timeout, or encryption is off.
    pub async fn rotate_keys(&self) -> Result<(), StoreError> {
        let unavailable = |reason: String| StoreError::Unavailable(reason);
        let keys = self.0.settings.keys.as_ref().ok_or_else(|| unavailable("encryption is off".into()))?;
        let next = keys.next().map_err(|error| unavailable(error.to_string()))?;
        self.propose(Operation::RotateKey(next)).await?;
        let work = async {
            for id in self.peers().into_keys() {
                if id == self.0.settings.id {
                    self.create_snapshot().await.map_err(|error| unavailable(error.to_string()))?;
                } else {
                    // A member that is down does this later, with its next snapshot.
                    let _ignored =
                        self.connection(id).call(&RaftRequest::CreateSnapshot, self.0.settings.timing.election).await;
                }
            }
            Ok(())
        };
        Box::pin(self.0.settings.host.run(work)).await
    }

    /// Creates a snapshot now, even if none is due.
    pub(crate) async fn create_snapshot(&self) -> Result<(), Fatal<Types>> {
        self.0.snapshots.request();
        self.0.raft.trigger().snapshot().await
    }

    /// Returns a read-only view of this member's state, which follows the log.
    pub fn view(&self) -> &MemoryStore {
        self.0.replica.view()
    }

    /// Returns openraft's metrics.
    pub(crate) fn metrics(&self) -> RaftMetrics<Types> {
        self.with_metrics(Clone::clone)
    }

    /// Calls a function with openraft's current metrics, without cloning them.
    pub(crate) fn with_metrics<T>(&self, read: impl FnOnce(&RaftMetrics<Types>) -> T) -> T {
        read(&self.0.raft.metrics().borrow_watched())
    }

    /// Returns whether the cluster has no other voter or learner.
    pub(crate) fn is_only_member(&self) -> bool {
        let metrics = self.0.raft.metrics();
        metrics.borrow_watched().membership_config.membership().nodes().count() == 1 && self.is_only_voter()
    }

    pub(crate) fn is_only_voter(&self) -> bool {
        // Every read asks, and `voter_ids` would build a set.
        self.with_metrics(|metrics| {
            let sets = metrics.membership_config.membership().get_joint_config();
            let mut voters = sets.iter().flatten().peekable();
            voters.peek().is_some() && voters.all(|id| *id == self.0.settings.id)
        })
    }

    /// Returns the reason why the member cannot work until a restart, if there is one.
    pub(crate) fn stop_reason(&self) -> Option<String> {
        if let Some(reason) = self.0.halted.borrow().clone() {
            return Some(reason);
        }
        let fatal = self.with_metrics(|metrics| metrics.running_state.as_ref().err().cloned())?;
        let reason = match fatal {
            Fatal::Stopped => "this server is no longer participating in the cluster".to_owned(),
            other => other.to_string(),
        };
        Some(format!("{reason}; no more changes until a restart"))
    }

    /// Returns the connection to another member.
    pub(crate) fn connection(&self, to: MemberId) -> PeerConnection {
        let peer = self.with_metrics(|metrics| metrics.membership_config.membership().get_node(&to).cloned());
        self.0.network.connect(to, &peer.unwrap_or_default())
    }

    /// Returns the connection to the leader, or `None` if this member is the leader.
    pub(crate) fn leader(&self) -> Result<Option<PeerConnection>, NoLeader> {
        if let Some(reason) = self.stop_reason() {
            return Err(NoLeader::Stopped(reason));
        }
        match self.with_metrics(|metrics| metrics.current_leader) {
            None => Err(NoLeader::NotElected),
            Some(leader) if leader == self.0.settings.id => Ok(None),
            Some(leader) => Ok(Some(self.connection(leader))),
        }
    }
}
