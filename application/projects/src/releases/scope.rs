//! The namespace and the project that a command on releases is about.

use super::history::{decode, list_json};
use crate::api::ApiClient;
use crate::errors::{Error, Result};
use crate::host::Host;
use crate::sources::{ProjectFiles, compose_files, input_in};
use std::collections::BTreeSet;
use std::path::Path;
use steersman_compose::namespace_of;

/// Returns the namespace of the flag, or that of a kubeconfig which names one, as that of a grant does.
pub(crate) fn named_namespace(api: &ApiClient, requested: Option<&str>) -> Option<String> {
    requested.map(str::to_owned).or_else(|| (api.namespace != "default").then(|| api.namespace.clone()))
}

/// Returns the name that a folder of manifests gives to its project.
pub(crate) fn project_of_folder(host: &Host, folder: &Path) -> Option<String> {
    Some(namespace_of(&host.workspace.canonicalize(folder).ok()?.file_name()?.to_string_lossy()))
}

/// Returns the name of the Compose project in the current folder.
pub fn compose_project(host: &Host) -> Option<String> {
    let folder = host.workspace.current_dir().ok()?;
    compose_files(host, &folder).first()?;
    // A rollback must work although the file is broken.
    match steersman_compose::load(&input_in(host, &folder, &[], &[]), &ProjectFiles::new(host)) {
        Ok(project) => Some(namespace_of(&project.name)),
        Err(_) => project_of_folder(host, &folder),
    }
}

/// Returns the name of the project in the current folder, which is a Compose project or a folder of manifests.
pub fn project_in_current_folder(host: &Host) -> Option<String> {
    compose_project(host).or_else(|| project_of_folder(host, Path::new(".")))
}

/// Returns the namespace in which to look for releases: the requested one, the client's, or that of the Compose project
/// in the current folder.
pub fn namespace(api: &ApiClient, requested: Option<&str>) -> String {
    named_namespace(api, requested).or_else(|| compose_project(&api.host)).unwrap_or_else(|| api.namespace.clone())
}

/// Returns the requested project, that of the current folder, or the only one in the namespace.
///
/// # Errors
/// When the project has no release in the namespace, or the choice is ambiguous.
pub async fn project(api: &ApiClient, namespace: &str, requested: Option<&str>) -> Result<String> {
    let projects = released_projects(api, namespace).await?;
    let named = requested.map(namespace_of).or_else(|| compose_project(&api.host));
    let of_folder = project_of_folder(&api.host, Path::new(".")).filter(|name| projects.contains(name));
    let only = if projects.len() == 1 { projects.first().cloned() } else { None };
    let known = Vec::from_iter(projects.iter().map(String::as_str)).join(", ");
    match named.or(of_folder).or(only) {
        _ if projects.is_empty() => Err(Error::NotFound(format!(
            "the namespace {namespace} has no releases: select another with --namespace, or run `steer deploy`"
        ))),
        Some(project) if projects.contains(&project) => Ok(project),
        Some(_) | None => {
            Err(Error::Invalid(format!("the namespace {namespace} has releases of {known}: select one with --project")))
        }
    }
}

/// Returns the name of the project that has releases in a namespace, if there is exactly one.
///
/// # Errors
/// When the releases cannot be listed.
pub async fn only_project(api: &ApiClient, namespace: &str) -> Result<Option<String>> {
    let mut projects = released_projects(api, namespace).await?;
    Ok(if projects.len() == 1 { projects.pop_first() } else { None })
}

async fn released_projects(api: &ApiClient, namespace: &str) -> Result<BTreeSet<String>> {
    list_json(api, namespace).await?.iter().map(|release| Ok(decode(release)?.spec.project)).collect()
}
