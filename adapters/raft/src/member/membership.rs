//! Membership changes and leadership transfer. The leader makes one change at a time, whichever
//! member receives the request.

use crate::member::{Member, MemberError};
use crate::rpc::errors::RpcError;
use crate::rpc::messages::{RaftRequest, RaftResponse};
use crate::rpc::payloads::Change;
use crate::runtime::Runtime;
use crate::types::{MemberId, Peer, Types};
use openraft::async_runtime::AsyncRuntime as _;
use openraft::errors::{ChangeMembershipError, ClientWriteError, RaftError};
use openraft::{ChangeMembers, RaftMetrics, ServerState};
use std::collections::BTreeMap;
use std::time::Duration;

/// Timeout for a membership change: a new member must catch up before it becomes a voter.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(600);

/// Delay before a rejected change is retried, since another one may be in progress.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

type WriteError = RaftError<Types, ClientWriteError<Types>>;

fn error_response(error: &WriteError) -> RaftResponse {
    let reason = error.to_string();
    match error {
        RaftError::APIError(ClientWriteError::ChangeMembershipError(
            ChangeMembershipError::EmptyMembership(_) | ChangeMembershipError::LearnerNotFound(_),
        )) => RaftResponse::Impossible(reason),
        RaftError::APIError(_) | RaftError::Fatal(_) => RaftResponse::Refused(reason),
    }
}

fn unknown_member(id: MemberId) -> RaftResponse {
    RaftResponse::Impossible(format!("the cluster has no member {id}"))
}

/// Returns whether a member votes and its promotion is complete. A promotion can pass through a joint
/// configuration, which still needs a majority of the former voters and so tolerates no more
/// failures than they do.
pub(super) fn is_committed_voter(metrics: &RaftMetrics<Types>, id: MemberId) -> bool {
    [&metrics.committed_membership_config, &metrics.membership_config]
        .into_iter()
        .all(|members| members.membership().get_joint_config().first().is_none_or(|voters| voters.contains(&id)))
}

/// Returns the refusal to transfer the leadership to a member.
fn cannot_lead(member: MemberId, reason: impl std::fmt::Display) -> RaftResponse {
    RaftResponse::Refused(format!("member {member} cannot become leader now: {reason}"))
}

impl Member {
    /// Returns the members of the cluster that this member knows.
    pub fn peers(&self) -> BTreeMap<MemberId, Peer> {
        let members = self.metrics().membership_config;
        members.membership().nodes().map(|(id, peer)| (*id, peer.clone())).collect()
    }

    /// Adds a member that runs and belongs to no cluster yet. It first catches up as a learner,
    /// then becomes a voter. An existing member is made a voter.
    ///
    /// # Errors
    /// If the change is not committed within the timeout. A retry continues where it stopped.
    pub async fn add_voter(&self, id: MemberId, peer: Peer) -> Result<(), MemberError> {
        self.request_change(Change::AddVoter(id, peer)).await
    }

    /// Adds a member as [`Member::add_voter`] does, but as a learner: it replicates everything and
    /// serves its clients, but does not count towards the quorum. An existing member stays
    /// unchanged.
    ///
    /// # Errors
    /// As [`Member::add_voter`].
    pub async fn add_learner(&self, id: MemberId, peer: Peer) -> Result<(), MemberError> {
        self.request_change(Change::AddLearner(id, peer)).await
    }

    /// Joins a cluster: this new member asks the given members to add it as a learner.
    ///
    /// # Errors
    /// If none of them can do so within the timeout.
    pub async fn join(&self, known: BTreeMap<MemberId, Peer>) -> Result<(), MemberError> {
        let local = (self.0.settings.id, self.0.settings.peer.clone());
        self.send_to_any(&known, Change::AddLearner(local.0, local.1)).await
    }

    /// Updates the address and the name of this member in the cluster.
    ///
    /// # Errors
    /// [`MemberError::Impossible`] if this member was removed from the cluster. Otherwise if the
    /// change is not committed within the timeout.
    pub async fn update_address(&self) -> Result<(), MemberError> {
        let change = Change::UpdatePeer(self.0.settings.id, self.0.settings.peer.clone());
        if self.leader().is_ok() {
            return self.request_change(change).await;
        }
        // The leader cannot reach this member at its old address, so this member does not know the
        // leader.
        self.send_to_any(&self.peers(), change).await
    }

    /// Resolves once this member has been removed from the cluster, and never before. A removed
    /// member gets no notification, so without a leader it asks the other members.
    pub async fn removed(&self) {
        let host = &self.0.settings.host;
        let limit = self.0.settings.timing.election * 4;
        let probe = Change::UpdatePeer(self.0.settings.id, self.0.settings.peer.clone());
        loop {
            host.clock().sleep(limit).await;
            let silent = host.clock().now().since(*self.0.last_heartbeat.lock()) > limit;
            if silent
                && !self.with_metrics(|metrics| metrics.state == ServerState::Leader)
                && let Err(MemberError::Impossible(_)) = self.send_to_any(&self.peers(), probe.clone()).await
            {
                return;
            }
        }
    }

    /// Sends a change to the members in turn until one succeeds.
    async fn send_to_any(&self, known: &BTreeMap<MemberId, Peer>, change: Change) -> Result<(), MemberError> {
        let host = &self.0.settings.host;
        let timeout = self.0.settings.timing.request_timeout;
        let others: Vec<_> = known.iter().filter(|(id, _)| **id != self.0.settings.id).collect();
        let work = async {
            let started = host.clock().monotonic();
            let mut last_error = "there are no other members".to_owned();
            while host.clock().monotonic().saturating_sub(started) < CHANGE_TIMEOUT && !others.is_empty() {
                for (id, peer) in &others {
                    let connection = self.0.network.connect(**id, peer);
                    last_error = match connection.call(&RaftRequest::Change(change.clone()), timeout).await {
                        Ok(RaftResponse::Done) => return Ok(()),
                        Ok(RaftResponse::Impossible(reason)) => return Err(MemberError::Impossible(reason)),
                        Ok(RaftResponse::Refused(reason) | RaftResponse::OutcomeUnknown(reason)) => reason,
                        Ok(_) => "unexpected response".into(),
                        Err(error) => error.to_string(),
                    };
                }
                Runtime::sleep(RETRY_INTERVAL).await;
            }
            Err(MemberError::Raft(last_error))
        };
        Box::pin(host.run(work)).await
    }

    /// Makes a learner a voter once it has caught up. A voter stays unchanged.
    ///
    /// # Errors
    /// If the cluster does not have the member, or the change is not committed within the timeout.
    pub async fn promote(&self, id: MemberId) -> Result<(), MemberError> {
        self.request_change(Change::Promote(id)).await
    }

    /// Removes a member, which may already be removed. Its ID must not be reused.
    ///
    /// # Errors
    /// If it is the last voter, or the change is not committed within the timeout.
    pub async fn remove_member(&self, id: MemberId) -> Result<(), MemberError> {
        self.request_change(Change::RemoveMember(id)).await
    }

    /// Transfers the leadership to a member. Writes are delayed during the transfer, and none is
    /// lost.
    ///
    /// # Errors
    /// If the member is not a voter, is unreachable, or does not become leader within the timeout.
    /// An election then decides.
    pub async fn transfer_leader(&self, to: MemberId) -> Result<(), MemberError> {
        self.request_change(Change::TransferLeader(to)).await
    }

    async fn request_change(&self, change: Change) -> Result<(), MemberError> {
        let host = &self.0.settings.host;
        let timeout = self.0.settings.timing.request_timeout;
        let work = async {
            let started = host.clock().monotonic();
            loop {
                // The old leader may have failed. A retry continues the change that it had begun.
                let reply = match self.leader() {
                    Err(error) => Err(RpcError::NoLeader(error)),
                    Ok(None) => {
                        let applied = Runtime::timeout(timeout, self.apply_change(change.clone())).await;
                        applied.map_err(|_| RpcError::NotCommitted)
                    }
                    Ok(Some(connection)) => connection.call(&RaftRequest::Change(change.clone()), timeout).await,
                };
                let (reason, max_wait) = match reply {
                    Ok(RaftResponse::Done) => return Ok(()),
                    Ok(RaftResponse::Impossible(reason)) => return Err(MemberError::Impossible(reason)),
                    // Another change may be in progress, which takes little time.
                    Ok(
                        RaftResponse::DiskFull(reason)
                        | RaftResponse::Refused(reason)
                        | RaftResponse::OutcomeUnknown(reason),
                    ) => (reason, timeout),
                    Ok(_) => ("unexpected response from the leader".into(), timeout),
                    Err(error) if matches!(change, Change::TransferLeader(_)) => (error.to_string(), timeout),
                    Err(error) => (error.to_string(), CHANGE_TIMEOUT),
                };
                if host.clock().monotonic().saturating_sub(started) >= max_wait {
                    return Err(MemberError::Raft(reason));
                }
                Runtime::sleep(RETRY_INTERVAL).await;
            }
        };
        Box::pin(host.run(work)).await
    }

    /// Applies a membership change as the leader.
    pub(crate) async fn apply_change(&self, change: Change) -> RaftResponse {
        self.0.raft.runtime_config().tick(true);
        let metrics = self.metrics();
        if !self.has_leader_lease(&metrics) {
            // An election may have to come first, and needs the address already.
            if let Change::UpdatePeer(id, peer) = &change
                && let Some(recorded) = metrics.membership_config.membership().get_node(id)
            {
                self.0.network.redirect(*id, &recorded.address, &peer.address);
            }
            // Its view of the cluster may be outdated.
            return RaftResponse::Refused(
                "this member is not the leader, or has not confirmed its leadership yet".into(),
            );
        }
        let members = &metrics.membership_config;
        let is_voter = |id| members.voter_ids().any(|voter| voter == id);
        let peer_of = |id: &MemberId| members.membership().get_node(id).cloned();
        let result = match change {
            // The request was sent before the removal and arrived late.
            Change::AddVoter(id, _) | Change::AddLearner(id, _) if self.0.results.is_removed(id) => {
                let reason = "was removed, and its ID cannot be reused: join as a new member";
                return RaftResponse::Impossible(format!("member {id} {reason}"));
            }
            Change::AddVoter(id, _) | Change::Promote(id) if is_committed_voter(&metrics, id) => Ok(()),
            Change::AddVoter(id, peer) => self.make_voter(id, peer).await,
            Change::Promote(id) => match peer_of(&id) {
                Some(peer) => self.make_voter(id, peer).await,
                None => return unknown_member(id),
            },
            Change::AddLearner(id, _) if is_voter(id) => Ok(()),
            Change::AddLearner(id, peer) => self.0.raft.add_learner(id, peer, true).await.map(drop),
            Change::UpdatePeer(id, peer) => match peer_of(&id) {
                Some(before) if before == peer => {
                    // The request that has made the change may have ended before its commit.
                    self.0.network.update_peer(id, peer);
                    Ok(())
                }
                Some(_) => {
                    let change = ChangeMembers::SetNodes([(id, peer.clone())].into());
                    let changed = self.0.raft.change_membership(change, true).await;
                    changed.map(|_| self.0.network.update_peer(id, peer))
                }
                None => return unknown_member(id),
            },
            Change::RemoveMember(id) if peer_of(&id).is_none() => Ok(()),
            Change::RemoveMember(id) => {
                let ids = [id].into();
                let change =
                    if is_voter(id) { ChangeMembers::RemoveVoters(ids) } else { ChangeMembers::RemoveNodes(ids) };
                self.0.raft.change_membership(change, false).await.map(drop)
            }
            Change::TransferLeader(id) if peer_of(&id).is_none() => return unknown_member(id),
            Change::TransferLeader(id) if !is_voter(id) => {
                return RaftResponse::Impossible(format!("member {id} is not a voter and cannot become leader"));
            }
            Change::TransferLeader(id) => return self.transfer_leadership(id).await,
        };
        result.map_or_else(|error| error_response(&error), |()| RaftResponse::Done)
    }

    async fn make_voter(&self, id: MemberId, peer: Peer) -> Result<(), WriteError> {
        self.0.raft.add_learner(id, peer, true).await?;
        self.0.raft.change_membership(ChangeMembers::AddVoterIds([id].into()), false).await.map(drop)
    }

    /// Transfers the leadership to a member, which starts an election immediately, and waits until
    /// it is the leader.
    async fn transfer_leadership(&self, to: MemberId) -> RaftResponse {
        let election = self.0.settings.timing.election;
        if to == self.0.settings.id {
            return RaftResponse::Done;
        }
        // Openraft stops accepting writes when the transfer starts, even if the target is down. So
        // the target is checked first.
        match self.connection(to).call(&RaftRequest::CheckCanLead, election).await {
            Ok(RaftResponse::Done) => {}
            Ok(RaftResponse::Refused(reason)) => return cannot_lead(to, reason),
            Err(error) => return cannot_lead(to, error),
            Ok(_) => return RaftResponse::Refused(format!("unexpected response from member {to}")),
        }
        if let Err(error) = self.0.raft.trigger().transfer_leader(to).await {
            return RaftResponse::OutcomeUnknown(error.to_string());
        }
        let has_new_leader =
            |now: &RaftMetrics<Types>| now.current_leader.is_some_and(|leader| leader != self.0.settings.id);
        match self.0.raft.wait(Some(election * 4)).metrics(has_new_leader, "another member is the leader").await {
            Ok(now) if now.current_leader == Some(to) => RaftResponse::Done,
            Ok(_) => RaftResponse::Refused("another member was elected instead".into()),
            Err(error) => RaftResponse::OutcomeUnknown(error.to_string()),
        }
    }
}

#[cfg(test)]
pub(crate) mod tests;
