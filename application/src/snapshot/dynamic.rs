//! Dynamic objects in a snapshot, and owner references to them.

use super::Snapshot;
use std::sync::Arc;
use steersman_domain::dynamic::builtin::{self, CUSTOM_RESOURCE_DEFINITION};
use steersman_domain::dynamic::{DynamicKind, definition};
use steersman_domain::ports::Scope;
use steersman_domain::{Key, Kind, Object, OwnerReference, Str, Uid};

impl Snapshot {
    /// Returns all objects of a dynamic kind, in key order.
    pub fn dynamic<'a>(&'a self, kind: &DynamicKind) -> impl Iterator<Item = &'a Object> + use<'a> {
        self.dynamic_in_scope(kind.scope())
    }

    /// Returns the objects of a dynamic kind in a namespace, in name order.
    pub fn dynamic_in<'a>(&'a self, kind: &DynamicKind, namespace: &str) -> impl Iterator<Item = &'a Object> + use<'a> {
        self.dynamic_in_scope(Scope { namespace: Some(namespace.into()), ..kind.scope() })
    }

    fn dynamic_in_scope(&self, scope: Scope) -> impl Iterator<Item = &Object> {
        let rest = self.dynamic.range(scope.first_key(Kind::Dynamic)..);
        rest.take_while(move |(key, _)| scope.contains(key)).map(|(_, object)| object)
    }

    /// Returns the dynamic kinds that have objects, with or without a definition.
    pub fn dynamic_kinds(&self) -> Vec<DynamicKind> {
        // This namespace sorts after all real ones, so the search skips the rest of the kind.
        let next_kind = |key: &&Key| self.dynamic.get_next(&key.sibling("\u{10ffff}", "")).map(|(key, _)| key);
        let first = self.dynamic.get_min().map(|(key, _)| key);
        std::iter::successors(first, next_kind).filter_map(DynamicKind::of).collect()
    }

    /// Returns the key of the typed or dynamic owner that a reference in a namespace names. `None`
    /// if the kind is unknown, or if a cluster-scoped object names a namespaced owner.
    pub fn owner_key(&self, namespace: &Str, reference: &OwnerReference) -> Option<Key> {
        reference.key(namespace).or_else(|| {
            let group = reference.api_version.rsplit_once('/').map_or("", |(group, _)| group);
            let kinds = builtin::ALL.iter().copied().chain(self.custom_kinds.iter());
            let kinds = kinds.filter(|kind| kind.kind == reference.kind && kind.group == group);
            let keys = kinds
                .filter(|kind| !kind.namespaced || !namespace.is_empty())
                .map(|kind| kind.key(if kind.namespaced { namespace } else { "" }, &reference.name));
            // Two definitions that are created at once can get the same kind.
            keys.max_by_key(|key| self.object(key).is_some_and(|owner| owner.meta().uid == reference.uid))
        })
    }

    /// Returns whether this snapshot has seen the deletion of a dynamic owner.
    pub(crate) fn is_deleted_owner(&self, uid: &Uid) -> bool {
        self.deleted_owners.contains(uid)
    }

    pub(super) fn update_dynamic_indexes(&mut self, key: &Key, old: Option<&Object>, new: Option<&Object>) {
        if let (Some(old), None) = (old, new)
            && self.dependents.contains_key(&old.meta().uid)
        {
            self.deleted_owners.insert(old.meta().uid.clone());
        }
        if CUSTOM_RESOURCE_DEFINITION.contains(key) {
            let kinds = Arc::make_mut(&mut self.custom_kinds);
            kinds.retain(|kind| key.name.split_once('.') != Some((&kind.plural, &kind.group)));
            kinds.extend(new.and_then(definition::defined_kind));
        }
    }
}
