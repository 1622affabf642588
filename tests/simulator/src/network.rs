//! The simulated network: it delays, reorders, loses and duplicates messages, and can be
//! partitioned in one or both directions.

use crate::plan::Bug;
use crate::sim::{ResultSlot, Server, Sim};
use std::collections::BTreeSet;
use std::future::{Future, pending};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use steersman_domain::ports::{Clock as _, Spawner as _};
use steersman_driver::virtual_time::SeededRng;
use steersman_raft::testing::TaskGroup;
use steersman_raft::{MemberId, Peer, Peers, Unreachable};

/// Error rates of the network.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LinkQuality {
    pub(crate) delay: Duration,
    /// One in this many messages is lost; 0: none.
    pub(crate) loss: usize,
    /// One in this many messages is duplicated; 0: none.
    pub(crate) duplication: usize,
}

impl LinkQuality {
    pub(crate) const HEALTHY: LinkQuality = LinkQuality { delay: Duration::from_millis(5), loss: 0, duplication: 0 };
}

/// Retransmission delay on a connection.
const RETRANSMIT_DELAY: Duration = Duration::from_millis(200);
/// Time without a response until a connection counts as broken.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(3);

/// Message types between members: the request of a restarted member, and a rejection.
const RESTARTED: u8 = 11;
const REFUSED: u8 = 9;

/// Blocked connections, as (sender, receiver).
type Links = BTreeSet<(MemberId, MemberId)>;

/// The network of a group.
pub(crate) struct Network {
    sim: Arc<Sim>,
    rng: SeededRng,
    state: Mutex<(LinkQuality, Links)>,
}

impl Network {
    pub(crate) fn new(sim: Arc<Sim>, rng: SeededRng) -> Arc<Self> {
        Arc::new(Network { sim, rng, state: Mutex::new((LinkQuality::HEALTHY, Links::new())) })
    }

    fn lock(&self) -> MutexGuard<'_, (LinkQuality, Links)> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn set_quality(&self, quality: LinkQuality) {
        self.sim.trace.record(format_args!("network: {quality:?}"));
        self.lock().0 = quality;
    }

    /// Blocks exactly these connections.
    pub(crate) fn cut(&self, links: Links) {
        self.sim.trace.record(format_args!("cut: {links:?}"));
        self.lock().1 = links;
    }

    /// Transfers a message or loses it.
    async fn send(&self, from: MemberId, to: MemberId, label: &str) -> bool {
        let quality = self.lock().0;
        let lost = quality.loss > 0 && self.rng.below(quality.loss) == 0;
        self.sim.clock.sleep(self.rng.duration(quality.delay)).await;
        let arrives = !lost && !self.lock().1.contains(&(from, to));
        self.sim.trace.record(format_args!("{from} -> {to} {label}{}", if arrives { "" } else { ", lost" }));
        arrives
    }

    /// Handles a request in a task of the receiver, so that its crash cancels the response.
    async fn deliver(self: Arc<Self>, from: MemberId, to: MemberId, request: Vec<u8>) -> Vec<u8> {
        // The JSON of a request starts with its name.
        let name: String =
            request.iter().skip(2).take_while(|byte| **byte != b'"').map(|byte| char::from(*byte)).collect();
        if !self.send(from, to, &format!("{name} of {} bytes", request.len())).await {
            return pending().await;
        }
        let Some(server) = self.sim.servers().get(&to).cloned() else { return pending().await };
        let response = ResultSlot::new();
        let slot = response.clone();
        let task = async move { slot.set(server.member.handle_rpc(&request).await) };
        server.tasks.spawn("answer", Box::pin(task)).detach();
        let response = response.take().await;
        if self.send(to, from, &format!("response of {} bytes", response.len())).await {
            response
        } else {
            pending().await
        }
    }
}

impl Network {
    pub(crate) fn sim(&self) -> &Arc<Sim> {
        &self.sim
    }

    /// Transfers data on a connection with retransmission; `None` if it breaks.
    pub(crate) async fn transmit(&self, from: u64, to: u64) -> Option<()> {
        let quality = self.lock().0;
        let lost = quality.loss > 0 && self.rng.below(quality.loss) == 0;
        let retransmit = if lost { RETRANSMIT_DELAY } else { Duration::ZERO };
        self.sim.clock.sleep(self.rng.duration(quality.delay) + retransmit).await;
        if self.lock().1.contains(&(from, to)) {
            self.sim.clock.sleep(CONNECTION_TIMEOUT).await;
        }
        (!self.lock().1.contains(&(from, to))).then_some(())
    }

    /// Calls a server over a connection. `None` means that there was no response and the outcome is
    /// unknown.
    pub(crate) async fn call<T, F>(
        &self,
        from: u64,
        to: MemberId,
        request: impl FnOnce(Server) -> F + Send,
    ) -> Option<T>
    where
        T: Send + 'static,
        F: Future<Output = T> + Send + 'static,
    {
        self.transmit(from, to).await?;
        let server = self.sim.servers().get(&to).cloned()?;
        let tasks = server.tasks.clone();
        let response = self.sim.call(&tasks, request(server)).await?;
        self.transmit(to, from).await?;
        Some(response)
    }
}

/// Returns the blocked connections for two partitions without contact, or with contact in only one
/// direction.
pub(crate) fn partition(ids: &[MemberId], side: &BTreeSet<MemberId>, symmetric: bool) -> Links {
    let pairs = ids.iter().flat_map(|from| ids.iter().map(move |to| (*from, *to)));
    let crossing = pairs.filter(|(from, to)| side.contains(from) != side.contains(to));
    crossing.filter(|(from, _)| symmetric || side.contains(from)).collect()
}

/// Returns the blocked connections for two partitions with one member that reaches all others.
pub(crate) fn bridge(ids: &[MemberId], side: &BTreeSet<MemberId>, between: MemberId) -> Links {
    partition(ids, side, true).into_iter().filter(|(from, to)| *from != between && *to != between).collect()
}

/// The network from the view of one member.
pub(crate) struct Transport {
    pub(crate) id: MemberId,
    pub(crate) network: Arc<Network>,
    pub(crate) tasks: TaskGroup,
}

#[async_trait::async_trait]
impl Peers for Transport {
    async fn call(&self, to: MemberId, _: &Peer, request: Vec<u8>) -> Result<Vec<u8>, Unreachable> {
        let network = &self.network;
        let quality = self.network.lock().0;
        let skips_floor = matches!(network.sim.bug, Some(Bug::LostVotes | Bug::UncheckedRestarts));
        if let (true, [format, RESTARTED, ..]) = (skips_floor, &request[..]) {
            // The response of a member to an unknown request, without a reason.
            return Ok([&[*format, REFUSED][..], &[0; 8]].concat());
        }
        if quality.duplication > 0 && network.rng.below(quality.duplication) == 0 {
            let duplicate = network.clone().deliver(self.id, to, request.clone());
            self.tasks.spawn("repeated message", Box::pin(async { drop(duplicate.await) })).detach();
        }
        // Lost requests get no response; the sender has a timeout.
        Ok(network.clone().deliver(self.id, to, request).await)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn partitions_are_isolated_and_a_bridge_reaches_all() {
        let ids = [1, 2, 3, 4, 5];
        let side = BTreeSet::from([1, 2]);
        let links = partition(&ids, &side, true);
        assert_eq!((links.len(), links.contains(&(1, 3)), links.contains(&(3, 1))), (12, true, true));
        let links = partition(&ids, &side, false);
        assert_eq!((links.len(), links.contains(&(1, 3)), links.contains(&(3, 1))), (6, true, false));
        let links = bridge(&ids, &side, 3);
        assert_eq!((links.len(), links.contains(&(1, 3)), links.contains(&(1, 4))), (8, false, true));
    }
}
