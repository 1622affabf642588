//! The edits of other objects that belong to the same apply or release as a change.

use super::author::Signature;
use super::rank::{Change, Clues, ONE_APPLY, is_of_other_namespace, is_of_revision};
use super::related::Candidate;
use super::{MAX_FIELDS, nearby};
use crate::edit::Edit;
use crate::history;
use crate::view::View;
use std::collections::BTreeSet;
use steersman_application::controllers::FIELD_MANAGER;
use steersman_domain::{Key, Time};

#[derive(Default)]
pub(super) struct Companions {
    /// The object and the time of each edit.
    pub(super) edits: BTreeSet<(Key, Time)>,
    /// A sentence for each of their fields. The objects that are closest to the failure come first.
    pub(super) sentences: Vec<String>,
}

/// Returns what the author of a change did to the other objects of its namespace at the same time.
pub(super) fn other_objects(view: &View<'_>, clues: &Clues, related: &[Candidate], change: &Change) -> Companions {
    let mut companions = Companions::default();
    let namespace = change.key.namespace.as_str();
    let Signature { by, time, .. } = &change.signature;
    let release = change.signature.release(view, &change.key);
    let started = release.as_ref().and_then(|release| release.metadata.creation_timestamp);
    let release = release.map(|release| release.metadata.uid);
    // Outside of a release, the controllers make many changes that have nothing to do with each other.
    let has_author = release.is_some() || (!by.is_empty() && by != FIELD_MANAGER);
    if !has_author || namespace.is_empty() || is_of_other_namespace(&change.key, &clues.namespace) {
        return companions;
    }
    // The window of the finding has often been read already. Findings of the same minute also share the other one.
    let start = started.unwrap_or(*time).secs() - ONE_APPLY.as_secs().cast_signed();
    let since = clues.window().filter(|since| since.secs() <= start).unwrap_or(Time::from_secs(start / 60 * 60));
    let nearby = nearby::changed_since(view, namespace, clues, since, MAX_FIELDS);
    let mut seen = BTreeSet::from([&change.key]);
    for Candidate { key, .. } in related.iter().chain(&nearby) {
        if key.namespace.as_str() != namespace
            || is_of_revision(key)
            || !seen.insert(key)
            || !view.has_budget(namespace)
        {
            continue;
        }
        let edits = history::edits(view, key);
        view.spend(namespace, edits.len());
        let mut by_author = edits.iter().filter(|edit| is_by_author(clues, edit, change));
        let companion = by_author.find(|edit| match &release {
            Some(uid) => Signature::of(edit).release(view, key).is_some_and(|it| it.metadata.uid == *uid),
            None => edit.time.since(*time).max(time.since(edit.time)) < ONE_APPLY,
        });
        if let Some(edit) = companion {
            view.spend(namespace, edit.steps());
            companions.edits.insert((key.clone(), edit.time));
            companions.sentences.extend(clues.sentences(view, key, edit));
        }
    }
    companions
}

/// Returns whether an edit is one that the author of a change meant to make, other than to set up the workload.
fn is_by_author(clues: &Clues, edit: &Edit, change: &Change) -> bool {
    let is_intended = edit.is_creation() || edit.is_deletion() || edit.intended().next().is_some();
    edit.by == change.signature.by && is_intended && !clues.is_of_first_apply(edit)
}
