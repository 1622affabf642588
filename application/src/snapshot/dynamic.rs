//! Dynamic objects in a snapshot, and owner references to them.

use super::Snapshot;
use std::sync::Arc;
use steersman_domain::dynamic::builtin::{self, CUSTOM_RESOURCE_DEFINITION};
use steersman_domain::dynamic::{DynamicKind, definition};
use steersman_domain::{Key, Kind, Object, OwnerReference, Str, Uid};

impl Snapshot {
    /// Returns all objects of a dynamic kind, in key order.
    pub fn dynamic<'a>(&'a self, kind: &DynamicKind) -> impl Iterator<Item = &'a Object> + use<'a> {
        self.with_prefix(kind.collection(), Str::default())
    }

    /// Returns the objects of a dynamic kind in a namespace, in name order.
    pub fn dynamic_in<'a>(&'a self, kind: &DynamicKind, namespace: &str) -> impl Iterator<Item = &'a Object> + use<'a> {
        let start = kind.key(namespace, "");
        self.with_prefix(start.namespace, start.name)
    }

    fn with_prefix(&self, collection: Str, prefix: Str) -> impl Iterator<Item = &Object> {
        let rest = self.names_in(Kind::DYNAMIC, &collection).map(|names| names.range(prefix.clone()..));
        rest.into_iter().flatten().take_while(move |(name, _)| name.starts_with(&*prefix)).map(|(_, object)| object)
    }

    /// Returns the dynamic kinds that have objects, with or without a definition.
    pub fn dynamic_kinds(&self) -> Vec<DynamicKind> {
        let all = self.tables.get(&Kind::DYNAMIC).into_iter().flat_map(|table| table.namespaces());
        let collections = all.filter(|(collection, _)| !collection.is_empty());
        collections.filter_map(|(_, names)| DynamicKind::of(&names.values().next()?.key())).collect()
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
            kinds.retain(|kind| key.object_name().split_once('.') != Some((&kind.plural, &kind.group)));
            kinds.extend(new.and_then(definition::defined_kind));
        }
    }
}
