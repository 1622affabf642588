//! Objects in the version that a webhook or policy has registered for.

use crate::address::{Address, Representation};
use crate::resource::{BUILTIN, Origin, Resource};
use crate::server::ApiServer;
use crate::status::Failure;
use crate::versions::{autoscaling, events, wire_value};
use serde_json::Value;
use std::sync::Arc;
use steersman_domain::{Object, Stored};
use steersman_kubernetes::{Gvk, admission, apply_defaults};

/// Returns the description of a resource that rules are matched against.
pub(super) fn describe(resource: &Resource) -> admission::Resource {
    let Resource { group, version, kind, plural, .. } = resource;
    admission::Resource { group: group.clone(), version: version.clone(), kind: kind.clone(), plural: plural.clone() }
}

/// Returns the other versions in which the objects of a resource are served.
pub(super) fn equivalents(resource: &Resource) -> Vec<Arc<Resource>> {
    let mut all: Vec<Arc<Resource>> = match &resource.origin {
        Origin::Custom(definition, _) => Resource::of_definition(definition).map(Arc::new).collect(),
        Origin::Builtin(_) => {
            let has_same_objects =
                |other: &&Arc<Resource>| other.plural == resource.plural && other.stored_as == resource.stored_as;
            BUILTIN.iter().filter(has_same_objects).cloned().collect()
        }
    };
    all.retain(|other| other.gvk() != resource.gvk());
    all
}

/// Returns an object of an address as its clients see it. A custom one must be in that version.
pub fn encode(address: &Address, object: &Object) -> Value {
    wire_value(&object.manifest(), address.gvk(), address.representation())
}

/// Returns the object of an address with its defaults.
pub(super) fn decode(address: &Address, mut value: Value) -> Result<Object, Failure> {
    let gvk = address.gvk();
    if Gvk::of(&value) != gvk {
        return Err(Failure::internal("admission may not change the apiVersion or kind of an object"));
    }
    match address.representation() {
        Representation::Stored => apply_defaults(gvk, &mut value),
        Representation::EventsV1 => value = events::to_core(value),
        Representation::AutoscalingV1 => {
            value = autoscaling::to_v2(value);
            apply_defaults(Gvk { version: "v2", ..gvk }, &mut value);
        }
    }
    if let Some(version) = address.wire.custom_version() {
        version.coerce(&mut value);
    }
    address.wire.object(value).map_err(|error| Failure::internal(format!("the changed object is malformed: {error}")))
}

impl ApiServer {
    /// Returns an object of any version as the clients of an address see it.
    pub(crate) async fn view(&self, address: &Address, object: Object) -> Result<Value, Failure> {
        if address.wire.custom().is_none() && !address.wire.is_mutating_policy() {
            return Ok(encode(address, &object));
        }
        let revision = object.meta().resource_version;
        let stored = self.present(&address.wire, Arc::new(Stored::new(object.key(), revision, object))).await?;
        Ok(encode(address, &stored.object))
    }
}
