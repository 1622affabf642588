//! Self-healing annotations and events: which rule applies to a pod, where it ran before, and a record of each action.
//!
//! Healing events are ordinary Events with a label, so API clients can read them and no second store is needed.

use crate::{Event, EventSource, Kind, Map, MicroTime, ObjectMeta, ObjectReference, Pod, Str, Time};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// On a pod: the healing rule. With [`COMPAT`], the pod is restarted up to five times, and then moved to another node.
/// Defaults to the Kubernetes rule.
pub const HEALING: &str = "steersman.io/healing";

/// The value of [`HEALING`] that selects the founding systems' rule. A pod is restarted up to five times and then moved
/// to another node. If no node accepts it, it fails. It also moves once its node has been silent for a minute.
pub const COMPAT: &str = "founding";

/// On a pod that was moved: the nodes it previously ran on, as a JSON list.
///
/// See [`Departure`].
pub const DEPARTURES: &str = "steersman.io/departures";

/// The maximum number of departures stored. The oldest are dropped first. Keeping more would not lengthen the delay
/// between moves.
pub const MAX_DEPARTURES: usize = 16;

/// The finalizer on a pod that is being evicted so that it can move. Once the node's agent has released the pod, a pod
/// with the same name replaces it on another node.
pub const MOVE: &str = "steersman.io/move";

/// The label on healing Events. Its value is the type of action.
///
/// See [`HealingKind`].
pub const HEALING_EVENT: &str = "steersman.io/healing-event";

/// On a healing Event: the details that an Event has no field for, as JSON.
const DETAILS: &str = "steersman.io/healing-details";

/// The maximum number of healing events that a cluster keeps.
pub const MAX_HEALING_EVENTS: usize = 1000;

/// The rule that decides how a pod is healed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum HealingRule {
    /// Restarts containers indefinitely with increasing backoff, according to the restart policy. If that does not help
    /// and another node has capacity, a pod that has a controller is moved. With `restartPolicy: Always`, the pod never
    /// fails permanently.
    #[default]
    Kubernetes,
    /// See [`COMPAT`].
    Founding,
}

/// A record that a pod left a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Departure {
    /// Time of the departure.
    pub at: Time,
    /// Name of the node.
    pub from: Str,
    /// True if the pod failed there repeatedly. Otherwise the node had a problem, and the pod may
    /// return to it.
    #[serde(default)]
    pub failed: bool,
}

impl Pod {
    /// Returns the healing rule of the pod.
    pub fn healing_rule(&self) -> HealingRule {
        match self.metadata.annotations.get(HEALING).map(Str::as_str) {
            Some(COMPAT) => HealingRule::Founding,
            Some(_) | None => HealingRule::Kubernetes,
        }
    }

    /// Returns the nodes that the pod previously ran on, oldest first.
    pub fn departures(&self) -> Vec<Departure> {
        let text = self.metadata.annotations.get(DEPARTURES);
        text.and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default()
    }

    /// Records that the pod leaves a node.
    pub fn departs(&mut self, departure: Departure) {
        let mut all = self.departures();
        all.push(departure);
        let surplus = all.len().saturating_sub(MAX_DEPARTURES);
        self.set_departures(&all[surplus..]);
    }

    /// Removes the last departure, because the pod did not actually leave.
    pub fn stays(&mut self) {
        let mut all = self.departures();
        all.pop();
        self.set_departures(&all);
    }

    fn set_departures(&mut self, all: &[Departure]) {
        let text = serde_json::to_string(all).expect("strings and times always serialize to JSON");
        self.metadata.annotations.insert(DEPARTURES, text.into());
    }
}

macro_rules! kinds {
    ($($(#[$doc:meta])* $kind:ident = $text:literal, $reason:literal;)*) => {
        /// The type of a healing action.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
        pub enum HealingKind {
            $($(#[$doc])* #[serde(rename = $text)] $kind,)*
        }

        impl HealingKind {
            /// All types.
            pub const ALL: &[HealingKind] = &[$(HealingKind::$kind),*];

            /// Returns the name used in healing events.
            pub fn as_str(self) -> &'static str {
                match self {
                    $(HealingKind::$kind => $text,)*
                }
            }

            /// Returns the reason used in Kubernetes Events.
            pub fn reason(self) -> &'static str {
                match self {
                    $(HealingKind::$kind => $reason,)*
                }
            }
        }
    };
}
kinds! {
    /// A failed container is restarted on its node.
    PodRestart = "pod_restart", "HealingRestart";
    /// A pod replaces a failed one on another node.
    PodMove = "pod_move", "HealingMove";
    /// A pod has failed permanently.
    PodFailure = "pod_failure", "HealingGaveUp";
    /// A pod is evicted from a silent or unhealthy node.
    PodEvacuation = "pod_evacuation", "HealingEvacuation";
    /// A failed node is restarted.
    NodeRestart = "node_restart", "HealingNodeRestart";
    /// A failed node is healthy again.
    NodeRecovery = "node_recovery", "HealingNodeRecovery";
    /// A node has failed permanently, and its pods move.
    NodeFailure = "node_failure", "HealingNodeGaveUp";
}

impl std::fmt::Display for HealingKind {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.as_str())
    }
}

/// An action that healed a pod or a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HealingEvent {
    /// Globally unique ID.
    pub event_id: Str,
    /// Time of the decision.
    pub timestamp: Time,
    /// Type of the action.
    pub event_type: HealingKind,
    /// The pod as `NAMESPACE/NAME`, which does not change when it moves. Empty if only a node is
    /// affected.
    pub pod_id: Str,
    /// The affected node; empty if the pod had none.
    pub node_id: Str,
    /// The problem.
    pub description: Str,
    /// The action taken.
    pub action_taken: Str,
    /// True if the action succeeded.
    pub success: bool,
    /// Additional details by name: `uid`, `container`, `exit_code`, `restart_count`, `to`.
    pub metadata: BTreeMap<Str, Str>,
}

#[derive(Serialize, Deserialize)]
struct Details {
    success: bool,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    metadata: BTreeMap<Str, Str>,
}

impl HealingEvent {
    /// Converts an Event, or returns `None` if it is not a healing event.
    pub fn of(event: &Event) -> Option<Self> {
        let label = event.metadata.labels.get(HEALING_EVENT)?;
        let event_type = HealingKind::ALL.iter().copied().find(|kind| kind.as_str() == label)?;
        let details: Details = serde_json::from_str(event.metadata.annotations.get(DETAILS)?).ok()?;
        let about = &event.involved_object;
        let pod = about.kind == "Pod";
        Some(HealingEvent {
            event_id: event.metadata.uid.0.clone(),
            timestamp: event.event_time.map_or_else(|| event.first_timestamp.unwrap_or_default(), |time| time.0),
            event_type,
            pod_id: if pod { format!("{}/{}", about.namespace, about.name).into() } else { Str::default() },
            node_id: if pod { event.related.as_ref().map(|node| node.name.clone()) } else { Some(about.name.clone()) }
                .unwrap_or_default(),
            description: event.message.clone(),
            action_taken: event.action.clone(),
            success: details.success,
            metadata: details.metadata,
        })
    }

    /// Converts this to an Event called `name`, which `component` reports about the object `about`. The API server
    /// assigns the ID.
    pub fn to_event(&self, about: ObjectReference, name: Str, component: &str) -> Event {
        let details = Details { success: self.success, metadata: self.metadata.clone() };
        let details = serde_json::to_string(&details).expect("strings always serialize to JSON");
        let namespace = if about.namespace.is_empty() { "default".into() } else { about.namespace.clone() };
        let node = Kind::Node.info();
        let related = (about.kind == "Pod" && !self.node_id.is_empty()).then(|| ObjectReference {
            kind: node.kind.into(),
            api_version: node.api_version.into(),
            name: self.node_id.clone(),
            ..ObjectReference::default()
        });
        let labels: Map<Str> = [(HEALING_EVENT, Str::new_static(self.event_type.as_str()))].into_iter().collect();
        let annotations = [(DETAILS, Str::from(details))].into_iter().collect();
        let at = Some(self.timestamp.truncated());
        let fails = !self.success || matches!(self.event_type, HealingKind::PodFailure | HealingKind::NodeFailure);
        Event {
            metadata: ObjectMeta { name, namespace, labels, annotations, ..ObjectMeta::default() },
            involved_object: about,
            reason: self.event_type.reason().into(),
            message: self.description.clone(),
            source: EventSource { component: component.into(), ..EventSource::default() },
            first_timestamp: at,
            last_timestamp: at,
            count: 1,
            kind: if fails { "Warning" } else { "Normal" }.into(),
            event_time: Some(MicroTime(self.timestamp)),
            action: self.action_taken.clone(),
            related,
            reporting_component: component.into(),
            ..Event::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event(pod: &str) -> HealingEvent {
        HealingEvent {
            event_id: Str::default(),
            timestamp: Time::from_micros(1_700_000_000_123_456),
            event_type: HealingKind::PodMove,
            pod_id: pod.into(),
            node_id: "node-1".into(),
            description: "failed 5 times within 10 minutes".into(),
            action_taken: "moved to node-2".into(),
            success: true,
            metadata: [("to".into(), "node-2".into())].into_iter().collect(),
        }
    }

    #[test]
    fn healing_event_round_trips_through_an_event() {
        for (pod, kind, namespace, name) in [("shop/web", "Pod", "shop", "web"), ("", "Node", "", "node-1")] {
            let original = event(pod);
            let about = ObjectReference {
                kind: kind.into(),
                namespace: namespace.into(),
                name: name.into(),
                ..ObjectReference::default()
            };
            let mut stored = original.to_event(about, "e".into(), "healing-controller");
            stored.metadata.uid = "u".into();
            assert_eq!(HealingEvent::of(&stored), Some(HealingEvent { event_id: "u".into(), ..original }));
            stored.metadata.labels = Map::new();
            assert_eq!(HealingEvent::of(&stored), None, "an event like any other");
        }
    }

    #[test]
    fn a_pod_remembers_its_last_departures_and_its_rule() {
        let mut pod = Pod::default();
        assert_eq!((pod.departures(), pod.healing_rule()), (Vec::new(), HealingRule::Kubernetes));
        for at in 0..20 {
            pod.departs(Departure { at: Time::from_secs(at), from: format!("n{at}").into(), failed: at % 2 == 0 });
        }
        let all = pod.departures();
        assert_eq!((all.len(), all[0].from.as_str(), all[15].from.as_str()), (MAX_DEPARTURES, "n4", "n19"));
        assert!(all[0].failed && !all[15].failed);
        pod.metadata.annotations.insert(HEALING, COMPAT.into());
        pod.metadata.annotations.insert(DEPARTURES, "not JSON".into());
        assert_eq!((pod.departures(), pod.healing_rule()), (Vec::new(), HealingRule::Founding));
    }
}
