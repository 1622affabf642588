//! Helpers for the triggers of controllers, which map a change to the keys to reconcile.

use std::sync::Arc;
use steersman_domain::ports::Change;
use steersman_domain::{Pod, Stored};

/// Returns the pod before and after a change.
pub(super) fn pod_versions(change: &Change) -> impl Iterator<Item = &Arc<Pod>> {
    let (before, after): (Option<&Arc<Stored>>, Option<&Arc<Stored>>) = match change {
        Change::Put { before, after } => (before.as_ref(), Some(after)),
        Change::Delete { before, .. } => (Some(before), None),
    };
    [before, after].into_iter().flatten().filter_map(|stored| stored.typed::<Pod>())
}
