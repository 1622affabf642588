//! The recovery state of provisioned nodes.
//!
//! The state is stored in two node annotations so that a new leader can pick it up: [`RECOVERY`] holds the desired
//! state, and [`INSTANCE`] the observed state. Each annotation has a single writer.

use crate::meta::set_condition;
use crate::{Condition, MicroTime, Node, Str, Time};
use serde::{Deserialize, Serialize};
use std::fmt;

/// On a provisioned node: its desired recovery state, as JSON. Nodes without this annotation are not restarted
/// automatically.
///
/// See [`Recovery`].
pub const RECOVERY: &str = "steersman.io/recovery";

/// On a provisioned node: the state that its provisioner last reported, as JSON.
///
/// See [`Instance`].
pub const INSTANCE: &str = "steersman.io/instance";

/// The condition that shows the lifecycle state of a node; its reason is the [`NodeLife`].
pub const HEALTHY: &str = "Healthy";

/// The taint on a node that is known to run nothing, so its pods are evicted immediately. As in Kubernetes, users set
/// it on machines that are switched off. Steersman also sets it on permanently failed nodes, with the value
/// [`PERMANENTLY_FAILED`].
pub const OUT_OF_SERVICE: &str = "node.kubernetes.io/out-of-service";

/// Taint value for permanently failed nodes; see [`OUT_OF_SERVICE`].
pub const PERMANENTLY_FAILED: &str = "permanently-failed";

/// Lifecycle state of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum NodeLife {
    /// The agent was started but has not sent a heartbeat yet.
    Initializing,
    /// The agent runs and sends heartbeats.
    Healthy,
    /// The agent has exited or has stopped sending heartbeats.
    Failed,
    /// The agent was restarted and has not sent a heartbeat since.
    Recovering,
    /// All allowed restarts failed, so the pods move to other nodes.
    PermanentlyFailed,
}

/// A lifecycle event of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeEvent {
    /// The agent sent a heartbeat.
    Heard,
    /// The agent has exited or has stopped sending heartbeats.
    Lost,
    /// The agent is restarted.
    Restarted,
    /// The node will not be restarted again.
    GivenUp,
}

/// An error returned for an event that is not allowed in the node's current state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("illegal event {sign:?} for a node in state {state}")]
pub struct IllegalNodeEvent {
    /// State of the node.
    pub state: NodeLife,
    /// The illegal event.
    pub sign: NodeEvent,
}

impl NodeLife {
    /// All states.
    pub const ALL: [NodeLife; 5] = [
        NodeLife::Initializing,
        NodeLife::Healthy,
        NodeLife::Failed,
        NodeLife::Recovering,
        NodeLife::PermanentlyFailed,
    ];

    /// Returns the state after an event.
    ///
    /// # Errors
    /// Fails if the event is not allowed in this state.
    pub fn on(self, sign: NodeEvent) -> Result<Self, IllegalNodeEvent> {
        use NodeLife::{Failed, Healthy, Initializing, PermanentlyFailed, Recovering};
        match (self, sign) {
            (Initializing | Recovering | Failed, NodeEvent::Heard) => Ok(Healthy),
            (Initializing | Recovering | Healthy, NodeEvent::Lost) => Ok(Failed),
            (Failed, NodeEvent::Restarted) => Ok(Recovering),
            (Failed, NodeEvent::GivenUp) => Ok(PermanentlyFailed),
            (Healthy | PermanentlyFailed, NodeEvent::Heard)
            | (Failed | PermanentlyFailed, NodeEvent::Lost)
            | (Initializing | Healthy | Recovering | PermanentlyFailed, NodeEvent::Restarted | NodeEvent::GivenUp) => {
                Err(IllegalNodeEvent { state: self, sign })
            }
        }
    }

    /// Returns the name used as condition reason.
    pub fn as_str(self) -> &'static str {
        match self {
            NodeLife::Initializing => "Initializing",
            NodeLife::Healthy => "Healthy",
            NodeLife::Failed => "Failed",
            NodeLife::Recovering => "Recovering",
            NodeLife::PermanentlyFailed => "PermanentlyFailed",
        }
    }
}

impl fmt::Display for NodeLife {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// Desired state of a provisioned node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Recovery {
    /// Lifecycle state.
    pub state: NodeLife,
    /// Time of the last state change.
    pub since: MicroTime,
    /// Which start of the agent should be running, counting from 1. If this differs from the observed number, the
    /// provisioner starts the agent.
    pub start: u32,
    /// If true, anything left over from an earlier node with this name is removed before the agent starts. If false,
    /// the existing pods keep running.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub fresh: bool,
    /// True if the node is no longer needed. It is removed once its pods have moved.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub retired: bool,
    /// The number of restarts so far. It resets once the node has stayed healthy for a long time.
    #[serde(default)]
    pub attempts: u32,
    /// The lease's renewal time at the last state change. Any other value means there was a new heartbeat. Times are
    /// only compared for equality, because the node's clock may be wrong.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub heard: Option<MicroTime>,
    /// A human-readable reason for the state.
    #[serde(default)]
    pub reason: Str,
}

/// Observed state of a node, as last reported by its provisioner.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Instance {
    /// Start number of the agent; 0 if it was never started.
    pub start: u32,
    /// Why the agent exited or could not start. `None` while it is running.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ended: Option<Str>,
    /// True if the node and all its pods have stopped.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub removed: bool,
}

impl Recovery {
    /// Returns the condition for this state.
    fn condition(&self) -> Condition {
        let since: Time = self.since.0;
        let is_healthy = self.state == NodeLife::Healthy;
        Condition::new(HEALTHY, is_healthy, self.state.as_str(), self.reason.clone(), since.truncated())
    }
}

fn read<'a, T: Deserialize<'a>>(node: &'a Node, annotation: &str) -> Option<T> {
    serde_json::from_str(node.metadata.annotations.get(annotation)?).ok()
}

impl Node {
    /// Returns the desired state; `None` if no provisioner manages the node.
    pub fn recovery(&self) -> Option<Recovery> {
        read(self, RECOVERY)
    }

    /// Returns the observed state, as last reported by the provisioner.
    pub fn instance(&self) -> Instance {
        read(self, INSTANCE).unwrap_or_default()
    }

    /// Stores the desired state and updates the condition. Returns whether anything changed.
    pub fn decide(&mut self, recovery: &Recovery) -> bool {
        let text = serde_json::to_string(recovery).expect("strings and times always serialize to JSON");
        let is_new = self.metadata.annotations.get(RECOVERY) != Some(&Str::from(text.as_str()));
        if is_new {
            self.metadata.annotations.insert(RECOVERY, text.into());
        }
        set_condition(&mut self.status.conditions, recovery.condition()) || is_new
    }

    /// Stores the observed state.
    pub fn report(&mut self, instance: &Instance) {
        let text = serde_json::to_string(instance).expect("strings always serialize to JSON");
        self.metadata.annotations.insert(INSTANCE, text.into());
    }

    /// Returns whether the node has failed permanently and no longer runs anything.
    pub fn is_over(&self) -> bool {
        self.instance().removed && self.recovery().is_some_and(|it| it.state == NodeLife::PermanentlyFailed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::meta::condition;

    #[test]
    fn lifecycle_allows_only_legal_transitions() {
        let go = |signs: &[NodeEvent]| {
            signs.iter().try_fold(NodeLife::Initializing, |state, sign| state.on(*sign)).map_err(|e| e.to_string())
        };
        use NodeEvent::{GivenUp, Heard, Lost, Restarted};
        assert_eq!(go(&[Heard, Lost, Restarted, Heard]), Ok(NodeLife::Healthy));
        assert_eq!(go(&[Heard, Lost, Restarted, Lost, GivenUp]), Ok(NodeLife::PermanentlyFailed));
        assert_eq!(go(&[Lost, Heard]), Ok(NodeLife::Healthy), "it came back by itself");
        assert_eq!(go(&[Heard, Restarted]), Err("illegal event Restarted for a node in state Healthy".into()));
        for sign in [Heard, Lost, Restarted, GivenUp] {
            assert!(NodeLife::PermanentlyFailed.on(sign).is_err(), "for good is for good");
        }
    }

    #[test]
    fn recovery_state_is_stored_and_shown_as_a_condition() {
        let mut node = Node::default();
        assert_eq!((node.recovery(), node.instance(), node.is_over()), (None, Instance::default(), false));
        let mut recovery = Recovery {
            state: NodeLife::Recovering,
            since: MicroTime(Time::from_micros(1_700_000_000_123_456)),
            start: 3,
            fresh: false,
            retired: false,
            attempts: 2,
            heard: None,
            reason: "its agent was killed".into(),
        };
        assert!(node.decide(&recovery) && !node.decide(&recovery));
        assert_eq!(node.recovery(), Some(recovery.clone()));
        let shown = condition(&node.status.conditions, HEALTHY).expect("shown");
        assert_eq!((shown.status.as_str(), shown.reason.as_str()), ("False", "Recovering"));
        node.status.conditions.clear();
        assert!(node.decide(&recovery), "what does not show is shown again");
        recovery.state = NodeLife::PermanentlyFailed;
        node.decide(&recovery);
        assert!(!node.is_over());
        node.report(&Instance { start: 3, ended: None, removed: true });
        assert!(node.is_over());
    }
}
