//! Settings of all controllers.

use super::nodes::node_lifecycle::{HeartbeatTracker, NODE_GRACE};
use super::workloads::horizontal::SYNC;
use crate::autoscaling::{HorizontalAutoScaler, MetricBoard};
use crate::healing::{DefaultHealer, RecoveryRules};
use crate::scheduling::{DefaultScheduler, Profile, Rebalancing, Scheduler, default_profiles};
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::Str;
use steersman_domain::ports::{AutoScaler, SelfHealer};

/// Settings of the controllers.
#[derive(Clone)]
pub struct Settings {
    /// Time without a heartbeat after which a node is unreachable.
    pub node_grace: Duration,
    /// Heartbeats that this server has observed, as leader or follower.
    pub signs: Arc<HeartbeatTracker>,
    /// Decides about failing pods and about pods on lost nodes.
    pub healer: Arc<dyn SelfHealer>,
    /// Limits for restarting provisioned nodes.
    pub recovery: RecoveryRules,
    /// Scheduler, profiles and default runtime, used to find nodes for moved pods.
    pub placing: (Arc<dyn Scheduler>, Vec<Profile>, Str),
    /// Computes the replicas of workloads.
    pub autoscaler: Arc<dyn AutoScaler>,
    /// Sync period of the autoscaler.
    pub autoscaler_sync: Duration,
    /// Reported metrics for the autoscaler.
    pub reported: Arc<MetricBoard>,
    /// Settings of rebalancing; `None` disables it. Used by the scheduler.
    pub rebalancing: Option<Rebalancing>,
}

impl std::fmt::Debug for Settings {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Settings").field("node_grace", &self.node_grace).finish_non_exhaustive()
    }
}

impl Default for Settings {
    fn default() -> Self {
        Settings {
            node_grace: NODE_GRACE,
            signs: Arc::default(),
            healer: Arc::new(DefaultHealer),
            recovery: RecoveryRules::default(),
            placing: (Arc::new(DefaultScheduler), default_profiles(), Str::default()),
            autoscaler: Arc::new(HorizontalAutoScaler),
            autoscaler_sync: SYNC,
            reported: Arc::default(),
            rebalancing: None,
        }
    }
}
