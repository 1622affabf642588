//! Finds the other members after all addresses have changed, as by DHCP.
//!
//! A new address is a change of the membership, which needs a quorum, which needs the new addresses. So until such a change
//! is committed, each member keeps for itself where it has found the others. The transport checks who answers, so a wrong
//! guess only costs a connection.

use crate::member::Member;
use crate::rpc::errors::NOT_A_MEMBER;
use crate::rpc::messages::{RaftRequest, RaftResponse};
use crate::rpc::payloads::{Change, GroupStatus};
use crate::types::{MemberId, Peer};
use futures_util::future::join_all;
use std::collections::{BTreeMap, BTreeSet};
use steersman_domain::Str;

impl Member {
    /// Returns the other voters that do not answer.
    pub async fn silent_voters(&self) -> BTreeMap<MemberId, Peer> {
        let work = async {
            let (_, silent) = self.ask_others().await;
            self.only_voters(silent)
        };
        Box::pin(self.0.settings.host.run(work)).await
    }

    /// Looks for the members that do not answer: at the given addresses, and at those that the others know. Tells all
    /// that answer where this member is. Returns the voters that are still silent.
    pub async fn find_others(&self, hints: &[Str]) -> BTreeMap<MemberId, Peer> {
        let work = async {
            let (answers, mut silent) = self.ask_others().await;
            let known = answers.values().flat_map(|status| &status.members).map(|member| &member.peer.address);
            let candidates: BTreeSet<&Str> = hints.iter().chain(known).collect();
            let searches = silent.iter().map(|(id, peer)| self.search(*id, peer, &candidates));
            let found: Vec<MemberId> = join_all(searches).await.into_iter().flatten().collect();
            silent.retain(|id, _| !found.contains(id));
            let own = &self.0.settings;
            if self.peers().get(&own.id) != Some(&own.peer) {
                let announcement = RaftRequest::Change(Change::UpdatePeer(own.id, own.peer.clone()));
                let announce = async |id: MemberId| self.connection(id).call(&announcement, own.timing.election).await;
                let _refused_unless_by_a_leader = join_all(answers.keys().copied().chain(found).map(announce)).await;
            }
            self.only_voters(silent)
        };
        Box::pin(self.0.settings.host.run(work)).await
    }

    /// Returns those of the `silent` members at whose address a server answers that is not in this group. That happens
    /// when the member has gone on alone in a new group.
    pub async fn strangers_among(&self, silent: &BTreeMap<MemberId, Peer>) -> Vec<Peer> {
        let work = join_all(silent.iter().map(async |(id, peer)| {
            let asked =
                self.0.network.connect(*id, peer).call(&RaftRequest::Status, self.0.settings.timing.election).await;
            asked.is_err_and(|error| error.to_string().contains(NOT_A_MEMBER)).then(|| peer.clone())
        }));
        Box::pin(self.0.settings.host.run(work)).await.into_iter().flatten().collect()
    }

    fn only_voters(&self, mut members: BTreeMap<MemberId, Peer>) -> BTreeMap<MemberId, Peer> {
        let voters: BTreeSet<MemberId> = self.with_metrics(|metrics| metrics.membership_config.voter_ids().collect());
        members.retain(|id, _| voters.contains(id));
        members
    }

    async fn status_at(&self, id: MemberId, peer: &Peer) -> Option<GroupStatus> {
        match self.0.network.connect(id, peer).call(&RaftRequest::Status, self.0.settings.timing.election).await {
            Ok(RaftResponse::Status(status)) => Some(status),
            _ => None,
        }
    }

    /// Returns the views of the other members that answer, and those that do not.
    async fn ask_others(&self) -> (BTreeMap<MemberId, GroupStatus>, BTreeMap<MemberId, Peer>) {
        let mut others = self.peers();
        others.remove(&self.0.settings.id);
        let asked = join_all(others.iter().map(async |(id, peer)| Some((*id, self.status_at(*id, peer).await?)))).await;
        let answers: BTreeMap<MemberId, GroupStatus> = asked.into_iter().flatten().collect();
        others.retain(|id, _| !answers.contains_key(id));
        (answers, others)
    }

    /// Returns the ID of a member if it answers at one of the addresses.
    async fn search(&self, id: MemberId, recorded: &Peer, candidates: &BTreeSet<&Str>) -> Option<MemberId> {
        for &address in candidates.iter().filter(|address| ***address != recorded.address) {
            if self.status_at(id, &Peer { address: address.clone(), ..recorded.clone() }).await.is_some() {
                self.0.network.redirect(id, &recorded.address, address);
                return Some(id);
            }
        }
        None
    }
}
