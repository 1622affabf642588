//! The rollback command for a failure that began soon after a successful release.

use super::rank::Change;
use crate::finding::Finding;
use crate::view::View;
use std::time::Duration;
use steersman_application::releases::{Phase, RELEASE, Release, current};

/// The time after a release in which a failure is put down to it. A later one more likely has another trigger.
const WINDOW: Duration = Duration::from_secs(600);

/// Returns the advice to roll back, if the likeliest change came with the current release shortly before the failure.
pub(super) fn rollback_advice(view: &View<'_>, finding: &Finding, change: &Change) -> Option<String> {
    let release = change.signature.release(view, &change.key)?;
    let namespace = &release.metadata.namespace;
    let ended = release.status.as_ref()?.finished_at?;
    let began = finding.onset.or(finding.since).unwrap_or(view.scene.now);
    let is_in_window = Some(began) >= release.metadata.creation_timestamp && began <= ended.after(WINDOW);
    // After a rollback, `steer rollback` would go back even further.
    if !is_in_window || release.spec.rollback_to.is_some() || finding.object.namespace != *namespace {
        return None;
    }
    let mut releases = Vec::from_iter(view.peek_all(&RELEASE.key(namespace, "")).into_iter().map(Release::of));
    let project = &release.spec.project;
    releases.retain(|other| other.spec.project == *project);
    let number = release.spec.number;
    let has_predecessor = releases.iter().any(|other| other.spec.number < number && other.phase() == Phase::Succeeded);
    // During a later release, it would abort that one instead.
    let is_settled = releases.iter().all(|other| other.phase().is_final());
    (has_predecessor && is_settled && current(&releases)?.spec.number == number).then(|| {
        let name = &release.metadata.name;
        format!("If release {name} caused this, undo it with `steer rollback -p {project} -n {namespace}`.")
    })
}
