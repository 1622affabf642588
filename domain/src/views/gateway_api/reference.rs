//! References between Gateway API objects, and the grants that allow them across namespaces.

use crate::Str;
use crate::views::decode::{Verbatim, if_valid};
use serde::Deserialize;

/// The API group of the Gateway API.
pub const GATEWAY_GROUP: &str = "gateway.networking.k8s.io";

/// A reference to a parent, a backend, a certificate or a kind. Each of these uses a subset of the fields.
#[derive(Clone, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Reference {
    #[serde(deserialize_with = "if_valid")]
    pub group: Option<Str>,
    #[serde(deserialize_with = "if_valid")]
    pub kind: Option<Str>,
    #[serde(deserialize_with = "if_valid")]
    pub namespace: Option<Str>,
    pub name: Verbatim,
    /// The name of a Gateway's listener, or of a Service's port.
    pub section_name: Verbatim,
    pub port: Verbatim,
}

impl Reference {
    pub fn has_kind(&self, kind: &str) -> bool {
        self.kind.as_deref() == Some(kind)
    }

    /// Returns whether the group is the core group, which is the default for backends and certificates.
    pub fn is_in_core_group(&self) -> bool {
        self.group.as_deref().is_none_or(str::is_empty)
    }

    /// Returns whether the group is the Gateway API group, which is the default for parents and route kinds.
    pub fn is_in_gateway_group(&self) -> bool {
        self.group.as_deref().is_none_or(|group| group == GATEWAY_GROUP)
    }
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub struct ReferenceGrantSpec {
    from: Vec<Reference>,
    to: Vec<Reference>,
}

impl ReferenceGrantSpec {
    /// Returns whether the grant applies to objects of the given Gateway API kind in a namespace.
    pub fn has_referrer(&self, kind: &str, namespace: &str) -> bool {
        self.from.iter().any(|item| {
            item.group.as_deref() == Some(GATEWAY_GROUP)
                && item.has_kind(kind)
                && item.namespace.as_deref() == Some(namespace)
        })
    }

    /// Returns whether the grant allows references to an object in the core group.
    pub fn has_target(&self, kind: &str, name: &str) -> bool {
        self.to.iter().any(|item| {
            let has_name = item.name.is_absent() || item.name.as_str() == Some(name);
            item.is_in_core_group() && item.has_kind(kind) && has_name
        })
    }
}
