//! Attributes by which a request is authorized, as in Kubernetes.

use crate::routing::route::Address;
use crate::wire::query::Query;
use http::Method;
use steersman_domain::selector::{FieldSelector, Requirement, Selector};
use steersman_domain::{Key, Kind};
use steersman_kubernetes::schema::KINDS;

/// Returns the authorization verb of a request.
pub(crate) fn verb(method: &Method, named: bool, watch: bool) -> &'static str {
    match (method, named) {
        (&Method::POST, _) => "create",
        (&Method::PUT, _) => "update",
        (&Method::PATCH, _) => "patch",
        (&Method::DELETE, true) => "delete",
        (&Method::DELETE, false) => "deletecollection",
        _ if watch => "watch",
        (_, true) => "get",
        (_, false) => "list",
    }
}

/// Returns whether a subresource connects the client to a pod, instead of reading or writing objects.
pub(crate) fn is_stream(subresource: &str) -> bool {
    matches!(subresource.split('/').next(), Some("exec" | "attach" | "portforward" | "proxy" | "ask" | "send"))
}

/// Authorization attributes of a request. Empty strings mean all, or none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Attributes<'a> {
    pub(crate) verb: &'a str,
    pub(crate) group: &'a str,
    /// Plural resource name.
    pub(crate) resource: &'a str,
    pub(crate) subresource: &'a str,
    pub(crate) namespace: &'a str,
    pub(crate) name: &'a str,
    pub(crate) fields: FieldSelector,
    pub(crate) labels: Selector,
}

impl<'a> Attributes<'a> {
    /// Returns the attributes of a request to an address.
    pub(crate) fn of(verb: &'a str, address: &'a Address, query: &Query<'_>) -> Self {
        // A namespace counts as part of itself, so that a RoleBinding in it can grant access to it.
        let namespace = if address.kind == Kind::Namespace { &address.name } else { &address.namespace };
        Attributes {
            verb,
            group: &address.wire.group,
            resource: &address.wire.plural,
            subresource: address.subresource.split('/').next().unwrap_or_default(),
            namespace: namespace.as_deref().unwrap_or_default(),
            name: address.name.as_deref().unwrap_or_default(),
            // An invalid selector selects nothing here. The request is rejected later, when the
            // selector is used.
            fields: FieldSelector::parse(query.get("fieldSelector")).unwrap_or_default(),
            labels: Selector::parse(query.get("labelSelector")).unwrap_or_default(),
        }
    }

    /// Returns the kind of the resource, if it is served.
    pub(crate) fn kind(&self) -> Option<Kind> {
        KINDS.iter().find(|k| k.group == self.group && k.plural == self.resource && !k.plural.is_empty()).and_then(
            |k| {
                if k.group == "events.k8s.io" { Some(Kind::Event) } else { Kind::find(k.group, k.kind) }
            },
        )
    }

    /// Returns the value that the field selector requires for a field.
    pub(crate) fn required_field(&self, path: &str) -> Option<&str> {
        self.fields.0.iter().find(|r| r.path == path && r.equal).map(|r| r.value.as_str())
    }

    /// Returns the single value that the label selector requires for a label.
    pub(crate) fn required_label(&self, key: &str) -> Option<&str> {
        self.labels.0.iter().find_map(|requirement| match requirement {
            Requirement::In(label, values) if label == key && values.len() == 1 => Some(values[0].as_str()),
            _ => None,
        })
    }

    /// Returns the single object that the request selects, by path or by field selector.
    pub(crate) fn object(&self, kind: Kind) -> Option<Key> {
        let name = if self.name.is_empty() { self.required_field("metadata.name")? } else { self.name };
        let scope_matches = kind.info().namespaced != self.namespace.is_empty();
        (!name.is_empty() && scope_matches).then(|| Key::new(kind, self.namespace, name))
    }
}

/// An authorization decision with its reason.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Decision {
    Allowed(&'static str),
    Denied(String),
}
