//! The objects of one kind in a snapshot.

use imbl::OrdMap;
use imbl::ordmap::DiffItem;
use steersman_domain::{Key, Object, Str};

/// The objects of one namespace by name.
pub(super) type Names = OrdMap<Str, Object>;

/// Objects by namespace and name.
#[derive(Clone, Debug, Default)]
pub(super) struct Table {
    /// None of them is empty.
    namespaces: OrdMap<Str, Names>,
    len: usize,
}

/// An object that differs between two tables.
pub(super) struct Difference {
    pub(super) namespace: Str,
    pub(super) name: Str,
    /// `None`: deleted.
    pub(super) object: Option<Object>,
}

impl Table {
    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn namespaces(&self) -> &OrdMap<Str, Names> {
        &self.namespaces
    }

    /// Adds or replaces an object, and returns the previous one.
    pub(super) fn insert(&mut self, key: &Key, object: Object) -> Option<Object> {
        let old = match self.namespaces.get_mut(&key.namespace) {
            Some(names) => names.insert(key.name.clone(), object),
            None => {
                self.namespaces.insert(key.namespace.clone(), Names::unit(key.name.clone(), object));
                None
            }
        };
        self.len += usize::from(old.is_none());
        old
    }

    pub(super) fn remove(&mut self, key: &Key) -> Option<Object> {
        let names = self.namespaces.get_mut(&key.namespace)?;
        let old = names.remove(&key.name)?;
        if names.is_empty() {
            self.namespaces.remove(&key.namespace);
        }
        self.len -= 1;
        Some(old)
    }

    /// Returns the objects that differ from an earlier table, in key order. Shared parts are skipped.
    pub(super) fn changed_since(&self, before: &Table) -> Vec<Difference> {
        let none = Names::new();
        let mut differences = Vec::new();
        for changed in before.namespaces.diff(&self.namespaces) {
            let (namespace, old, new) = match changed {
                DiffItem::Add(namespace, new) => (namespace, &none, new),
                DiffItem::Update { old: (namespace, old), new: (_, new) } => (namespace, old, new),
                DiffItem::Remove(namespace, old) => (namespace, old, &none),
            };
            for changed in old.diff(new) {
                let (name, object) = match changed {
                    DiffItem::Add(name, object) | DiffItem::Update { new: (name, object), .. } => (name, Some(object)),
                    DiffItem::Remove(name, _) => (name, None),
                };
                differences.push(Difference {
                    namespace: namespace.clone(),
                    name: name.clone(),
                    object: object.cloned(),
                });
            }
        }
        differences
    }
}
