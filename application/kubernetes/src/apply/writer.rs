//! The author of a write, and the fields that it can own.

use super::changes::Changes;
use super::field_set::FieldSet;
use super::layout::Layout;
use crate::complete::complete;
use crate::custom::Version;
use crate::schema::{Gvk, kind_of};
use serde_json::Value;
use steersman_domain::Time;

/// The author and the target of a write.
#[derive(Clone, Copy, Debug)]
pub struct Writer<'a> {
    /// The kind of the object, in the version of the request.
    pub gvk: Gvk<'a>,
    /// The version of the request, if the kind is a custom resource.
    pub custom: Option<&'a Version>,
    /// Name of the field manager.
    pub manager: &'a str,
    /// Subresource of the request; empty for the object itself.
    pub subresource: &'a str,
    /// Time of the write.
    pub now: Time,
}

impl Writer<'_> {
    pub(super) fn layout(&self) -> Layout<'_> {
        self.custom.map_or_else(|| Layout::of_kind(self.gvk), |version| Layout::of_custom(version.structural()))
    }

    /// Returns the object that a create starts from: the fields that are always on the wire.
    pub(super) fn empty_object(&self) -> Value {
        serde_json::from_slice(&complete(self.gvk, b"{}")).unwrap_or_default()
    }

    /// Compares two objects in the fields that this write can change.
    pub(super) fn changes(&self, old: &Value, new: &Value) -> Changes {
        let mut changes = Changes::between(self.layout(), Some(old), Some(new));
        self.restrict(&mut changes.written);
        self.restrict(&mut changes.removed);
        changes
    }

    /// Removes the fields that the server sets, and those that only another subresource changes.
    pub(super) fn restrict(&self, set: &mut FieldSet) {
        let is_status = matches!(self.subresource, "status" | "approval");
        let is_listed = || kind_of(self.gvk).is_some_and(|kind| kind.subresources.iter().any(|s| s.name == "status"));
        let has_status = || self.custom.map_or_else(is_listed, Version::has_status);
        set.is_member = false;
        set.retain(|element, child| match element {
            "f:spec" if self.subresource == "ephemeralcontainers" => {
                child.is_member = false;
                child.retain(|element, _| element == "f:ephemeralContainers");
                true
            }
            "f:spec" if self.subresource == "resize" => {
                restrict_to_resources(child);
                true
            }
            _ if matches!(self.subresource, "ephemeralcontainers" | "resize") => false,
            "f:apiVersion" | "f:kind" => false,
            "f:metadata" => {
                child.is_member = false;
                child.retain(|element, _| match element {
                    "f:labels" | "f:annotations" => true,
                    "f:finalizers" | "f:ownerReferences" | "f:generateName" => !is_status,
                    _ => false,
                });
                true
            }
            "f:status" => is_status || !has_status(),
            _ => !is_status,
        });
    }
}

/// Keeps the resources and resize policies of containers in the fields of a pod's spec.
fn restrict_to_resources(spec: &mut FieldSet) {
    spec.is_member = false;
    spec.retain(|element, list| {
        list.is_member = false;
        list.retain(|_, container| {
            container.is_member = false;
            container.retain(|field, _| matches!(field, "f:resources" | "f:resizePolicy"));
            true
        });
        matches!(element, "f:containers" | "f:initContainers")
    });
}
