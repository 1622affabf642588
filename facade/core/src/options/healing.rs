//! Healing settings for an embedded cluster.

use std::sync::Arc;
use std::time::Duration;
use steersman_application::controllers::nodes::node_lifecycle::NODE_GRACE;
use steersman_application::healing::{DefaultHealer, RecoveryRules};
use steersman_domain::ports::SelfHealer;
use steersman_driver::api::EvictionTimeouts;

/// The healing policy for failing pods, and the timeouts for nodes that stop sending heartbeats.
///
/// The defaults match Kubernetes: a node is considered lost after 50 seconds, and its pods are evicted 300 seconds
/// later. Pods that use the compatibility healing rule are evicted after a total of 60 seconds.
///
/// ```
/// use std::time::Duration;
/// use steersman::{Cluster, Healing};
///
/// let quick = Healing::default().node_grace(Duration::from_secs(2)).evacuate_after(Duration::from_secs(1));
/// let builder = Cluster::builder().healing(quick);
/// # let _ = builder;
/// ```
#[derive(Clone)]
pub struct Healing {
    pub(crate) healer: Arc<dyn SelfHealer>,
    /// True if the healer comes from the host program.
    pub(crate) is_custom: bool,
    pub(crate) recovery: RecoveryRules,
    pub(crate) grace: Duration,
    /// For nodes that are not ready, and for unreachable ones.
    tolerations: [Duration; 2],
    compat: Duration,
}

impl std::fmt::Debug for Healing {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Healing")
            .field("node_grace", &self.grace)
            .field("evacuate_after", &self.tolerations)
            .finish_non_exhaustive()
    }
}

impl Default for Healing {
    fn default() -> Self {
        let timeouts = EvictionTimeouts::default();
        Healing {
            healer: Arc::new(DefaultHealer),
            is_custom: false,
            recovery: RecoveryRules::default(),
            grace: NODE_GRACE,
            tolerations: [timeouts.pods; 2],
            compat: NODE_GRACE + timeouts.founding,
        }
    }
}

/// Leases and tolerations have a resolution of one second.
const MIN_DURATION: Duration = Duration::from_secs(1);

impl Healing {
    /// Replaces the built-in healing policy.
    #[must_use]
    pub fn healer(mut self, healer: Arc<dyn SelfHealer>) -> Self {
        self.healer = healer;
        self.is_custom = true;
        self
    }

    /// Sets the restart limit and backoff for provisioned nodes.
    #[must_use]
    pub fn recovery(mut self, rules: RecoveryRules) -> Self {
        self.recovery = rules;
        self
    }

    /// Sets how long a node can go without a heartbeat before it is considered lost (`node-monitor-grace-period`).
    ///
    /// The value is in whole seconds, with a minimum of one. All nodes, including joined ones, receive it in their
    /// heartbeat responses.
    #[must_use]
    pub fn node_grace(mut self, grace: Duration) -> Self {
        self.grace = whole_seconds(grace).max(MIN_DURATION);
        self
    }

    /// Sets how long to wait before evicting pods from a lost node, in whole seconds. Applies to pods that don't set
    /// their own `tolerationSeconds`.
    #[must_use]
    pub fn evacuate_after(self, timeout: Duration) -> Self {
        self.default_not_ready_toleration(timeout).default_unreachable_toleration(timeout)
    }

    /// Sets how long pods stay on a node that is not ready, in whole seconds, unless they set `tolerationSeconds`.
    #[must_use]
    pub fn default_not_ready_toleration(mut self, toleration: Duration) -> Self {
        self.tolerations[0] = whole_seconds(toleration);
        self
    }

    /// Sets how long pods stay on an unreachable node, in whole seconds, unless they set `tolerationSeconds`.
    #[must_use]
    pub fn default_unreachable_toleration(mut self, toleration: Duration) -> Self {
        self.tolerations[1] = whole_seconds(toleration);
        self
    }

    /// Sets the total time without heartbeats before pods that use the compatibility healing rule are evicted. It is
    /// never shorter than the node's grace period.
    #[must_use]
    pub fn evacuate_compat_after(mut self, timeout: Duration) -> Self {
        self.compat = whole_seconds(timeout);
        self
    }

    pub(crate) fn eviction_timeouts(&self) -> EvictionTimeouts {
        let compat = self.compat.saturating_sub(self.grace);
        EvictionTimeouts { nodes: self.grace, pods: self.tolerations[1], founding: compat }
    }

    pub(crate) fn not_ready_toleration(&self) -> Duration {
        self.tolerations[0]
    }
}

fn whole_seconds(duration: Duration) -> Duration {
    Duration::from_secs(duration.as_secs())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_can_be_set_down_to_a_second() {
        let secs = Duration::from_secs;
        let times = |healing: &Healing| {
            let EvictionTimeouts { nodes, pods, founding: compat } = healing.eviction_timeouts();
            [nodes, pods, compat]
        };
        let default = Healing::default();
        assert_eq!(times(&default), [secs(50), secs(300), secs(10)]);
        let former = Healing::default().node_grace(secs(40));
        assert_eq!(times(&former), [secs(40), secs(300), secs(20)], "a minute in all");
        let brief = default.node_grace(Duration::ZERO).evacuate_after(secs(1)).evacuate_compat_after(secs(1));
        assert_eq!(times(&brief), [secs(1), secs(1), secs(0)]);
        let uneven = brief.default_unreachable_toleration(secs(7));
        assert_eq!((times(&uneven)[1], uneven.not_ready_toleration()), (secs(7), secs(1)));
    }
}
