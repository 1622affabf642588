//! Compose projects whose variables are in their pod templates instead of Secrets. Nothing is failing, so this is only a
//! note, which opens no alert.

use crate::labels::pod_template;
use crate::scene::Subject;
use crate::view::View;
use std::collections::BTreeMap;
use steersman_application::hiding::{exposes_variables, literal_variables};
use steersman_application::releases::WRITTEN_BY;
use steersman_domain::Kind;
use steersman_domain::compose::PROJECT_LABEL;

/// Adds a note for each such project among the workloads that have been checked.
pub(crate) fn note_exposed_variables(view: &View<'_>) {
    if matches!(view.subject, Subject::Awaited(_) | Subject::Selection(_)) {
        return;
    }
    let checked = view.checked.borrow();
    let keys = checked.keys().filter(|key| matches!(key.kind, Kind::Deployment | Kind::StatefulSet | Kind::Job));
    let mut projects = BTreeMap::new();
    for workload in keys.filter_map(|key| view.scene.snapshot.object(key)) {
        let metadata = workload.meta();
        if exposes_variables(metadata)
            && let Some(project) = metadata.labels.get(PROJECT_LABEL)
            && pod_template(workload).is_some_and(|template| literal_variables(&template.spec).next().is_some())
        {
            *projects.entry((&metadata.namespace, project)).or_insert(false) |=
                metadata.annotations.contains_key(WRITTEN_BY);
        }
    }
    for ((namespace, project), is_released) in projects {
        let command = if is_released { "`steer deploy`" } else { "`steer apply -f .` or `steer compose up -d`" };
        let note = format!(
            "the view role can read the variables of project {project} in namespace {namespace}, because an earlier \
             steer wrote them into its pod templates. To move them into Secrets, run {command} again"
        );
        view.note(None, &note);
    }
}
