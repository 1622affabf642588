//! The event loop of the controllers, based on one list and one watch of all objects. A pass
//! reconciles all ready keys on one snapshot and sends their writes in groups. A key is not
//! reconciled again before the watch has delivered its writes. The loop sleeps until a change or a
//! timer. While there is a timer, it also looks for jumps of the wall clock.
//!
//! The loop waits for the writes of a pass, except for those that may hang: see `slow_passes`.

mod events;
mod host;
mod meter;
mod queue;
mod quota_waits;
mod reason_log;
mod slow_passes;

use crate::background_write::BackgroundWrite;
use crate::pacing::Pacer;
pub use host::{ControllerHost, Pass};
pub use meter::ControllerMeter;
pub use queue::Queue;
pub use reason_log::{ReasonLog, Reasons};
use slow_passes::{Finished, SlowPasses};
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;
use steersman_application::client::{ApiError, Client, Selection, Write, WriteOptions};
use steersman_application::controllers::FIELD_MANAGER;
use steersman_application::controllers::Moment;
use steersman_application::wall_clock::{CHECK_INTERVAL, JumpDetector};
use steersman_domain::Stored;
use steersman_domain::ports::{Clock, WatchStream};

/// Delay before the next list if the API is unreachable or the watch expired.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);
/// Maximum number of watch events applied before a pass: enough to combine a burst, but a constant
/// stream of changes does not block the controllers.
const MAX_EVENTS_PER_PASS: usize = 64;
/// Time after which other tasks get the thread during such a burst.
const YIELD_INTERVAL: Duration = Duration::from_millis(2);

/// Events and their results.
type EventResults = (Vec<Write>, Vec<Result<Arc<Stored>, ApiError>>);

/// Runs the controllers until the future is dropped. The outcome of pending writes is then unknown.
/// This is safe, because the next run starts with a list.
pub async fn run(mut host: ControllerHost, client: Arc<dyn Client>, clock: Arc<dyn Clock>) {
    loop {
        if let Err(error) = list_and_watch(&mut host, &*client, &*clock).await {
            tracing::warn!(%error, "controllers are relisting");
            clock.sleep(RETRY_INTERVAL).await;
        }
    }
}

/// Lists and watches until an error occurs.
async fn list_and_watch(host: &mut ControllerHost, client: &dyn Client, clock: &dyn Clock) -> Result<(), ApiError> {
    let selection = Selection::default();
    let page = client.list(&selection).await?;
    host.reset(&page);
    let mut watch = client.watch(&selection, page.revision).await?;
    drop(page);
    let pacer = &Pacer::new(client, clock);
    let mut event_writer: BackgroundWrite<'_, EventResults> = BackgroundWrite::new();
    let mut jumps = JumpDetector::new(clock);
    let mut slow = SlowPasses::default();
    loop {
        let changes = event_writer.run_alongside(collect_changes(host, &mut *watch, clock));
        slow.wait_alongside(changes).await.transpose()?;
        for (events, results) in event_writer.take_results() {
            host.apply_event_results(&events, &results);
        }
        if let Some(jump) = jumps.check(clock) {
            tracing::info!(?jump, "the wall clock jumped: recomputing the controllers' timers");
            host.expire_timers();
        }
        let mut events = Vec::new();
        for Finished { pass, results } in slow.take_finished() {
            events.extend(host.apply_results(pass, &results, moment(clock)));
        }
        let mut pass = host.pass(moment(clock));
        for detached in host.detach_slow_keys(&mut pass) {
            slow.add(detached, client, write_options());
        }
        if !pass.is_empty() {
            let mut results = Vec::new();
            if !pass.writes.is_empty() {
                let options = write_options();
                let write = event_writer.run_alongside(pacer.write(&pass.writes, &options));
                results = slow.run_alongside(write).await;
            }
            events.extend(host.apply_results(pass, &results, moment(clock)));
        }
        if !events.is_empty() {
            let write_events = async move {
                let options = write_options();
                let results = pacer.write(&events, &options).await;
                (events, results)
            };
            slow.run_alongside(event_writer.start(write_events)).await;
        }
    }
}

fn write_options() -> WriteOptions {
    WriteOptions { field_manager: FIELD_MANAGER.into(), ..WriteOptions::default() }
}

/// Waits for a change or a timer, then applies all other available changes.
async fn collect_changes(
    host: &mut ControllerHost,
    watch: &mut dyn WatchStream,
    clock: &dyn Clock,
) -> Result<(), ApiError> {
    let wait = host.wait(clock.monotonic()).map(|wait| wait.min(CHECK_INTERVAL));
    tokio::select! {
        biased;
        changes = watch.next() => host.apply_changes(&changes?),
        () = sleep(wait, clock) => {}
    }
    let mut yielded_at = clock.monotonic();
    for _ in 0..MAX_EVENTS_PER_PASS {
        tokio::select! {
            biased;
            changes = watch.next() => host.apply_changes(&changes?),
            () = std::future::ready(()) => break,
        }
        if clock.monotonic() > yielded_at + YIELD_INTERVAL {
            tokio::task::yield_now().await;
            yielded_at = clock.monotonic();
        }
    }
    host.advance(watch.progress());
    Ok(())
}

fn moment(clock: &dyn Clock) -> Moment {
    Moment { time: clock.now(), monotonic: clock.monotonic() }
}

async fn sleep(duration: Option<Duration>, clock: &dyn Clock) {
    match duration {
        None => pending().await,
        Some(Duration::ZERO) => {}
        Some(duration) => clock.sleep(duration).await,
    }
}

#[cfg(test)]
mod tests;
