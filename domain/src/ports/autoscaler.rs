//! Port for autoscaling decisions: how many replicas a workload needs. Decisions are synchronous, pure functions of a
//! snapshot.

use crate::{HorizontalPodAutoscaler, MetricStatus, Pod, ReportedMetrics, Time};
use std::time::Duration;

/// Measured resource usage of a pod.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PodMetrics {
    /// End of the measurement window.
    pub at: Time,
    /// Length of the window.
    pub window: Duration,
    /// Each container's name, CPU usage in millicores, and memory usage in bytes (if known).
    pub containers: Vec<(crate::Str, i64, Option<i64>)>,
}

/// The input to a scaling decision for one workload.
#[derive(Clone, Debug)]
pub struct ScaleInput<'a> {
    /// The autoscaler.
    pub autoscaler: &'a HorizontalPodAutoscaler,
    /// The workload's desired replica count.
    pub spec_replicas: i32,
    /// The workload's current replica count.
    pub status_replicas: i32,
    /// The workload's pods.
    pub pods: &'a [&'a Pod],
    /// Each pod's usage, in the same order as `pods`. `None` if a pod has no measurements.
    pub metrics: &'a [Option<&'a PodMetrics>],
    /// The reported custom and external metrics.
    pub reported: &'a ReportedMetrics,
    /// Earlier recommendations and changes.
    pub history: &'a ScaleHistory,
    /// Current time.
    pub now: Time,
}

/// An autoscaler's earlier recommendations and scaling changes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ScaleHistory {
    /// Recommendations, oldest first.
    pub recommendations: Vec<(Time, i32)>,
    /// When each scale-up happened and how many replicas it added, oldest first.
    pub ups: Vec<(Time, i32)>,
    /// When each scale-down happened and how many replicas it removed, oldest first.
    pub downs: Vec<(Time, i32)>,
}

/// An autoscaler condition: type, status, reason and message.
pub type ScaleCondition = (&'static str, bool, &'static str, String);

/// The desired replica count, and the reasons for it.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ScaleDecision {
    /// The desired replica count. `None` means it is unknown, and leaves the workload unchanged.
    pub replicas: Option<i32>,
    /// The recommendation based on metrics alone, if any. This is what goes into the history.
    pub recommendation: Option<i32>,
    /// The reason, formatted as an event message.
    pub reason: String,
    /// Whichever of the `AbleToScale`, `ScalingActive` and `ScalingLimited` conditions are known.
    pub conditions: Vec<ScaleCondition>,
    /// Current values of the metrics.
    pub current: Vec<MetricStatus>,
    /// Errors, each as an event reason and message.
    pub failures: Vec<(&'static str, String)>,
}

impl ScaleDecision {
    /// Creates a decision to run this many replicas. `reason` appears in the Event that reports the change.
    pub fn new(replicas: i32, reason: impl Into<String>) -> Self {
        ScaleDecision { replicas: Some(replicas), reason: reason.into(), ..ScaleDecision::default() }
    }
}

/// Decides how many replicas a workload needs. Host programs can provide their own implementation.
///
/// ```
/// # mod steersman { pub use steersman_domain as domain; }
/// use steersman::domain::ports::{AutoScaler, ScaleDecision, ScaleInput};
///
/// struct AlwaysMaximum;
///
/// impl AutoScaler for AlwaysMaximum {
///     fn decide(&self, input: &ScaleInput<'_>) -> ScaleDecision {
///         ScaleDecision::new(input.autoscaler.spec.max_replicas, "the sale has begun")
///     }
/// }
///
/// let mut autoscaler = steersman::domain::HorizontalPodAutoscaler::default();
/// autoscaler.spec.max_replicas = 5;
/// let input = ScaleInput {
///     autoscaler: &autoscaler,
///     spec_replicas: 1,
///     status_replicas: 1,
///     pods: &[],
///     metrics: &[],
///     reported: &Default::default(),
///     history: &Default::default(),
///     now: Default::default(),
/// };
/// assert_eq!(AlwaysMaximum.decide(&input).replicas, Some(5));
/// ```
pub trait AutoScaler: Send + Sync {
    /// Returns the decision. It is a pure function of the input.
    fn decide(&self, input: &ScaleInput<'_>) -> ScaleDecision;
}
