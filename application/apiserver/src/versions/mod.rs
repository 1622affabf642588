//! Stored objects in the API version of a request.

pub(crate) mod admission_policies;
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
        Representation::Stored => return without_phase(gvk, read(&complete(gvk, json))),
        Representation::EventsV1 => events::to_events_v1(read(json)),
        Representation::AutoscalingV1 => autoscaling::to_v1(read(json)),
    };
    // Each version has its own required fields.
    read(&complete(gvk, converted.to_string().as_bytes()))
}

/// Returns the JSON of an object in its storage version, as clients receive it.
pub fn wire_json(stored: &Stored) -> Bytes {
    let gvk = stored_gvk(&stored.object);
    stored.served(|json| match &stored.object {
        Object::Pod(pod) if pod.status.extra.get(NO_PHASE).is_some() => {
            wire_value(json, gvk, Representation::Stored).to_string().into_bytes()
        }
        _ => complete(gvk, json),
    })
}

/// The key that marks a pod status written without a phase, as test helpers often do. The pod is stored with the phase
/// `Unknown`.
///
/// `PodPhase` has no value for a missing phase. Unlike `Pending`, `Unknown` counts for disruption budgets.
pub const NO_PHASE: &str = "steersman.io/noPhase";

fn without_phase(gvk: Gvk<'_>, mut object: Value) -> Value {
    if let Some(Value::Object(status)) = object.get_mut("status").filter(|_| gvk == Gvk::new("", "v1", "Pod"))
        && status.remove(NO_PHASE).is_some()
        && status.get("phase").is_some_and(|phase| phase == "Unknown")
    {
        status.remove("phase");
    }
    object
}

/// Returns the kind of an object in the version that it is stored in.
pub(crate) fn stored_gvk(object: &Object) -> Gvk<'_> {
    match Dynamic::of(object) {
        Some(dynamic) => Gvk::from_api_version(dynamic.api_version(), dynamic.kind()),
        None => Gvk::from_api_version(object.kind().info().api_version, object.kind().info().kind),
    }
}
