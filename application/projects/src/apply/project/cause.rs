//! The cause of each new revision, which `rollout history` and `steer why` show.

use super::existing::LiveObject;
use crate::follow::rollout::CHANGE_CAUSE;
use crate::manifest::last_applied;
use crate::sources::Compose;
use crate::typed;
use serde_json::Value;
use std::collections::BTreeSet;
use steersman_compose::{image_name, object_name};
use steersman_domain::compose::{IMAGE_ID, IMAGE_SOURCE, REQUIRES_VOLUMES};
use steersman_kubernetes::differences;

/// The digits of an image's ID that people compare.
const ID_DIGITS: usize = 12;
/// The changed fields that a cause names, so that it fits on its line.
const MAX_FIELDS: usize = 3;

/// Writes the cause on the workloads that have revisions. A workload with an unchanged template keeps its cause, so that
/// a later commit alone is no change.
pub(super) async fn record(compose: &mut Compose, existing: &[LiveObject]) {
    let workspace = compose.host().workspace.clone();
    let project = &compose.project;
    let mut changed = Vec::new();
    for workload in compose.translation.objects.iter_mut().filter(|it| it.is_workload() && it.kind() != "Job") {
        // The labels of `deploy` may give a cause of their own.
        if typed::metadata(&workload.manifest).annotations.contains_key(CHANGE_CAUSE) {
            continue;
        }
        let earlier = existing.iter().find(|object| object.is(&workload.manifest));
        let earlier = earlier.map(|object| last_applied(&object.object)).unwrap_or_default();
        let [before, after] = [&earlier, &workload.manifest].map(|manifest| &manifest["spec"]["template"]);
        if before == after {
            if let Some(cause) = typed::metadata(&earlier).annotations.get(CHANGE_CAUSE) {
                workload.annotate(CHANGE_CAUSE, cause);
            }
            continue;
        }
        let service = project.services.iter().find(|(key, _)| object_name(key) == workload.name());
        let Some((key, service)) = service else { continue };
        let id = typed::metadata(after).annotations.get(IMAGE_ID).cloned().unwrap_or_default();
        let digits = id.trim_start_matches("sha256:");
        let image = match service.build {
            Some(_) => format!("build {digits:.ID_DIGITS$}"),
            None => format!("image {} {digits:.ID_DIGITS$}", image_name(project, key)),
        };
        let cause = describe(before, after, image.trim_end());
        changed.push((workload, cause));
    }
    if changed.is_empty() {
        return;
    }
    let commit = workspace.commit(&project.directory).await.map(|commit| format!(", commit {commit}"));
    for (workload, cause) in changed {
        workload.annotate(CHANGE_CAUSE, &format!("{cause}{}", commit.as_deref().unwrap_or_default()));
    }
}

/// Describes the difference between two templates. It has no values of fields, since variables may be passwords.
fn describe(before: &Value, after: &Value, image: &str) -> String {
    if before.is_null() {
        return format!("created with {image}");
    }
    let differences = differences(before, after);
    let mut fields: BTreeSet<&str> = differences.iter().map(|difference| field_of(&difference.path)).collect();
    let mut parts = Vec::new();
    if fields.remove("image") {
        parts.push(format!("new {image}"));
    }
    if !fields.is_empty() {
        let more = if fields.len() > MAX_FIELDS { " and more" } else { "" };
        parts.push(format!("changed {}{more}", Vec::from_iter(fields.into_iter().take(MAX_FIELDS)).join(", ")));
    }
    parts.join(", ")
}

/// Returns the field of the pod or its container that a path is in: `env` for `spec.containers[web].env[MODE].value`.
fn field_of(path: &str) -> &str {
    if let Some(key) = path.strip_prefix("metadata.annotations[").and_then(|rest| rest.strip_suffix(']')) {
        return match key {
            IMAGE_ID | IMAGE_SOURCE | REQUIRES_VOLUMES => "image",
            _ => key.rsplit('/').next().unwrap_or(key),
        };
    }
    let inner = match path.strip_prefix("spec.containers[") {
        Some(rest) => rest.split_once("]."),
        None => path.split_once('.'),
    };
    inner.and_then(|(_, inner)| inner.split(['.', '[']).next()).unwrap_or(path)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn template(id: &str, password: &str) -> Value {
        let container = json!({"name": "web", "image": "web", "env": [{"name": "PASSWORD", "value": password}]});
        json!({"metadata": {"annotations": {IMAGE_ID: id}}, "spec": {"containers": [container]}})
    }

    #[test]
    fn a_cause_names_the_image_and_the_fields_but_no_value() {
        let after = template("2", "new");
        for (before, expected) in [
            (Value::Null, "created with build 2"),
            (template("1", "new"), "new build 2"),
            (template("2", "old"), "changed env"),
            (template("1", "old"), "new build 2, changed env"),
        ] {
            assert_eq!(describe(&before, &after, "build 2"), expected);
        }
    }
}
