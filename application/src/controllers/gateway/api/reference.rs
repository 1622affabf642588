//! References between the objects of the Gateway API, and the grants that permit them across namespaces.

use super::decode::{Verbatim, if_valid};
use crate::gateway::{GATEWAY_GROUP, Source};
use serde::Deserialize;
use steersman_domain::Str;

/// A reference to a parent, a backend, a certificate or a kind. Each of these uses a subset of the fields.
#[derive(Clone, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Reference {
    #[serde(deserialize_with = "if_valid")]
    pub(crate) group: Option<Str>,
    #[serde(deserialize_with = "if_valid")]
    pub(crate) kind: Option<Str>,
    #[serde(deserialize_with = "if_valid")]
    pub(crate) namespace: Option<Str>,
    pub(crate) name: Verbatim,
    /// The name of a Gateway's listener, or of a Service's port.
    pub(crate) section_name: Verbatim,
    pub(crate) port: Verbatim,
}

impl Reference {
    /// Returns the object that the reference names.
    pub(crate) fn resolve(&self, default_kind: &str, default_namespace: &str) -> Source {
        Source {
            kind: self.kind.as_deref().unwrap_or(default_kind).into(),
            namespace: self.namespace.as_deref().unwrap_or(default_namespace).into(),
            name: self.name.text().into(),
        }
    }

    pub(crate) fn has_kind(&self, kind: &str) -> bool {
        self.kind.as_deref() == Some(kind)
    }

    /// Returns whether the group is the core group, which is the default for backends and certificates.
    pub(crate) fn is_in_core_group(&self) -> bool {
        self.group.as_deref().is_none_or(str::is_empty)
    }

    /// Returns whether the group is that of the Gateway API, which is the default for parents and kinds of routes.
    pub(crate) fn is_in_gateway_group(&self) -> bool {
        self.group.as_deref().is_none_or(|group| group == GATEWAY_GROUP)
    }
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct ReferenceGrantSpec {
    from: Vec<Reference>,
    to: Vec<Reference>,
}

impl ReferenceGrantSpec {
    /// Returns whether the grant lets an object of the Gateway API refer to an object of the core group.
    pub(crate) fn permits(&self, from: &Source, to: &Source) -> bool {
        let has_referrer = self.from.iter().any(|item| {
            item.group.as_deref() == Some(GATEWAY_GROUP)
                && item.has_kind(&from.kind)
                && item.namespace.as_ref() == Some(&from.namespace)
        });
        let has_target = self.to.iter().any(|item| {
            let has_name = item.name.is_absent() || item.name.as_str() == Some(to.name.as_str());
            item.is_in_core_group() && item.has_kind(&to.kind) && has_name
        });
        has_referrer && has_target
    }
}
