//! Proposals and linearizable reads, sent to the leader, which may be this member. Requests that
//! arrive while others are in flight are batched.

use crate::command::{Command, Operation};
use crate::member::Member;
use crate::member::batcher::Batcher;
use crate::rpc::errors::RpcError;
use crate::rpc::messages::{RaftRequest, RaftResponse};
use crate::runtime::Runtime;
use crate::state_machine::ApplyResult;
use crate::types::Types;
use futures_util::TryStreamExt as _;
use openraft::LinearizerOption;
use openraft::async_runtime::{AsyncRuntime as _, Select2};
use openraft::errors::{ClientWriteError, Fatal, LinearizableReadError, RaftError};
use openraft::raft::WriteOption;
use std::sync::atomic::Ordering;
use std::time::Duration;
use steersman_domain::ports::StoreError;

/// Delay between retries while there is no leader.
const RETRY_INTERVAL: Duration = Duration::from_millis(20);

/// Maximum batches in flight to the leader, for reads and for large commands: one is processed
/// while others are on the network.
const MAX_BATCHES_IN_FLIGHT: usize = 4;

/// Commands above this size are sent alone, since batching saves them nothing.
const MIN_UNBATCHED_BYTES: usize = 16 << 10;

/// Queues of pending requests to the leader.
pub(crate) struct PendingProposals {
    /// One batch at a time: larger batches cost less per command.
    commands: Batcher<Command, RaftResponse>,
    large: Batcher<Command, RaftResponse>,
    reads: Batcher<(), RaftResponse>,
}

impl PendingProposals {
    pub(crate) fn new() -> Self {
        PendingProposals {
            commands: Batcher::new(1),
            large: Batcher::new(MAX_BATCHES_IN_FLIGHT),
            reads: Batcher::new(MAX_BATCHES_IN_FLIGHT),
        }
    }
}

/// The outcome of a proposal at the leader.
enum ProposalOutcome {
    /// The leader has applied the command. The result comes from this member's own state machine,
    /// once it has applied the command, too.
    Accepted,
    /// Retrying is pointless. [`StoreError::Unavailable`] means that the command was never proposed.
    Failed(StoreError),
}

/// Returns the response of a member. A failed RPC has an unknown outcome.
fn response_or_unknown(result: Result<RaftResponse, RpcError>) -> RaftResponse {
    result.unwrap_or_else(|error| RaftResponse::OutcomeUnknown(error.to_string()))
}

impl Member {
    /// Proposes an operation and returns its result from this member's state machine. It is retried
    /// as needed and applied once.
    ///
    /// # Errors
    /// The reason why it was not applied, or [`StoreError::Late`] if the outcome is unknown.
    pub(crate) async fn propose(&self, operation: Operation) -> Result<ApplyResult, StoreError> {
        let timeout = self.0.settings.timing.request_timeout;
        let work = async {
            // Before that, a proposal could reuse the ID of one from an earlier start.
            let recovered = Runtime::timeout(timeout, self.0.recovery.wait_complete()).await;
            if recovered.is_err() {
                let reason = "this server has restarted and could not learn from the others what is committed: nothing \
                    was written";
                return Err(StoreError::Unavailable(self.stop_reason().unwrap_or_else(|| reason.into())));
            }
            let mut pending = self.0.results.register();
            let command = Command::new(Some(pending.id), operation);
            let applied = async {
                // This member may apply the command before the leader's response arrives.
                let result = match Runtime::select2(&mut pending.receiver, self.send_to_leader(&command)).await {
                    Select2::First(result) => result,
                    Select2::Second(ProposalOutcome::Accepted) => (&mut pending.receiver).await,
                    Select2::Second(ProposalOutcome::Failed(error)) => return Err(error),
                };
                result.map_err(|_| {
                    StoreError::Late(
                        "the write succeeded, but this server was too far behind to know its result".into(),
                    )
                })
            };
            Runtime::timeout(timeout, applied)
                .await
                .unwrap_or_else(|_| Err(StoreError::Late("no quorum: the outcome of this write is unknown".into())))
        };
        Box::pin(self.0.settings.host.run(work)).await
    }

    /// Sends a command to the leader, and retries until the leader has applied it or retrying is
    /// pointless.
    async fn send_to_leader(&self, command: &Command) -> ProposalOutcome {
        let clock = self.0.settings.host.clock();
        let election = self.0.settings.timing.election;
        let mut full_since = None;
        let mut maybe_applied = false;
        let bytes = command.text().len();
        let fail = |reason: String, maybe_applied| {
            ProposalOutcome::Failed(match maybe_applied {
                true => StoreError::Late(format!("{reason}; the outcome of this write is unknown")),
                false => StoreError::Unavailable(reason),
            })
        };
        let PendingProposals { commands, large, .. } = &self.0.proposals;
        let batcher = if bytes < MIN_UNBATCHED_BYTES { commands } else { large };
        loop {
            let reply = match self.leader() {
                Err(error) => RaftResponse::Refused(error.to_string()),
                Ok(_) => {
                    let sent = batcher.submit(command.clone(), bytes, |commands| async {
                        match self.leader() {
                            Ok(Some(leader)) => {
                                response_or_unknown(leader.call(&RaftRequest::Propose(commands), election * 4).await)
                            }
                            Ok(None) => {
                                // A partitioned leader does not know yet that it has lost its
                                // quorum.
                                let proposed = Runtime::timeout(election * 4, self.propose_as_leader(commands)).await;
                                proposed.unwrap_or_else(|_| RaftResponse::OutcomeUnknown("no quorum".into()))
                            }
                            Err(error) => RaftResponse::Refused(error.to_string()),
                        }
                    });
                    sent.await.unwrap_or_else(|| RaftResponse::OutcomeUnknown("the batch was cancelled".into()))
                }
            };
            maybe_applied |= matches!(reply, RaftResponse::Done | RaftResponse::OutcomeUnknown(_));
            if let Some(reason) = self.stop_reason() {
                return fail(reason, maybe_applied);
            }
            match reply {
                RaftResponse::Done => return ProposalOutcome::Accepted,
                RaftResponse::Impossible(reason) => return fail(reason, maybe_applied),
                RaftResponse::DiskFull(reason) => {
                    // A member with more disk space may take over the leadership.
                    let since = *full_since.get_or_insert_with(|| clock.monotonic());
                    if self.is_only_voter() || clock.monotonic().saturating_sub(since) > election * 4 {
                        return fail(reason, maybe_applied);
                    }
                }
                _ => full_since = None,
            }
            Runtime::sleep(RETRY_INTERVAL).await;
        }
    }

    /// Proposes commands as the leader. Returns once all are applied or one has failed.
    pub(crate) async fn propose_as_leader(&self, commands: Vec<Command>) -> RaftResponse {
        let is_admitted = || !self.0.log.is_full() && commands.iter().any(Command::may_use_reserve);
        if self.0.disk_full.load(Ordering::Relaxed) && !is_admitted() {
            let name = &self.0.settings.peer.name;
            return RaftResponse::DiskFull(format!(
                "the disk of {name} has no space left: writes are rejected until space is freed"
            ));
        }
        // Every member must be able to decode the log. An unknown command in it would stop them
        // all.
        let decoded = commands.iter().try_for_each(Command::ensure_decoded);
        let commands = match decoded.and_then(|()| Command::join(commands)) {
            Ok(commands) => commands,
            Err(reason) => return RaftResponse::Refused(reason),
        };
        let work = async {
            let mut results = self.0.raft.client_write_many(commands, WriteOption::default()).await?;
            while let Some(result) = results.try_next().await? {
                match result {
                    Ok(_) => {}
                    Err(ClientWriteError::LogEntryDiscarded(leader)) => {
                        return Ok(RaftResponse::OutcomeUnknown(leader.to_string()));
                    }
                    Err(error) => return Ok(RaftResponse::Refused(error.to_string())),
                }
            }
            Ok(RaftResponse::Done)
        };
        work.await.unwrap_or_else(|error: Fatal<Types>| RaftResponse::OutcomeUnknown(error.to_string()))
    }

    /// Returns, as the leader, the read index: the number of entries that a linearizable read must
    /// wait for.
    pub(crate) async fn read_index(&self) -> RaftResponse {
        let lease = self.0.settings.timing.lease();
        match self.0.raft.get_read_linearizer(LinearizerOption::new(Some(lease), true)).await {
            Ok(linearizer) => RaftResponse::ReadIndex(linearizer.read_log_id().index() + 1),
            Err(RaftError::APIError(LinearizableReadError::QuorumNotEnough(_))) => {
                RaftResponse::Refused("the leader lost its quorum".into())
            }
            Err(error) => RaftResponse::Refused(error.to_string()),
        }
    }

    /// Waits until this member has applied all writes that were acknowledged before the call, as a
    /// linearizable read requires.
    pub(crate) async fn catch_up(&self) -> Result<(), StoreError> {
        let host = &self.0.settings.host;
        let work = async {
            let deadline = host.clock().monotonic() + self.0.settings.timing.request_timeout;
            let remaining = || deadline.saturating_sub(host.clock().monotonic());
            loop {
                let response = self.0.proposals.reads.submit((), 0, |_| async {
                    match self.leader() {
                        Ok(None) => self.read_index().await,
                        Ok(Some(leader)) => {
                            response_or_unknown(leader.call(&RaftRequest::ReadIndex, remaining()).await)
                        }
                        Err(error) => RaftResponse::Refused(error.to_string()),
                    }
                });
                let reason = match response.await {
                    Some(RaftResponse::ReadIndex(count)) if self.0.results.applied_count() >= count => return Ok(()),
                    Some(RaftResponse::ReadIndex(count)) => {
                        let reached = Runtime::timeout(remaining(), self.0.results.wait_applied(count)).await;
                        return reached
                            .map_err(|_| StoreError::Late("this server is too far behind the others".into()));
                    }
                    Some(RaftResponse::Refused(reason) | RaftResponse::OutcomeUnknown(reason)) => reason,
                    Some(_) => "unexpected response from the leader".into(),
                    None => "the batch was cancelled".into(),
                };
                if let Some(reason) = self.stop_reason() {
                    return Err(StoreError::Unavailable(reason));
                }
                if remaining().is_zero() {
                    return Err(StoreError::Late(format!("no quorum ({reason})")));
                }
                Runtime::sleep(RETRY_INTERVAL).await;
            }
        };
        Box::pin(host.run(work)).await
    }
}
