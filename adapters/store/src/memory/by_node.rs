//! Index of pod changes by node, so that a node's watch reads only the changes of its own pods:
//! with ten thousand nodes, none reads the changes of all.

use super::bound_pods::node_of;
use std::collections::{BTreeMap, VecDeque};
use steersman_domain::ports::Change;
use steersman_domain::{Revision, Str};

/// Maximum nodes in the index. Beyond it, nodes without changes in the log are dropped.
const MAX_NODES: usize = 1 << 16;

/// Changes of one node.
#[derive(Clone, Debug, Default)]
struct NodeChanges {
    /// Revisions in the log, oldest first.
    revisions: VecDeque<Revision>,
    /// Last compacted revision.
    compacted: Revision,
}

/// Changes of all nodes.
#[derive(Clone, Debug, Default)]
pub(super) struct NodeIndex {
    nodes: BTreeMap<Str, NodeChanges>,
    /// For nodes that are not in the index, changes up to this revision are unknown.
    unknown_up_to: Revision,
}

/// Returns the nodes that a change affects: the old and the new node of the pod.
pub(super) fn affected_nodes(change: &Change) -> impl Iterator<Item = &Str> {
    let (before, after) = match change {
        Change::Put { before, after } => (before.as_deref(), Some(&**after)),
        Change::Delete { before, .. } => (Some(&**before), None),
    };
    let before = before.and_then(node_of);
    let after = after.and_then(node_of);
    before.into_iter().chain(after.filter(|after| before != Some(*after)))
}

impl NodeIndex {
    /// Creates the index for a log that starts after a revision.
    pub(super) fn since(unknown_up_to: Revision) -> Self {
        NodeIndex { unknown_up_to, ..NodeIndex::default() }
    }

    /// Adds a change.
    pub(super) fn record(&mut self, change: &Change) {
        for node in affected_nodes(change) {
            if !self.nodes.contains_key(node) {
                let compacted = self.unknown_up_to;
                self.nodes.insert(node.clone(), NodeChanges { compacted, ..NodeChanges::default() });
            }
            if let Some(changes) = self.nodes.get_mut(node) {
                changes.revisions.push_back(change.revision());
            }
        }
    }

    /// Returns the changes of a node after a revision, oldest first, or `None` if some are
    /// compacted.
    pub(super) fn after(&self, node: &str, after: Revision) -> Option<impl Iterator<Item = Revision> + '_> {
        let changes = self.nodes.get(node);
        if after < changes.map_or(self.unknown_up_to, |changes| changes.compacted) {
            return None;
        }
        let revisions = changes.into_iter().flat_map(move |changes| {
            let from = changes.revisions.partition_point(|revision| *revision <= after);
            changes.revisions.range(from..).copied()
        });
        Some(revisions)
    }

    /// Drops the changes up to and including `oldest`.
    pub(super) fn compact(&mut self, oldest: Revision) {
        for changes in self.nodes.values_mut() {
            let count = changes.revisions.partition_point(|revision| *revision <= oldest);
            if let Some(compacted) = changes.revisions.drain(..count).next_back() {
                changes.compacted = compacted;
            }
            changes.revisions.shrink_to(changes.revisions.len().next_power_of_two() * 2);
        }
        if self.nodes.len() > MAX_NODES {
            self.nodes.retain(|_, changes| !changes.revisions.is_empty());
            self.unknown_up_to = oldest;
        }
    }

    /// Drops everything after a revision.
    pub(super) fn revert(&mut self, to: Revision) {
        for changes in self.nodes.values_mut() {
            while changes.revisions.back().is_some_and(|revision| *revision > to) {
                changes.revisions.pop_back();
            }
        }
    }
}
