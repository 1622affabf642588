//! Pod events with the messages of the kubelet. Equal events of a pod are combined into one object
//! with a count.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use steersman_application::controllers::fnv64;
use steersman_domain::{Event, EventSource, Kind, Object, ObjectMeta, ObjectReference, Pod, Revision, Str, Time};

/// Maximum number of distinct events cached for counting. After eviction from the cache, an event
/// creates a new object.
const MAX_CACHED_EVENTS: usize = 1024;

/// The content of a pod event.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct EventRecord {
    pub(crate) warning: bool,
    pub(crate) reason: &'static str,
    pub(crate) message: String,
    /// The container concerned; empty: the pod.
    pub(crate) container: Str,
}

impl EventRecord {
    pub(crate) fn normal(reason: &'static str, container: &str, message: impl Into<String>) -> Self {
        EventRecord { warning: false, reason, message: message.into(), container: container.into() }
    }

    pub(crate) fn warning(reason: &'static str, container: &str, message: impl Into<String>) -> Self {
        EventRecord { warning: true, reason, message: message.into(), container: container.into() }
    }
}

/// The first occurrence of an event, and its count. The rest follows from the record.
#[derive(Clone, Copy, Debug)]
struct Occurrences {
    /// The suffix of the object's name.
    random: u64,
    first: Time,
    revision: Revision,
    count: i32,
}

/// Counts equal events.
#[derive(Debug, Default)]
pub(crate) struct EventCorrelator {
    /// By the hash of pod and record. A collision would only change a count.
    cached: BTreeMap<u64, Occurrences>,
    order: VecDeque<u64>,
}

/// An event write: a new object, or a higher count of an existing one.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum EventWrite {
    New(Arc<Event>),
    Repeated(Arc<Event>),
}

impl EventWrite {
    pub(crate) fn object(&self) -> Object {
        match self {
            EventWrite::New(event) | EventWrite::Repeated(event) => Object::Event(Arc::clone(event)),
        }
    }
}

impl EventCorrelator {
    /// Records an event. `random` is the suffix of a new object's name.
    pub(crate) fn record(&mut self, node: &str, pod: &Pod, record: EventRecord, now: Time, random: u64) -> EventWrite {
        let id = fnv64(&[pod.metadata.uid.as_str(), record.reason, &record.message, &record.container]);
        if let Some(seen) = self.cached.get_mut(&id) {
            seen.count = seen.count.saturating_add(1);
            return EventWrite::Repeated(Arc::new(new_event(node, pod, record, now, *seen)));
        }
        let seen = Occurrences { random, first: now, revision: pod.metadata.resource_version, count: 1 };
        if self.order.len() >= MAX_CACHED_EVENTS
            && let Some(oldest) = self.order.pop_front()
        {
            self.cached.remove(&oldest);
        }
        self.order.push_back(id);
        self.cached.insert(id, seen);
        EventWrite::New(Arc::new(new_event(node, pod, record, now, seen)))
    }
}

fn new_event(node: &str, pod: &Pod, record: EventRecord, now: Time, seen: Occurrences) -> Event {
    let Occurrences { random, first, revision, count } = seen;
    let init = pod.spec.init_containers.iter().any(|c| c.name == record.container);
    let list = if init { "initContainers" } else { "containers" };
    let field_path = if record.container.is_empty() {
        Str::default()
    } else {
        format!("spec.{list}{{{}}}", record.container).into()
    };
    Event {
        metadata: ObjectMeta {
            name: format!("{}.{random:016x}", pod.metadata.name).into(),
            namespace: pod.metadata.namespace.clone(),
            ..ObjectMeta::default()
        },
        involved_object: ObjectReference {
            kind: Kind::Pod.info().kind.into(),
            namespace: pod.metadata.namespace.clone(),
            name: pod.metadata.name.clone(),
            uid: pod.metadata.uid.clone(),
            api_version: Kind::Pod.info().api_version.into(),
            resource_version: revision.to_string().into(),
            field_path,
            ..ObjectReference::default()
        },
        reason: record.reason.into(),
        message: record.message.into(),
        source: EventSource { component: COMPONENT.into(), host: node.into(), ..EventSource::default() },
        first_timestamp: Some(first),
        last_timestamp: Some(now),
        count,
        kind: if record.warning { "Warning" } else { "Normal" }.into(),
        reporting_component: COMPONENT.into(),
        reporting_instance: node.into(),
        ..Event::default()
    }
}

/// Reporting component: the name by which tools know the node agent.
const COMPONENT: &str = "kubelet";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_events_are_counted() {
        let mut correlator = EventCorrelator::default();
        let mut pod = Pod::default();
        pod.metadata.name = "p".into();
        let record = || EventRecord::warning("BackOff", "c", "back-off");
        let at = Time::from_secs;
        let EventWrite::New(first) = correlator.record("n", &pod, record(), at(1), 7) else { panic!("new") };
        assert_eq!((first.metadata.name.as_str(), first.count), ("p.0000000000000007", 1));
        assert_eq!(first.involved_object.field_path, "spec.containers{c}");
        let EventWrite::Repeated(second) = correlator.record("n", &pod, record(), at(5), 8) else { panic!("again") };
        assert_eq!((second.metadata.name.as_str(), second.count), ("p.0000000000000007", 2));
        assert_eq!((second.first_timestamp, second.last_timestamp), (Some(at(1)), Some(at(5))));
        for n in 0..MAX_CACHED_EVENTS {
            correlator.record("n", &pod, EventRecord::normal("X", "", n.to_string()), at(6), 9);
        }
        assert_eq!(correlator.cached.len(), MAX_CACHED_EVENTS);
        assert!(matches!(correlator.record("n", &pod, record(), at(7), 10), EventWrite::New(_)));
    }
}
