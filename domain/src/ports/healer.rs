//! Port for healing decisions: what to do with a pod that keeps failing, and how fast to evict pods from unreachable
//! nodes. Decisions are synchronous, pure functions of a snapshot.

use crate::healing::Departure;
use crate::{Pod, Str, Time};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

/// An unexpected container exit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// Time of the exit.
    pub at: Time,
    /// Name of the container.
    pub container: Str,
    /// Exit code.
    pub exit_code: i32,
    /// The number of the restart that follows this failure, starting at 1.
    pub restart: i32,
}

/// The input to a healing decision for one pod.
#[derive(Clone, Copy)]
pub struct HealInput<'a> {
    /// The failed pod; [`Pod::healing_rule`] returns its healing rule.
    pub pod: &'a Arc<Pod>,
    /// The relevant failures, oldest first. Ten minutes of normal operation clears any earlier failures.
    pub failures: &'a [Failure],
    /// The nodes that the pod previously ran on, oldest first.
    pub departures: &'a [Departure],
    /// `Ok` if the pod's disruption budget allows an eviction right now. Otherwise, the reason it does not.
    pub budget: &'a Result<(), String>,
    /// Finds another node for the pod, or explains why there is none. Under the `founding` healing rule, nodes where
    /// the pod has already failed are excluded. The search visits every node, so only call it if nothing else prevents
    /// a move.
    pub elsewhere: &'a dyn Fn() -> Result<Str, String>,
    /// Current time.
    pub now: Time,
}

impl fmt::Debug for HealInput<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("HealInput")
            .field("pod", &self.pod.metadata.name)
            .field("failures", &self.failures)
            .field("departures", &self.departures)
            .field("budget", &self.budget)
            .field("now", &self.now)
            .finish_non_exhaustive()
    }
}

/// What to do with a failing pod.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Remedy {
    /// The pod stays on its node, and the agent restarts the container after its back-off.
    Restart,
    /// The pod is replaced by one with the same name on the given node.
    Move(Str),
    /// The pod fails permanently.
    GiveUp,
}

/// An action with its reason.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HealDecision {
    /// The action.
    pub remedy: Remedy,
    /// A human-readable reason.
    pub reason: String,
}

/// How many nodes a zone has lost, and whether the whole cluster is affected. A node counts as lost if it has stopped
/// sending heartbeats or reports that it is not ready.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ZoneHealth {
    /// Number of nodes in the zone.
    pub nodes: usize,
    /// Number of lost nodes.
    pub lost: usize,
    /// Whether every node in every zone is lost, which probably means that the control plane is partitioned.
    pub all_lost: bool,
}

/// Eviction rate for the nodes of a zone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EvictionRate {
    /// How long to wait after evicting one node's pods before moving on to the next node. `None` disables evictions.
    pub every: Option<Duration>,
    /// A human-readable reason.
    pub reason: String,
}

/// Decides how pods and nodes are healed. Host programs can provide their own implementation.
///
/// Both decisions are pure functions of their input. Callers apply them with preconditions and
/// record them as [healing events](crate::healing::HealingEvent).
///
/// ```
/// # mod steersman { pub use steersman_domain as domain; }
/// use std::time::Duration;
/// use steersman::domain::ports::{EvictionRate, HealDecision, HealInput, Remedy, SelfHealer, ZoneHealth};
///
/// struct MoveAtOnce;
///
/// impl SelfHealer for MoveAtOnce {
///     fn heal(&self, input: &HealInput<'_>) -> HealDecision {
///         match input.budget.clone().and_then(|()| (input.elsewhere)()) {
///             Ok(node) => HealDecision { remedy: Remedy::Move(node), reason: "it has failed here".into() },
///             Err(reason) => HealDecision { remedy: Remedy::Restart, reason },
///         }
///     }
///
///     fn pace(&self, _: &ZoneHealth) -> EvictionRate {
///         EvictionRate { every: Some(Duration::from_secs(10)), reason: "one node at a time".into() }
///     }
/// }
///
/// let input = HealInput {
///     pod: &Default::default(),
///     failures: &[],
///     departures: &[],
///     budget: &Ok(()),
///     elsewhere: &|| Ok("b".into()),
///     now: Default::default(),
/// };
/// assert_eq!(MoveAtOnce.heal(&input).remedy, Remedy::Move("b".into()));
/// ```
pub trait SelfHealer: Send + Sync {
    /// Decides what happens to a pod with a failed container. Called once per failure.
    fn heal(&self, input: &HealInput<'_>) -> HealDecision;

    /// Returns the eviction rate for a zone's lost nodes.
    fn pace(&self, zone: &ZoneHealth) -> EvictionRate;
}
