//! The workload with backups: a generated sequence of backups, restores, moves, promotions, deletions, damaged copies and
//! lost machines, while two databases write.
//!
//! - An acknowledged write is gone only if a command was asked to discard it, or with the last copy: see [`ledger`].
//! - Whenever no finding is open, the last backup restores: see [`world`].

mod ledger;
mod repository;
mod server;
mod steps;
mod world;

use crate::machines::Machines;
use crate::plan::{Plan, Report};
use crate::sim::Sim;
use ledger::Ledger;
use parking_lot::Mutex;
use server::BackupServer;
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::ports::{Clock as _, Spawner as _};
use steersman_driver::virtual_time::{SeededRng, TaskSpawner};
use steps::Step;
use world::{Outcome, World};

/// Interval between the writes of a database.
const WRITE_INTERVAL: Duration = Duration::from_millis(100);

/// Takes steps for the time of the plan, and counts them in the report.
pub(crate) async fn run(plan: Plan, sim: &Arc<Sim>, spawner: &TaskSpawner, report: &mut Report) -> Outcome {
    let server = BackupServer::new(sim.clone(), SeededRng::of(plan.seed, 60)).await?;
    let machines = Machines::new(sim.clone(), spawner.clone(), plan.seed);
    Machines::addresses().for_each(|address| machines.start(address));
    let ledger = Arc::new(Mutex::new(Ledger::new()));
    let _writes = spawner.spawn("databases", Box::pin(write(sim.clone(), machines.clone(), ledger.clone())));
    let rng = SeededRng::of(plan.seed, 61);
    let mut world = World { sim: sim.clone(), machines, server, ledger, rng, checked_backups: 0 };
    world.create_databases().await?;
    world.save().await?;
    while sim.clock.monotonic() < plan.fault_period && sim.oracle().violations.is_empty() {
        let step = Step::ALL[world.rng.below(Step::ALL.len())];
        Box::pin(world.take(step)).await?;
        report.steps += 1;
        report.commits = world.ledger.lock().writes;
        report.checked_backups = world.checked_backups;
    }
    Ok(())
}

async fn write(sim: Arc<Sim>, machines: Arc<Machines>, ledger: Arc<Mutex<Ledger>>) {
    loop {
        sim.clock.sleep(WRITE_INTERVAL).await;
        let pods = machines.running_pods().await;
        let result = ledger.lock().read_and_write(&pods, &machines.disks);
        if let Err(violation) = result {
            return sim.violation(violation);
        }
    }
}
