//! The simulated network: it delays, reorders, loses and duplicates messages, and can be
//! partitioned in one or both directions.

use crate::life::Mortal;
use crate::plan::Bug;
use crate::world::{Answer, Server, World};
use std::collections::BTreeSet;
use std::future::{Future, pending};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use steersman_domain::ports::{Clock as _, Spawner as _};
use steersman_driver::virtual_time::SeededRng;
use steersman_raft::{MemberId, Peer, Peers, Unreachable};

/// Error rates of the network.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Weather {
    pub(crate) delay: Duration,
    /// One in this many messages is lost; 0: none.
    pub(crate) lost: usize,
    /// One in this many messages is duplicated; 0: none.
    pub(crate) twice: usize,
}

impl Weather {
    pub(crate) const CALM: Weather = Weather { delay: Duration::from_millis(5), lost: 0, twice: 0 };
}

/// Retransmission delay on a connection.
const SENT_AGAIN: Duration = Duration::from_millis(200);
/// Time without a response until a connection counts as broken.
const BROKEN: Duration = Duration::from_secs(3);

/// Message types between members: the request of a restarted member, and a rejection.
const RESTARTED: u8 = 11;
const REFUSED: u8 = 9;

/// Blocked connections, as (sender, receiver).
type Ways = BTreeSet<(MemberId, MemberId)>;

/// The network of a group.
pub(crate) struct Network {
    world: Arc<World>,
    dice: SeededRng,
    state: Mutex<(Weather, Ways)>,
}

impl Network {
    pub(crate) fn new(world: Arc<World>, dice: SeededRng) -> Arc<Self> {
        Arc::new(Network { world, dice, state: Mutex::new((Weather::CALM, Ways::new())) })
    }

    fn lock(&self) -> MutexGuard<'_, (Weather, Ways)> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn change(&self, weather: Weather) {
        self.world.trace.note(format_args!("weather: {weather:?}"));
        self.lock().0 = weather;
    }

    /// Blocks exactly these connections.
    pub(crate) fn cut(&self, ways: Ways) {
        self.world.trace.note(format_args!("cut: {ways:?}"));
        self.lock().1 = ways;
    }

    /// Transfers a message or loses it.
    async fn carry(&self, from: MemberId, to: MemberId, what: &str) -> bool {
        let weather = self.lock().0;
        let lost = weather.lost > 0 && self.dice.below(weather.lost) == 0;
        self.world.clock.sleep(self.dice.duration(weather.delay)).await;
        let arrives = !lost && !self.lock().1.contains(&(from, to));
        self.world.trace.note(format_args!("{from} -> {to} {what}{}", if arrives { "" } else { ", lost" }));
        arrives
    }

    /// Handles a request in a task of the receiver, so that its crash cancels the response.
    async fn deliver(self: Arc<Self>, from: MemberId, to: MemberId, question: Vec<u8>) -> Vec<u8> {
        // The JSON of a request starts with its name.
        let name: String =
            question.iter().skip(2).take_while(|byte| **byte != b'"').map(|byte| char::from(*byte)).collect();
        if !self.carry(from, to, &format!("{name} of {} bytes", question.len())).await {
            return pending().await;
        }
        let Some(server) = self.world.servers().get(&to).cloned() else { return pending().await };
        let answer = Answer::new();
        let given = answer.clone();
        let task = async move { given.give(server.member.handle_rpc(&question).await) };
        server.life.spawn("answer", Box::pin(task)).detach();
        let answer = answer.taken().await;
        if self.carry(to, from, &format!("answer of {} bytes", answer.len())).await { answer } else { pending().await }
    }
}

impl Network {
    pub(crate) fn world(&self) -> &Arc<World> {
        &self.world
    }

    /// Transfers data on a connection with retransmission; `None` if it breaks.
    pub(crate) async fn pass(&self, from: u64, to: u64) -> Option<()> {
        let weather = self.lock().0;
        let lost = weather.lost > 0 && self.dice.below(weather.lost) == 0;
        let late = if lost { SENT_AGAIN } else { Duration::ZERO };
        self.world.clock.sleep(self.dice.duration(weather.delay) + late).await;
        if self.lock().1.contains(&(from, to)) {
            self.world.clock.sleep(BROKEN).await;
        }
        (!self.lock().1.contains(&(from, to))).then_some(())
    }

    /// Calls a server over a connection. `None` means that there was no response and the outcome is
    /// unknown.
    pub(crate) async fn call<T, F>(
        &self,
        from: u64,
        to: MemberId,
        question: impl FnOnce(Server) -> F + Send,
    ) -> Option<T>
    where
        T: Send + 'static,
        F: Future<Output = T> + Send + 'static,
    {
        self.pass(from, to).await?;
        let server = self.world.servers().get(&to).cloned()?;
        let life = server.life.clone();
        let answer = self.world.ask(&life, question(server)).await?;
        self.pass(to, from).await?;
        Some(answer)
    }
}

/// Returns the blocked connections for two partitions without contact, or with contact in only one
/// direction.
pub(crate) fn partition(ids: &[MemberId], one: &BTreeSet<MemberId>, both: bool) -> Ways {
    let pairs = ids.iter().flat_map(|from| ids.iter().map(move |to| (*from, *to)));
    let apart = pairs.filter(|(from, to)| one.contains(from) != one.contains(to));
    apart.filter(|(from, _)| both || one.contains(from)).collect()
}

/// Returns the blocked connections for two partitions with one member that reaches all others.
pub(crate) fn bridge(ids: &[MemberId], one: &BTreeSet<MemberId>, between: MemberId) -> Ways {
    partition(ids, one, true).into_iter().filter(|(from, to)| *from != between && *to != between).collect()
}

/// The network from the view of one member.
pub(crate) struct Plug {
    pub(crate) own: MemberId,
    pub(crate) network: Arc<Network>,
    pub(crate) life: Mortal,
}

#[async_trait::async_trait]
impl Peers for Plug {
    async fn call(&self, to: MemberId, _: &Peer, question: Vec<u8>) -> Result<Vec<u8>, Unreachable> {
        let (network, weather) = (&self.network, self.network.lock().0);
        let asks_nobody = matches!(network.world.bug, Some(Bug::LostVotes | Bug::UnaskedRestarts));
        if let (true, [format, RESTARTED, ..]) = (asks_nobody, &question[..]) {
            // The response of a member to an unknown request, without a reason.
            return Ok([&[*format, REFUSED][..], &[0; 8]].concat());
        }
        if weather.twice > 0 && network.dice.below(weather.twice) == 0 {
            let again = network.clone().deliver(self.own, to, question.clone());
            self.life.spawn("repeated message", Box::pin(async { drop(again.await) })).detach();
        }
        // Lost requests get no response; the sender has a timeout.
        Ok(network.clone().deliver(self.own, to, question).await)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_do_not_hear_each_other_and_a_bridge_hears_all() {
        let (ids, one) = ([1, 2, 3, 4, 5], BTreeSet::from([1, 2]));
        let ways = partition(&ids, &one, true);
        assert_eq!((ways.len(), ways.contains(&(1, 3)), ways.contains(&(3, 1))), (12, true, true));
        let ways = partition(&ids, &one, false);
        assert_eq!((ways.len(), ways.contains(&(1, 3)), ways.contains(&(3, 1))), (6, true, false));
        let ways = bridge(&ids, &one, 3);
        assert_eq!((ways.len(), ways.contains(&(1, 3)), ways.contains(&(1, 4))), (8, false, true));
    }
}
