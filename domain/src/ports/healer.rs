//! Port for healing decisions: the action for a pod that fails repeatedly, and the eviction rate
//! for unreachable nodes. Synchronous and pure, on a snapshot.

use crate::healing::Departure;
use crate::{Pod, Str, Time};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

/// An unexpected exit of a container.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// Time of the exit.
    pub at: Time,
    /// Name of the container.
    pub container: Str,
    /// Exit code.
    pub exit_code: i32,
    /// Number of the restart that follows, from 1.
    pub restart: i32,
}

/// Input of a healing decision for one pod.
#[derive(Clone, Copy)]
pub struct HealInput<'a> {
    /// The failed pod; [`Pod::healing_rule`] returns its healing rule.
    pub pod: &'a Arc<Pod>,
    /// Relevant failures, oldest first. Failures before ten minutes of normal operation are
    /// ignored.
    pub failures: &'a [Failure],
    /// Earlier nodes of the pod, oldest first.
    pub departures: &'a [Departure],
    /// `Ok` if its disruption budget allows an eviction now; otherwise the reason.
    pub budget: &'a Result<(), String>,
    /// Finds another node for the pod or returns why there is none. Under the compatibility rule,
    /// nodes on which it failed before are excluded. This examines all nodes, so call it only if
    /// nothing else prevents a move.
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

/// Action for a failing pod.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Remedy {
    /// The pod stays on its node, and the agent restarts the container after its back-off.
    Restart,
    /// A pod with the same name replaces it on this node.
    Move(Str),
    /// The pod fails permanently.
    GiveUp,
}

/// An action with its reason.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HealDecision {
    /// The action.
    pub remedy: Remedy,
    /// Reason as text.
    pub reason: String,
}

/// State of the nodes in a zone and in the other zones. A node is lost if it is silent or reports
/// that it is not ready.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ZoneHealth {
    /// Number of nodes in the zone.
    pub nodes: usize,
    /// Number of lost nodes.
    pub lost: usize,
    /// True if all nodes of all zones are lost. The control plane is then probably partitioned.
    pub all_lost: bool,
}

/// Eviction rate for the nodes of a zone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EvictionRate {
    /// Interval between the evictions of two nodes; `None` disables them.
    pub every: Option<Duration>,
    /// Reason as text.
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

    /// Returns the eviction rate for lost nodes of a zone.
    fn pace(&self, zone: &ZoneHealth) -> EvictionRate;
}
