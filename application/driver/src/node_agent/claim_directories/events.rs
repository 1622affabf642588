//! The Events of a node about its directories and their claims.

use super::{ClaimDirectories, options};
use std::sync::Arc;
use steersman_application::client::ApiError;
use steersman_domain::{Event, EventSource, Object, ObjectMeta, ObjectReference};

/// The part of an object's name that leaves room for the suffix in the name of its Event.
const MAX_PREFIX: usize = 230;

/// Records an Event about a claim or about the node. `kind` is `Normal` or `Warning`.
pub(super) async fn record(
    claims: &ClaimDirectories,
    about: ObjectReference,
    kind: &'static str,
    reason: &'static str,
    message: &str,
) -> Result<(), ApiError> {
    let now = claims.clock.now();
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
        source: EventSource { component: "kubelet".into(), host: claims.node.clone(), ..EventSource::default() },
        first_timestamp: Some(now.truncated()),
        last_timestamp: Some(now.truncated()),
        count: 1,
        kind: kind.into(),
        ..Event::default()
    };
    claims.client.create(Object::Event(Arc::new(event)), &options()).await.map(drop)
}
