//! The events about an object.

use super::View;
use super::index::Index;
use crate::kinds::embedded::EventSeries;
use std::cmp::Reverse;
use steersman_domain::{Event, ObjectMeta, Time};

/// Returns the time at which an event last happened. Each version of the events API keeps it in another field.
pub(crate) fn last_seen(event: &Event) -> Time {
    let repeated = EventSeries::of(event).last_observed_time.or(event.last_timestamp);
    let first = event.event_time.map(|time| time.0).or(event.metadata.creation_timestamp);
    repeated.or(first).unwrap_or_default()
}

impl<'a> View<'a> {
    /// Returns the warnings about an object of a namespace, newest first.
    pub(crate) fn warnings(&self, kind: &str, meta: &ObjectMeta) -> Vec<&'a Event> {
        let mut warnings = self.events_about(kind, meta);
        warnings.retain(|event| event.kind == "Warning");
        warnings
    }

    /// Returns all events about an object of a namespace, newest first.
    pub(crate) fn events_about(&self, kind: &str, meta: &ObjectMeta) -> Vec<&'a Event> {
        let index = self.events.get_or_build(&meta.namespace, || self.index_events(&meta.namespace));
        let mut events = Vec::new();
        for &event in index.get(kind, &meta.name) {
            // An event with another UID is about an earlier object with the same name.
            let uid = &event.involved_object.uid;
            if *uid == meta.uid || uid.0.is_empty() {
                events.push(event);
            }
        }
        events.sort_by_key(|event| Reverse(last_seen(event)));
        events
    }

    fn index_events(&self, namespace: &str) -> Index<'a, Event> {
        let mut index = Index::new();
        for event in self.all::<Event>(namespace) {
            index.insert(&event.involved_object.kind, &event.involved_object.name, event);
        }
        index
    }
}
