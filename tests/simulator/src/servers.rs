//! The servers and the operations on them: start with the data on their disk, pause, power off,
//! replace.

use crate::control::Seat;
use crate::life::{Drifting, Mortal, slow_disk};
use crate::machines::Machines;
use crate::network::{Network, Plug, Weather};
use crate::plan::{Bug, Plan};
use crate::world::{Server, World, within};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use steersman_domain::ports::{Clock, Consensus as _, Entropy as _, Spawner as _, Store as _};
use steersman_driver::virtual_time::{SeededRng, TaskSpawner};
use steersman_raft::testing::{Fault, SimulatedDisk};
use steersman_raft::{Host, Member, MemberId, Peer, Settings, Timing};

/// Maximum error of a server's wall clock in microseconds.
const WRONG: usize = 60_000_000;

/// Progress of the replacement of a server.
#[derive(Clone)]
struct Succession {
    gone: MemberId,
    new: MemberId,
    done: Arc<Mutex<bool>>,
}

/// All servers.
pub(crate) struct Servers {
    pub(crate) plan: Plan,
    pub(crate) world: Arc<World>,
    pub(crate) network: Arc<Network>,
    pub(crate) spawner: TaskSpawner,
    pub(crate) machines: Arc<Machines>,
    pub(crate) dice: SeededRng,
    pub(crate) ids: Vec<MemberId>,
    pub(crate) crashes: usize,
    disks: BTreeMap<MemberId, Arc<SimulatedDisk>>,
    /// Offsets of the wall clocks.
    offsets: BTreeMap<MemberId, Arc<AtomicI64>>,
    lives: u64,
    succession: Option<Succession>,
}

/// Returns the address of a server for other members.
fn peer(id: MemberId) -> Peer {
    Peer { name: format!("server-{id}").as_str().into(), address: "".into() }
}

impl Servers {
    pub(crate) fn new(plan: Plan, world: Arc<World>, network: Arc<Network>, spawner: TaskSpawner) -> Self {
        let machines = Machines::new(network.clone(), spawner.clone(), plan.seed);
        world.observe(Some(machines.clone()));
        Servers {
            plan,
            machines,
            world,
            network,
            spawner,
            dice: SeededRng::of(plan.seed, 1002),
            ids: (1..=plan.servers).collect(),
            crashes: 0,
            disks: BTreeMap::new(),
            offsets: BTreeMap::new(),
            lives: 0,
            succession: None,
        }
    }

    pub(crate) fn peers(&self) -> BTreeMap<MemberId, Peer> {
        self.ids.iter().map(|id| (*id, peer(*id))).collect()
    }

    /// Returns all network addresses.
    pub(crate) fn places(&self) -> Vec<u64> {
        self.ids.iter().copied().chain(Machines::places()).collect()
    }

    pub(crate) fn any(&self) -> MemberId {
        self.ids[self.dice.below(self.ids.len())]
    }

    fn next_dice(&mut self) -> SeededRng {
        self.lives += 1;
        SeededRng::of(self.plan.seed, 100 + self.lives)
    }

    fn disk(&mut self, id: MemberId, life: &Mortal) -> Arc<SimulatedDisk> {
        let (clock, dice) = (self.world.clock.clone(), self.next_dice());
        let perform = slow_disk(life.clone(), clock, dice, Duration::from_millis(8));
        let disk = match self.disks.get(&id) {
            Some(before) => before.after_crash(&self.dice, perform),
            None => SimulatedDisk::with_executor(perform),
        };
        match self.plan.bug {
            Some(Bug::EarlyAnswers) => disk.inject(Fault::LyingSync),
            Some(Bug::EarlySyncs) => disk.inject(Fault::EarlySync),
            Some(Bug::LostVotes) => disk.forget_votes(),
            Some(
                Bug::UnaskedRestarts | Bug::StaleReads | Bug::UncheckedBinds | Bug::MissedFence | Bug::UncheckedBudgets,
            )
            | None => {}
        }
        let disk = Arc::new(disk);
        self.disks.insert(id, disk.clone());
        disk
    }

    /// Starts a server with the data on its disk.
    pub(crate) async fn start(&mut self, id: MemberId) {
        let life = Mortal::new(self.spawner.clone());
        let (disk, own_dice) = (self.disk(id, &life), self.next_dice());
        // The drift belongs to the machine; the wall-clock time can be changed.
        let gain = i32::try_from(SeededRng::of(self.plan.seed, id).below(80)).unwrap_or_default() - 40;
        let offset = self.offsets.entry(id).or_default().clone();
        let clock: Arc<dyn Clock> = Arc::new(Drifting { clock: self.world.clock.clone(), gain, offset });
        let seed = own_dice.random();
        let host = Host::new(clock.clone(), Arc::new(life.clone()), Arc::new(own_dice));
        let plug = Plug { own: id, network: self.network.clone(), life: life.clone() };
        let timing = Timing { snapshot_after_entries: 100, log_entries_to_keep: 30, ..Timing::default() };
        let settings = Settings { id, peer: peer(id), disk, keys: None, host, peers: Arc::new(plug), timing };
        self.world.trace.note(format_args!("server {id} starts"));
        self.world.oracle().begins(id);
        match within(&self.world.clock, Duration::from_secs(30), Member::open(settings)).await {
            Some(Ok(member)) => {
                let (network, bug) = (self.network.clone(), self.plan.bug);
                let api = Seat { id, member: member.clone(), life: life.clone(), clock, seed, network, bug }.serve();
                self.world.servers().insert(id, Server { id, member, life, api });
            }
            Some(Err(error)) => self.world.wrong(format!("server {id} does not start: {error}")),
            None => self.world.wrong(format!("server {id} does not start in time")),
        }
    }

    /// Starts all stopped servers.
    pub(crate) async fn start_all(&mut self) {
        self.start_all_but(0).await;
    }

    async fn start_all_but(&mut self, one: MemberId) {
        for id in self.ids.clone() {
            if id != one && !self.world.servers().contains_key(&id) {
                self.start(id).await;
            }
        }
    }

    /// Powers off a server.
    pub(crate) fn crash(&mut self, id: MemberId) {
        let gone = self.world.servers().remove(&id);
        let Some(server) = gone else { return };
        self.world.trace.note(format_args!("server {id} loses its power"));
        self.crashes += 1;
        server.life.kill();
    }

    /// Restarts a server with an older copy of its disk, while as many others are down as the group
    /// tolerates. Then the leader, which knows what the server had acknowledged, loses power, and
    /// the others return.
    ///
    /// Before that, all must follow, and no other failure happens meanwhile, since lost knowledge
    /// cannot be detected.
    pub(crate) async fn go_back(&mut self, id: MemberId) {
        // The server may just have been replaced.
        if !self.settled() || !self.ids.contains(&id) || !self.all_follow().await {
            return;
        }
        let Some(leader) = self.leader().filter(|leader| *leader != id) else { return };
        let Some(older) = self.disks.get(&id).map(|disk| Arc::new(disk.copy(|_, work| work()))) else { return };
        let others = self.ids.iter().copied().filter(|other| *other != id && *other != leader);
        let away: Vec<MemberId> = others.take((self.ids.len() - 1) / 2).collect();
        away.iter().for_each(|other| self.crash(*other));
        self.world.clock.sleep(self.dice.duration(Duration::from_secs(4))).await;
        if self.leader() != Some(leader) {
            return;
        }
        self.crash(id);
        self.world.trace.note(format_args!("server {id} gets an older copy of its disk"));
        self.disks.insert(id, older);
        self.start(id).await;
        let restarted = self.world.servers().get(&id).map(|server| server.member.clone());
        if let Some(member) = restarted {
            let _late = within(&self.world.clock, Duration::from_secs(5), member.wait_recovered_from(leader)).await;
        }
        self.crash(leader);
        self.start_all_but(leader).await;
        self.world.clock.sleep(self.dice.duration(Duration::from_secs(8))).await;
    }

    /// Returns the confirmed leader.
    fn leader(&self) -> Option<MemberId> {
        let living = self.world.living();
        living.iter().find(|server| server.member.leadership().is_self).map(|server| server.id)
    }

    /// Repairs the network and starts all servers. Returns whether all catch up soon.
    async fn all_follow(&mut self) -> bool {
        self.network.cut(BTreeSet::new());
        self.network.change(Weather::CALM);
        self.start_all().await;
        for Server { member, life, .. } in self.world.living() {
            let fresh = self.world.ask(&life, async move { member.fresh().await.is_ok() }).await;
            if fresh != Some(true) {
                return false;
            }
        }
        true
    }

    /// Injects a disk fault if the server has ever run.
    pub(crate) fn harm(&self, id: MemberId, fault: Fault) {
        self.world.trace.note(format_args!("the disk of server {id}: {fault:?}"));
        self.disks.get(&id).into_iter().for_each(|disk| disk.inject(fault));
    }

    /// Changes the wall clock of a server.
    pub(crate) fn set_clock(&self, id: MemberId) {
        let wrong = i64::try_from(self.dice.below(2 * WRONG)).unwrap_or_default() - WRONG as i64;
        self.world.trace.note(format_args!("the clock of server {id} is wrong by {wrong} µs"));
        self.offsets.get(&id).into_iter().for_each(|offset| offset.store(wrong, Ordering::Relaxed));
    }

    /// Pauses a server for a while without its knowledge.
    pub(crate) fn stop(&self, id: MemberId, length: Duration) {
        let Some(server) = self.world.servers().get(&id).cloned() else { return };
        let world = self.world.clone();
        world.trace.note(format_args!("server {id} stands still for {length:?}"));
        server.life.stop();
        let task = async move {
            world.clock.sleep(length).await;
            world.trace.note(format_args!("server {id} goes on"));
            server.life.go_on();
        };
        self.spawner.spawn("pause", Box::pin(task)).detach();
    }

    /// Starts or continues the replacement of a server. The result is checked later.
    pub(crate) async fn succeed(&mut self) {
        if self.settled() {
            let (gone, new) = (self.any(), 100 + self.lives);
            self.world.trace.note(format_args!("server {new} is to take the place of server {gone}"));
            self.succession = Some(Succession { gone, new, done: Arc::default() });
            self.ids.push(new);
            self.start(new).await;
        }
        let Some(Succession { gone, new, done }) = self.succession.clone() else { return };
        let asked = self.world.living().into_iter().find(|server| server.id != new && server.id != gone);
        let Some(Server { member, life, .. }) = asked else { return };
        let change = async move {
            let changed = async {
                member.add_voter(new, peer(new)).await?;
                member.remove_member(gone).await
            };
            if changed.await.is_ok() {
                *done.lock().unwrap_or_else(PoisonError::into_inner) = true;
            }
        };
        life.spawn("succession", Box::pin(change)).detach();
    }

    /// Returns whether no replacement is in progress. Replaced servers are removed permanently.
    fn settled(&mut self) -> bool {
        let done = |succession: &Succession| *succession.done.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(Succession { gone, .. }) = self.succession.take_if(|succession| done(succession)) {
            self.crash(gone);
            self.ids.retain(|id| *id != gone);
            self.world.trace.note(format_args!("server {gone} is gone for good"));
        }
        self.succession.is_none()
    }

    /// Completes a replacement. This must succeed, since there are no failures now.
    pub(crate) async fn settle(&mut self) {
        for _ in 0..4 {
            if self.settled() {
                return;
            }
            self.succeed().await;
            for _ in 0..60 {
                self.world.clock.sleep(Duration::from_secs(1)).await;
                if self.settled() {
                    return;
                }
            }
        }
        self.world.wrong("all is well, and a new server cannot take the place of another".into());
    }
}
