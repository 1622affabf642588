//! Names and keys of a dynamic kind.

use super::builtin;
use crate::ports::Scope;
use crate::{Key, Kind, Str};
use smol_str::format_smolstr;

/// A dynamic object kind, across all its versions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DynamicKind {
    /// API group; empty for the core group.
    pub group: Str,
    /// The kind in CamelCase.
    pub kind: Str,
    /// Plural for paths.
    pub plural: Str,
    /// True if objects have a namespace.
    pub namespaced: bool,
}

impl DynamicKind {
    /// Returns the kind of the dynamic object with a key.
    pub fn of(key: &Key) -> Option<Self> {
        let names = key.kind_names();
        let namespaced = !key.object_namespace().is_empty();
        key.is_dynamic().then(|| DynamicKind {
            group: names.group.into(),
            kind: names.kind.into(),
            plural: names.plural.into(),
            namespaced,
        })
    }

    /// Returns the name under which stores keep the objects: `plural.group/Kind`.
    ///
    /// Built-in kinds that release 0.1.2 lacks use the form `.plural.group:Kind`. Otherwise, a leader running 0.1.1 or
    /// 0.1.2 would delete their objects as custom resources with no definition. Such a leader reads a name without a
    /// slash as the empty collection `/`, and continues its search from there, so the name must also sort before `/`.
    pub fn collection(&self) -> Str {
        let dot = if self.group.is_empty() { "" } else { "." };
        if builtin::is_hidden(self) {
            return format_smolstr!(".{}{dot}{}:{}", self.plural, self.group, self.kind);
        }
        format_smolstr!("{}{dot}{}/{}", self.plural, self.group, self.kind)
    }

    /// Returns the key of an object; the namespace is empty for cluster scope.
    pub fn key(&self, namespace: &str, name: &str) -> Key {
        Key::dynamic(self.collection(), namespace, name)
    }

    /// Selects all objects of the kind. The field selector `metadata.namespace` selects a namespace.
    pub fn scope(&self) -> Scope {
        Scope { kind: Some(Kind::DYNAMIC), namespace: Some(self.collection()), node: None }
    }

    /// Returns whether a key belongs to an object of this kind.
    pub fn contains(&self, key: &Key) -> bool {
        let names = key.kind_names();
        key.is_dynamic() && self.kind == names.kind && self.plural == names.plural && self.group == names.group
    }
}
