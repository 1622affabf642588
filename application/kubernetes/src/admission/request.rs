//! The description of a request that admission works on.

use crate::Gvk;
use serde_json::{Value, json};
use steersman_domain::Str;

/// The operation of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    /// Creates an object, or posts one to a subresource.
    Create,
    /// Replaces, patches or applies an existing object.
    Update,
    /// Deletes an object.
    Delete,
    /// Opens a stream, such as `exec`.
    Connect,
}

impl Operation {
    /// Returns the name in rules and reviews.
    pub fn name(self) -> &'static str {
        match self {
            Operation::Create => "CREATE",
            Operation::Update => "UPDATE",
            Operation::Delete => "DELETE",
            Operation::Connect => "CONNECT",
        }
    }
}

/// A resource in one version.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Resource {
    /// API group.
    pub group: Str,
    /// API version, without the group.
    pub version: Str,
    /// Kind of its objects.
    pub kind: Str,
    /// Name in paths and rules.
    pub plural: Str,
}

impl Resource {
    /// Returns the group, version and kind.
    pub fn gvk(&self) -> Gvk<'_> {
        Gvk::new(&self.group, &self.version, &self.kind)
    }
}

/// A request without its objects.
#[derive(Clone, Debug)]
pub struct Attributes {
    /// The operation.
    pub operation: Operation,
    /// The resource in the version of the request.
    pub resource: Resource,
    /// The other versions in which the same objects are served.
    pub equivalents: Vec<Resource>,
    /// The subresource, or empty.
    pub subresource: Str,
    /// The kind that the subresource takes, if it is not that of the resource.
    pub payload: Option<Gvk<'static>>,
    /// The namespace of the object; empty for cluster scope.
    pub namespace: Str,
    /// The name of the object; empty until it is generated.
    pub name: Str,
    /// True if nothing will be stored.
    pub dry_run: bool,
    /// The `UserInfo` of the client.
    pub user: Value,
    /// The `CreateOptions`, `UpdateOptions` or `DeleteOptions`.
    pub options: Value,
}

impl Attributes {
    /// Returns whether the object is a Namespace.
    pub fn is_namespace(&self) -> bool {
        self.resource.group.is_empty() && self.resource.plural == "namespaces"
    }

    /// Returns the kind of the objects for a receiver that has registered for `resource`.
    pub fn kind_for<'a>(&self, resource: &'a Resource) -> Gvk<'a> {
        self.payload.unwrap_or_else(|| resource.gvk())
    }

    /// Returns the `AdmissionRequest` without `uid` and objects, for a receiver of `resource`.
    pub fn request(&self, resource: &Resource) -> Value {
        let kind_of = |resource: &Resource| {
            let Gvk { group, version, kind } = self.kind_for(resource);
            json!({"group": group, "version": version, "kind": kind})
        };
        let resource_of = |of: &Resource| json!({"group": of.group, "version": of.version, "resource": of.plural});
        let mut request = json!({"kind": kind_of(resource), "resource": resource_of(resource),
            "requestKind": kind_of(&self.resource), "requestResource": resource_of(&self.resource),
            "operation": self.operation.name(), "userInfo": self.user, "dryRun": self.dry_run,
            "options": self.options});
        let optional = [
            ("subResource", &self.subresource),
            ("requestSubResource", &self.subresource),
            ("name", &self.name),
            ("namespace", if self.is_namespace() { &self.name } else { &self.namespace }),
        ];
        for (field, value) in optional.into_iter().filter(|(_, value)| !value.is_empty()) {
            request[field] = value.as_str().into();
        }
        request
    }
}

/// Returns a string, or the empty one.
pub(super) fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// Returns the items of a list, or none.
pub(super) fn items(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

/// Returns the strings of a list.
pub(super) fn texts(value: &Value) -> Vec<Str> {
    items(value).iter().map(|item| text(item).into()).collect()
}
