//! The remedy that undoes a change. It is conditional where others may depend on that change.

use super::rank::{Change, Verb};
use super::related::Relation;
use crate::compose::ComposeService;
use crate::edit::Edit;
use crate::finding::{Finding, Severity, argument, named};
use crate::history;
use crate::view::View;
use steersman_application::controllers::FIELD_MANAGER;
use steersman_application::releases::WRITTEN_BY;
use steersman_domain::compose::PROJECT_LABEL;
use steersman_domain::{Key, Kind};

/// Returns the remedy of a finding with the way back from its likeliest change, or `None` if there is no safe one.
pub(super) fn remedy(view: &View<'_>, finding: &Finding, change: &Change) -> Option<String> {
    if !is_of_same_owner(view, finding, &change.key) {
        return None;
    }
    let remedy = &finding.remedy;
    let is_missing = finding.reason == "NotFound";
    if matches!(change.verb, Verb::Deleted) && is_missing && finding.object == (&change.key).into() {
        return restored(change, remedy);
    }
    let shows_failure = finding.severity == Severity::Error || finding.onset.is_some();
    if !change.is_likely() || !shows_failure || change.relation == Relation::Governing || finding.is_blocked_by_old_pod
    {
        return None;
    }
    let instead = if remedy.is_empty() { "" } else { " instead" };
    let step = match &change.verb {
        Verb::Created => return None,
        // A check that reports a deleted object has advised its return already.
        Verb::Deleted if finding.object == (&change.key).into() => return None,
        Verb::Deleted => format!("restore {}{instead}", named(&change.key)),
        // Room for a second replica of a database would put an empty one behind its Service.
        Verb::Changed { path, .. } if is_scaled_by_user(change, path) && finding.reason != "Stopped" => {
            return Some(format!("{remedy} If the replica count was changed by mistake, set it back{instead}."));
        }
        // Without a failing program, the check knows the exact field.
        _ if finding.witness.is_none() => return None,
        Verb::Changed { is_removal: true, .. } => format!("put back what it removed{instead}"),
        Verb::Changed { .. } | Verb::Modified => format!("undo it{instead}{}", command(view, change)),
    };
    // A Service that follows a changed program to its port may send its requests to a wrong program.
    let has_left_port = finding.reason == "TargetPort" && change.key.kind != Kind::Service;
    if change.relation > Relation::Used
        || has_left_port
        || matches!(change.verb, Verb::Deleted | Verb::Changed { is_protection: true, .. })
    {
        return Some(format!("{remedy} If that change was a mistake, {step}."));
    }
    Some(match &change.verb {
        // Without its setting, a program asks for any name, and no such object should be created.
        Verb::Changed { is_removal: true, .. } if is_missing => "Put back what that change removed.".to_owned(),
        Verb::Changed { is_removal: true, .. } => {
            format!("Put back what that change removed, unless the removal was intentional. {remedy}")
        }
        _ if remedy.is_empty() => format!("If that change was a mistake, {step}."),
        _ => format!("{remedy} Or undo that change{}.", command(view, change)),
    })
}

/// Returns whether an object is in the namespace and the project of the failing workload.
fn is_of_same_owner(view: &View<'_>, finding: &Finding, key: &Key) -> bool {
    let Some(pod) = view.witness(finding) else {
        return !key.namespace.is_empty() && finding.object.namespace == key.namespace;
    };
    let project = view.scene.snapshot.object(key).and_then(|object| object.meta().labels.get(PROJECT_LABEL));
    let is_of_other_project = project.is_some_and(|it| pod.metadata.labels.get(PROJECT_LABEL) != Some(it));
    pod.metadata.namespace == key.namespace && !is_of_other_project
}

fn restored(change: &Change, remedy: &str) -> Option<String> {
    // A claim that is applied again is empty, so the advice of its check stays.
    if change.key.kind == Kind::PersistentVolumeClaim {
        return None;
    }
    let similar = remedy.split_inclusive('?').next().filter(|start| start.starts_with("Did you mean"));
    let other_way = similar.unwrap_or("If it is no longer needed, remove the references to it.");
    Some(format!("Restore {}: apply its manifest again. {other_way}", named(&change.key)))
}

fn is_scaled_by_user(change: &Change, path: &str) -> bool {
    path == "spec.replicas" && change.relation == Relation::Named && change.signature.by != FIELD_MANAGER
}

/// Returns the words that name the command, if the change is the last one of a Deployment's template.
fn command(view: &View<'_>, change: &Change) -> String {
    let is_of_template = matches!(&change.verb, Verb::Changed { path, .. } if path.starts_with("spec.template"));
    // The next apply of a Compose file, or the next release, would bring the change back.
    let is_of_file = view.peek(&change.key).is_some_and(|object| {
        object.meta().annotations.contains_key(WRITTEN_BY) || ComposeService::of(view, object.meta()).is_some()
    });
    if change.key.kind != Kind::Deployment || !is_of_template || is_of_file {
        return String::new();
    }
    let last = history::edits(view, &change.key).iter().rfind(|edit| is_rollout(edit)).map(|edit| edit.time);
    if last.or_else(|| Some(history::last_rollout(view, &change.key, None)?.time)) == Some(change.signature.time) {
        format!(" with `kubectl rollout undo {}`", argument(&change.key))
    } else {
        String::new()
    }
}

/// Returns whether an edit changes a pod template.
fn is_rollout(edit: &Edit) -> bool {
    edit.differences.iter().any(|field| field.path.starts_with("spec.template"))
}
