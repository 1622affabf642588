//! Metrics that the agents of joined nodes push. They push every few seconds, and the server's
//! `/metrics` exposes the series with a label for the node.

use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::time::Duration;
use steersman_domain::Str;
use steersman_domain::meter::MetricsSnapshot;
use steersman_domain::ports::{Meter, Page};

/// Maximum age of pushed metrics. Older ones are dropped, so that a lost node does not appear to be
/// running unchanged.
const MAX_AGE: Duration = Duration::from_secs(60);

/// Latest metrics of each node, with their arrival time on the monotonic clock.
#[derive(Default)]
pub(crate) struct NodeMetrics(Mutex<BTreeMap<Str, (Duration, MetricsSnapshot)>>);

impl NodeMetrics {
    /// Replaces the metrics of a node.
    pub(crate) fn put(&self, node: &str, snapshot: MetricsSnapshot, now: Duration) {
        let mut all = self.0.lock();
        all.retain(|_, (at, _)| now.saturating_sub(*at) < MAX_AGE);
        all.insert(node.into(), (now, snapshot.labelled("node", node)));
    }

    /// Writes all metrics that are not too old.
    pub(crate) fn read(&self, now: Duration, page: &mut dyn Page) {
        let all = self.0.lock();
        for (_, snapshot) in all.values().filter(|(at, _)| now.saturating_sub(*at) < MAX_AGE) {
            snapshot.read(page);
        }
    }
}
