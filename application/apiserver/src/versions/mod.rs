//! Stored objects in the API version of a request.

pub mod autoscaling;
pub mod events;

use crate::address::Representation;
use bytes::Bytes;
use serde_json::Value;
use steersman_domain::dynamic::Dynamic;
use steersman_domain::{Object, Stored};
use steersman_kubernetes::{Gvk, complete};

/// Converts the stored JSON of an object to a version on the wire.
pub fn wire_value(json: &[u8], gvk: Gvk<'_>, representation: Representation) -> Value {
    let read = |json: &[u8]| serde_json::from_slice(json).unwrap_or(Value::Null);
    let converted = match representation {
        Representation::Stored => return read(&complete(gvk, json)),
        Representation::EventsV1 => events::to_events_v1(read(json)),
        Representation::AutoscalingV1 => autoscaling::to_v1(read(json)),
    };
    // Each version has its own required fields.
    read(&complete(gvk, converted.to_string().as_bytes()))
}

/// Returns the JSON of an object in its storage version, as clients receive it.
pub fn wire_json(stored: &Stored) -> Bytes {
    stored.served(|json| complete(stored_gvk(&stored.object), json))
}

/// Returns the kind of an object in the version that it is stored in.
pub(crate) fn stored_gvk(object: &Object) -> Gvk<'_> {
    match Dynamic::of(object) {
        Some(dynamic) => Gvk::from_api_version(dynamic.api_version(), dynamic.kind()),
        None => Gvk::from_api_version(object.kind().info().api_version, object.kind().info().kind),
    }
}
