//! Types and times of failures. Each seed has its own mixture: some failures are frequent, some
//! never occur, and some runs have time to recover in between.

use crate::machines::{COUNT, FIRST_ADDRESS, GRACE_PERIOD, Machines, name};
use crate::partitions::{bridge, partition};
use crate::plan::{Bug, Plan, Workload};
use crate::servers::Servers;
use std::collections::BTreeSet;
use std::time::Duration;
use steersman_domain::ports::Clock as _;
use steersman_driver::virtual_time::SeededRng;
use steersman_raft::testing::Fault;

/// Maximum error of a server's wall clock.
const MAX_SKEW: Duration = Duration::from_secs(60);

/// A failure or a repair.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum FaultKind {
    /// A server loses power.
    Crash,
    /// All servers lose power.
    Outage,
    /// All servers without power restart.
    PowerOn,
    /// The network splits into two partitions, sometimes with contact in one direction.
    Partition,
    /// The network splits into two partitions, with one server that reaches both.
    Bridge,
    /// The network is repaired.
    Reconnect,
    /// The network error rates change.
    LinkQuality,
    /// A disk fails during an operation, and the server restarts.
    Disk,
    /// A server pauses for a while.
    Pause,
    /// A server restarts with an older copy of its disk.
    OlderDisk,
    /// A wall clock changes.
    Clock,
    /// A new server replaces another.
    Replacement,
    /// A node loses power.
    Node,
    /// The agent of a node crashes; its pods keep running.
    Agent,
    /// The node of a database is cut off until about the time of its promotion, at times with a server.
    Isolation,
}

/// Maximum relative frequency of each failure.
const MAX_WEIGHTS: [(FaultKind, usize); 14] = [
    (FaultKind::Crash, 4),
    (FaultKind::Outage, 2),
    (FaultKind::PowerOn, 0),
    (FaultKind::Partition, 3),
    (FaultKind::Bridge, 3),
    (FaultKind::Reconnect, 0),
    (FaultKind::LinkQuality, 2),
    (FaultKind::Disk, 3),
    (FaultKind::Pause, 3),
    (FaultKind::Clock, 2),
    (FaultKind::Replacement, 2),
    (FaultKind::Node, 2),
    (FaultKind::Agent, 2),
    (FaultKind::OlderDisk, 2),
];

/// Returns further failures for a run with an injected bug that only they expose, so that few seeds find it.
fn exposing_faults(bug: Bug) -> Vec<FaultKind> {
    match bug {
        Bug::EarlyAcks | Bug::EarlySyncs => vec![FaultKind::Outage; 8],
        Bug::UncheckedRestarts => vec![FaultKind::OlderDisk; 4],
        Bug::MissedFence => vec![FaultKind::Pause; 16],
        _ => Vec::new(),
    }
}

/// The failure mixture of a run.
pub(crate) struct FaultMix {
    /// Each failure as often as its weight.
    weighted: Vec<FaultKind>,
    /// Maximum time between failures.
    max_interval: Duration,
}

impl FaultMix {
    /// Creates a random mixture. Repairs are as likely as failures.
    pub(crate) fn new(rng: &SeededRng, plan: &Plan) -> Self {
        let mut weighted = plan.bug.map_or_else(Vec::new, exposing_faults);
        for (kind, max) in MAX_WEIGHTS {
            weighted.extend(std::iter::repeat_n(kind, rng.below(max + 1)));
        }
        let repairs = weighted.len().div_ceil(2).max(1);
        weighted.extend(std::iter::repeat_n(FaultKind::PowerOn, repairs));
        weighted.extend(std::iter::repeat_n(FaultKind::Reconnect, repairs.div_ceil(2)));
        if plan.workload == Workload::Volumes {
            weighted.extend(std::iter::repeat_n(FaultKind::Isolation, repairs.div_ceil(3)));
        }
        let max_interval = [1, 2, 4, 8][rng.below(4)];
        FaultMix { weighted, max_interval: Duration::from_secs(max_interval) }
    }
}

/// Injects failures for the duration in the plan.
pub(crate) async fn inject_faults(servers: &mut Servers) {
    let mix = FaultMix::new(&servers.rng, &servers.plan);
    let clock = servers.sim.clock.clone();
    let end = clock.monotonic() + servers.plan.fault_period;
    while clock.monotonic() < end && servers.sim.oracle().violations.is_empty() {
        clock.sleep(servers.rng.duration(mix.max_interval)).await;
        let kind = mix.weighted[servers.rng.below(mix.weighted.len())];
        inject(servers, kind).await;
    }
}

async fn inject(servers: &mut Servers, kind: FaultKind) {
    let id = servers.random_id();
    let group = servers.sim.servers.clone();
    let addresses = servers.addresses();
    let machine = FIRST_ADDRESS + servers.rng.below(COUNT);
    let subset = |rng: &SeededRng| addresses.iter().copied().filter(|_| rng.below(2) == 0).collect::<BTreeSet<_>>();
    match kind {
        FaultKind::Crash => servers.crash(id),
        FaultKind::Outage => servers.ids.clone().into_iter().for_each(|id| servers.crash(id)),
        FaultKind::PowerOn => {
            Machines::addresses().for_each(|address| servers.machines.start(address));
            servers.start_all().await;
        }
        FaultKind::Partition => {
            let symmetric = servers.rng.below(3) > 0;
            group.cut_links(partition(&addresses, &subset(&servers.rng), symmetric));
        }
        FaultKind::Bridge => group.cut_links(bridge(&addresses, &subset(&servers.rng), id)),
        FaultKind::Reconnect => group.cut_links([]),
        FaultKind::LinkQuality => {
            let probability = || match servers.rng.below(20) {
                0 => 0.0,
                one_in => 1.0 / one_in as f64,
            };
            group.delay_messages(servers.rng.duration(Duration::from_millis(150)));
            group.lose_messages(probability());
            group.duplicate_messages(probability());
        }
        FaultKind::Disk => {
            let after = servers.rng.below(6);
            let fault = match servers.rng.below(5) {
                0 => Fault::FailingSync,
                1 => Fault::FailingWrite,
                2 => Fault::Full(after * 100),
                _ => Fault::PowerLoss(after as u64),
            };
            servers.fail_disk(id, fault);
            servers.sim.clock.sleep(servers.rng.duration(Duration::from_secs(1))).await;
            servers.crash(id);
        }
        FaultKind::Pause => group.pause(id, servers.rng.duration(Duration::from_secs(6))),
        FaultKind::OlderDisk => servers.roll_back_disk(id).await,
        FaultKind::Clock => {
            group.skew_clock(id, servers.rng.duration(2 * MAX_SKEW).as_secs_f64() - MAX_SKEW.as_secs_f64())
        }
        FaultKind::Replacement => servers.replace_server().await,
        FaultKind::Node => servers.machines.crash(machine),
        FaultKind::Agent => servers.machines.kill_agent(machine),
        FaultKind::Isolation => isolate_database(servers, id).await,
    }
}

/// Cuts off the node of a database, so that the next failures meet the steps of a promotion.
async fn isolate_database(servers: &mut Servers, server: usize) {
    // A promotion needs a leader.
    servers.start_all().await;
    let rng = &servers.rng;
    let Some(node) = servers.sim.oracle().databases.random_node(rng) else { return };
    let mut side: BTreeSet<usize> = Machines::addresses().filter(|address| name(*address) == node).collect();
    if rng.below(2) == 0 {
        side.insert(server);
    }
    servers.sim.servers.cut_links(partition(&servers.addresses(), &side, rng.below(3) > 0));
    servers.sim.clock.sleep(2 * GRACE_PERIOD + rng.duration(GRACE_PERIOD)).await;
}
