//! Implementation of the consensus port: the member's view of the cluster, and the host's own
//! entries in the log. Log indexes start at 1 in the port and at 0 in openraft.

use crate::command::Operation;
use crate::log::EntryReader;
use crate::member::Member;
use crate::runtime::{HostInstant, Runtime};
use crate::state_machine::ApplyResult;
use crate::types::{Entry, MemberId, Peer, Types};
use async_trait::async_trait;
use openraft::async_runtime::watch::WatchReceiver as _;
use openraft::async_runtime::{AsyncRuntime as _, Instant as _};
use openraft::{EntryPayload, RaftMetrics, ServerState};
use serde_json::Value;
use steersman_domain::Str;
use steersman_domain::ports::{self, Consensus, ConsensusError, ConsensusRole, ConsensusState, Leadership, LogEntry};

/// Bytes of entries to scan per step.
const SCAN_BYTES: usize = 1 << 20;

/// Maximum size of an entry, in bytes.
const MAX_ENTRY_BYTES: usize = 1 << 20;

fn to_member(peer: &Peer) -> ports::Member {
    ports::Member { name: peer.name.clone(), address: peer.address.clone() }
}

/// Returns the entry if it belongs to the host. All others are internal.
fn host_entry(entry: &Entry) -> Option<LogEntry> {
    let EntryPayload::Normal(command) = &entry.payload else { return None };
    let operations = command.is_host_entry().then(|| command.operations().ok()).flatten()?;
    let (_, Operation::HostEntry(data)) = operations.into_iter().next()? else { return None };
    Some(LogEntry { term: entry.log_id.leader_id.term, index: entry.log_id.index + 1, data: data.clone() })
}

impl Member {
    /// Returns the oldest readable index, or 0 if there is none.
    fn oldest_index(&self) -> u64 {
        let range = self.0.log.index_range();
        if range.is_empty() { 0 } else { range.start + 1 }
    }

    /// Returns whether this member is the leader and no other can have been elected yet.
    pub(crate) fn has_leader_lease(&self, metrics: &RaftMetrics<Types>) -> bool {
        let recent =
            |acked: HostInstant| self.0.settings.host.in_scope(|| acked.elapsed()) < self.0.settings.timing.lease();
        let quorum_acked = || metrics.last_quorum_acked.as_ref().is_some_and(|acked| recent(**acked));
        let is_leader =
            metrics.state == ServerState::Leader && !self.0.network.has_transferred_leadership(metrics.current_term);
        is_leader && (self.is_only_voter() || quorum_acked())
    }
}

#[async_trait]
impl Consensus for Member {
    async fn state(&self) -> ConsensusState {
        let metrics = self.metrics();
        let own_id = self.0.settings.id;
        let term = metrics.current_term;
        let name = |id: MemberId| match metrics.membership_config.membership().get_node(&id) {
            Some(peer) => peer.name.clone(),
            None => Str::from(id.to_string().as_str()),
        };
        let role = match metrics.state {
            ServerState::Leader => ConsensusRole::Leader,
            ServerState::Candidate => ConsensusRole::Candidate,
            ServerState::Follower | ServerState::Learner | ServerState::Shutdown => ConsensusRole::Follower,
        };
        let granted = self.0.log.ballot().and_then(|ballot| ballot.granted).filter(|(granted, _)| *granted == term);
        let granted = granted.map(|(_, candidate)| candidate);
        let mut votes = self.0.network.votes.in_term(term);
        votes.extend(granted.filter(|candidate| *candidate == own_id));
        let applied = self.0.results.applied_count();
        let last_heard = match role {
            ConsensusRole::Leader => self.0.settings.host.clock().now(),
            ConsensusRole::Follower | ConsensusRole::Candidate => *self.0.last_heartbeat.lock(),
        };
        ConsensusState {
            member: self.0.settings.peer.name.clone(),
            role,
            term,
            voted_for: granted.map(name),
            votes: votes.into_iter().map(name).collect(),
            leader: metrics.current_leader.map(name),
            commit_index: metrics.local_committed.map_or(0, |upto| upto.index + 1).max(applied),
            last_applied: applied,
            oldest: self.oldest_index(),
            election_timeout: self.0.settings.timing.election,
            last_heard,
        }
    }

    fn leadership(&self) -> Leadership {
        let metrics = self.metrics();
        let is_self = self.has_leader_lease(&metrics);
        let known = metrics.current_leader.filter(|leader| is_self || *leader != self.0.settings.id);
        let leader = known.and_then(|leader| metrics.membership_config.membership().get_node(&leader).map(to_member));
        Leadership { term: metrics.current_term, leader, is_self }
    }

    async fn changed(&self, known: &Leadership) -> Leadership {
        let work = async {
            let mut metrics = self.0.raft.metrics();
            loop {
                let now = self.leadership();
                if now != *known {
                    return now;
                }
                // Openraft reports no change when a leader loses its quorum, so this polls.
                match Runtime::timeout(self.0.settings.timing.election, metrics.changed()).await {
                    Ok(Ok(())) | Err(_) => {}
                    Ok(Err(_)) => Runtime::sleep(self.0.settings.timing.request_timeout).await,
                }
            }
        };
        Box::pin(self.0.settings.host.run(work)).await
    }

    async fn members(&self) -> Vec<ports::Member> {
        self.metrics().membership_config.membership().nodes().map(|(_, peer)| to_member(peer)).collect()
    }

    async fn append(&self, data: Value) -> Result<u64, ConsensusError> {
        let bytes = data.to_string().len();
        if bytes > MAX_ENTRY_BYTES {
            return Err(ConsensusError::TooLarge { bytes, most: MAX_ENTRY_BYTES });
        }
        let state = self.state().await;
        if state.role != ConsensusRole::Leader {
            return Err(ConsensusError::NotLeader { leader: state.leader });
        }
        match self.propose(Operation::HostEntry(data)).await {
            Ok(ApplyResult::Appended(index)) => Ok(index + 1),
            Ok(other) => Err(ConsensusError::Unavailable(format!("unexpected result from the log: {other:?}"))),
            Err(error) => Err(ConsensusError::Unavailable(error.to_string())),
        }
    }

    async fn entries(&self, after: u64, limit: usize) -> Result<Vec<LogEntry>, ConsensusError> {
        let purged_count = self.0.log.purged().map_or(0, |purged| purged.index + 1);
        if after < purged_count {
            return Err(ConsensusError::Compacted { oldest: purged_count + 1 });
        }
        // Applied entries are committed. An index here is one more than in openraft.
        let mut range = after..self.0.results.applied_count().max(after);
        let mut found = Vec::new();
        let mut reader = EntryReader::new(self.0.log.clone());
        while found.len() < limit {
            let entries = reader.read_batch(range.clone(), SCAN_BYTES).await;
            let entries = entries.map_err(|error| ConsensusError::Unavailable(error.to_string()))?;
            let Some(last) = entries.last() else { break };
            range.start = last.log_id.index + 1;
            found.extend(entries.iter().filter_map(host_entry).take(limit - found.len()));
        }
        Ok(found)
    }
}
