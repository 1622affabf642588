//! Stored objects in the API version of a request.

use crate::routing::route::Representation;
use crate::wire::{autoscaling, events};
use serde_json::Value;
use steersman_kubernetes::{Gvk, complete};

/// Converts the stored JSON of an object to a version on the wire.
pub(crate) fn wire_value(json: &[u8], gvk: Gvk<'_>, representation: Representation) -> Value {
    let read = |json: &[u8]| serde_json::from_slice(json).unwrap_or(Value::Null);
    let converted = match representation {
        Representation::Stored => return read(&complete(gvk, json)),
        Representation::EventsV1 => events::to_events_v1(read(json)),
        Representation::AutoscalingV1 => autoscaling::to_v1(read(json)),
    };
    // Each version has its own required fields.
    read(&complete(gvk, converted.to_string().as_bytes()))
}
