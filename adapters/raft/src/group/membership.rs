//! The [`Membership`] port of this server. It refuses changes that would reduce the fault tolerance
//! of the Raft cluster.

use super::error::GroupError;
use super::listener::PeerListener;
use super::member_dir::{PEERS_DIR, SHARED_FILES};
use super::promotion::{has_caught_up, is_healthy};
use super::waiting::POLL_INTERVAL;
use crate::member::{Member, MemberError};
use crate::rpc::payloads::{GroupRole, MemberStatus};
use crate::rpc::tls::{PeerKeys, TlsPeers};
use crate::types::MemberId;
use async_trait::async_trait;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::ports::{self, GroupStatus, JoinBundle, Membership, MembershipError, ServerRole, ServerStatus};
use steersman_store::KeyRing;

/// Time that a leader waits at shutdown for another server to take over.
const LEADER_TRANSFER_TIMEOUT: Duration = Duration::from_secs(2);
/// Time that a membership change waits for a leader. An election takes one to two seconds.
const LEADER_TIMEOUT: Duration = Duration::from_secs(10);
/// Servers that were silent for longer are not asked to take over. The leader normally hears from
/// each several times within it.
const MAX_SILENCE: Duration = Duration::from_millis(500);

/// This server as a member of its Raft cluster. Clones share the same state.
#[derive(Clone)]
pub struct Group {
    member: Member,
    path: PathBuf,
    keys: KeyRing,
    listener: Arc<PeerListener>,
    /// Connections to the other servers.
    transport: Arc<TlsPeers>,
    /// Set when this server has left the cluster; holds the reason, or `None` if it was removed.
    departure: Arc<tokio::sync::OnceCell<Option<String>>>,
}

impl std::fmt::Debug for Group {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Group").field("member", &self.member).finish_non_exhaustive()
    }
}

fn to_membership_error(error: MemberError) -> MembershipError {
    match error {
        MemberError::Impossible(reason) => MembershipError::Refused(reason),
        other => MembershipError::Unavailable(other.to_string()),
    }
}

/// The time within which the agents of a single server learn the address of another one.
const AGENTS_LEARN_WITHIN: Duration = Duration::from_secs(7);

/// Like [`to_membership_error`], but replaces member IDs with server names.
fn with_names(error: MemberError, status: &GroupStatus) -> MembershipError {
    let rename = |mut text: String| {
        for server in &status.servers {
            text = text.replace(&format!("member {} ", server.id), &format!("server {} ", server.member.name));
        }
        text
    };
    match to_membership_error(error) {
        MembershipError::Refused(reason) => MembershipError::Refused(rename(reason)),
        MembershipError::Unavailable(reason) => MembershipError::Unavailable(rename(reason)),
        other => other,
    }
}

/// Returns the voter of a cluster that has only one.
fn only_voter(status: &GroupStatus) -> Option<&ServerStatus> {
    let voters: Vec<&ServerStatus> =
        status.servers.iter().filter(|server| server.role != ServerRole::Learner).collect();
    if let [voter] = voters[..] { Some(voter) } else { None }
}

impl Group {
    pub(super) fn new(
        member: Member,
        path: PathBuf,
        keys: KeyRing,
        listener: Arc<PeerListener>,
        transport: Arc<TlsPeers>,
    ) -> Self {
        Group { member, path, keys, listener, transport, departure: Arc::default() }
    }

    /// Presents these keys to the other servers from now on.
    ///
    /// # Errors
    /// Fails if the keys are invalid.
    pub fn renew_keys(&self, peer_keys: &PeerKeys) -> Result<(), GroupError> {
        let unusable = |source| GroupError::Io { path: self.path.join(PEERS_DIR), source };
        self.listener.renew(peer_keys).map_err(unusable)?;
        self.transport.renew(peer_keys).map_err(unusable)
    }

    /// Returns the data directory.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the Raft member, which is also the store.
    pub fn member(&self) -> &Member {
        &self.member
    }

    /// Stops the Raft member.
    pub async fn close(&self) {
        self.listener.set_closed(true);
        self.member.close().await;
    }

    /// Rejects servers that join or reconnect, because the objects are in another store.
    pub fn reject_joins(&self, reject: bool) {
        self.listener.set_closed(reject);
    }

    /// Lets the only voter hand over to a learner. Both vote until the former one is removed.
    async fn hand_over(&self, status: &GroupStatus, to: Option<&ServerStatus>) -> Result<(), MembershipError> {
        let Some(learner) = to.filter(|learner| has_caught_up(learner)) else {
            let reason = "the only voter can hand over only to a server that runs and has caught up: see \
                `steer cluster members`";
            return Err(MembershipError::Refused(reason.into()));
        };
        self.member.promote(learner.id).await.map_err(|error| with_names(error, status))?;
        self.member.transfer_leader(learner.id).await.map_err(|error| with_names(error, status))
    }

    /// Finds a server by name, and returns the status of the cluster with its ID. Waits for a
    /// leader, since only a leader can change the membership.
    async fn find(&self, name: &str) -> Result<(GroupStatus, MemberId), MembershipError> {
        let started = tokio::time::Instant::now();
        let mut status = self.status().await;
        while !status.servers.iter().any(|server| server.role == ServerRole::Leader) {
            if started.elapsed() > LEADER_TIMEOUT {
                let reason = "no leader elected: a majority of the servers is unreachable, and the membership cannot \
                    change until it is back";
                return Err(MembershipError::Unavailable(reason.into()));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
            status = self.status().await;
        }
        let found = status.servers.iter().find(|server| server.member.name == name).map(|server| server.id);
        found.map(|id| (status, id)).ok_or_else(|| MembershipError::NotFound(name.to_owned()))
    }
}

/// Returns why removing a server would reduce the fault tolerance, or `None` if it would not.
fn removal_objection(status: &GroupStatus, id: MemberId) -> Option<String> {
    let is_voter = |server: &&ServerStatus| server.role != ServerRole::Learner;
    let (remaining, removed): (Vec<_>, Vec<_>) = status.servers.iter().partition(|server| server.id != id);
    if removed.iter().all(|server| !is_voter(server)) {
        return None;
    }
    let voters = remaining.iter().copied().filter(is_voter).count();
    let healthy = remaining.iter().copied().filter(is_voter).filter(|server| is_healthy(server)).count();
    if healthy * 2 <= voters {
        return Some(format!(
            "only {healthy} of the {voters} remaining voters are healthy, and the cluster would lose its quorum"
        ));
    }
    let learners = remaining.iter().filter(|server| server.role == ServerRole::Learner && is_healthy(server)).count();
    (voters % 2 == 0 && learners == 0).then(|| {
        format!(
            "{voters} voters would remain, which is no more fault-tolerant than {} voters: add another server first \
             (`steer cluster add`)",
            voters - 1
        )
    })
}

/// Returns why another voter would not improve the fault tolerance, or `None` if it would. With a
/// second healthy learner it does, since that one becomes a voter next.
fn promotion_objection(status: &GroupStatus, id: MemberId) -> Option<String> {
    let (learners, voters): (Vec<_>, Vec<_>) =
        status.servers.iter().partition(|server| server.role == ServerRole::Learner);
    let is_new = learners.iter().any(|server| server.id == id);
    let has_second_learner = learners.iter().any(|server| server.id != id && is_healthy(server));
    (is_new && voters.len() % 2 == 1 && !has_second_learner).then(|| {
        format!(
            "{} voters are no more fault-tolerant than {}, but need a larger quorum. Add another server (`steer \
             cluster add`), and both new servers will become voters. If the new server is a replacement, remove the \
             old server, which then hands over to the new one",
            voters.len() + 1,
            voters.len()
        )
    })
}

#[async_trait]
impl Membership for Group {
    async fn status(&self) -> GroupStatus {
        let status = self.member.status().await;
        let server = |server: MemberStatus| ServerStatus {
            id: server.id,
            member: ports::Member { name: server.peer.name, address: server.peer.address },
            role: match server.role {
                GroupRole::Leader => ServerRole::Leader,
                GroupRole::Voter => ServerRole::Voter,
                GroupRole::Learner => ServerRole::Learner,
            },
            behind: server.lag,
            heard: server.last_contact,
        };
        GroupStatus { term: status.term, servers: status.members.into_iter().map(server).collect() }
    }

    async fn troubles(&self) -> BTreeMap<u64, String> {
        let mut troubles = self.member.leadership_blockers().await;
        // With a leader, its status has the times of silence.
        if self.member.status().await.leader.is_none() {
            for (id, peer) in self.member.silent_voters().await {
                troubles.insert(id, format!("it does not answer at {}, and no leader is elected", peer.address));
            }
        }
        troubles
    }

    async fn inheritance(&self) -> Result<JoinBundle, MembershipError> {
        if self.listener.is_closed() {
            return Err(MembershipError::Refused("the objects of this cluster were moved to another store".into()));
        }
        let read = |name: &str| {
            let path = if name == KeyRing::FILE { self.keys.path().to_owned() } else { self.path.join(name) };
            let text = std::fs::read_to_string(&path);
            let text = text.map_err(|error| MembershipError::Unavailable(format!("{}: {error}", path.display())))?;
            Ok((name.to_owned(), text))
        };
        let files = SHARED_FILES.into_iter().map(read).collect::<Result<_, _>>()?;
        let servers = self.member.peers().into_iter();
        let servers = servers.map(|(id, peer)| (id, peer.name.to_string(), peer.address.to_string())).collect();
        Ok(JoinBundle { files, servers })
    }

    async fn remove(&self, name: &str, force: bool) -> Result<(), MembershipError> {
        let (status, id) = self.find(name).await?;
        if status.servers.len() == 1 {
            return Err(MembershipError::Refused("this is the only server: to shut down the cluster, stop it".into()));
        }
        if only_voter(&status).is_some_and(|voter| voter.id == id) {
            let successor = status.servers.iter().find(|server| server.id != id && has_caught_up(server));
            self.hand_over(&status, successor).await?;
            tokio::time::sleep(AGENTS_LEARN_WITHIN).await;
        } else if !force && let Some(reason) = removal_objection(&status, id) {
            return Err(MembershipError::Refused(format!("{reason}; --force removes it anyway")));
        }
        self.member.remove_member(id).await.map_err(|error| with_names(error, &status))
    }

    async fn promote(&self, name: &str) -> Result<(), MembershipError> {
        let (status, id) = self.find(name).await?;
        if let Some(reason) = promotion_objection(&status, id) {
            return Err(MembershipError::Refused(reason));
        }
        self.member.promote(id).await.map_err(|error| with_names(error, &status))
    }

    async fn transfer_leader(&self, name: &str) -> Result<(), MembershipError> {
        let (status, id) = self.find(name).await?;
        if only_voter(&status).is_some_and(|voter| voter.id != id) {
            return self.hand_over(&status, status.servers.iter().find(|server| server.id == id)).await;
        }
        self.member.transfer_leader(id).await.map_err(|error| with_names(error, &status))
    }

    async fn resign(&self) {
        let status = self.member.status().await;
        let own_id = self.member.id();
        let successor = status.members.iter().filter(|other| other.id != own_id && other.role == GroupRole::Voter);
        let successor = successor
            .filter(|other| other.last_contact.is_some_and(|silence| silence < MAX_SILENCE))
            .min_by_key(|other| (other.lag, other.last_contact));
        if let (true, Some(successor)) = (status.leader == Some(own_id), successor) {
            // If the transfer fails, the others elect a leader after the election timeout.
            let _ignored =
                tokio::time::timeout(LEADER_TRANSFER_TIMEOUT, self.member.transfer_leader(successor.id)).await;
        }
    }

    async fn dismissed(&self) {
        let end = async {
            let failure = tokio::select! {
                biased;
                reason = self.member.halted() => Some(reason),
                () = self.member.removed() => None,
            };
            self.close().await;
            failure
        };
        self.departure.get_or_init(|| end).await;
    }

    fn failure(&self) -> Option<String> {
        self.departure.get().cloned().flatten()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ServerRole::{Leader, Learner, Voter};

    /// Builds servers 1, 2, …, each with its role and the seconds since its last heartbeat.
    fn group(servers: &[(ServerRole, u64)]) -> GroupStatus {
        let server = |(id, (role, silence)): (u64, &(ServerRole, u64))| ServerStatus {
            id,
            member: ports::Member::default(),
            role: *role,
            behind: Some(0),
            heard: Some(Duration::from_secs(*silence)),
        };
        GroupStatus { term: 1, servers: (1..).zip(servers).map(server).collect() }
    }

    #[test]
    fn removal_must_not_reduce_fault_tolerance() {
        let three = group(&[(Leader, 0), (Voter, 0), (Voter, 60)]);
        assert!(
            removal_objection(&three, 3)
                .expect("two are left")
                .contains("2 voters would remain, which is no more fault-tolerant than 1")
        );
        assert!(
            removal_objection(&three, 2).expect("one of two").contains("only 1 of the 2 remaining voters are healthy")
        );
        let four = group(&[(Leader, 0), (Voter, 0), (Voter, 60), (Learner, 0)]);
        assert_eq!(removal_objection(&four, 3), None, "another one gets the vote");
        assert_eq!(removal_objection(&four, 4), None, "it has none");
        assert_eq!(removal_objection(&group(&[(Leader, 0), (Voter, 0)]), 2), None, "one is as good as two");
    }

    #[test]
    fn promotion_to_an_even_voter_count_needs_a_second_learner() {
        let two = group(&[(Leader, 0), (Learner, 0)]);
        assert!(
            promotion_objection(&two, 2).expect("two votes").contains("2 voters are no more fault-tolerant than 1")
        );
        assert_eq!(
            promotion_objection(&group(&[(Leader, 0), (Learner, 0), (Learner, 0)]), 2),
            None,
            "the other one follows"
        );
        assert!(
            promotion_objection(&group(&[(Leader, 0), (Learner, 0), (Learner, 60)]), 2).is_some(),
            "the other one is away"
        );
        assert_eq!(promotion_objection(&group(&[(Leader, 0), (Voter, 0), (Learner, 0)]), 3), None, "it makes three");
        assert_eq!(promotion_objection(&group(&[(Leader, 0), (Voter, 0), (Voter, 0)]), 3), None, "it has one");
        assert!(
            promotion_objection(&group(&[(Leader, 0), (Voter, 0), (Voter, 0), (Learner, 0)]), 4).is_some(),
            "four votes"
        );
    }
}
