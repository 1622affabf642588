//! The source of pod usage metrics.

use std::sync::Arc;
use steersman_domain::ports::MetricsSource;
use steersman_driver::node_agent::Unmeasured;

/// The source of pod usage metrics, for `kubectl top`, autoscalers and rebalancing.
///
/// ```
/// use steersman::{Cluster, Metrics};
///
/// let builder = Cluster::builder().metrics(Metrics::Processes);
/// # let _ = builder;
/// ```
#[derive(Clone, Default)]
pub enum Metrics {
    /// Each runtime measures its own pods. The process runtime reads their cgroups, and falls back to individual
    /// processes if cgroup accounting is unavailable.
    #[default]
    Runtimes,
    /// Like [`Metrics::Runtimes`], but the process runtime only reads cgroups. Any value that the cgroup does not
    /// account for is unknown.
    ControlGroups,
    /// Like [`Metrics::Runtimes`], but the process runtime reads individual processes, as `ps` does.
    ///
    /// This leaves out the page cache, which a cgroup counts as used memory, and the CPU time of children that were
    /// never waited for.
    Processes,
    /// Disables metrics. Usage is unknown, and autoscalers that depend on it say so.
    Off,
    /// Your own source, which must pass the `domain::testing::metrics` conformance suite. It is queried for pods on all
    /// nodes, and each node picks out the values for its own pods.
    Source(Arc<dyn MetricsSource>),
}

impl std::fmt::Debug for Metrics {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Metrics::Runtimes => "Runtimes",
            Metrics::ControlGroups => "ControlGroups",
            Metrics::Processes => "Processes",
            Metrics::Off => "Off",
            Metrics::Source(_) => "Source(…)",
        })
    }
}

impl Metrics {
    /// Returns the source that agents use instead of their runtimes, if there is one.
    pub(crate) fn source(&self) -> Option<Arc<dyn MetricsSource>> {
        match self {
            Metrics::Runtimes | Metrics::ControlGroups | Metrics::Processes => None,
            Metrics::Off => Some(Arc::new(Unmeasured)),
            Metrics::Source(source) => Some(source.clone()),
        }
    }
}
