//! Applies selectors to objects and watches.

use crate::api::fields;
use std::sync::Arc;
use steersman_application::client::Selection;
use steersman_domain::ports::{Change, Scope, StoreError, WatchStream};
use steersman_domain::selector::FieldRequirement;
use steersman_domain::{Kind, Revision, Stored};

/// Returns whether an object within the scope matches the selectors.
pub fn matches(selection: &Selection, stored: &Stored) -> bool {
    selection.labels.matches(&stored.object.meta().labels) && fields::matches(&selection.fields, &stored.object)
}

/// Returns the scope to list or watch. The pods of one node get a scope of their own, because every node reads them.
pub(crate) fn store_scope(selection: &Selection) -> Scope {
    let of_node = |field: &&FieldRequirement| field.equal && field.path == "spec.nodeName" && !field.value.is_empty();
    let node = selection.fields.0.iter().find(of_node).filter(|_| selection.scope.kind == Some(Kind::Pod));
    Scope { node: node.map(|field| field.value.clone()), ..selection.scope.clone() }
}

/// Filters a watch by a selection.
pub(crate) fn filter_watch(inner: Box<dyn WatchStream>, selection: &Selection) -> Box<dyn WatchStream> {
    if selection.labels.is_empty() && selection.fields.0.is_empty() {
        return inner;
    }
    Box::new(FilteredWatch { inner, selection: selection.clone() })
}

struct FilteredWatch {
    inner: Box<dyn WatchStream>,
    selection: Selection,
}

/// Returns a change as a watcher with these selectors sees it.
pub fn select_change(selection: &Selection, change: Change) -> Option<Change> {
    let is_match = |s: &Stored| matches(selection, s);
    match change {
        Change::Put { before, after } => match (before.as_deref().is_some_and(is_match), is_match(&after)) {
            (true, true) => Some(Change::Put { before, after }),
            (false, true) => Some(Change::Put { before: None, after }),
            (true, false) => before.map(|before| synthetic_delete(before, after.revision)),
            (false, false) => None,
        },
        Change::Delete { before, last } => is_match(&before).then_some(Change::Delete { before, last }),
    }
}

/// Returns the delete event for an object that no longer matches: its previous state at the
/// revision of the change.
fn synthetic_delete(before: Arc<Stored>, revision: Revision) -> Change {
    let last = Arc::new(Stored::new(before.key.clone(), revision, before.object.clone()));
    Change::Delete { before, last }
}

#[async_trait::async_trait]
impl WatchStream for FilteredWatch {
    async fn next(&mut self) -> Result<Vec<Change>, StoreError> {
        loop {
            let changes = self.inner.next().await?;
            let filtered: Vec<Change> = changes.into_iter().filter_map(|c| select_change(&self.selection, c)).collect();
            if !filtered.is_empty() {
                return Ok(filtered);
            }
        }
    }

    fn progress(&self) -> Revision {
        self.inner.progress()
    }
}
