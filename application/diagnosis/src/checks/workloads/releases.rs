//! Releases of `steer deploy` that have failed. The project mostly works as it did before, so they are only notes. If
//! it does not, its workloads have findings of their own.

use crate::finding::{Finding, ObjectRef, one_line};
use crate::scene::{Scene, Subject};
use crate::view::View;
use std::collections::BTreeMap;
use std::time::Duration;
use steersman_application::releases::{Phase, RELEASE, Release, Status, WRITTEN_BY};
use steersman_domain::{Key, Kind, Object, Pod, Resource as _};

/// How long a failed release is reported to alerts. It outlasts a change of leader and a short outage of the webhook.
const ALERT_DURATION: Duration = Duration::from_secs(600);

/// Adds a note for each project of the subject whose last release was undone or has failed.
pub(crate) fn note_failed_releases(view: &View<'_>) {
    match view.subject {
        Subject::Cluster => note_namespace(view, ""),
        Subject::Namespaces(namespaces) => namespaces.iter().for_each(|namespace| note_namespace(view, namespace)),
        Subject::Object(Object::Namespace(namespace)) => note_namespace(view, &namespace.metadata.name),
        Subject::Object(object) if object.meta().annotations.contains_key(WRITTEN_BY) => {
            note_namespace(view, &object.key().namespace);
        }
        Subject::Object(_) | Subject::Awaited(_) | Subject::Selection(_) => {}
    }
}

fn note_namespace(view: &View<'_>, namespace: &str) {
    let objects = view.peek_all(&RELEASE.key(namespace, ""));
    let mut releases: Vec<(Key, Release)> = objects.into_iter().map(|it| (it.key(), Release::of(it))).collect();
    releases.sort_by_key(|(_, release)| release.spec.number);
    let mut last_of_project = BTreeMap::new();
    for (key, release) in &releases {
        last_of_project.insert((key.namespace.as_str(), &release.spec.project), (key, release));
    }
    for (key, release) in last_of_project.into_values() {
        note_release(view, key, release);
    }
}

fn note_release(view: &View<'_>, key: &Key, release: &Release) {
    let Some(status) = &release.status else { return };
    let end = match status.phase {
        Phase::Undone => "was undone",
        Phase::Failed => "failed",
        _ => return,
    };
    let pod = status.failed_container.as_ref().map(|it| Key::new(Kind::Pod, &key.namespace, &it.pod));
    let pod = pod.and_then(|pod| view.peek(&pod)).and_then(Pod::from_object).map(|pod| &**pod);
    let name = ObjectRef::from(key).with_namespace();
    let age = view.age(status.finished_at);
    let mut text = one_line(&format!("{name}, the project's latest release, {end} {age} ago: {}", status.message));
    for line in explanation(status) {
        text.push_str(&format!("\n  {line}"));
    }
    view.note_lines(pod, &text);
}

/// Returns what the diagnosis found before a release was rolled back, and what that release changed.
fn explanation(status: &Status) -> Vec<String> {
    let findings = status.findings.iter().flat_map(|finding| finding.message.lines()).map(str::to_owned);
    findings.chain(status.changes.iter().map(|change| format!("This release {change}"))).collect()
}

/// Returns a warning for each release that has just failed. The command that started it may be gone, so alerts report
/// it. A diagnosis has only the note, since the project works as it did before.
pub(crate) fn recently_failed_releases(scene: &Scene) -> Vec<Finding> {
    let mut findings = Vec::new();
    for object in scene.snapshot.dynamic(&RELEASE) {
        let Release { spec, status: Some(status), .. } = Release::of(object) else { continue };
        let end = match status.phase {
            _ if status.finished_at.is_none_or(|end| scene.now.since(end) > ALERT_DURATION) => continue,
            Phase::Undone => "was rolled back",
            Phase::Failed => "failed",
            _ => continue,
        };
        let cause = format!("release {} of {} {end}: {}", spec.number, spec.project, status.message);
        let remedy = format!("See `steer why -n {}` for details.", object.meta().namespace);
        let mut finding = Finding::warning(&object.key(), "ReleaseFailed", cause).remedy(remedy);
        finding.change = one_line(&status.changes.join("; "));
        // A chat message has no evidence, so the cause includes the diagnosis.
        if let Some(first) = status.findings.first() {
            let lines = first.message.lines().enumerate();
            let summary = lines.take_while(|(index, line)| *index == 0 || is_part_of_cause(line)).map(|(_, line)| line);
            finding.cause = format!("{}. Diagnosis: {}", finding.cause, one_line(&Vec::from_iter(summary).join(" ")));
        }
        findings.push(finding.since(status.finished_at));
    }
    findings
}

/// Returns whether a line of a printed finding continues its headline.
fn is_part_of_cause(line: &str) -> bool {
    ["Detail:", "Log:"].iter().any(|label| line.trim_start().starts_with(label))
}
