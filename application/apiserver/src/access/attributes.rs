//! Attributes by which a request is authorized, as in Kubernetes.

use crate::address::Address;
use steersman_domain::selector::{FieldSelector, Requirement, Selector};
use steersman_domain::views::rbac::Permission;
use steersman_domain::{Key, Kind};
use steersman_kubernetes::schema::KINDS;

/// Returns whether a subresource connects the client to a pod, instead of reading or writing objects.
pub fn is_stream(subresource: &str) -> bool {
    matches!(subresource.split('/').next(), Some("exec" | "attach" | "portforward" | "proxy" | "ask" | "send"))
}

/// Authorization attributes of a request. Empty strings mean all, or none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Attributes<'a> {
    pub verb: &'a str,
    pub group: &'a str,
    /// Plural resource name.
    pub resource: &'a str,
    pub subresource: &'a str,
    pub namespace: &'a str,
    pub name: &'a str,
    pub fields: FieldSelector,
    pub labels: Selector,
}

impl<'a> Attributes<'a> {
    /// Returns the attributes of a request to an address.
    pub fn of(verb: &'a str, address: &'a Address, field_selector: &str, label_selector: &str) -> Self {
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
            fields: FieldSelector::parse(field_selector).unwrap_or_default(),
            labels: Selector::parse(label_selector).unwrap_or_default(),
        }
    }

    /// Returns the kind of the resource, if it is served.
    pub fn kind(&self) -> Option<Kind> {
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
    pub fn object(&self, kind: Kind) -> Option<Key> {
        let name = if self.name.is_empty() { self.required_field("metadata.name")? } else { self.name };
        let scope_matches = kind.info().namespaced != self.namespace.is_empty();
        (!name.is_empty() && scope_matches).then(|| Key::new(kind, self.namespace, name))
    }

    /// Returns the permission that the request needs. A list or watch can select one object by name.
    pub fn permission(&self) -> Permission<'_> {
        let Attributes { verb, group, resource, subresource, name, .. } = *self;
        let selects = name.is_empty() && matches!(verb, "list" | "watch");
        let name = if selects { self.required_field("metadata.name").unwrap_or(name) } else { name };
        Permission::Resource { verb, group, resource, subresource, name: Some(name) }
    }
}

/// An authorization decision with its reason.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Decision {
    Allowed(&'static str),
    Denied(String),
}
