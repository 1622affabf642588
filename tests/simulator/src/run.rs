//! A simulation run: a group starts, failures occur for a while, then everything is repaired and
//! must work again.

use crate::backups;
use crate::clients::{client, put};
use crate::connection::Connection;
use crate::faults::inject_faults;
use crate::hooks::SimulatorHooks;
use crate::machines::{GRACE_PERIOD, Machines};
use crate::plan::{Plan, Report, Workload};
use crate::servers::Servers;
use crate::shared_clients::{read_and_record, shared_client};
use crate::sim::{Server, Sim, timeout};
use crate::trace::Trace;
use crate::volumes::administrator::Administrator;
use crate::volumes::links::Agents;
use crate::watchers::{compactor, watcher};
use crate::workloads::User;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;
use steersman::simulation::hooks::{self, Network};
use steersman::{Cluster, Healing};
use steersman_domain::ports::{Clock as _, Scope, Spawner as _, Store as _, StoreError};
use steersman_driver::virtual_time::{Executor, Order, SeededRng};

/// Number of clients of each type.
const CLIENTS: u64 = 3;
/// First network address of users, whose connections are never partitioned.
const USER_ADDRESS: usize = 20_000;

/// Repairs everything; the group must work again within a minute.
async fn heal(servers: &mut Servers) {
    let sim = servers.sim.clone();
    sim.trace.record(format_args!("all faults are repaired"));
    sim.servers.repair_network();
    sim.agents.end_stalls();
    sim.oracle().databases.stop_counting();
    for id in servers.ids.clone() {
        // A server with a failed disk keeps running without doing anything.
        servers.crash(id);
        servers.start(id).await;
    }
    Machines::addresses().for_each(|address| servers.machines.start(address));
    sim.end();
    // Lets running operations finish.
    sim.clock.sleep(Network::REQUEST_TIMEOUT).await;
    if servers.rng.below(2) == 0 {
        servers.replace_server().await;
    }
    servers.finish_replacement().await;
    let running = sim.running();
    for Server { number: id, member, .. } in &running {
        // A server that is far behind may receive its own write in a snapshot, which produces no
        // response.
        let mut written = None;
        for attempt in 0..3 {
            let txn = put(&format!("last-{id}-{attempt}"), &sim);
            written = timeout(&sim.clock, Duration::from_secs(60), member.commit(vec![txn])).await;
            if matches!(written, Some(Ok(_))) {
                break;
            }
        }
        if !matches!(written, Some(Ok(_))) {
            sim.violation(format!("after recovery, server {id} cannot write: {written:?}"));
        }
        let known: Vec<_> = member.peers().into_keys().collect();
        if !known.iter().eq(servers.peers().keys()) {
            sim.violation(format!("the members are {:?}, and server {id} knows {known:?}", servers.ids));
        }
    }
    if servers.plan.workload == Workload::Volumes {
        administrator(servers, 51).check_recovery().await;
    } else {
        user(servers, 51).check_recovery().await;
    }
    compare(servers, &running).await;
    sim.check().await;
    sim.oracle().check_history();
}

/// Compares the histories and shared objects of all servers.
async fn compare(servers: &Servers, running: &[Server]) {
    let sim = &servers.sim;
    let names = sim.oracle().record.names();
    for name in names {
        let at = servers.rng.below(running.len());
        read_and_record(sim, running[at].clone(), &name).await;
    }
    for server in running {
        if let Err(error) = replay_history(sim, server).await {
            sim.violation(format!("after recovery, server {} cannot serve its history: {error}", server.number));
        }
    }
}

/// Passes every retained revision of a server to the oracle.
async fn replay_history(sim: &Sim, server: &Server) -> Result<(), StoreError> {
    server.member.fresh().await?;
    let head = server.member.head().await?;
    let mut watch = server.member.watch(Scope::default(), head.oldest).await?;
    while watch.progress() < head.revision {
        watch.next().await?.iter().for_each(|change| sim.oracle().record_watched(change));
    }
    Ok(())
}

/// Runs a plan. The same plan always produces the same report.
pub fn simulate(plan: Plan) -> Report {
    let mut executor = Executor::new(Order::Seeded(plan.seed));
    executor.set_limit(plan.fault_period + Duration::from_secs(1200));
    let clock = executor.clock().clone();
    let spawner = executor.spawner();
    let trace = Trace::new(clock.clone(), plan.trace);
    let rng = SeededRng::of(plan.seed, 1001);
    let agents = Agents::new(clock.clone(), SeededRng::of(plan.seed, 1003), plan.bug);
    let hooks = Arc::new(SimulatorHooks {
        trace: trace.clone(),
        oracle: Arc::default(),
        bug: plan.bug,
        workload: plan.workload,
        agents,
        rng,
    });
    let healing = Healing::default().node_grace(GRACE_PERIOD).evacuate_after(GRACE_PERIOD);
    let options = Cluster::builder().nodes(0).default_runtime("simulated").healing(healing);
    let mut simulation = hooks::simulation(options, plan.seed, executor, hooks.clone());
    let sim = Sim::new(clock, &hooks, simulation.servers().clone());
    let mut report = Report::default();
    let phases = async |_: &_| {
        if plan.workload == Workload::Backups {
            let result = Box::pin(backups::run(plan, &sim, &spawner, &mut report)).await;
            return result.unwrap_or_else(|violation| sim.violation(violation));
        }
        let mut servers = Servers::new(plan, sim.clone(), spawner.clone());
        run_phases(&mut servers).await;
        count(&servers, &mut report);
    };
    let result = catch_unwind(AssertUnwindSafe(|| simulation.run(phases)));
    // Breaks the reference cycles.
    sim.observe(None);
    Machines::addresses().for_each(|address| sim.agents.disconnect(address));
    let mut violations = std::mem::take(&mut sim.oracle().violations);
    match result {
        Ok(Ok(())) => {}
        Ok(Err(stalled)) => violations.push(stalled.to_string()),
        Err(panic) => {
            let text = panic.downcast_ref::<String>().cloned();
            let text = text.or_else(|| panic.downcast_ref::<&str>().map(|text| (*text).to_owned()));
            violations.push(format!("a server panicked: {}", text.unwrap_or_default()));
        }
    }
    let (hash, events) = trace.finish();
    drop(simulation);
    Report { hash, events, violations, ..report }
}

/// Puts the numbers of a run with several servers into its report.
fn count(servers: &Servers, report: &mut Report) {
    let oracle = servers.sim.oracle();
    report.writes = oracle.writes;
    report.reads = oracle.reads;
    report.ordered = oracle.record.responses();
    report.watched = oracle.watched;
    report.revisions = oracle.checked().0;
    report.terms = oracle.terms();
    report.crashes = servers.crashes;
    report.commits = oracle.databases.commits();
    report.moves = oracle.databases.moves;
    report.promotions = oracle.databases.promotions;
}

/// Creates a user of the cluster.
fn user(servers: &Servers, number: u64) -> User {
    let sim = servers.sim.clone();
    let rng = |purpose| SeededRng::of(servers.plan.seed, purpose);
    User::new(sim.clone(), Connection::new(USER_ADDRESS, sim, rng(number)), rng(number + 10))
}

/// Creates an administrator of the databases.
fn administrator(servers: &Servers, number: u64) -> Administrator {
    let sim = servers.sim.clone();
    let rng = |purpose| SeededRng::of(servers.plan.seed, purpose);
    Administrator::new(sim.clone(), Connection::new(USER_ADDRESS, sim, rng(number)), rng(number + 10))
}

/// Starts the nodes, waits until the databases run, and begins to move them.
async fn start_databases(servers: &Servers) {
    Machines::addresses().for_each(|address| servers.machines.start(address));
    let administrator = administrator(servers, 50);
    administrator.create_databases().await;
    servers.spawner.spawn("administrator", Box::pin(administrator.run())).detach();
}

/// Starts all clients of the store.
fn start_clients(servers: &Servers) {
    let sim = &servers.sim;
    let spawner = &servers.spawner;
    let rng = |number| SeededRng::of(servers.plan.seed, number);
    for number in 0..CLIENTS {
        spawner.spawn("client", Box::pin(client(sim.clone(), number as usize, rng(10 + number)))).detach();
        spawner.spawn("sharer", Box::pin(shared_client(sim.clone(), number, rng(20 + number)))).detach();
    }
    for number in 0..2 {
        spawner.spawn("watcher", Box::pin(watcher(sim.clone(), number, rng(30 + number)))).detach();
    }
    Machines::addresses().for_each(|address| servers.machines.start(address));
    spawner.spawn("user", Box::pin(user(servers, 50).run())).detach();
    spawner.spawn("compactor", Box::pin(compactor(sim.clone(), rng(40)))).detach();
}

async fn run_phases(servers: &mut Servers) {
    servers.start_all().await;
    if let Some(first) = servers.sim.network().server(0) {
        let result = first.member.bootstrap(servers.peers()).await;
        result.unwrap_or_else(|error| servers.sim.violation(error.to_string()));
    }
    if servers.plan.workload == Workload::General {
        start_clients(servers);
    }
    let sim = servers.sim.clone();
    let checks = async move {
        loop {
            sim.clock.sleep(Duration::from_millis(10)).await;
            sim.check().await;
        }
    };
    let watched = servers.spawner.spawn("oracle", Box::pin(checks));
    if servers.plan.workload == Workload::Volumes {
        start_databases(servers).await;
    }
    inject_faults(servers).await;
    if servers.sim.oracle().violations.is_empty() {
        heal(servers).await;
    }
    drop(watched);
}
