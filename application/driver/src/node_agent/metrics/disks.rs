//! The disk usage of pods for `/stats/summary`. Reading their directories can take long, so requests
//! share a scan, and take the former one if it does.

use super::Metrics;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::ports::DiskUsage;
use steersman_domain::{Time, Uid};

/// Maximum wait for a scan: well within the timeout of a scrape.
const MAX_WAIT: Duration = Duration::from_secs(2);
/// Scans take at most one part in this many of the time.
const SCAN_DIVISOR: u32 = 10;

/// The last completed scan.
#[derive(Clone, Debug, Default)]
pub(super) struct DiskScan {
    pub(super) at: Time,
    pub(super) pods: Arc<BTreeMap<Uid, DiskUsage>>,
    /// Earliest time of the next one by the monotonic clock.
    next: Duration,
    is_running: bool,
}

/// Starts a scan if one is due, and returns the latest.
pub(super) async fn latest(metrics: &Arc<Metrics>) -> DiskScan {
    let core = &metrics.core;
    let now = core.clock.monotonic();
    if metrics.disk_scan.send_if_modified(|scan| now >= scan.next && !std::mem::replace(&mut scan.is_running, true)) {
        core.spawner.spawn("agent-disks", Box::pin(scan(Arc::clone(metrics), now))).detach();
    }
    let mut scans = metrics.disk_scan.subscribe();
    tokio::select! {
        biased;
        _ = scans.wait_for(|scan| !scan.is_running) => {}
        () = core.clock.sleep(MAX_WAIT) => {}
    }
    metrics.disk_scan.borrow().clone()
}

async fn scan(metrics: Arc<Metrics>, started: Duration) {
    let core = &metrics.core;
    let mut pods = BTreeMap::new();
    for (inbox, _) in core.registry.all() {
        let uid = inbox.uid();
        if let Some(runtime) = core.registry.view(uid).and_then(|view| core.runtimes.get(view.handler?)) {
            pods.extend(runtime.disk_usage(uid).await.map(|usage| (uid.clone(), usage)));
        }
    }
    let next = started + core.clock.monotonic().saturating_sub(started) * SCAN_DIVISOR;
    metrics.disk_scan.send_replace(DiskScan { at: core.clock.now(), pods: Arc::new(pods), next, is_running: false });
}
