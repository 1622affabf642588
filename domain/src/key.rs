//! Keys, which identify an object in a store, and revisions, which identify a version of it.

use crate::entity::Omit;
use crate::{Kind, Str};
use serde::de::{Deserialize, Deserializer, Error as _};
use serde::ser::{Serialize, Serializer};
use std::cmp::Ordering;
use std::fmt;
use std::sync::Arc;

/// The identity of an object: its kind, namespace and name.
///
/// All [dynamic objects](crate::dynamic) have [`Kind::Dynamic`], so the three public fields alone do not tell a Role from
/// an Ingress with the same name. A store that saves keys as text should use [`StoredKey`](crate::StoredKey).
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Key {
    /// The object's kind.
    pub kind: Kind,
    /// The namespace, which is empty for cluster-scoped objects.
    pub namespace: Str,
    /// The object's name.
    pub name: Str,
    dynamic: Option<KindId>,
}

impl Key {
    /// Creates the key of a namespaced object. For a dynamic object, use [`crate::dynamic::DynamicKind::key`].
    pub fn new(kind: Kind, namespace: &str, name: &str) -> Self {
        Key::from_parts(kind, namespace.into(), name.into())
    }

    /// Like [`Key::new`], but reuses the strings instead of copying them.
    pub fn from_parts(kind: Kind, namespace: Str, name: Str) -> Self {
        Key { kind, namespace, name, dynamic: None }
    }

    /// Creates the key of a cluster-scoped object.
    pub fn cluster(kind: Kind, name: &str) -> Self {
        Key::new(kind, "", name)
    }

    pub(crate) fn dynamic(kind: KindId, namespace: Str, name: Str) -> Self {
        Key { kind: Kind::Dynamic, namespace, name, dynamic: Some(kind) }
    }

    /// Returns the key of another object of the same kind.
    #[must_use]
    pub fn sibling(&self, namespace: &str, name: &str) -> Self {
        Key { kind: self.kind, namespace: namespace.into(), name: name.into(), dynamic: self.dynamic.clone() }
    }

    /// Returns the kind of a [dynamic object](crate::dynamic), or `None` for a typed object.
    pub fn dynamic_kind(&self) -> Option<&KindId> {
        self.dynamic.as_ref()
    }

    /// Returns whether this is the key of a [dynamic object](crate::dynamic).
    pub fn is_dynamic(&self) -> bool {
        self.dynamic.is_some()
    }

    /// Returns whether the API serves the object.
    pub fn is_served(&self) -> bool {
        self.kind.info().served || self.is_dynamic()
    }

    /// Returns the names that the API uses for the object's kind.
    pub fn kind_names(&self) -> KindNames<'_> {
        let info = self.kind.info();
        let typed = KindNames { group: info.group, kind: info.kind, plural: info.plural };
        self.dynamic.as_ref().map_or(typed, KindId::names)
    }

    /// Returns the plural with its group, as in error messages: `pods`, `deployments.apps`.
    pub fn qualified_plural(&self) -> String {
        let KindNames { group, plural, .. } = self.kind_names();
        if group.is_empty() { plural.into() } else { format!("{plural}.{group}") }
    }
}

/// Keys sort by kind, namespace and name. Continue tokens depend on this order, so all servers must agree on it.
impl Ord for Key {
    fn cmp(&self, other: &Self) -> Ordering {
        let by_namespace = || match self.dynamic {
            None => self.namespace.cmp(&other.namespace),
            // Dynamic objects sort like their stored `namespace/name`, which puts `a-b/x` before `a/x`.
            Some(_) => self.namespace.bytes().chain(*b"/").cmp(other.namespace.bytes().chain(*b"/")),
        };
        let by_kind = (self.kind, &self.dynamic).cmp(&(other.kind, &other.dynamic));
        by_kind.then_with(by_namespace).then_with(|| self.name.cmp(&other.name))
    }
}

impl PartialOrd for Key {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// Identifies a dynamic kind in keys, scopes and objects. It is the size of one pointer, and cheap to clone.
///
/// Stores save the ID as text: `plural.group/Kind`, or `.plural.group:Kind` for four built-in kinds.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct KindId(Arc<Str>);

impl KindId {
    /// Creates an ID from the text that [`KindId::as_str`] returns.
    pub fn new(text: Str) -> Self {
        KindId(Arc::new(text))
    }

    /// Returns the ID as text.
    pub fn as_str(&self) -> &Str {
        &self.0
    }

    /// Returns the names that the API uses for the kind.
    pub fn names(&self) -> KindNames<'_> {
        let parts = match self.0.strip_prefix('.') {
            Some(dotted) => dotted.split_once(':'),
            None => self.0.split_once('/'),
        };
        let (resource, kind) = parts.unwrap_or_default();
        let (plural, group) = resource.split_once('.').unwrap_or((resource, ""));
        KindNames { group, kind, plural }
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
        let Key { namespace, name, .. } = self;
        let slash = if namespace.is_empty() { "" } else { "/" };
        write!(f, "{} {namespace}{slash}{name}", self.kind_names().kind.to_ascii_lowercase())
    }
}

/// A store's change counter, which every change to an object increments. An empty store is at revision 0. Clients see
/// the revision as a decimal string in `resourceVersion`.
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
