//! The event loop of the scheduler. It applies changes of nodes, pods and related objects, decides
//! on all ready pods in one pass, and sends its writes in groups. It never polls: it
//! sleeps until a change or the end of a back-off.

mod core;
mod faults;
mod inputs;
mod meter;
mod pass;
mod phase;
mod queue;
mod rebalancer;
mod records;
mod suspects;
mod usage;

pub use self::core::SchedulerCore;
pub use self::meter::SchedulerMeter;
pub use self::pass::{Group, Pass};
pub use self::phase::{Outcome, Phase, WaitReason};
pub use self::queue::{Queue, QueueLengths};
pub use self::records::{DetailedRecord, Record, Records};
use crate::api::write::disruption::SCHEDULER;
use crate::background_write::BackgroundWrite;
use crate::node_agent::LEASE_NAMESPACE;
use crate::pacing::Pacer;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;
use steersman_application::client::{ApiError, Client, Selection, Write, WriteOptions};
use steersman_domain::dynamic::builtin::{CSI_DRIVER, CSI_NODE, CSI_STORAGE_CAPACITY, NETWORK_POLICY};
use steersman_domain::ports::{Change, Clock, Scope, StoreError, WatchStream};
use steersman_domain::{Kind, Revision};

/// Delay before the next list if the API is unreachable.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// Runs the scheduler until the future is dropped.
pub async fn run(mut core: SchedulerCore, client: Arc<dyn Client>, clock: Arc<dyn Clock>) {
    loop {
        if let Err(error) = list_and_watch(&mut core, &*client, &*clock).await {
            tracing::warn!(%error, "scheduler is relisting");
            clock.sleep(RETRY_INTERVAL).await;
        }
    }
}

/// Lists and watches until an error occurs, or a panic has damaged the index of nodes.
async fn list_and_watch(core: &mut SchedulerCore, client: &dyn Client, clock: &dyn Clock) -> Result<(), ApiError> {
    core.reset();
    let mut namespaces = open(core, client, Kind::Namespace).await?;
    let mut classes = open(core, client, Kind::RuntimeClass).await?;
    let mut policies = open_scope(core, client, NETWORK_POLICY.scope()).await?;
    let mut budgets = open(core, client, Kind::PodDisruptionBudget).await?;
    let mut storage = StorageWatches {
        drivers: open_scope(core, client, CSI_DRIVER.scope()).await?,
        limits: open_scope(core, client, CSI_NODE.scope()).await?,
        capacities: open_scope(core, client, CSI_STORAGE_CAPACITY.scope()).await?,
        classes: open(core, client, Kind::StorageClass).await?,
        volumes: open(core, client, Kind::PersistentVolume).await?,
        claims: open(core, client, Kind::PersistentVolumeClaim).await?,
    };
    let mut nodes = open(core, client, Kind::Node).await?;
    let mut pods = open(core, client, Kind::Pod).await?;
    let mut heartbeats = LeaseWatch::open(core, client).await?;
    let pacer = &Pacer::new(client, clock);
    let mut event_writer: BackgroundWrite<'_, ()> = BackgroundWrite::new();
    while !core.is_damaged {
        let changed = async {
            tokio::select! {
                biased;
                changes = namespaces.next() => changes,
                changes = classes.next() => changes,
                changes = policies.next() => changes,
                changes = budgets.next() => changes,
                changes = storage.next() => changes,
                changes = nodes.next() => changes,
                changes = pods.next() => changes,
                changes = heartbeats.next() => changes,
                () = wait(core.wait(), clock) => Ok(Vec::new()),
            }
        };
        let changes = event_writer.run_alongside(changed).await?;
        apply_changes(core, &changes);
        // Includes all available changes in this pass. Changes of claims and policies are applied before their
        // pods.
        drain(core, &mut pods).await?;
        for stream in [&mut storage.classes, &mut storage.volumes, &mut storage.claims, &mut policies] {
            drain(core, stream).await?;
        }
        let pass = core.pass();
        let options = WriteOptions { field_manager: SCHEDULER.into(), ..WriteOptions::default() };
        if pass.decisions.is_empty() && pass.writes.is_empty() {
            let moves = core.moves();
            if !moves.is_empty() {
                let results = client.write(moves.iter().map(rebalancer::eviction).collect(), &options).await;
                let events = core.moved(&moves, &results);
                event_writer.start(write_events(pacer, events, options)).await;
            }
            continue;
        }
        let results = event_writer.run_alongside(pacer.write(&pass.writes, &options)).await;
        let mut events = core.apply_results(&pass, &results);
        let atomic = WriteOptions { atomic: true, ..options.clone() };
        for group in &pass.groups {
            match core.group(&pass, group) {
                Group::Together(writes) => {
                    let results = event_writer.run_alongside(client.write(writes, &atomic)).await;
                    events.extend(core.apply_bind_results(&pass, group, &results));
                }
                // Rejected writes are repeated when the pods are next tried.
                Group::Waits(writes) => drop(client.write(writes, &options).await),
            }
        }
        if !events.is_empty() {
            event_writer.start(write_events(pacer, events, options)).await;
        }
    }
    event_writer.finish().await;
    Ok(())
}

/// Writes events. Failures do not stop scheduling.
async fn write_events(pacer: &Pacer<'_>, events: Vec<Write>, options: WriteOptions) {
    pacer.write(&events, &options).await;
}

/// Watches of volumes, claims, storage classes, and the objects of CSI drivers.
struct StorageWatches {
    drivers: Box<dyn WatchStream>,
    limits: Box<dyn WatchStream>,
    capacities: Box<dyn WatchStream>,
    classes: Box<dyn WatchStream>,
    volumes: Box<dyn WatchStream>,
    claims: Box<dyn WatchStream>,
}

impl StorageWatches {
    async fn next(&mut self) -> Result<Vec<Change>, StoreError> {
        tokio::select! {
            biased;
            changes = self.drivers.next() => changes,
            changes = self.limits.next() => changes,
            changes = self.capacities.next() => changes,
            changes = self.classes.next() => changes,
            changes = self.volumes.next() => changes,
            changes = self.claims.next() => changes,
        }
    }
}

/// Watch of the node leases, which contain pod usage. Only needed for rebalancing.
struct LeaseWatch(Option<Box<dyn WatchStream>>);

impl LeaseWatch {
    async fn open(core: &mut SchedulerCore, client: &dyn Client) -> Result<Self, ApiError> {
        if core.rebalancer.is_none() {
            return Ok(LeaseWatch(None));
        }
        Ok(LeaseWatch(Some(open_scope(core, client, Scope::namespaced(Kind::Lease, LEASE_NAMESPACE)).await?)))
    }

    async fn next(&mut self) -> Result<Vec<Change>, StoreError> {
        match &mut self.0 {
            Some(leases) => leases.next().await,
            None => pending().await,
        }
    }
}

async fn open(core: &mut SchedulerCore, client: &dyn Client, kind: Kind) -> Result<Box<dyn WatchStream>, ApiError> {
    open_scope(core, client, Scope::kind(kind)).await
}

async fn open_scope(
    core: &mut SchedulerCore,
    client: &dyn Client,
    scope: Scope,
) -> Result<Box<dyn WatchStream>, ApiError> {
    let selection = Selection { scope, ..Selection::default() };
    let page = client.list(&selection).await?;
    for stored in &page.items {
        core.put(stored);
    }
    let after: Revision = page.revision;
    client.watch(&selection, after).await
}

fn apply_changes(core: &mut SchedulerCore, changes: &[Change]) {
    for change in changes {
        core.apply(change);
    }
}

async fn drain(core: &mut SchedulerCore, stream: &mut Box<dyn WatchStream>) -> Result<(), StoreError> {
    loop {
        tokio::select! {
            biased;
            changes = stream.next() => apply_changes(core, &changes?),
            () = std::future::ready(()) => return Ok(()),
        }
    }
}

async fn wait(duration: Option<Duration>, clock: &dyn Clock) {
    match duration {
        None => pending().await,
        Some(Duration::ZERO) => {}
        Some(duration) => clock.sleep(duration).await,
    }
}
