//! The servers and the operations on them: start with the data on their disk, pause, power off,
//! replace.

use crate::clock::DriftingClock;
use crate::control::ServerConfig;
use crate::machines::Machines;
use crate::network::{LinkQuality, Network, Transport};
use crate::plan::{Bug, Plan};
use crate::sim::{Server, Sim, timeout};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use steersman_domain::ports::{Clock, Consensus as _, Entropy as _, Spawner as _, Store as _};
use steersman_driver::virtual_time::{SeededRng, TaskSpawner};
use steersman_raft::testing::{Fault, SimulatedDisk, TaskGroup, slow_disk};
use steersman_raft::{Host, Member, MemberId, Peer, Settings, Timing};

/// Maximum error of a server's wall clock in microseconds.
const MAX_CLOCK_SKEW: usize = 60_000_000;

/// Progress of the replacement of a server.
#[derive(Clone)]
struct Replacement {
    old: MemberId,
    new: MemberId,
    done: Arc<Mutex<bool>>,
}

/// All servers.
pub(crate) struct Servers {
    pub(crate) plan: Plan,
    pub(crate) sim: Arc<Sim>,
    pub(crate) network: Arc<Network>,
    pub(crate) spawner: TaskSpawner,
    pub(crate) machines: Arc<Machines>,
    pub(crate) rng: SeededRng,
    pub(crate) ids: Vec<MemberId>,
    pub(crate) crashes: usize,
    disks: BTreeMap<MemberId, Arc<SimulatedDisk>>,
    /// Offsets of the wall clocks.
    offsets: BTreeMap<MemberId, Arc<AtomicI64>>,
    rng_streams: u64,
    replacement: Option<Replacement>,
}

/// Returns the address of a server for other members.
fn peer(id: MemberId) -> Peer {
    Peer { name: format!("server-{id}").as_str().into(), address: "".into() }
}

impl Servers {
    pub(crate) fn new(plan: Plan, sim: Arc<Sim>, network: Arc<Network>, spawner: TaskSpawner) -> Self {
        let machines = Machines::new(network.clone(), spawner.clone(), plan.seed);
        sim.observe(Some(machines.clone()));
        Servers {
            plan,
            machines,
            sim,
            network,
            spawner,
            rng: SeededRng::of(plan.seed, 1002),
            ids: (1..=plan.servers).collect(),
            crashes: 0,
            disks: BTreeMap::new(),
            offsets: BTreeMap::new(),
            rng_streams: 0,
            replacement: None,
        }
    }

    pub(crate) fn peers(&self) -> BTreeMap<MemberId, Peer> {
        self.ids.iter().map(|id| (*id, peer(*id))).collect()
    }

    /// Returns all network addresses.
    pub(crate) fn addresses(&self) -> Vec<u64> {
        self.ids.iter().copied().chain(Machines::addresses()).collect()
    }

    pub(crate) fn random_id(&self) -> MemberId {
        self.ids[self.rng.below(self.ids.len())]
    }

    fn next_rng(&mut self) -> SeededRng {
        self.rng_streams += 1;
        SeededRng::of(self.plan.seed, 100 + self.rng_streams)
    }

    fn disk(&mut self, id: MemberId, tasks: &TaskGroup) -> Arc<SimulatedDisk> {
        let clock = self.sim.clock.clone();
        let rng = self.next_rng();
        let perform = slow_disk(tasks.clone(), Arc::new(clock), move || rng.duration(Duration::from_millis(8)));
        let disk = match self.disks.get(&id) {
            Some(before) => before.after_crash(&self.rng, perform),
            None => SimulatedDisk::with_executor(perform),
        };
        match self.plan.bug {
            Some(Bug::EarlyAcks) => disk.inject(Fault::LyingSync),
            Some(Bug::EarlySyncs) => disk.inject(Fault::EarlySync),
            Some(Bug::LostVotes) => disk.forget_votes(),
            Some(
                Bug::UncheckedRestarts
                | Bug::StaleReads
                | Bug::UncheckedBinds
                | Bug::MissedFence
                | Bug::UncheckedBudgets,
            )
            | None => {}
        }
        let disk = Arc::new(disk);
        self.disks.insert(id, disk.clone());
        disk
    }

    /// Starts a server with the data on its disk.
    pub(crate) async fn start(&mut self, id: MemberId) {
        let tasks = TaskGroup::new(self.spawner.clone());
        let disk = self.disk(id, &tasks);
        let rng = self.next_rng();
        // The drift belongs to the machine; the wall-clock time can be changed.
        let drift = i32::try_from(SeededRng::of(self.plan.seed, id).below(80)).unwrap_or_default() - 40;
        let offset = self.offsets.entry(id).or_default().clone();
        let clock: Arc<dyn Clock> = Arc::new(DriftingClock { clock: self.sim.clock.clone(), drift, offset });
        let seed = rng.random();
        let host = Host::new(clock.clone(), Arc::new(tasks.clone()), Arc::new(rng));
        let transport = Transport { id, network: self.network.clone(), tasks: tasks.clone() };
        let timing = Timing { snapshot_after_entries: 100, log_entries_to_keep: 30, ..Timing::default() };
        let settings = Settings { id, peer: peer(id), disk, keys: None, host, peers: Arc::new(transport), timing };
        self.sim.trace.record(format_args!("server {id} starts"));
        self.sim.oracle().on_start(id);
        match timeout(&self.sim.clock, Duration::from_secs(30), Member::open(settings)).await {
            Some(Ok(member)) => {
                let network = self.network.clone();
                let bug = self.plan.bug;
                let api = ServerConfig { id, member: member.clone(), tasks: tasks.clone(), clock, seed, network, bug }
                    .serve();
                self.sim.servers().insert(id, Server { id, member, tasks, api });
            }
            Some(Err(error)) => self.sim.violation(format!("server {id} does not start: {error}")),
            None => self.sim.violation(format!("server {id} does not start in time")),
        }
    }

    /// Starts all stopped servers.
    pub(crate) async fn start_all(&mut self) {
        self.start_all_but(0).await;
    }

    async fn start_all_but(&mut self, one: MemberId) {
        for id in self.ids.clone() {
            if id != one && !self.sim.servers().contains_key(&id) {
                self.start(id).await;
            }
        }
    }

    /// Powers off a server.
    pub(crate) fn crash(&mut self, id: MemberId) {
        let old = self.sim.servers().remove(&id);
        let Some(server) = old else { return };
        self.sim.trace.record(format_args!("server {id} loses its power"));
        self.crashes += 1;
        server.tasks.kill();
    }

    /// Restarts a server with an older copy of its disk, while as many others are down as the group
    /// tolerates. Then the leader, which knows what the server had acknowledged, loses power, and
    /// the others return.
    ///
    /// Before that, all must follow, and no other failure happens meanwhile, since lost knowledge
    /// cannot be detected.
    pub(crate) async fn roll_back_disk(&mut self, id: MemberId) {
        // The server may just have been replaced.
        if !self.poll_replacement() || !self.ids.contains(&id) || !self.catch_up_all().await {
            return;
        }
        let Some(leader) = self.leader().filter(|leader| *leader != id) else { return };
        let Some(older) = self.disks.get(&id).map(|disk| Arc::new(disk.copy(|_, work| work()))) else { return };
        let others = self.ids.iter().copied().filter(|other| *other != id && *other != leader);
        let down: Vec<MemberId> = others.take((self.ids.len() - 1) / 2).collect();
        down.iter().for_each(|other| self.crash(*other));
        self.sim.clock.sleep(self.rng.duration(Duration::from_secs(4))).await;
        if self.leader() != Some(leader) {
            return;
        }
        self.crash(id);
        self.sim.trace.record(format_args!("server {id} gets an older copy of its disk"));
        self.disks.insert(id, older);
        self.start(id).await;
        let restarted = self.sim.servers().get(&id).map(|server| server.member.clone());
        if let Some(member) = restarted {
            let _late = timeout(&self.sim.clock, Duration::from_secs(5), member.wait_recovered_from(leader)).await;
        }
        self.crash(leader);
        self.start_all_but(leader).await;
        self.sim.clock.sleep(self.rng.duration(Duration::from_secs(8))).await;
    }

    /// Returns the confirmed leader.
    fn leader(&self) -> Option<MemberId> {
        let running = self.sim.running();
        running.iter().find(|server| server.member.leadership().is_self).map(|server| server.id)
    }

    /// Repairs the network and starts all servers. Returns whether all catch up soon.
    async fn catch_up_all(&mut self) -> bool {
        self.network.cut(BTreeSet::new());
        self.network.set_quality(LinkQuality::HEALTHY);
        self.start_all().await;
        for Server { member, tasks, .. } in self.sim.running() {
            let fresh = self.sim.call(&tasks, async move { member.fresh().await.is_ok() }).await;
            if fresh != Some(true) {
                return false;
            }
        }
        true
    }

    /// Injects a disk fault if the server has ever run.
    pub(crate) fn fail_disk(&self, id: MemberId, fault: Fault) {
        self.sim.trace.record(format_args!("the disk of server {id}: {fault:?}"));
        self.disks.get(&id).into_iter().for_each(|disk| disk.inject(fault));
    }

    /// Changes the wall clock of a server.
    pub(crate) fn set_clock(&self, id: MemberId) {
        let skew = i64::try_from(self.rng.below(2 * MAX_CLOCK_SKEW)).unwrap_or_default() - MAX_CLOCK_SKEW as i64;
        self.sim.trace.record(format_args!("the clock of server {id} is wrong by {skew} µs"));
        self.offsets.get(&id).into_iter().for_each(|offset| offset.store(skew, Ordering::Relaxed));
    }

    /// Pauses a server for a while without its knowledge.
    pub(crate) fn pause(&self, id: MemberId, duration: Duration) {
        let Some(server) = self.sim.servers().get(&id).cloned() else { return };
        let sim = self.sim.clone();
        sim.trace.record(format_args!("server {id} pauses for {duration:?}"));
        server.tasks.pause();
        let task = async move {
            sim.clock.sleep(duration).await;
            sim.trace.record(format_args!("server {id} resumes"));
            server.tasks.resume();
        };
        self.spawner.spawn("pause", Box::pin(task)).detach();
    }

    /// Starts or continues the replacement of a server. The result is checked later.
    pub(crate) async fn replace_server(&mut self) {
        if self.poll_replacement() {
            let old = self.random_id();
            let new = 100 + self.rng_streams;
            self.sim.trace.record(format_args!("server {new} is to replace server {old}"));
            self.replacement = Some(Replacement { old, new, done: Arc::default() });
            self.ids.push(new);
            self.start(new).await;
        }
        let Some(Replacement { old, new, done }) = self.replacement.clone() else { return };
        let contact = self.sim.running().into_iter().find(|server| server.id != new && server.id != old);
        let Some(Server { member, tasks, .. }) = contact else { return };
        let change = async move {
            let changed = async {
                member.add_voter(new, peer(new)).await?;
                member.remove_member(old).await
            };
            if changed.await.is_ok() {
                *done.lock().unwrap_or_else(PoisonError::into_inner) = true;
            }
        };
        tasks.spawn("succession", Box::pin(change)).detach();
    }

    /// Returns whether no replacement is in progress. Replaced servers are removed permanently.
    fn poll_replacement(&mut self) -> bool {
        let done = |replacement: &Replacement| *replacement.done.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(Replacement { old, .. }) = self.replacement.take_if(|replacement| done(replacement)) {
            self.crash(old);
            self.ids.retain(|id| *id != old);
            self.sim.trace.record(format_args!("server {old} is removed"));
        }
        self.replacement.is_none()
    }

    /// Completes a replacement. This must succeed, since there are no failures now.
    pub(crate) async fn finish_replacement(&mut self) {
        for _ in 0..4 {
            if self.poll_replacement() {
                return;
            }
            self.replace_server().await;
            for _ in 0..60 {
                self.sim.clock.sleep(Duration::from_secs(1)).await;
                if self.poll_replacement() {
                    return;
                }
            }
        }
        self.sim.violation("after recovery, a server cannot be replaced".into());
    }
}
