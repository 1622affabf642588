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
    /// Each runtime measures its own pods. The process runtime reads their cgroups, or the
    /// individual processes where the cgroups have no accounting.
    #[default]
    Runtimes,
    /// As [`Metrics::Runtimes`], but the process runtime reads only cgroups. Values without
    /// accounting are unknown.
    ControlGroups,
    /// As [`Metrics::Runtimes`], but the process runtime reads individual processes, as `ps` does.
    /// That excludes the page cache, which a cgroup counts as memory in use, and the CPU time of
    /// children that were not waited for.
    Processes,
    /// No metrics. Usage is unknown, and autoscalers that need it report that.
    Off,
    /// A source that the host program provides, which must pass the conformance suite
    /// `domain::testing::metrics`. It is queried for the pods of all nodes, and each node uses the
    /// values of its own pods.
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
