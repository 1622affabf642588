//! Keys, which identify an object in a store, and revisions, which identify a version of it.

use crate::entity::Omit;
use crate::{Kind, Str};
use serde::de::{Deserialize, Deserializer, Error as _};
use serde::ser::{Serialize, Serializer};
use std::fmt;

/// Key of an object in the store: kind, namespace (empty for cluster scope), name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Key {
    /// Kind of the object.
    pub kind: Kind,
    /// Namespace; empty for cluster-scoped objects.
    pub namespace: Str,
    /// Name of the object.
    pub name: Str,
}

impl Key {
    /// Creates the key of a namespaced object.
    pub fn new(kind: Kind, namespace: &str, name: &str) -> Self {
        Key { kind, namespace: namespace.into(), name: name.into() }
    }

    /// Creates the key of a cluster-scoped object.
    pub fn cluster(kind: Kind, name: &str) -> Self {
        Key::new(kind, "", name)
    }

    pub(crate) fn dynamic(collection: Str, namespace: &str, name: &str) -> Self {
        Key { kind: Kind::DYNAMIC, namespace: collection, name: smol_str::format_smolstr!("{namespace}/{name}") }
    }

    /// Returns whether this is the key of a [dynamic object](crate::dynamic), whose fields are not
    /// the kind, namespace and name that clients see.
    pub fn is_dynamic(&self) -> bool {
        self.kind == Kind::DYNAMIC && !self.namespace.is_empty()
    }

    /// Returns whether the API serves the object.
    pub fn is_served(&self) -> bool {
        self.kind.info().served || self.is_dynamic()
    }

    fn namespace_and_name(&self) -> (&str, &str) {
        match self.is_dynamic() {
            true => self.name.split_once('/').unwrap_or_default(),
            false => (&self.namespace, &self.name),
        }
    }

    /// Returns `metadata.namespace` of a typed or dynamic object.
    pub fn object_namespace(&self) -> &str {
        self.namespace_and_name().0
    }

    /// Returns `metadata.name` of a typed or dynamic object.
    pub fn object_name(&self) -> &str {
        self.namespace_and_name().1
    }

    /// Returns the names for a typed or dynamic object's kind.
    pub fn kind_names(&self) -> KindNames<'_> {
        if !self.is_dynamic() {
            let info = self.kind.info();
            return KindNames { group: info.group, kind: info.kind, plural: info.plural };
        }
        // The two forms of `DynamicKind::collection`.
        let parts = match self.namespace.strip_prefix('.') {
            Some(hidden) => hidden.split_once(':'),
            None => self.namespace.split_once('/'),
        };
        let (resource, kind) = parts.unwrap_or_default();
        let (plural, group) = resource.split_once('.').unwrap_or((resource, ""));
        KindNames { group, kind, plural }
    }

    /// Returns the plural with its group, as in error messages: `pods`, `deployments.apps`.
    pub fn qualified_plural(&self) -> String {
        let KindNames { group, plural, .. } = self.kind_names();
        if group.is_empty() { plural.into() } else { format!("{plural}.{group}") }
    }
}

/// The names of a kind in the API.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KindNames<'a> {
    /// API group; empty for the core group.
    pub group: &'a str,
    /// The kind in CamelCase.
    pub kind: &'a str,
    /// Plural for paths.
    pub plural: &'a str,
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (namespace, name) = self.namespace_and_name();
        let slash = if namespace.is_empty() { "" } else { "/" };
        write!(f, "{} {namespace}{slash}{name}", self.kind_names().kind.to_ascii_lowercase())
    }
}

/// The global change counter of a store; every change of an object increments it. Written as a
/// decimal string (`resourceVersion`). 0 is before all changes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Revision(pub u64);

impl fmt::Display for Revision {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl Omit for Revision {
    fn omit(&self) -> bool {
        self.0 == 0
    }
}

impl Serialize for Revision {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Revision {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = crate::entity::FieldName::deserialize(deserializer)?;
        match &*text.0 {
            "" => Ok(Revision(0)),
            other => other
                .parse()
                .map(Revision)
                .map_err(|_| D::Error::custom(format!("{other:?} is not a resource version of this cluster"))),
        }
    }
}
