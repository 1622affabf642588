//! The network between simulated servers: it delays messages, and loses those across a partition.

use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::future::pending;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::ports::{Clock as _, Spawner as _};
use steersman_driver::virtual_time::{SeededRng, VirtualClock};
use steersman_raft::testing::TaskGroup;
use steersman_raft::{Member, MemberId, Peer, Peers, Unreachable};
use tokio::sync::oneshot;

/// Maximum delay of a message.
const MAX_DELAY: Duration = Duration::from_millis(5);

/// Returns the ID in the group of the server with a number.
pub(super) fn id(number: usize) -> MemberId {
    number as MemberId + 1
}

#[derive(Default)]
struct State {
    members: BTreeMap<MemberId, (Member, TaskGroup)>,
    cut_off: Vec<MemberId>,
    trace: DefaultHasher,
}

pub(super) struct Network {
    clock: VirtualClock,
    rng: SeededRng,
    state: Mutex<State>,
}

impl Network {
    pub(super) fn new(clock: VirtualClock, seed: u64) -> Self {
        Network { clock, rng: SeededRng::of(seed, 0), state: Mutex::default() }
    }

    pub(super) fn attach(&self, number: usize, member: Member, tasks: TaskGroup) {
        self.state.lock().members.insert(id(number), (member, tasks));
    }

    pub(super) fn detach(&self, number: usize) {
        let _member = self.state.lock().members.remove(&id(number));
    }

    pub(super) fn cut_off(&self, numbers: &[usize]) {
        self.state.lock().cut_off = numbers.iter().copied().map(id).collect();
    }

    pub(super) fn trace_hash(&self) -> u64 {
        self.state.lock().trace.finish()
    }

    /// Returns `None` if the message is lost.
    async fn send(&self, from: MemberId, to: MemberId, message: &[u8]) -> Option<()> {
        self.clock.sleep(self.rng.duration(MAX_DELAY)).await;
        let mut state = self.state.lock();
        (self.clock.monotonic(), from, to, message.len()).hash(&mut state.trace);
        (state.cut_off.contains(&from) == state.cut_off.contains(&to)).then_some(())
    }

    async fn call(&self, from: MemberId, to: MemberId, request: Vec<u8>) -> Option<Vec<u8>> {
        self.send(from, to, &request).await?;
        let (member, tasks) = self.state.lock().members.get(&to).cloned()?;
        let (sender, response) = oneshot::channel();
        // In a task of the receiver, so that its crash cancels the response.
        tasks.spawn("response", Box::pin(async move { drop(sender.send(member.handle_rpc(&request).await)) })).detach();
        let response = response.await.ok()?;
        self.send(to, from, &response).await.map(|()| response)
    }
}

/// The network as one server sees it.
pub(super) struct Link(pub(super) Arc<Network>, pub(super) MemberId);

#[async_trait::async_trait]
impl Peers for Link {
    async fn call(&self, to: MemberId, _: &Peer, request: Vec<u8>) -> Result<Vec<u8>, Unreachable> {
        match self.0.call(self.1, to, request).await {
            Some(response) => Ok(response),
            // The sender has a timeout.
            None => pending().await,
        }
    }
}
