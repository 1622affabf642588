//! Clients that must see every revision once and in order, on any server and during compactions.

use crate::server_watch::ServerWatch;
use crate::sim::{Server, Sim, timeout};
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::Revision;
use steersman_domain::ports::{Clock as _, ListQuery, Scope, Store as _, StoreError, WatchStream as _};
use steersman_driver::virtual_time::SeededRng;

/// Number of revisions that compaction keeps.
const RETAINED_REVISIONS: u64 = 500;

/// Watches until the end of the run.
pub(crate) async fn watcher(sim: Arc<Sim>, number: u64, rng: SeededRng) {
    let mut seen = None;
    while !sim.is_over() {
        sim.clock.sleep(rng.duration(Duration::from_millis(300))).await;
        let Some(server) = sim.random_server(&rng) else { continue };
        let Some(from) = seen else {
            seen = list(&sim, number, server).await;
            continue;
        };
        // Some watches last long, others change servers soon.
        let deadline = sim.clock.monotonic() + rng.duration(Duration::from_secs(12));
        seen = watch_until(&sim, number, server, from, deadline).await;
    }
}

/// Starts with a complete list.
async fn list(sim: &Sim, number: u64, server: Server) -> Option<Revision> {
    let id = server.number;
    let floor = sim.oracle().floor();
    let request = async move {
        server.member.fresh().await?;
        server.member.list(ListQuery::default()).await
    };
    let page = sim.call(&server.tasks, request).await?;
    let revision = page.ok()?.revision;
    sim.trace.record(format_args!("watcher {number} begins at {id} with revision {revision}"));
    sim.oracle().record_read(revision, floor);
    Some(revision)
}

/// Watches a server until the deadline or until it ends. Returns the last revision seen, or `None`
/// if the client must list again.
async fn watch_until(sim: &Sim, number: u64, server: Server, from: Revision, deadline: Duration) -> Option<Revision> {
    let mut seen = from;
    let id = server.number;
    let member = server.member;
    let mut watch = ServerWatch::spawn(&server.tasks, seen, async move { member.watch(Scope::default(), from).await });
    loop {
        let remaining = deadline.saturating_sub(sim.clock.monotonic());
        match timeout(&sim.clock, remaining, watch.next()).await {
            Some(Ok(changes)) => {
                for change in changes {
                    let revision = change.revision();
                    if revision.0 != seen.0 + 1 {
                        sim.violation(format!("watcher {number} got revision {revision} from {id}, after {seen}"));
                    }
                    seen = revision;
                    sim.oracle().record_watched(&change);
                }
            }
            Some(Err(StoreError::Compacted { .. })) => {
                sim.trace.record(format_args!("watcher {number} at {id}: revisions after {seen} are compacted"));
                return None;
            }
            Some(Err(error)) => {
                sim.trace.record(format_args!("watcher {number} leaves {id} at revision {seen}: {error}"));
                return Some(seen);
            }
            None => {
                sim.trace.record(format_args!("watcher {number} leaves {id} at revision {seen}"));
                return Some(seen);
            }
        }
    }
}

/// Compacts the history from time to time, while others watch.
pub(crate) async fn compactor(sim: Arc<Sim>, rng: SeededRng) {
    while !sim.is_over() {
        sim.clock.sleep(rng.duration(Duration::from_secs(5))).await;
        let Some(server) = sim.random_server(&rng) else { continue };
        let before = Revision(sim.oracle().floor().0.saturating_sub(RETAINED_REVISIONS));
        let id = server.number;
        let member = server.member;
        let oldest = sim.call(&server.tasks, async move { member.compact(before).await }).await;
        sim.trace.record(format_args!("server {id} compacts before {before}: {oldest:?}"));
    }
}
