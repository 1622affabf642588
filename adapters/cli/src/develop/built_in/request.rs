//! Resolves the parts of a service's `build` that refer to the rest of its project.

use super::Request;
use crate::host::builder::{context, dockerfile, platform_for_host};
use crate::out;
use anyhow::{Context as _, bail};
use std::path::Path;
use steersman_buildkit::Secrets;
use steersman_compose::image_name;
use steersman_compose::model::{Build, Project};
use steersman_projects::ports::BuildJob;

/// Returns the request for a job. `scratch` receives the contexts that have to be copied.
pub(super) fn of_job(job: BuildJob<'_>, scratch: &Path) -> anyhow::Result<Request> {
    let BuildJob { project, service, shares_registry_auth, .. } = job;
    let mut build = job.build.clone();
    // The Dockerfile stays where it is, even if the context is copied.
    build.dockerfile = dockerfile(&build).map(|file| file.to_string_lossy().into_owned());
    // BuildKit reads the same ignore files as Docker.
    context::withhold_variable_files(&mut build, &project.variable_files, "docker", scratch)?;
    let platform = project.services[service].platform.as_deref().or_else(|| platform_for_host(&build.platforms));
    build.platforms = platform.map(str::to_owned).into_iter().collect();
    for context in build.additional_contexts.values_mut() {
        if let Some(other) = context.strip_prefix("service:") {
            *context = format!("docker-image://{}", image_name(project, other));
        }
    }
    if !build.cache_to.is_empty() {
        out::eprintln(format!(
            "note: {}: cache_to has no effect: the cache stays in the cluster",
            build.keys.of("cache_to")
        ));
    }
    let secrets = secrets(project, &build)?;
    Ok(Request { build, secrets, original_context: job.build.context.clone(), shares_registry_auth, is_quiet: false })
}

fn secrets(project: &Project, build: &Build) -> anyhow::Result<Secrets> {
    let mut secrets = Secrets::new();
    for mount in &build.secrets {
        let place = &mount.keys.place;
        let name = &mount.source;
        let secret = project.secrets.get(name).with_context(|| format!("{place}: there is no secret {name}"))?;
        let value = match (&secret.file, &secret.content) {
            (Some(file), _) => {
                let read = crate::host::local().workspace.read(file);
                read.with_context(|| format!("{place}: cannot read the secret {name} from {}", file.display()))?
            }
            (None, Some(content)) => content.clone().into(),
            (None, None) => {
                bail!("{place}: a build cannot read the secret {name}: define the secret with `file` or `environment`")
            }
        };
        secrets.insert(mount.target.clone(), value);
    }
    Ok(secrets)
}
