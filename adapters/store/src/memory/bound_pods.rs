//! Index of the current pods by node. After a restart every node lists its pods, and none reads those of the others.

use imbl::{OrdMap, OrdSet};
use steersman_domain::{Key, Pod, Stored, Str};

/// The keys of pods by the name of their node.
#[derive(Clone, Debug, Default)]
pub(super) struct BoundPods(OrdMap<Str, OrdSet<Key>>);

/// Returns the node of an object, if it is a bound pod.
pub(super) fn node_of(stored: &Stored) -> Option<&Str> {
    stored.typed::<Pod>().map(|pod| &pod.spec.node_name).filter(|name| !name.is_empty())
}

impl BoundPods {
    /// Enters the change of an object.
    pub(super) fn update(&mut self, key: &Key, old: Option<&Stored>, new: Option<&Stored>) {
        let old = old.and_then(node_of);
        let new = new.and_then(node_of);
        if old == new {
            return;
        }
        if let Some(node) = old
            && let Some(keys) = self.0.get_mut(node)
        {
            keys.remove(key);
            if keys.is_empty() {
                self.0.remove(node);
            }
        }
        if let Some(node) = new {
            self.0.entry(node.clone()).or_default().insert(key.clone());
        }
    }

    /// Returns the pods of a node, in key order.
    pub(super) fn on(&self, node: &str) -> impl Iterator<Item = &Key> {
        self.0.get(node).into_iter().flatten()
    }
}
