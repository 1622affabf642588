//! Keeps development commands from changing a released project by accident.

use super::history::History;
use crate::errors::{Error, Result};
use crate::project::Project;
use steersman_application::releases::{Release, current};
use steersman_compose::namespace_of;

/// Returns a Compose project's releases, oldest first. A user who may not list releases sees none.
pub(super) async fn releases_of(project: &Project) -> Result<Vec<Release>> {
    let name = namespace_of(&project.name);
    match (History { api: &project.api, namespace: &project.namespace, project: &name }).list().await {
        Err(error) if error.has_status(403) => Ok(Vec::new()),
        listed => listed,
    }
}

/// Returns the name of the release that a project runs or is rolling out. `None` if it was never released.
///
/// # Errors
/// If the releases cannot be listed.
pub async fn running_release(project: &Project) -> Result<Option<String>> {
    let releases = releases_of(project).await?;
    let in_progress = releases.iter().find(|release| !release.phase().is_final());
    Ok(current(&releases).or(in_progress).map(|release| release.metadata.name.to_string()))
}

/// Asks for confirmation if the project was released with `steer deploy`. `effect` says what the command would do, such
/// as "`down -v` deletes its services and the data in its volumes".
///
/// # Errors
/// If the user does not confirm, or nobody can answer.
pub async fn confirm_change(project: &Project, effect: &str) -> Result<()> {
    let Some(release) = running_release(project).await? else { return Ok(()) };
    let namespace = &project.namespace;
    let warning = format!(
        "project {} runs release {release} in namespace {namespace} on {}, and {effect}",
        project.name,
        project.api.server()
    );
    let Some(answer) = project.api.host.output.ask(&format!("Warning: {warning}.\nType {namespace} to continue: "))
    else {
        return Err(Error::Refused(format!(
            "{warning}. Nothing was changed: if this is the cluster you meant, add --allow-released"
        )));
    };
    if answer != *namespace {
        return Err(Error::Refused(format!("nothing was changed, because the answer was not {namespace}")));
    }
    Ok(())
}
