//! Waits for the other servers at startup. While it waits, the server searches for them and reports which are missing.

use super::error::GroupError;
use crate::member::{Member, MemberError};
use crate::types::{MemberId, Peer};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::Str;
use steersman_domain::ports::{Clock, Consensus as _, Store as _};

/// Interval between checks whether the server has caught up.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Interval between the searches for the others. An election after a common start takes less.
const SEARCH_INTERVAL: Duration = Duration::from_secs(2);
/// Interval between equal log lines.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// A callback that receives the reason why the server is not ready yet, and `None` when the wait is over.
pub type ShowWait = Arc<dyn Fn(Option<&str>) + Send + Sync>;

/// A member that is waiting for the other servers.
pub(super) struct Wait<'a> {
    pub(super) member: &'a Member,
    pub(super) clock: &'a dyn Clock,
    /// Addresses at which other servers may be.
    pub(super) hints: &'a [Str],
    pub(super) show: Option<ShowWait>,
}

/// Returns the message about voters that do not respond.
fn absence(silent: &BTreeMap<MemberId, Peer>) -> String {
    let servers: Vec<String> = silent.values().map(|peer| format!("{} at {}", peer.name, peer.address)).collect();
    format!(
        "no leader elected: this server is waiting for {}. Start the missing servers. If all addresses have changed, \
         pick one server and start the others with --join set to that server's new address. If the missing servers \
         are permanently lost, stop this server and run `steer state recover`",
        servers.join(" and ")
    )
}

/// Returns the advice for a server whose former peer runs without it. The server keeps waiting, because that address may
/// instead belong to a reinstalled machine, and the remaining servers would then need this one for their majority.
fn left_behind(Peer { name, address, .. }: &Peer) -> String {
    format!(
        "no leader elected: a server is running at {address}, where {name} used to be, but it is not in this server's \
         cluster. If {name} was recovered or restored without this server, do not run `steer state recover` here, which \
         would create a second cluster: stop this server, run `steer cluster add` on {name}, and join with an empty data \
         directory. If that machine was reinstalled instead, start the remaining servers"
    )
}

impl Wait<'_> {
    /// Waits until the server has caught up, or was removed from the cluster.
    pub(super) async fn until_ready(&self, local: &Peer) -> Result<(), GroupError> {
        let member = self.member;
        let ready = async {
            tokio::select! {
                biased;
                ready = self.catch_up(local) => ready,
                // A removed server receives no entries.
                () = member.removed() => Err(MemberError::Impossible("this server was removed from the cluster".into())),
                reason = member.halted() => Err(MemberError::Raft(reason)),
            }
        };
        self.during(ready).await.map_err(|error| match error {
            MemberError::Impossible(_) => GroupError::Dismissed,
            MemberError::Raft(reason) if member.has_halted() => GroupError::replaced(reason),
            other => other.into(),
        })
    }

    /// Updates the address of this server in the cluster, and waits until it has caught up, however long the others take
    /// to start.
    async fn catch_up(&self, local: &Peer) -> Result<(), MemberError> {
        let member = self.member;
        let peers = member.peers();
        if peers.len() > 1 && peers.get(&member.id()).is_some_and(|known| known != local) {
            // The others cannot replicate to its old address. If they elect this server, it changes the address itself.
            tokio::select! {
                biased;
                result = self.announce_address() => result?,
                () = self.elected_or_recorded(local) => {}
            }
        }
        while let Err(error) = member.fresh().await {
            tracing::debug!(%error, "this server has not caught up yet");
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        if member.peers().get(&member.id()) != Some(local) { member.update_address().await } else { Ok(()) }
    }

    async fn announce_address(&self) -> Result<(), MemberError> {
        loop {
            match self.member.update_address().await {
                Err(MemberError::Raft(_)) => tokio::time::sleep(POLL_INTERVAL).await,
                result => return result,
            }
        }
    }

    /// The search announces the address too. A running announcement may then still try the former addresses of the others.
    async fn elected_or_recorded(&self, local: &Peer) {
        let member = self.member;
        while !member.leadership().is_self && member.peers().get(&member.id()) != Some(local) {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Runs `work`, and meanwhile looks for the others, and says what the server waits for.
    pub(super) async fn during<T>(&self, work: impl Future<Output = T>) -> T {
        let done = tokio::select! {
            biased;
            done = work => done,
            never = self.search() => never,
        };
        if let Some(show) = &self.show {
            show(None);
        }
        done
    }

    async fn search<T>(&self) -> T {
        let mut logged = (String::new(), Duration::ZERO);
        loop {
            self.clock.sleep(SEARCH_INTERVAL).await;
            let silent = self.member.find_others(self.hints).await;
            let reason = if let Some(stranger) = self.member.strangers_among(&silent).await.first() {
                left_behind(stranger)
            } else if !silent.is_empty() {
                absence(&silent)
            } else {
                let blocker = self.member.leadership_blockers().await.remove(&self.member.id());
                format!(
                    "this server is not ready: {}",
                    blocker.as_deref().unwrap_or("it is waiting for a majority of the servers")
                )
            };
            if let Some(show) = &self.show {
                show(Some(&reason));
            }
            let now = self.clock.monotonic();
            if reason != logged.0 || now >= logged.1 + LOG_INTERVAL {
                tracing::warn!("{reason}");
                logged = (reason, now);
            }
        }
    }
}
