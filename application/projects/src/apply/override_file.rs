//! Keeps an apply that leaves out a directory's override file from silently removing that file's settings.

use crate::api::ApiClient;
use crate::errors::{Error, Result};
use crate::project::Project;
use crate::project::services::Service;
use crate::shell::shell_quote;
use crate::sources::{Compose, compose_files};
use std::path::{Path, PathBuf};
use steersman_domain::compose::FILES;

/// Prints a note if the project leaves out the override file of one of the directories in `paths`.
///
/// # Errors
/// When a service was last applied with that file.
pub async fn check_override_file(api: &ApiClient, compose: &Compose, paths: &[PathBuf]) -> Result<()> {
    let host = &api.host;
    for directory in paths.iter().filter(|path| host.is_dir(path)) {
        let found = compose_files(host, directory);
        let [main, file] = found.as_slice() else { continue };
        if has_name(&compose.project.compose_files, file) {
            continue;
        }
        let services = Project::of(api, compose).services().await?;
        let mut updated = services.iter().filter(|service| compose.project.services.contains_key(&service.key));
        let shown = host.relative(file);
        if updated.any(|service| has_name(&applied_files(service), file)) {
            return Err(Error::Refused(format!(
                "the running services were applied with {shown}, which a remote cluster gets only if you name it, so \
                 its settings would be lost. To keep them, add `-f {}`. To remove them, apply once with `-f {}` \
                 instead of the directory",
                shell_quote(&shown),
                shell_quote(&host.relative(main))
            )));
        }
        host.note(format!("note: leaving out {shown}, which a remote cluster gets only if -f names it"));
    }
    Ok(())
}

fn applied_files(service: &Service) -> Vec<PathBuf> {
    service.annotation(FILES).and_then(|list| serde_json::from_str(list).ok()).unwrap_or_default()
}

/// Only names count, since each run of a pipeline may have another directory.
fn has_name(files: &[PathBuf], file: &Path) -> bool {
    files.iter().any(|other| other.file_name() == file.file_name())
}
