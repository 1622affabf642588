//! Finds the change that has brought a failure.
//!
//! The candidates are all changes of the objects that a failing workload uses, calls, or is admitted and placed by
//! (`related`), and failing those, all changes in its namespace (`nearby`). They are ranked by how shortly they came
//! before the first error, by how close their object is to the workload, and by the words that they share with the
//! finding (`rank`). No check has to know which fields matter. Since the ranking can be wrong, the finding also lists
//! all other fields that were changed together with the likeliest one (`same_apply`).

mod author;
mod host_files;
mod nearby;
mod rank;
mod recent_release;
mod related;
mod same_apply;
mod way_back;
mod words;

use crate::edit::Edit;
use crate::finding::{ChangedField, Finding, named, one_line};
use crate::history::{self, last_write};
use crate::view::View;
use author::Signature;
use host_files::host_files;
use rank::{Change, Clues, Verb, is_of_other_namespace};
use related::{Candidate, Relation};
use std::cmp::Reverse;
use steersman_domain::Key;

/// The number of further changes that the evidence names.
const RUNNERS_UP: usize = 2;
/// The number of fields that a finding lists. It has to fit on a screen, and a generated manifest can change thousands.
const MAX_FIELDS: usize = 30;
/// The same for each further change.
const MAX_FIELDS_OF_RUNNER_UP: usize = 5;

/// Names the likeliest change in a finding, and the next ones in its evidence.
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
    changes.sort_by_key(|change| Reverse((change.score, change.signature.time)));
    let Some((likeliest, others)) = changes.split_first() else {
        finding.change =
            finding.suspects.iter().find_map(|suspect| unknown_write(view, &suspect.key)).unwrap_or_default();
        return;
    };
    let companions = same_apply::other_objects(view, &clues, &related, likeliest);
    show_change(view, finding, likeliest, companions.sentences);
    let others =
        others.iter().filter(|it| it.is_likely() && !companions.edits.contains(&(it.key.clone(), it.signature.time)));
    for other in others.take(RUNNERS_UP) {
        for sentence in other.sentences.iter().take(MAX_FIELDS_OF_RUNNER_UP) {
            finding.evidence.push(format!("another change: {}", describe(view, finding, other, sentence)));
        }
    }
    if let Some(advice) = recent_release::rollback_advice(view, finding, likeliest) {
        finding.remedy = format!("{} {advice}", finding.remedy).trim_start().to_owned();
    } else if let Some(remedy) = way_back::remedy(view, finding, likeliest) {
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
        // Of the edits of one second with the same score, the last one is in effect.
        let effective = effective_edits(view, finding, candidate, edits);
        changes.extend(effective.iter().rev().filter_map(|edit| clues.weigh(view, candidate, edit)));
        // Kubernetes keeps no history, and that of Steersman ends. The revisions of a workload remain.
        if changes.len() == before && effective.len() == edits.len() {
            let rollout = history::last_rollout(view, &candidate.key, candidate.before);
            changes.extend(rollout.and_then(|edit| clues.weigh(view, candidate, &edit)));
        }
    }
    changes
}

/// Returns the edits that the next one did not undo. An undo counts only if it has reached the failing pod.
fn effective_edits<'e>(view: &View<'_>, finding: &Finding, candidate: &Candidate, edits: &'e [Edit]) -> Vec<&'e Edit> {
    let pod_created = view.witness(finding).and_then(|pod| pod.metadata.creation_timestamp);
    let has_reached_pod = |undo: &Edit| match candidate.before {
        Some(before) => undo.time.truncated() <= before,
        None => candidate.relation != Relation::Used || Some(undo.time.truncated()) <= pod_created,
    };
    let mut effective = Vec::new();
    let mut next_intended: Option<&Edit> = None;
    for edit in edits.iter().rev() {
        if !next_intended.is_some_and(|next| next.undoes(edit) && has_reached_pod(next)) {
            effective.push(edit);
        }
        if edit.intended().next().is_some() {
            next_intended = Some(edit);
        }
    }
    effective.reverse();
    effective
}

/// Shows all fields of a change. One of them is singled out only if the evidence points to it.
fn show_change(view: &View<'_>, finding: &mut Finding, change: &Change, of_other_objects: Vec<String>) {
    let mut fields = [change.sentences.clone(), of_other_objects].concat();
    let summary = match &change.verb {
        Verb::Changed { .. } if fields.len() > 1 && !change.has_evident_field => {
            format!("{} was changed", named(&change.key))
        }
        Verb::Changed { path, .. } => {
            finding.changed = Some(ChangedField { object: change.key.clone(), path: path.clone() });
            fields.remove(0)
        }
        Verb::Created | Verb::Deleted | Verb::Modified => fields.remove(0),
    };
    finding.change = describe(view, finding, change, &summary);
    finding.fields = fields.iter().take(MAX_FIELDS).map(|it| with_namespace(finding, &change.key, it)).collect();
    if fields.len() > MAX_FIELDS {
        finding.fields.push(format!("{} more; `steer history` lists them all", fields.len() - MAX_FIELDS));
    }
}

fn describe(view: &View<'_>, finding: &Finding, change: &Change, sentence: &str) -> String {
    let Change { key, cause, signature, .. } = change;
    format!("{}{}", with_namespace(finding, key, sentence), signature.attribution(view, key, cause.as_deref()))
}

/// Adds the namespace to a sentence about an object elsewhere. Another stage of an application has the same names.
fn with_namespace(finding: &Finding, key: &Key, sentence: &str) -> String {
    if is_of_other_namespace(key, &finding.object.namespace) {
        one_line(&sentence.replacen(&named(key), &format!("{} in {}", named(key), key.namespace), 1))
    } else {
        one_line(sentence)
    }
}

/// Describes the last write of an object whose history is unknown, unless that write created the object.
fn unknown_write(view: &View<'_>, key: &Key) -> Option<String> {
    let meta = view.scene.snapshot.object(key)?.meta();
    let write = last_write(meta, None)?;
    if history::edits(view, key).first().is_some_and(Edit::is_creation) || meta.creation_timestamp == Some(write.time) {
        return None;
    }
    let signature = Signature { by: write.manager, time: write.time, mark: None };
    Some(format!("{} was last written{}", named(key), signature.attribution(view, key, None)))
}
