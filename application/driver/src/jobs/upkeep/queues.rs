//! Looks after each queue: expires lost leases, deletes old jobs, and keeps the JobQueue object up to date.

use super::{Upkeep, write_options};
use crate::jobs::client::create_queue_object;
use std::collections::BTreeMap;
use std::time::Duration;
use steersman_application::client::{ApiError, Part, Selection};
use steersman_application::jobs::leases::{LeaseObserver, RENEW_INTERVAL};
use steersman_application::jobs::queue_object::{DELETE_JOBS, JOB_QUEUE, QueueStatus};
use steersman_application::jobs::{Turn, expiries};
use steersman_domain::Object;
use steersman_domain::dynamic::Dynamic;
use steersman_domain::jobs::{JobOptions, QueueId, QueueRead};

/// How often a queue is visited even though no change was announced. Jobs expire and become due as time passes.
const IDLE_INTERVAL: Duration = Duration::from_secs(10);

/// Counting a long queue is slow, so the next count waits for this multiple of the last one's duration, up to a limit.
const COUNT_PAUSE_FACTOR: u32 = 20;
const MAX_COUNT_PAUSE: Duration = Duration::from_secs(30);

/// The upkeep task's state for one queue.
#[derive(Default)]
struct Visits {
    leases: LeaseObserver,
    /// The queue's number of changes when its status was last written.
    published_change: Option<u64>,
    /// The earliest time at which the status may be computed again.
    next_count: Duration,
    next_idle_visit: Duration,
}

pub(super) async fn run(upkeep: &Upkeep) {
    let mut visits = BTreeMap::new();
    loop {
        if let Err(error) = visit_all(upkeep, &mut visits).await {
            upkeep.pause_after(&error).await;
        }
    }
}

async fn visit_all(upkeep: &Upkeep, visits: &mut BTreeMap<QueueId, Visits>) -> Result<(), ApiError> {
    let mut activity = upkeep.jobs.activity();
    let (objects, mut watch) = upkeep.list(&Selection { scope: JOB_QUEUE.scope(), ..Selection::default() }).await?;
    let mut queues = BTreeMap::from_iter(upkeep.jobs.ports().store.queues().await?.into_iter().map(|id| (id, None)));
    for stored in &objects {
        queues.insert(QueueId::new(&stored.key.namespace, &stored.key.name), Some(&stored.object));
    }
    visits.retain(|queue, _| queues.contains_key(queue));
    if queues.is_empty() {
        tokio::select! {
            biased;
            _ = activity.changed() => {}
            changes = watch.next() => drop(changes?),
        }
        return Ok(());
    }
    drop(watch);
    for (queue, object) in queues {
        let visited = match object {
            Some(object) if object.meta().is_deleting() => delete(upkeep, &queue, object).await,
            _ => visit(upkeep, &queue, object, visits.entry(queue.clone()).or_default()).await,
        };
        // One queue's problem, such as a missing namespace, must not hold up the others.
        if let Err(error) = visited {
            tracing::debug!(%queue, %error, "the upkeep of a job queue failed");
        }
    }
    upkeep.clock().sleep(RENEW_INTERVAL).await;
    Ok(())
}

async fn delete(upkeep: &Upkeep, queue: &QueueId, object: &Object) -> Result<(), ApiError> {
    if !object.meta().has_finalizer(DELETE_JOBS) {
        return Ok(());
    }
    upkeep.jobs.ports().store.remove(queue).await?;
    let local = upkeep.jobs.local(queue);
    *local.check.lock() = None;
    local.wake();
    upkeep.jobs.check_subscriptions(&local, None).await?;
    drop(local);
    upkeep.jobs.forget(queue);
    let mut released = object.clone();
    released.meta_mut().finalizers.retain(|finalizer| finalizer != DELETE_JOBS);
    upkeep.api.update(released, Part::Main, &write_options()).await.map(drop)
}

async fn visit(upkeep: &Upkeep, queue: &QueueId, object: Option<&Object>, visits: &mut Visits) -> Result<(), ApiError> {
    let jobs = &upkeep.jobs;
    let clock = upkeep.clock();
    let local = jobs.local(queue);
    let change = *local.changes.borrow();
    let is_unchanged = visits.published_change == Some(change) && visits.leases.next_expiry().is_none();
    if is_unchanged && clock.monotonic() < visits.next_idle_visit {
        return Ok(());
    }
    visits.next_idle_visit = clock.monotonic() + IDLE_INTERVAL;

    // Runners expire each other's leases, but the lost one may have been the last.
    let expired = visits.leases.expired(clock.monotonic());
    if !expired.is_empty() {
        let read = QueueRead { running: true, ..QueueRead::default() };
        jobs.decide(&local, &read, |view| (Turn::expire_leases(view, &expired), ())).await?;
    }
    let view = jobs.view(&local, &QueueRead::default()).await?;
    visits.leases.observe(view.state.as_ref(), clock.monotonic());

    let store = &jobs.ports().store;
    for expiry in view.state.iter().flat_map(|state| expiries(&state.options, view.now, !store.is_in_memory())) {
        store.trim(queue, &expiry).await?;
    }

    let Some(object) = object else { return create_queue_object(&*upkeep.api, queue).await };
    let started = clock.monotonic();
    if started >= visits.next_count {
        let status = jobs.status(queue, &JobOptions::DEFAULT).await?;
        let now = clock.monotonic();
        visits.next_count = now + (now.saturating_sub(started) * COUNT_PAUSE_FACTOR).min(MAX_COUNT_PAUSE);
        publish(upkeep, object, &status).await?;
        visits.published_change = Some(change);
    }
    Ok(())
}

async fn publish(upkeep: &Upkeep, object: &Object, status: &QueueStatus) -> Result<(), ApiError> {
    let status = serde_json::to_value(status).expect("a status has only text keys");
    let Some(dynamic) = Dynamic::of(object).filter(|dynamic| dynamic.status_value() != status) else { return Ok(()) };
    upkeep.api.update(dynamic.with_status(&status), Part::Status, &write_options()).await.map(drop)
}
