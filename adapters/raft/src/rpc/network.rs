//! Network to other members. Implementations of [`Peers`] define the transport and its
//! authentication.

use crate::rpc::errors::{RpcError, Unreachable};
use crate::rpc::messages::{AppendOutcome, RaftRequest, RaftResponse};
use crate::runtime::Runtime;
use crate::state_machine::SnapshotFile;
use crate::types::{LogId, MemberId, Peer, Types, Vote};
use openraft::alias::SnapshotOf;
use openraft::async_runtime::AsyncRuntime as _;
use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Unreachable as CannotReach};
use openraft::network::{RPCOption, RaftNetworkFactory, RaftNetworkV2};
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse,
    VoteRequest, VoteResponse,
};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::future::{Future, poll_fn};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::Poll;
use std::time::Duration;
use steersman_domain::Str;

/// Transport to the other members.
///
/// Requests and responses may be lost, delayed, duplicated or reordered: members tolerate all of
/// it. Only members of the cluster may send requests, and only the addressed member may respond.
#[async_trait::async_trait]
pub trait Peers: Send + Sync + 'static {
    /// Sends a request to a member and returns the result of its [`crate::Member::handle_rpc`].
    /// Dropping the future cancels the call.
    async fn call(&self, to: MemberId, peer: &Peer, request: Vec<u8>) -> Result<Vec<u8>, Unreachable>;
}

/// Transport of a cluster without other members.
#[derive(Clone, Copy, Debug, Default)]
pub struct NoPeers;

#[async_trait::async_trait]
impl Peers for NoPeers {
    async fn call(&self, to: MemberId, _: &Peer, _: Vec<u8>) -> Result<Vec<u8>, Unreachable> {
        Err(Unreachable(format!("no connection to member {to}")))
    }
}

/// Members that have voted for this one.
#[derive(Debug, Default)]
pub(crate) struct Votes(Mutex<(u64, BTreeSet<MemberId>)>);

impl Votes {
    fn record(&self, term: u64, from: MemberId) {
        let mut votes = self.0.lock();
        if votes.0 < term {
            *votes = (term, BTreeSet::new());
        }
        if votes.0 == term {
            votes.1.insert(from);
        }
    }

    /// Returns the votes of a term.
    pub(crate) fn in_term(&self, term: u64) -> BTreeSet<MemberId> {
        let votes = self.0.lock();
        if votes.0 == term { votes.1.clone() } else { BTreeSet::new() }
    }
}

/// Last entry that each member has acknowledged to this one, with the term. Openraft drops this
/// when another leader is elected.
type Acknowledged = BTreeMap<MemberId, (u64, LogId)>;

/// Implementation of openraft's `RaftNetworkFactory`.
#[derive(Clone)]
pub(crate) struct NetworkFactory {
    peers: Arc<dyn Peers>,
    pub(crate) votes: Arc<Votes>,
    acknowledged: Arc<Mutex<Acknowledged>>,
    /// Time allowed for a member to write entries, in addition to network time.
    pub(crate) append_timeout: Duration,
    /// Last term in which this member transferred its leadership. The target may be elected
    /// immediately, despite the leader lease.
    transferred_term: Arc<AtomicU64>,
    /// Current addresses of the members that openraft has connections to, since openraft keeps a
    /// connection when a member moves.
    addresses: Arc<Mutex<BTreeMap<MemberId, SharedPeer>>>,
    /// The members that were found at another address than the membership has.
    moved: Arc<Mutex<BTreeMap<MemberId, Moved>>>,
}

/// An address of a member that is not committed yet.
struct Moved {
    recorded: Str,
    actual: Str,
}

/// Current address of a member.
type SharedPeer = Arc<Mutex<Peer>>;

impl NetworkFactory {
    pub(crate) fn new(peers: Arc<dyn Peers>, append_timeout: Duration) -> Self {
        let votes = Arc::default();
        let acknowledged = Arc::default();
        NetworkFactory {
            peers,
            votes,
            acknowledged,
            append_timeout,
            transferred_term: Arc::default(),
            addresses: Arc::default(),
            moved: Arc::default(),
        }
    }

    /// Records an entry that a member has on disk, before openraft counts the acknowledgement.
    fn acknowledge(&self, from: MemberId, term: u64, entry: Option<LogId>) {
        let Some(entry) = entry else { return };
        let mut acknowledged = self.acknowledged.lock();
        let known = acknowledged.entry(from).or_insert((term, entry));
        *known = (*known).max((term, entry));
    }

    /// Returns the last entry that a member has acknowledged to this one, with the term.
    pub(crate) fn acknowledged(&self, from: MemberId) -> Option<(u64, LogId)> {
        self.acknowledged.lock().get(&from).copied()
    }

    pub(crate) fn connect(&self, to: MemberId, peer: &Peer) -> PeerConnection {
        PeerConnection { network: self.clone(), to, address: Arc::new(Mutex::new(peer.clone())) }
    }

    /// Updates a member's address for openraft's connections.
    pub(crate) fn update_peer(&self, id: MemberId, peer: Peer) {
        if let Some(address) = self.addresses.lock().get(&id) {
            *address.lock() = peer;
        }
    }

    /// Sends the requests for a member to another address, until the membership has that one.
    pub(crate) fn redirect(&self, id: MemberId, recorded: &Str, actual: &Str) {
        self.moved.lock().insert(id, Moved { recorded: recorded.clone(), actual: actual.clone() });
    }

    /// Returns a member with the address at which it is.
    fn locate(&self, id: MemberId, mut peer: Peer) -> Peer {
        let mut moved = self.moved.lock();
        match moved.get(&id) {
            Some(known) if known.actual == peer.address => {
                moved.remove(&id);
                // The stream of a leader still has the former address, and has relied on that entry.
                self.update_peer(id, peer.clone());
            }
            Some(known) if known.recorded == peer.address => peer.address = known.actual.clone(),
            _ => {}
        }
        peer
    }

    /// Returns whether this member has transferred its leadership in this term.
    pub(crate) fn has_transferred_leadership(&self, term: u64) -> bool {
        self.transferred_term.load(Ordering::Relaxed) >= term
    }
}

impl RaftNetworkFactory<Types> for NetworkFactory {
    type Network = PeerConnection;

    async fn new_client(&mut self, to: MemberId, peer: &Peer) -> PeerConnection {
        let address = self.addresses.lock().entry(to).or_default().clone();
        *address.lock() = peer.clone();
        PeerConnection { address, ..self.connect(to, peer) }
    }
}

/// Connection to another member. Implements openraft's `RaftNetwork`.
pub(crate) struct PeerConnection {
    network: NetworkFactory,
    to: MemberId,
    address: SharedPeer,
}

impl PeerConnection {
    /// Sends an RPC with a timeout.
    pub(crate) async fn call(&self, request: &RaftRequest, timeout: Duration) -> Result<RaftResponse, RpcError> {
        self.send(request.encode(), timeout).await
    }

    async fn send(&self, request: Vec<u8>, timeout: Duration) -> Result<RaftResponse, RpcError> {
        let recorded = self.address.lock().clone();
        let peer = self.network.locate(self.to, recorded);
        let call = self.network.peers.call(self.to, &peer, request);
        let Ok(response) = Runtime::timeout(timeout, call).await else {
            return Err(RpcError::TimedOut { member: self.to, timeout });
        };
        RaftResponse::decode(&response?).map_err(|error| RpcError::InvalidResponse { member: self.to, error })
    }

    async fn rpc(&self, request: Vec<u8>, timeout: Duration) -> Result<RaftResponse, CannotReach<Types>> {
        match self.send(request, timeout).await {
            Ok(
                RaftResponse::Impossible(reason)
                | RaftResponse::DiskFull(reason)
                | RaftResponse::Refused(reason)
                | RaftResponse::OutcomeUnknown(reason),
            ) => Err(CannotReach::from_string(reason)),
            Ok(reply) => Ok(reply),
            Err(error) => Err(CannotReach::from_string(error.to_string())),
        }
    }

    fn unexpected_response(&self) -> CannotReach<Types> {
        CannotReach::from_string(format!("unexpected response from member {}", self.to))
    }
}

impl RaftNetworkV2<Types> for PeerConnection {
    type SnapshotData = SnapshotFile;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types>,
        option: RPCOption,
    ) -> Result<AppendResult<Types>, RPCError<Types>> {
        // A late heartbeat is worthless. Entries are still useful, and get time for their size at
        // 10 MB a second or more.
        let is_heartbeat = request.entries.is_empty();
        let term = request.vote.leader_id.term;
        let previous = request.prev_log_id;
        let last = request.last_log_id();
        let message = RaftRequest::Append(request).encode();
        let timeout = self.network.append_timeout + Duration::from_micros(message.len() as u64 / 10);
        let response = self.rpc(message, if is_heartbeat { option.soft_ttl() } else { timeout }).await?;
        let upto = match (response, previous) {
            (RaftResponse::Append(AppendOutcome::Success), _) => last,
            (RaftResponse::Append(AppendOutcome::PartialSuccess(upto)), _) => upto,
            (RaftResponse::Append(AppendOutcome::Conflict), Some(log_id)) => {
                return Ok(Err(AppendError::Conflict { log_id, hint: None }));
            }
            (RaftResponse::Append(AppendOutcome::HigherVote(vote)), _) => {
                return Ok(Err(AppendError::HigherVote(vote)));
            }
            _ => return Err(self.unexpected_response().into()),
        };
        self.network.acknowledge(self.to, term, upto);
        Ok(Ok(upto))
    }

    async fn vote(
        &mut self,
        request: VoteRequest<Types>,
        option: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        let term = request.vote.leader_id.term;
        let request = match request.leadership_transfer_from {
            Some(_) => RaftRequest::VoteAfterTransfer(request),
            None => RaftRequest::Vote(request),
        };
        match self.rpc(request.encode(), option.soft_ttl()).await? {
            RaftResponse::Vote(response) => {
                if response.vote_granted {
                    self.network.votes.record(term, self.to);
                }
                Ok(response)
            }
            _ => Err(self.unexpected_response().into()),
        }
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<Types>,
        option: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        match self.rpc(RaftRequest::PreVote(request).encode(), option.soft_ttl()).await? {
            RaftResponse::Vote(response) => Ok(response),
            _ => Err(self.unexpected_response().into()),
        }
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: SnapshotOf<Types, SnapshotFile>,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        let mut cancel = pin!(cancel);
        let mut offset = 0;
        loop {
            let closed = poll_fn(|context| match cancel.as_mut().poll(context) {
                Poll::Ready(closed) => Poll::Ready(Some(closed)),
                Poll::Pending => Poll::Ready(None),
            });
            if let Some(closed) = closed.await {
                return Err(closed.into());
            }
            let frame = snapshot.snapshot.frame(offset).map_err(CannotReach::from_string)?;
            let length = frame.len() as u64;
            let frame = Some(frame).filter(|frame| !frame.is_empty());
            let request = RaftRequest::InstallSnapshot { vote, meta: snapshot.meta.clone(), offset, frame };
            match self.rpc(request.encode(), option.soft_ttl()).await? {
                RaftResponse::SnapshotInstalled(peer_vote) => {
                    if peer_vote == vote {
                        self.network.acknowledge(self.to, vote.leader_id.term, snapshot.meta.last_log_id);
                    }
                    return Ok(SnapshotResponse::new(peer_vote));
                }
                RaftResponse::Done => offset += length,
                // The member has all frames and is installing the snapshot.
                RaftResponse::Busy => {}
                _ => return Err(self.unexpected_response().into()),
            }
        }
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<Types>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<Types>, RPCError<Types>> {
        // Recorded before the request is sent.
        self.network.transferred_term.fetch_max(request.from_leader().leader_id.term, Ordering::Relaxed);
        match self.rpc(RaftRequest::TransferLeader(request).encode(), option.soft_ttl()).await? {
            RaftResponse::Done => Ok(Ok(())),
            _ => Err(self.unexpected_response().into()),
        }
    }
}
