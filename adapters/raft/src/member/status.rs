//! Status of a cluster for administrators. The leader knows most of it. If it does not respond, a
//! member returns its own view.

use crate::member::Member;
use crate::member::membership::is_committed_voter;
use crate::rpc::messages::{RaftRequest, RaftResponse};
use crate::rpc::payloads::{GroupRole, GroupStatus, MemberStatus};
use crate::runtime::HostInstant;
use crate::types::{MemberId, Peer};
use openraft::async_runtime::Instant as _;
use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Duration;

impl Member {
    /// Returns the status of the cluster. If the leader does not respond, returns this member's own
    /// view.
    pub async fn status(&self) -> GroupStatus {
        let work = async {
            let timeout = self.0.settings.timing.election * 2;
            let response = match self.leader() {
                Ok(Some(leader)) => leader.call(&RaftRequest::Status, timeout).await,
                Ok(None) => Ok(RaftResponse::Status(self.local_status())),
                Err(error) => Err(error.into()),
            };
            match response {
                Ok(RaftResponse::Status(status)) => status,
                _ => GroupStatus { leader: None, ..self.local_status() },
            }
        };
        Box::pin(self.0.settings.host.run(work)).await
    }

    /// Returns the reasons why members cannot lead, such as a full disk, as they report them.
    /// Members that do not respond are omitted.
    pub async fn leadership_blockers(&self) -> BTreeMap<MemberId, String> {
        let own_id = self.0.settings.id;
        let timeout = self.0.settings.timing.election;
        let query = async |id: MemberId| {
            if id == own_id {
                return Some((id, self.leadership_blocker()?));
            }
            match self.connection(id).call(&RaftRequest::CheckCanLead, timeout).await {
                Ok(RaftResponse::Refused(reason)) => Some((id, reason)),
                _ => None,
            }
        };
        let response = futures_util::future::join_all(self.peers().into_keys().map(query));
        Box::pin(self.0.settings.host.run(response)).await.into_iter().flatten().collect()
    }

    /// Returns the reason why this member cannot lead, if there is one.
    pub(crate) fn leadership_blocker(&self) -> Option<String> {
        let full = || self.0.disk_full.load(Ordering::Relaxed).then(|| "less than 32 MB of disk space left".to_owned());
        self.stop_reason().or_else(full).or_else(|| self.recovery_blocker())
    }

    /// Returns this member's own view of the status.
    pub(crate) fn local_status(&self) -> GroupStatus {
        let metrics = self.metrics();
        let own_id = self.0.settings.id;
        let leader = self.has_leader_lease(&metrics).then_some(own_id);
        let count = |last: Option<u64>| last.map_or(0, |last| last + 1);
        let members = &metrics.membership_config;
        // Only the leader knows whether a promotion is committed.
        let is_voter = |id: MemberId| match leader {
            Some(_) => is_committed_voter(&metrics, id),
            None => members.voter_ids().any(|voter| voter == id),
        };
        let status = |(id, peer): (&MemberId, &Peer)| {
            let matched = metrics.replication.as_ref().and_then(|matched| matched.get(id));
            let last_contact = metrics.heartbeat.as_ref().and_then(|last_contact| *last_contact.get(id)?);
            let role = match id {
                id if leader == Some(*id) => GroupRole::Leader,
                id if is_voter(*id) => GroupRole::Voter,
                _ => GroupRole::Learner,
            };
            let (lag, last_contact) = match *id == own_id {
                true => (leader.map(|_| 0), Some(Duration::ZERO)),
                false => {
                    let matched = matched.map(|matched| count(matched.map(|matched| matched.index)));
                    let lag = matched.map(|matched| count(metrics.last_log_index).saturating_sub(matched));
                    (lag, last_contact.map(|last_contact| HostInstant::elapsed(&last_contact)))
                }
            };
            MemberStatus { id: *id, peer: peer.clone(), role, lag, last_contact }
        };
        let members = members.membership().nodes().map(status).collect();
        GroupStatus { reported_by: own_id, term: metrics.current_term, leader, members }
    }
}
