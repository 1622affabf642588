//! Handler for the RPCs of other members.

use crate::member::Member;
use crate::rpc::errors::ReceiveError;
use crate::rpc::messages::{AppendOutcome, RaftRequest, RaftResponse};
use crate::runtime::Runtime;
use crate::state_machine::SnapshotFile;
use crate::types::{Entry, LogId, MemberId, SnapshotMeta, Types, Vote};
use openraft::Snapshot;
use openraft::alias::SnapshotOf;
use openraft::async_runtime::AsyncRuntime as _;
use openraft::raft::{AppendEntriesRequest, AppendError, VoteRequest};
use tokio::sync::watch;

/// A snapshot that is being received.
pub(crate) struct SnapshotReceiver {
    meta: SnapshotMeta,
    /// Number of bytes received.
    offset: u64,
    file: SnapshotFile,
    /// Result of the installation, once all frames have arrived and the snapshot is being read.
    installed: Option<watch::Receiver<Option<RaftResponse>>>,
}

impl Member {
    /// Handles an RPC from another member and returns the encoded response.
    pub async fn handle_rpc(&self, request: &[u8]) -> Vec<u8> {
        let reply = match RaftRequest::decode(request) {
            Ok(request) => Box::pin(self.0.settings.host.run(self.dispatch(request))).await,
            Err(error) => {
                RaftResponse::Refused(format!("member {} cannot decode the request: {error}", self.0.settings.id))
            }
        };
        reply.encode()
    }

    async fn dispatch(&self, request: RaftRequest) -> RaftResponse {
        let raft = &self.0.raft;
        let unknown = |error: &dyn std::fmt::Display| RaftResponse::OutcomeUnknown(error.to_string());
        match request {
            RaftRequest::Append(request) => self.append(request).await,
            RaftRequest::Vote(request) => self.vote(request).await,
            RaftRequest::VoteAfterTransfer(mut request) => {
                // A term has one leader, so the term of the candidate tells which one has made way for it.
                let own = self.metrics().vote;
                if own.leader_id.term.saturating_add(1) == request.vote.leader_id.term {
                    request.leadership_transfer_from = Some(own);
                }
                self.vote(request).await
            }
            RaftRequest::PreVote(request) => match self.refuse_vote(&request) {
                Some(refusal) => refusal,
                None => raft.pre_vote(request).await.map_or_else(|error| unknown(&error), RaftResponse::Vote),
            },
            RaftRequest::TransferLeader(_) if self.recovery_blocker().is_some() => {
                RaftResponse::Refused(self.recovery_blocker().unwrap_or_default())
            }
            RaftRequest::TransferLeader(request) => match raft.handle_transfer_leader(request).await {
                Ok(Ok(())) => RaftResponse::Done,
                Ok(Err(error)) => RaftResponse::Refused(error.to_string()),
                Err(error) => unknown(&error),
            },
            RaftRequest::CheckCanLead => self.leadership_blocker().map_or(RaftResponse::Done, RaftResponse::Refused),
            RaftRequest::InstallSnapshot { vote, meta, offset, frame } => {
                match self.receive_snapshot(vote, meta, offset, frame).await {
                    Ok(reply) => reply,
                    Err(error) => unknown(&error),
                }
            }
            RaftRequest::Change(change) => self.apply_change(change).await,
            RaftRequest::Status => RaftResponse::Status(self.local_status()),
            RaftRequest::CreateSnapshot => match self.create_snapshot().await {
                Ok(()) => RaftResponse::Done,
                Err(error) => RaftResponse::Refused(error.to_string()),
            },
            RaftRequest::Propose(commands) => self.propose_as_leader(commands).await,
            RaftRequest::ReadIndex => self.read_index().await,
            RaftRequest::Recover(restart) => RaftResponse::Recovered(self.recovery_info(&restart)),
        }
    }

    async fn vote(&self, request: VoteRequest<Types>) -> RaftResponse {
        if let Some(refusal) = self.refuse_vote(&request) {
            return refusal;
        }
        let response = self.0.raft.vote(request).await;
        response.map_or_else(|error| RaftResponse::OutcomeUnknown(error.to_string()), RaftResponse::Vote)
    }

    async fn append(&self, request: AppendEntriesRequest<Types>) -> RaftResponse {
        if !request.entries.is_empty() && self.0.log.is_backlog_full() {
            return RaftResponse::DiskFull(format!("the disk of member {} is full", self.0.settings.id));
        }
        let leader = request.vote.leader_id.voted_for;
        let term = request.vote.leader_id.term;
        if let Err(refusal) = self.wait_to_follow(leader).await {
            return refusal;
        }
        if let Some(lost) = self.conflicting_entry(term, request.prev_log_id, &request.entries) {
            return RaftResponse::Refused(self.halt(lost));
        }
        let last = request.last_log_id();
        let outcome = match self.0.raft.append_entries(request).await {
            Ok(Ok(upto)) if upto == last => AppendOutcome::Success,
            Ok(Ok(upto)) => AppendOutcome::PartialSuccess(upto),
            Ok(Err(AppendError::Conflict { .. })) => AppendOutcome::Conflict,
            Ok(Err(AppendError::HigherVote(vote))) => return RaftResponse::Append(AppendOutcome::HigherVote(vote)),
            Err(error) => return RaftResponse::OutcomeUnknown(error.to_string()),
        };
        *self.0.last_heartbeat.lock() = self.0.settings.host.clock().now();
        RaftResponse::Append(outcome)
    }

    /// Waits up to one heartbeat interval until this member, if it has just restarted, can
    /// acknowledge entries of a leader.
    async fn wait_to_follow(&self, leader: MemberId) -> Result<(), RaftResponse> {
        let ready = Runtime::timeout(self.0.settings.timing.heartbeat, self.0.recovery.wait_can_follow(leader)).await;
        ready.map_err(|_| {
            RaftResponse::Refused(
                "the member has just restarted and is still recovering the entries it had acknowledged".into(),
            )
        })
    }

    /// Returns an applied entry that conflicts with the log of the newest leader. Openraft does not
    /// check applied entries.
    fn conflicting_entry(&self, term: u64, prev: Option<LogId>, entries: &[Entry]) -> Option<LogId> {
        let applied = self.0.results.applied_count();
        let overlap = entries.partition_point(|entry| entry.log_id.index < applied);
        // Log matching: logs that share an entry are identical up to it.
        let last = overlap.checked_sub(1).map(|last| entries[last].log_id);
        let last = last.or(prev.filter(|prev| prev.index < applied))?;
        // A purged entry is older than the last committed one. After a snapshot from another
        // member, the snapshot is the first to contain it.
        let committed = || {
            let snapshot = self.0.snapshots.current().and_then(|(meta, _)| meta.last_log_id);
            snapshot.max(self.0.log.last_committed()).filter(|local| last > *local)
        };
        let local = self.0.log.log_id_at(last.index).or_else(committed)?;
        let is_newest = self.0.log.ballot().is_none_or(|ballot| ballot.vote.leader_id.term <= term);
        (local != last && is_newest).then_some(local)
    }

    /// Stores a frame of a snapshot. After the last frame the snapshot is installed.
    async fn receive_snapshot(
        &self,
        vote: Vote,
        meta: SnapshotMeta,
        offset: u64,
        frame: Option<Vec<u8>>,
    ) -> Result<RaftResponse, ReceiveError> {
        if let Err(refusal) = self.wait_to_follow(vote.leader_id.voted_for).await {
            return Ok(refusal);
        }
        if let Some(lost) = self.conflicting_entry(vote.leader_id.term, meta.last_log_id, &[]) {
            return Err(ReceiveError::Halted(self.halt(lost)));
        }
        let mut incoming = self.0.incoming_snapshot.lock().await;
        if offset == 0 && frame.is_some() {
            let file = self.0.snapshots.temp_file();
            *incoming = Some(SnapshotReceiver { meta: meta.clone(), offset: 0, file, installed: None });
        }
        let current = incoming
            .as_mut()
            .filter(|current| current.meta == meta && current.offset >= offset)
            .ok_or(ReceiveError::OutOfOrder)?;
        if let Some(frame) = frame {
            // A retransmitted frame is already stored.
            if current.offset == offset {
                let length = frame.len() as u64;
                self.0.snapshots.receive(&current.file, frame).await?;
                current.offset += length;
            }
            return Ok(RaftResponse::Done);
        }
        if current.offset != offset {
            return Err(ReceiveError::OutOfOrder);
        }
        let installed = current.installed.get_or_insert_with(|| {
            let snapshot = Snapshot { meta, snapshot: current.file.clone() };
            self.install(vote, snapshot)
        });
        let mut installed = installed.clone();
        drop(incoming);
        // Reading a snapshot can exceed the RPC timeout. The sender then polls again.
        let done = installed.wait_for(Option::is_some);
        match Runtime::timeout(self.0.settings.timing.election, done).await {
            Err(_) => Ok(RaftResponse::Busy),
            Ok(Ok(reply)) => Ok(reply.clone().unwrap_or(RaftResponse::Busy)),
            Ok(Err(_)) => Err(ReceiveError::OutOfOrder),
        }
    }

    /// Installs a snapshot in a task, and returns a receiver for the result.
    fn install(&self, vote: Vote, snapshot: SnapshotOf<Types, SnapshotFile>) -> watch::Receiver<Option<RaftResponse>> {
        let (sender, receiver) = watch::channel(None);
        let raft = self.0.raft.clone();
        let install = async move {
            let reply = match raft.install_full_snapshot(vote, snapshot).await {
                Ok(response) => RaftResponse::SnapshotInstalled(response.vote),
                Err(error) => RaftResponse::OutcomeUnknown(error.to_string()),
            };
            sender.send_replace(Some(reply));
        };
        // Installation continues if the caller is cancelled.
        drop(Runtime::spawn(install));
        receiver
    }
}
