//! Recovery of a restarted member before it votes.
//!
//! Its disk may be older than the state that others rely on, because a backup was restored or the
//! disk lost recent writes. Such a member could help to elect a leader without entries that were
//! committed with its own acknowledgement. Those entries would be lost.
//!
//! So the member first queries the others. They know the committed entries, and the leader knows
//! what this member had acknowledged. The newest of these entries becomes the member's vote floor.
//! Until its own log reaches the floor, the member is no candidate, and it votes only for
//! candidates that have the entry.
//!
//! A member that was only offline gets a floor too, at no cost: committed entries are on a
//! majority, so one of those members can be elected.

use crate::log::{Record, VoteFloor};
use crate::member::Member;
use crate::rpc::messages::{RaftRequest, RaftResponse};
use crate::rpc::payloads::{RecoveryInfo, Restart};
use crate::runtime::Runtime;
use crate::types::{LogId, MemberId, Types, Vote, log_id};
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use openraft::async_runtime::AsyncRuntime as _;
use openraft::impls::leader_id_std::LeaderId;
use openraft::raft::{VoteRequest, VoteResponse};
use std::collections::BTreeSet;
use std::io;
use std::time::Duration;
use tokio::sync::watch;

/// Delay before a member that did not respond is queried again.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// Combined responses of the other members.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct PeerReports {
    floor: VoteFloor,
    /// Member that reported the highest term.
    term_source: MemberId,
    /// An entry that this member had acknowledged and has lost.
    lost: Option<LogId>,
    /// Highest start count that others know.
    started: u64,
}

fn to_log_id(term: u64, index: u64) -> LogId {
    log_id(term, index)
}

impl PeerReports {
    fn merge(&mut self, restart: &Restart, from: MemberId, info: &RecoveryInfo) {
        let last = restart.last.map(|(term, index)| to_log_id(term, index));
        // On a healthy disk, terms only increase, and so do entries within a term.
        let lost =
            info.acknowledged.filter(|(term, entry)| (restart.term, last) < (*term, Some(to_log_id(entry.0, entry.1))));
        self.lost = self.lost.max(lost.map(|(_, (term, index))| to_log_id(term, index)));
        self.floor.entry =
            self.floor.entry.max(self.lost).max(info.committed.map(|(term, index)| to_log_id(term, index)));
        if info.term > self.floor.term {
            (self.floor.term, self.term_source) = (info.term, from);
        }
        self.started = self.started.max(info.started);
    }

    /// Returns the start count to use. Commands are deduplicated by start count, so one that was
    /// already used must not be reused.
    fn start_count(&self, restart: &Restart) -> u64 {
        let is_used = self.started >= restart.started || self.lost.is_some();
        if is_used { self.started.max(restart.started) + 1 } else { restart.started }
    }
}

#[derive(Debug, Default)]
struct State {
    /// Members that have responded.
    responded: BTreeSet<MemberId>,
    floor: VoteFloor,
    /// True if recovery is complete.
    complete: bool,
}

/// Progress of the recovery.
#[derive(Debug, Default)]
pub(crate) struct Recovery(watch::Sender<State>);

impl Recovery {
    async fn wait_for(&self, condition: impl FnMut(&State) -> bool) {
        let mut states = self.0.subscribe();
        // The sender lives as long as `self`.
        drop(states.wait_for(condition).await);
    }

    /// Waits until recovery is complete.
    pub(crate) async fn wait_complete(&self) {
        self.wait_for(|state| state.complete).await;
    }

    /// Waits until entries from a leader can be acknowledged. Before that, the leader must report
    /// what this member had acknowledged before the restart.
    pub(crate) async fn wait_can_follow(&self, leader: MemberId) {
        self.wait_for(|state| state.complete || state.responded.contains(&leader)).await;
    }

    /// Returns the entry that a log needs for an election, if it lacks it.
    fn missing_entry(&self, log: Option<LogId>) -> Option<LogId> {
        self.0.borrow().floor.entry.filter(|entry| log < Some(*entry))
    }
}

impl Member {
    /// Starts the recovery. It ends immediately for a single voter and for a member without a
    /// cluster, since there are no others to query.
    pub(crate) fn recover(&self, restart: Restart, lost: Option<LogId>, voters: Vec<MemberId>) {
        let others: Vec<_> = voters.into_iter().filter(|id| *id != restart.member).collect();
        if others.is_empty() {
            self.0.recovery.0.send_modify(|state| state.complete = true);
            self.0.raft.runtime_config().elect(true);
            return;
        }
        let member = self.clone();
        drop(Runtime::spawn(async move {
            let floor = VoteFloor { entry: member.0.log.floor().entry.max(lost), ..VoteFloor::default() };
            let findings =
                member.query_peers(restart, others, PeerReports { floor, lost, ..PeerReports::default() }).await;
            // If this fails, the member never votes again.
            if let Ok(()) = member.apply_findings(restart, findings).await {
                member.0.recovery.0.send_modify(|state| state.complete = true);
                member.enable_elections_at_floor().await;
            }
        }));
    }

    /// Queries all other members. After the first response, the others have a limited time. A
    /// leader that knows all committed entries is sufficient.
    async fn query_peers(&self, restart: Restart, others: Vec<MemberId>, mut findings: PeerReports) -> PeerReports {
        let clock = self.0.settings.host.clock();
        let mut responses = others.into_iter().map(|id| self.query_peer(restart, id)).collect::<FuturesUnordered<_>>();
        let mut next = responses.next().await;
        let mut deadline = None;
        while let Some((from, info)) = next {
            findings.merge(&restart, from, &info);
            // Persisted immediately: the member that knew this may be down at the next restart.
            if self.persist_findings(&restart, &findings).await.is_err() {
                break;
            }
            self.0.recovery.0.send_modify(|state| state.responded.extend([from]));
            if info.is_leader || self.stop_reason().is_some() {
                break;
            }
            let deadline = *deadline.get_or_insert_with(|| clock.monotonic() + self.0.settings.timing.election * 4);
            let remaining = deadline.saturating_sub(clock.monotonic());
            next = Runtime::timeout(remaining, responses.next()).await.ok().flatten();
        }
        findings
    }

    /// Queries another member until it responds or this one stops. Members of earlier versions
    /// respond that they do not know the request.
    async fn query_peer(&self, restart: Restart, id: MemberId) -> (MemberId, RecoveryInfo) {
        while self.stop_reason().is_none() {
            match self.connection(id).call(&RaftRequest::Recover(restart), self.0.settings.timing.election).await {
                Ok(RaftResponse::Recovered(info)) => return (id, info),
                Ok(_) => break,
                Err(_) => Runtime::sleep(RETRY_INTERVAL).await,
            }
        }
        (id, RecoveryInfo::default())
    }

    /// Persists the findings that must survive another restart, and returns the start count.
    async fn persist_findings(&self, restart: &Restart, findings: &PeerReports) -> io::Result<u64> {
        let log = &self.0.log;
        let started = findings.start_count(restart);
        let must_persist = findings.floor.entry > log.last() || started != restart.started;
        if must_persist && (log.start_count(), log.floor()) != (started, findings.floor) {
            log.submit_and_sync(vec![Record::Floor(started, findings.floor)]).await?;
        }
        Ok(started)
    }

    /// Applies the findings to this member and persists them.
    async fn apply_findings(&self, restart: Restart, findings: PeerReports) -> Result<(), String> {
        let PeerReports { floor, term_source, lost, .. } = findings;
        let log = &self.0.log;
        let name = &self.0.settings.peer.name;
        if lost.is_some() {
            tracing::error!(
                server = %name,
                "this server restarted without some entries that it had already acknowledged: it will not vote or \
                 serve requests until it catches up"
            );
        }
        let started = self.persist_findings(&restart, &findings).await.map_err(|error| error.to_string())?;
        if started != restart.started {
            self.0.results.set_start_count(started);
        }
        self.0.recovery.0.send_modify(|state| state.floor = floor);
        if self.metrics().current_term < floor.term {
            // The member may have voted in this term and lost the record. Voting for a term without
            // notifying the candidate keeps it from voting twice in it.
            let vote = Vote { leader_id: LeaderId { term: floor.term, voted_for: term_source }, committed: false };
            let mut request = VoteRequest::new(vote, log.last());
            // It sets aside the lease of the leader that this member has last followed.
            request.leadership_transfer_from = Some(self.metrics().vote);
            self.0.raft.vote(request).await.map_err(|error| error.to_string())?;
        }
        Ok(())
    }

    /// Makes this member eligible for elections once its log reaches the vote floor.
    async fn enable_elections_at_floor(&self) {
        while self.0.recovery.missing_entry(self.0.log.last()).is_some() {
            if self.stop_reason().is_some() {
                return;
            }
            Runtime::sleep(RETRY_INTERVAL).await;
        }
        if self.0.log.floor() != VoteFloor::default() {
            let cleared = Record::Floor(self.0.log.start_count(), VoteFloor::default());
            // If this write fails, the next start reads the old floor, which the log already
            // satisfies.
            let _ignored = self.0.log.submit_and_sync(vec![cleared]).await;
        }
        self.0.recovery.0.send_modify(|state| state.floor.entry = None);
        self.0.raft.runtime_config().elect(true);
    }

    /// Returns the reason why this member cannot lead yet, if there is one.
    pub(crate) fn recovery_blocker(&self) -> Option<String> {
        let incomplete =
            !self.0.recovery.0.borrow().complete || self.0.recovery.missing_entry(self.0.log.last()).is_some();
        incomplete.then(|| "the member restarted and does not have all committed entries yet".into())
    }

    /// Rejects a candidate that must not get this member's vote, regardless of openraft's decision.
    pub(crate) fn refuse_vote(&self, request: &VoteRequest<Types>) -> Option<RaftResponse> {
        let (floor, complete) = {
            let state = self.0.recovery.0.borrow();
            (state.floor, state.complete)
        };
        if !complete {
            return Some(RaftResponse::Refused(
                "the member has just restarted and is still querying the others for committed \
                entries"
                    .into(),
            ));
        }
        let missing = self.0.recovery.missing_entry(self.0.log.last().max(request.last_log_id));
        if missing.is_none() && request.vote.leader_id.term > floor.term {
            return None;
        }
        let vote = self.metrics().vote;
        Some(RaftResponse::Vote(VoteResponse {
            vote,
            vote_granted: false,
            last_log_id: missing.max(self.0.log.last()),
        }))
    }

    /// Returns what this member knows for the recovery of a restarted one.
    pub(crate) fn recovery_info(&self, restart: &Restart) -> RecoveryInfo {
        let pair = |entry: LogId| (entry.leader_id.term, entry.index);
        let metrics = self.metrics();
        let committed = self.0.log.last_committed().max(metrics.cluster_committed);
        let term = metrics.current_term;
        let info = RecoveryInfo {
            term,
            committed: committed.map(pair),
            acknowledged: self.0.network.acknowledged(restart.member).map(|(term, entry)| (term, pair(entry))),
            started: self.0.results.last_start_count(restart.member),
            is_leader: self.has_leader_lease(&metrics) && committed.is_some_and(|entry| entry.leader_id.term == term),
        };
        let mut findings = PeerReports::default();
        findings.merge(restart, self.0.settings.id, &info);
        if findings.lost.is_some() {
            let peer = self.peers().remove(&restart.member).unwrap_or_default();
            tracing::warn!(server = %peer.name, "a server restarted without some entries that it had already acknowledged: resending the missing \
                 entries");
        }
        info
    }
}

#[cfg(test)]
mod tests;
