//! The names and keys of a dynamic kind.

use super::builtin;
use crate::ports::Scope;
use crate::{Key, Kind, KindNames, Str};
use smol_str::format_smolstr;
use std::sync::Arc;

/// A dynamic object kind, across all its versions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DynamicKind {
    /// The API group, which is empty for the core group.
    pub group: Str,
    /// The kind in CamelCase.
    pub kind: Str,
    /// The plural, as used in URL paths.
    pub plural: Str,
    /// True if objects have a namespace.
    pub namespaced: bool,
}

impl DynamicKind {
    /// Returns the kind of a dynamic object, or `None` if the key belongs to a typed object.
    pub fn of(key: &Key) -> Option<Self> {
        let KindNames { group, kind, plural } = key.dynamic_kind()?.names();
        let namespaced = !key.namespace.is_empty();
        Some(DynamicKind { group: group.into(), kind: kind.into(), plural: plural.into(), namespaced })
    }

    /// Returns the ID that keys and scopes use for this kind.
    pub fn id(&self) -> KindId {
        let DynamicKind { group, kind, plural, .. } = self;
        let dot = if group.is_empty() { "" } else { "." };
        KindId::new(match builtin::has_dotted_id(self) {
            true => format_smolstr!(".{plural}{dot}{group}:{kind}"),
            false => format_smolstr!("{plural}{dot}{group}/{kind}"),
        })
    }

    /// Returns the key of an object. The namespace is empty for a cluster-scoped object.
    pub fn key(&self, namespace: &str, name: &str) -> Key {
        Key::dynamic(self.id(), namespace.into(), name.into())
    }

    /// Selects all objects of the kind.
    pub fn scope(&self) -> Scope {
        Scope::dynamic(self.id())
    }

    /// Returns whether a key belongs to an object of this kind.
    pub fn contains(&self, key: &Key) -> bool {
        let names = KindNames { group: &self.group, kind: &self.kind, plural: &self.plural };
        key.kind == Kind::Dynamic && key.kind_names() == names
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
