//! The members of the group, and the faults that take several steps: an older disk, and the
//! replacement of a server.

use crate::machines::Machines;
use crate::plan::Plan;
use crate::sim::{Server, Sim, timeout};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use steersman::simulation::hooks::{member_id, peer};
use steersman_domain::ports::{Clock as _, Spawner as _, Store as _};
use steersman_driver::virtual_time::{SeededRng, TaskSpawner};
use steersman_raft::testing::Fault;
use steersman_raft::{MemberId, Peer};

/// Progress of the replacement of a server.
#[derive(Clone)]
struct Replacement {
    old: usize,
    new: usize,
    done: Arc<Mutex<bool>>,
}

/// All servers.
pub(crate) struct Servers {
    pub(crate) plan: Plan,
    pub(crate) sim: Arc<Sim>,
    pub(crate) spawner: TaskSpawner,
    pub(crate) machines: Arc<Machines>,
    pub(crate) rng: SeededRng,
    /// Numbers of the servers that have not been replaced.
    pub(crate) ids: Vec<usize>,
    pub(crate) crashes: usize,
    replacement: Option<Replacement>,
}

impl Servers {
    pub(crate) fn new(plan: Plan, sim: Arc<Sim>, spawner: TaskSpawner) -> Self {
        let machines = Machines::new(sim.clone(), spawner.clone(), plan.seed);
        sim.observe(Some(machines.clone()));
        let rng = SeededRng::of(plan.seed, 1002);
        let mut servers = Servers { plan, machines, sim, spawner, rng, ids: Vec::new(), crashes: 0, replacement: None };
        for _ in 0..plan.servers {
            servers.add();
        }
        servers
    }

    /// Adds a server whose clock is up to 4 % too fast or slow.
    fn add(&mut self) -> usize {
        let id = self.sim.servers.add_server();
        self.sim.servers.clock_rate(id, (960 + self.rng.below(80)) as f64 / 1000.0);
        self.sim.servers.slow_disk(id, Duration::from_millis(8));
        self.ids.push(id);
        id
    }

    pub(crate) fn peers(&self) -> BTreeMap<MemberId, Peer> {
        self.ids.iter().map(|id| (member_id(*id), peer(*id))).collect()
    }

    /// Returns all network addresses.
    pub(crate) fn addresses(&self) -> Vec<usize> {
        self.ids.iter().copied().chain(Machines::addresses()).collect()
    }

    pub(crate) fn random_id(&self) -> usize {
        self.ids[self.rng.below(self.ids.len())]
    }

    /// Starts a server with the data on its disk.
    pub(crate) async fn start(&mut self, id: usize) {
        self.sim.oracle().on_start(id);
        match timeout(&self.sim.clock, Duration::from_secs(30), self.sim.servers.start(id)).await {
            Some(Ok(())) => {}
            Some(Err(error)) => self.sim.violation(error.to_string()),
            None => self.sim.violation(format!("server {id} does not start in time")),
        }
    }

    /// Starts all stopped servers.
    pub(crate) async fn start_all(&mut self) {
        self.start_all_but(None).await;
    }

    async fn start_all_but(&mut self, one: Option<usize>) {
        for id in self.ids.clone() {
            if Some(id) != one && self.sim.network().server(id).is_none() {
                self.start(id).await;
            }
        }
    }

    /// Powers off a server.
    pub(crate) fn crash(&mut self, id: usize) {
        self.crashes += usize::from(self.sim.network().server(id).is_some());
        self.sim.servers.crash(id);
    }

    /// Restarts a server with an older copy of its disk, while as many others are down as the group
    /// tolerates. Then the leader, which knows what the server had acknowledged, loses power, and
    /// the others return.
    ///
    /// Before that, all must follow, and no other failure happens meanwhile, since lost knowledge
    /// cannot be detected.
    pub(crate) async fn roll_back_disk(&mut self, id: usize) {
        // The server may just have been replaced.
        if !self.poll_replacement() || !self.ids.contains(&id) || !self.catch_up_all().await {
            return;
        }
        let Some(leader) = self.sim.servers.leader().filter(|leader| *leader != id) else { return };
        let Some(older) = self.sim.servers.disk(id).map(|disk| disk.copy(|_, work| work())) else { return };
        let others = self.ids.iter().copied().filter(|other| *other != id && *other != leader);
        let down: Vec<usize> = others.take((self.ids.len() - 1) / 2).collect();
        down.iter().for_each(|other| self.crash(*other));
        self.sim.clock.sleep(self.rng.duration(Duration::from_secs(4))).await;
        if self.sim.servers.leader() != Some(leader) {
            return;
        }
        self.crash(id);
        self.sim.trace.record(format_args!("server {id} gets an older copy of its disk"));
        self.sim.servers.replace_disk(id, older);
        self.start(id).await;
        if let Some(Server { member, .. }) = self.sim.network().server(id) {
            let recovered = member.wait_recovered_from(member_id(leader));
            let _late = timeout(&self.sim.clock, Duration::from_secs(5), recovered).await;
        }
        self.crash(leader);
        self.start_all_but(Some(leader)).await;
        self.sim.clock.sleep(self.rng.duration(Duration::from_secs(8))).await;
    }

    /// Repairs the network and starts all servers. Returns whether all catch up soon.
    async fn catch_up_all(&mut self) -> bool {
        self.sim.servers.repair_network();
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
    pub(crate) fn fail_disk(&self, id: usize, fault: Fault) {
        self.sim.trace.record(format_args!("the disk of server {id}: {fault:?}"));
        self.sim.servers.disk(id).into_iter().for_each(|disk| disk.inject(fault));
    }

    /// Starts or continues the replacement of a server. The result is checked later.
    pub(crate) async fn replace_server(&mut self) {
        if self.poll_replacement() {
            let old = self.random_id();
            let new = self.add();
            self.sim.trace.record(format_args!("server {new} is to replace server {old}"));
            self.replacement = Some(Replacement { old, new, done: Arc::default() });
            self.start(new).await;
        }
        let Some(Replacement { old, new, done }) = self.replacement.clone() else { return };
        let contact = self.sim.running().into_iter().find(|server| server.number != new && server.number != old);
        let Some(Server { member, tasks, .. }) = contact else { return };
        let change = async move {
            let changed = async {
                member.add_voter(member_id(new), peer(new)).await?;
                member.remove_member(member_id(old)).await
            };
            if changed.await.is_ok() {
                *done.lock() = true;
            }
        };
        tasks.spawn("succession", Box::pin(change)).detach();
    }

    /// Returns whether no replacement is in progress. Replaced servers are removed permanently.
    fn poll_replacement(&mut self) -> bool {
        let done = |replacement: &Replacement| *replacement.done.lock();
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
