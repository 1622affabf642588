//! Finds the change that has brought a failure.
//!
//! The candidates are all changes of the objects that a failing workload uses, calls, or is admitted and placed by
//! (`related`), and failing those, all changes in its namespace (`nearby`). They are ranked by how shortly they came before the first error, by how close their object is to the
//! workload, and by the words that they share with the finding (`rank`). No check has to know which fields matter.

mod host_files;
mod nearby;
mod rank;
mod related;
mod way_back;
mod words;

use crate::edit::Edit;
use crate::finding::{ChangedField, Finding, named, one_line};
use crate::history::{self, last_write};
use crate::view::View;
use host_files::host_files;
use rank::{Change, Clues, Verb, is_of_other_namespace};
use related::Candidate;
use std::cmp::Reverse;
use steersman_application::controllers::FIELD_MANAGER;
use steersman_application::releases::{RELEASE, Release, WRITTEN_BY};
use steersman_domain::{Key, Time};

/// The number of further changes that the evidence names.
const RUNNERS_UP: usize = 2;

/// Names the likeliest change in a finding, and the next ones in its evidence. If there is none, it says where a suspect
/// came from.
pub(crate) fn add_change(view: &View<'_>, finding: &mut Finding) {
    if !view.has_budget(&finding.object.namespace) {
        return;
    }
    let clues = Clues::of(view, finding);
    let related = related::candidates(view, finding, clues.shortly_before());
    let mut changes = changes_of(view, finding, &clues, &related);
    for (pod, relation) in related::pods(view, finding) {
        let workload = view.workload(pod);
        changes.extend(host_files(view, pod).iter().filter_map(|file| clues.weigh_file(&workload, relation, file)));
    }
    if !changes.iter().any(Change::outranks_nearby) {
        let mut nearby = nearby::candidates(view, &finding.object.namespace, &clues);
        nearby.retain(|candidate| related.iter().all(|known| known.key != candidate.key));
        changes.extend(changes_of(view, finding, &clues, &nearby));
    }
    changes.sort_by_key(|change| Reverse((change.score, change.time)));
    let Some((likeliest, others)) = changes.split_first() else {
        finding.change = finding.suspects.iter().find_map(|suspect| origin(view, &suspect.key)).unwrap_or_default();
        return;
    };
    finding.change = describe(view, finding, likeliest);
    if let Verb::Changed { path, .. } = &likeliest.verb {
        finding.changed = Some(ChangedField { object: likeliest.key.clone(), path: path.clone() });
    }
    for other in others.iter().filter(|other| other.is_likely()).take(RUNNERS_UP) {
        finding.evidence.push(one_line(&format!("another change: {}", describe(view, finding, other))));
    }
    if let Some(remedy) = way_back::remedy(view, finding, likeliest) {
        finding.remedy = one_line(&remedy);
    }
}

fn changes_of(view: &View<'_>, finding: &Finding, clues: &Clues, candidates: &[Candidate]) -> Vec<Change> {
    let mut changes = Vec::new();
    for candidate in candidates {
        let edits = history::edits(view, &candidate.key);
        view.spend(&finding.object.namespace, edits.iter().map(Edit::steps).sum());
        if !view.has_budget(&finding.object.namespace) {
            break;
        }
        let before = changes.len();
        changes.extend(edits.iter().filter_map(|edit| clues.weigh(view, candidate, edit)));
        // Kubernetes keeps no history, and that of Steersman ends. The revisions of a workload remain.
        if changes.len() == before {
            let rollout = history::last_rollout(view, &candidate.key, candidate.before);
            changes.extend(rollout.and_then(|edit| clues.weigh(view, candidate, &edit)));
        }
    }
    changes
}

fn describe(view: &View<'_>, finding: &Finding, change: &Change) -> String {
    let Change { key, what, by, time, .. } = change;
    // Another stage of an application has objects of the same names.
    let what = if is_of_other_namespace(key, &finding.object.namespace) {
        what.replacen(&named(key), &format!("{} in {}", named(key), key.object_namespace()), 1)
    } else {
        what.clone()
    };
    with_author(view, key, &what, by, *time)
}

fn with_author(view: &View<'_>, key: &Key, what: &str, by: &str, time: Time) -> String {
    let age = view.age(Some(time));
    match release_at(view, key, by, time) {
        // The cause of a change to a workload names its release and the author already.
        Some(release) if what.contains(&format!("(release {} by ", release.spec.number)) => {
            format!("{what}, {age} ago")
        }
        Some(release) => format!("{what} by {} in release {}, {age} ago", release.spec.author, release.metadata.name),
        None if by.is_empty() => format!("{what}, {age} ago"),
        None => format!("{what} by {by}, {age} ago"),
    }
}

/// Returns the release for which the controllers have written an object at a time.
fn release_at(view: &View<'_>, key: &Key, by: &str, time: Time) -> Option<Release> {
    if by != FIELD_MANAGER || !view.scene.snapshot.object(key)?.meta().annotations.contains_key(WRITTEN_BY) {
        return None;
    }
    let time = Some(time.truncated());
    let releases = view.peek_all(&RELEASE.key(key.object_namespace(), "")).into_iter().map(Release::of);
    let running = releases.filter(|release| {
        let end = release.status.as_ref().and_then(|status| status.finished_at);
        release.metadata.creation_timestamp <= time && (end.is_none() || time <= end)
    });
    // A later release waits for an earlier one.
    running.min_by_key(|release| release.spec.number)
}

/// Describes the creation of an object, or its last write if that is all that is known.
fn origin(view: &View<'_>, key: &Key) -> Option<String> {
    let meta = view.scene.snapshot.object(key)?.meta();
    let object = named(key);
    if let Some(first) = history::edits(view, key).first().filter(|edit| Edit::is_creation(edit)) {
        return Some(with_author(view, key, &format!("{object} was created"), &first.by, first.time));
    }
    let write = last_write(meta, None)?;
    let verb = if meta.creation_timestamp == Some(write.time) { "created" } else { "last written" };
    Some(with_author(view, key, &format!("{object} was {verb}"), &write.manager, write.time))
}
