//! Keeps `metadata.managedFields` of stored objects up to date. ADR 0031 says which objects have them.

use crate::address::{Address, Representation};
use crate::versions::{stored_gvk, wire_value};
use serde_json::Value;
use std::sync::Arc;
use steersman_application::client::Part;
use steersman_domain::{Object, Time};
use steersman_driver::api::{FieldTracker, TrackedUpdate, merge_string_data};
use steersman_kubernetes::Gvk;
use steersman_kubernetes::apply::{ManagedFields, Writer};

const FIELD: &str = "managedFields";
/// The value by which a client removes all managed fields.
const RESET: &str = "[{}]";
/// Maximum size of an object with its managed fields. It must fit into a request, to be replaced.
pub const MAX_OBJECT_BYTES: usize = 5 << 19;
/// Managed fields up to this size are always stored, which saves measuring most objects.
const SMALL_BYTES: usize = 16 << 10;

fn text(object: &Object) -> Option<&str> {
    object.meta().extra.get(FIELD)
}

/// Returns the managed fields of an object, if it has valid ones.
pub fn read(object: &Object) -> Option<ManagedFields> {
    ManagedFields::from_json(text(object)?)
}

/// Replaces the managed fields of an object.
pub fn write(object: &mut Object, fields: &ManagedFields) {
    let extra = &mut object.meta_mut().extra;
    match fields.is_empty() {
        true => extra.remove(FIELD),
        false => extra.insert(FIELD, serde_json::value::to_raw_value(fields).expect("managed fields serialize")),
    }
}

/// Gives an object the managed fields of another.
pub(crate) fn copy(to: &mut Object, from: &Object) {
    match text(from).and_then(|text| serde_json::value::RawValue::from_string(text.into()).ok()) {
        Some(fields) => to.meta_mut().extra.insert(FIELD, fields),
        None => to.meta_mut().extra.remove(FIELD),
    }
}

/// Returns whether an object is too large to have its managed fields.
pub fn is_too_large(object: &Object) -> bool {
    text(object).is_some_and(|text| text.len() > SMALL_BYTES) && object.encode().len() > MAX_OBJECT_BYTES
}

/// Like [`write()`], but drops managed fields that do not fit. As in Kubernetes, only an apply fails for them.
fn write_or_drop(object: &mut Object, fields: &ManagedFields) {
    write(object, fields);
    if is_too_large(object) {
        write(object, &ManagedFields::default());
    }
}

/// Returns an object without its managed fields, which are often its larger half.
pub fn without(object: &Object) -> Object {
    let mut object = object.clone();
    if text(&object).is_some() {
        object.meta_mut().extra.remove(FIELD);
    }
    object
}

/// Returns an object on the wire without its managed fields.
pub fn content(object: &Object, gvk: Gvk<'_>, representation: Representation) -> Value {
    wire_value(&without(object).manifest(), gvk, representation)
}

/// Returns the author of a request to an address.
pub fn writer<'a>(address: &'a Address, manager: &'a str, now: Time) -> Writer<'a> {
    let custom = address.wire.custom_version();
    Writer { gvk: address.gvk(), custom, manager: or_unknown(manager), subresource: &address.subresource, now }
}

fn or_unknown(manager: &str) -> &str {
    if manager.is_empty() { "unknown" } else { manager }
}

/// Returns a new object with what the server is about to derive from it, which its creator also owns.
fn with_derived(mut object: Object) -> Object {
    match &mut object {
        Object::Pod(pod) => Arc::make_mut(pod).set_defaults(),
        Object::Job(job) => Arc::make_mut(job).set_defaults(),
        Object::Secret(secret) => merge_string_data(Arc::make_mut(secret)),
        _ => {}
    }
    object
}

/// Makes a manager the owner of all fields of a new object.
pub fn track_create(address: &Address, manager: &str, now: Time, object: &mut Object) {
    let content = content(&with_derived(object.clone()), address.gvk(), address.representation());
    let mut fields = read(object).unwrap_or_default();
    fields.update(&writer(address, manager, now), None, &content);
    write_or_drop(object, &fields);
}

/// Tracks the updates of a request to an address or, without one, those from inside the process.
pub struct UpdateTracker<'a>(pub Option<&'a Address>);

impl FieldTracker for UpdateTracker<'_> {
    fn is_for_ephemeral_containers(&self) -> bool {
        self.0.is_some_and(|address| address.subresource == "ephemeralcontainers")
    }

    fn is_for_resize(&self) -> bool {
        self.0.is_some_and(|address| address.subresource == "resize")
    }

    fn track(&self, update: TrackedUpdate<'_>, new: &mut Object) {
        let TrackedUpdate { old, part, manager, now } = update;
        let old = &old.object;
        if text(old).or(text(new)).is_none() || new == old {
            return;
        }
        // Clients may edit the entries. Those that omit or garble them leave them as they are.
        let fields = if text(new) == Some(RESET) { None } else { read(new).or_else(|| read(old)) };
        let Some(mut fields) = fields else { return write(new, &ManagedFields::default()) };
        let (writer, representation) = match self.0 {
            Some(address) => (writer(address, manager, now), address.representation()),
            None => {
                let gvk = stored_gvk(old);
                let subresource = match part {
                    Part::Main => "",
                    Part::Status => "status",
                    Part::Finalize => "finalize",
                };
                (Writer { gvk, custom: None, manager: or_unknown(manager), subresource, now }, Representation::Stored)
            }
        };
        let [before, after] = [old, new].map(|object| content(object, writer.gvk, representation));
        fields.update(&writer, Some(&before), &after);
        write_or_drop(new, &fields);
    }
}

/// Stores the owners that an apply has computed.
pub struct ApplyTracker<'a> {
    /// The applied object, which has the new owners.
    pub applied: Object,
    /// True if the owners differ from the stored ones in their times at most.
    pub has_same_owners: bool,
    pub subresource: &'a str,
}

impl FieldTracker for ApplyTracker<'_> {
    fn is_for_ephemeral_containers(&self) -> bool {
        self.subresource == "ephemeralcontainers"
    }

    fn is_for_resize(&self) -> bool {
        self.subresource == "resize"
    }

    fn track(&self, update: TrackedUpdate<'_>, new: &mut Object) {
        // An apply that would change nothing but its time creates no revision.
        let old = &update.old.object;
        let source = if self.has_same_owners && without(new) == without(old) { old } else { &self.applied };
        if text(new) != text(source) {
            copy(new, source);
        }
    }
}
