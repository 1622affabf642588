//! Plain openraft on the same log: members that apply nothing and communicate by calls. The
//! baseline for the overhead of real members.

use crate::command::Command;
use crate::disk::Disk;
use crate::host::Host;
use crate::log::Log;
use crate::member::Timing;
use crate::types::{LogId, MemberId, Peer, SnapshotMeta, StoredMembership, Types, Vote};
use futures_util::{Stream, TryStreamExt as _};
use openraft::alias::SnapshotOf;
use openraft::async_runtime::watch::WatchReceiver as _;
use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{RPCOption, RaftNetworkFactory, RaftNetworkV2};
use openraft::raft::{AppendEntriesRequest, AppendResult, SnapshotResponse, VoteRequest, VoteResponse};
use openraft::storage::{EntryResponder, RaftSnapshotBuilder, RaftStateMachine};
use openraft::{Config, EntryPayload, Raft, SnapshotPolicy};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::future::Future;
use std::io;
use std::sync::Arc;
use std::time::Duration;

/// State machine that only counts entries.
#[derive(Debug, Default)]
struct NoopStateMachine(Option<LogId>, StoredMembership);

impl RaftStateMachine<Types> for NoopStateMachine {
    type SnapshotData = ();
    type SnapshotBuilder = NoSnapshots;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        Ok((self.0, self.1.clone()))
    }

    async fn apply<Strm>(&mut self, mut entries: Strm) -> io::Result<()>
    where
        Strm: Stream<Item = io::Result<EntryResponder<Types>>> + Unpin + Send,
    {
        while let Some((entry, responder)) = entries.try_next().await? {
            self.0 = Some(entry.log_id);
            if let EntryPayload::Membership(members) = entry.payload {
                self.1 = StoredMembership::new(self.0, members);
            }
            if let Some(responder) = responder {
                responder.send(());
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> NoSnapshots {
        NoSnapshots
    }

    async fn install_snapshot(&mut self, _: &SnapshotMeta, (): ()) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<SnapshotOf<Types, ()>>> {
        Ok(None)
    }
}

/// Snapshots are never created.
#[derive(Debug)]
struct NoSnapshots;

impl RaftSnapshotBuilder<Types> for NoSnapshots {
    type SnapshotData = ();

    async fn build_snapshot(&mut self) -> io::Result<SnapshotOf<Types, ()>> {
        Err(io::ErrorKind::Unsupported.into())
    }
}

type BareRaft = Raft<Types, NoopStateMachine>;

#[derive(Clone, Default)]
struct DirectNetwork(Arc<Mutex<BTreeMap<MemberId, (Host, BareRaft)>>>);

struct DirectConnection(DirectNetwork, MemberId);

impl RaftNetworkFactory<Types> for DirectNetwork {
    type Network = DirectConnection;

    async fn new_client(&mut self, to: MemberId, _: &Peer) -> DirectConnection {
        DirectConnection(self.clone(), to)
    }
}

impl DirectConnection {
    fn target(&self) -> Result<(Host, BareRaft), Unreachable<Types>> {
        self.0.0.lock().get(&self.1).cloned().ok_or_else(|| Unreachable::from_string("the member has not started"))
    }
}

impl RaftNetworkV2<Types> for DirectConnection {
    type SnapshotData = ();

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types>,
        _: RPCOption,
    ) -> Result<AppendResult<Types>, RPCError<Types>> {
        let (host, raft) = self.target()?;
        let response = host.run(raft.append_entries(request)).await;
        response.map_err(|error| Unreachable::from_string(error).into())
    }

    async fn vote(
        &mut self,
        request: VoteRequest<Types>,
        _: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        let (host, raft) = self.target()?;
        let response = host.run(raft.vote(request)).await;
        response.map_err(|error| Unreachable::from_string(error).into())
    }

    async fn full_snapshot(
        &mut self,
        _: Vote,
        _: SnapshotOf<Types, ()>,
        _: impl Future<Output = ReplicationClosed> + Send + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        Err(Unreachable::from_string("snapshots are not supported").into())
    }
}

/// A member that consists only of openraft and a log.
pub struct Bare {
    network: DirectNetwork,
    host: Host,
    raft: BareRaft,
}

impl std::fmt::Debug for Bare {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Bare").finish_non_exhaustive()
    }
}

impl Bare {
    /// Creates a cluster on these disks and returns its leader.
    ///
    /// # Panics
    /// If it cannot start.
    pub async fn bootstrap(members: Vec<(Host, Arc<dyn Disk>)>) -> Bare {
        let network = DirectNetwork::default();
        let mut peers = BTreeMap::new();
        let config = Config { snapshot_policy: SnapshotPolicy::Never, ..Timing::default().config().expect("valid") };
        let config = Arc::new(config);
        for ((host, disk), id) in members.into_iter().zip(1..) {
            let log = Log::open(disk, None, Timing::default().log_cache_bytes).expect("new");
            let starting = host.run(Raft::new(id, config.clone(), network.clone(), log, NoopStateMachine::default()));
            let raft = Box::pin(starting).await.expect("new");
            peers.insert(id, Peer::default());
            network.0.lock().insert(id, (host, raft));
        }
        let (host, raft) = network.0.lock()[&1].clone();
        host.run(raft.initialize(peers)).await.expect("new");
        let mut metrics = raft.metrics();
        loop {
            let leader = metrics.borrow_watched().current_leader;
            if let Some((host, raft)) = leader.and_then(|leader| network.0.lock().get(&leader).cloned()) {
                // A new leader rejects writes until a quorum has acknowledged it.
                while host.run(raft.client_write(Command::from_peer(b"{}", false))).await.is_err() {
                    tokio::time::sleep(Duration::from_millis(10)).await;
                }
                return Bare { network, host, raft };
            }
            metrics.changed().await.expect("it runs");
        }
    }

    /// Writes an entry and waits until it is applied.
    ///
    /// # Panics
    /// If the write fails.
    pub async fn write(&self, text: &[u8]) {
        let written = self.host.run(self.raft.client_write(Command::from_peer(text, false)));
        written.await.expect("it leads");
    }

    /// Stops the cluster.
    pub async fn close(self) {
        let network = std::mem::take(&mut *self.network.0.lock());
        for (host, raft) in network.into_values() {
            let _ignored = host.run(raft.shutdown()).await;
        }
    }
}
