//! The Events of loops that are no controllers, and so return none in an outcome.

use std::sync::Arc;
use steersman_application::client::{ApiError, Client, WriteOptions};
use steersman_domain::ports::Clock;
use steersman_domain::{Event, EventSource, Object, ObjectMeta, ObjectReference, Str};

/// The part of an object's name that leaves room for the suffix in the name of its Event.
const MAX_PREFIX: usize = 230;

/// Records the Events of one component.
pub(crate) struct Recorder<'a> {
    pub(crate) client: &'a dyn Client,
    pub(crate) clock: &'a dyn Clock,
    pub(crate) options: WriteOptions,
    pub(crate) component: &'static str,
    /// The node of the component, if it has one.
    pub(crate) host: Str,
}

impl Recorder<'_> {
    /// Records an Event. `kind` is `Normal` or `Warning`.
    pub(crate) async fn record(
        &self,
        about: ObjectReference,
        kind: &'static str,
        reason: &'static str,
        message: &str,
    ) -> Result<(), ApiError> {
        let now = self.clock.now();
        let prefix: String = about.name.chars().take(MAX_PREFIX).collect();
        let event = Event {
            metadata: ObjectMeta {
                name: format!("{}.{:016x}", prefix.trim_end_matches(['-', '.']), now.micros()).into(),
                namespace: if about.namespace.is_empty() { "default".into() } else { about.namespace.clone() },
                ..ObjectMeta::default()
            },
            involved_object: about,
            reason: reason.into(),
            message: message.into(),
            source: EventSource { component: self.component.into(), host: self.host.clone(), ..EventSource::default() },
            first_timestamp: Some(now.truncated()),
            last_timestamp: Some(now.truncated()),
            count: 1,
            kind: kind.into(),
            ..Event::default()
        };
        self.client.create(Object::Event(Arc::new(event)), &self.options).await.map(drop)
    }
}
