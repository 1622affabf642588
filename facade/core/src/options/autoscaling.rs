//! Autoscaling settings for an embedded cluster.

use std::sync::Arc;
use std::time::Duration;
use steersman_application::autoscaling::HorizontalAutoScaler;
use steersman_application::controllers::workloads::horizontal::SYNC;
use steersman_domain::ports::AutoScaler;

/// The autoscaling algorithm, its sync period and its metrics window.
///
/// By default, the Kubernetes algorithm runs every 15 seconds, using pod usage averaged over 10 seconds.
///
/// ```
/// use std::time::Duration;
/// let quick = steersman::Autoscaling::default().sync(Duration::from_secs(1)).window(Duration::from_secs(1));
/// let builder = steersman::Cluster::builder().autoscaling(quick);
/// # let _ = builder;
/// ```
#[derive(Clone)]
pub struct Autoscaling {
    pub(crate) scaler: Arc<dyn AutoScaler>,
    /// True if the scaler comes from the host program.
    pub(crate) is_custom: bool,
    pub(crate) sync: Duration,
    pub(crate) window: Duration,
}

impl std::fmt::Debug for Autoscaling {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Autoscaling").field("sync", &self.sync).field("window", &self.window).finish_non_exhaustive()
    }
}

impl Default for Autoscaling {
    fn default() -> Self {
        Autoscaling {
            scaler: Arc::new(HorizontalAutoScaler),
            is_custom: false,
            sync: SYNC,
            window: Duration::from_secs(10),
        }
    }
}

/// Lower bound of the sync period and of the metrics window.
const MIN_INTERVAL: Duration = Duration::from_secs(1);

impl Autoscaling {
    /// Replaces the built-in algorithm. The autoscaler is called for every HorizontalPodAutoscaler.
    #[must_use]
    pub fn scaler(mut self, scaler: Arc<dyn AutoScaler>) -> Self {
        self.scaler = scaler;
        self.is_custom = true;
        self
    }

    /// Sets the sync period, which is how often each autoscaler is evaluated. The minimum is one second.
    #[must_use]
    pub fn sync(mut self, period: Duration) -> Self {
        self.sync = period.max(MIN_INTERVAL);
        self
    }

    /// Sets the window over which nodes average pod usage. The minimum is one second.
    #[must_use]
    pub fn window(mut self, window: Duration) -> Self {
        self.window = window.max(MIN_INTERVAL);
        self
    }
}
