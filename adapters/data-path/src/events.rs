//! The warnings of a host's network, as Events.

use std::sync::Arc;
use steersman_application::client::Write;
use steersman_domain::{Event, EventSource, MicroTime, Object, ObjectMeta, ObjectReference, Time, names};

/// The name of the network in Events and in managed fields.
pub(crate) const COMPONENT: &str = "service-proxy";

/// A warning about an object of the core group.
pub(crate) struct Warning<'a> {
    pub(crate) kind: &'static str,
    pub(crate) about: &'a ObjectMeta,
    pub(crate) action: &'static str,
    pub(crate) reason: &'a str,
    pub(crate) message: String,
}

impl Warning<'_> {
    /// Returns the creation of the Event. Of several hosts that pass the same `id`, only the first succeeds.
    pub(crate) fn create(self, id: u64, now: Time) -> Write {
        let meta = self.about;
        Write::Create(Object::Event(Arc::new(Event {
            metadata: ObjectMeta {
                name: names::generated(&meta.name, &format!(".{id:016x}")).into(),
                namespace: meta.namespace.clone(),
                ..ObjectMeta::default()
            },
            involved_object: ObjectReference {
                kind: self.kind.into(),
                api_version: "v1".into(),
                namespace: meta.namespace.clone(),
                name: meta.name.clone(),
                uid: meta.uid.clone(),
                ..ObjectReference::default()
            },
            reason: self.reason.into(),
            message: self.message.into(),
            source: EventSource { component: COMPONENT.into(), ..EventSource::default() },
            first_timestamp: Some(now.truncated()),
            last_timestamp: Some(now.truncated()),
            event_time: Some(MicroTime(now)),
            count: 1,
            kind: "Warning".into(),
            action: self.action.into(),
            reporting_component: COMPONENT.into(),
            reporting_instance: COMPONENT.into(),
            ..Event::default()
        })))
    }
}
