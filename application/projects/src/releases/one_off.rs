//! One-off commands in a released project. They use the current release instead of the local files.

use super::guard::releases_of;
use super::history::History;
use super::kept_values::{Keep, RevertedValues};
use super::numbered;
use crate::errors::{Error, Result};
use crate::project::Project;
use steersman_application::releases::{Entry, KEEPS_VALUES, Record, Release, current};
use steersman_compose::{OneOffCommand, object_name};
use steersman_domain::{JobSpec, PodTemplateSpec, Shared};

/// A project that has a current release.
pub struct ReleasedProject {
    pub project: Project,
    pub release: Release,
    releases: Vec<Release>,
}

impl ReleasedProject {
    /// Returns `None` if no release of the project has succeeded.
    ///
    /// # Errors
    /// If the server cannot be reached.
    pub async fn find(project: Project) -> Result<Option<Self>> {
        let releases = releases_of(&project).await?;
        Ok(current(&releases).cloned().map(|release| ReleasedProject { project, release, releases }))
    }

    /// Creates a Job called `name` that runs a command with a service's released settings. Nothing else changes. If
    /// `is_attached`, the container waits for a client to attach before it starts.
    ///
    /// # Errors
    /// If the release has no such service, or the server rejects the Job.
    pub async fn start(&self, service: &str, name: &str, command: &OneOffCommand, is_attached: bool) -> Result<()> {
        let workload = self.workload(service).await?.manifest;
        // The domain's types keep unknown fields as text, which they can take only from text.
        let template = workload
            .pointer("/spec/template")
            .ok_or_else(|| Error::NotFound("the released service has no pod template".to_owned()))?;
        let template: PodTemplateSpec = serde_json::from_str(&template.to_string())?;
        let job = JobSpec { template: Shared::new(template), ..JobSpec::default() };
        self.project.create_one_off(service, name, job, command, is_attached).await
    }

    /// Returns a service's workload. A rollback contains no Jobs, so those come from the release that it returned to.
    async fn workload(&self, service: &str) -> Result<Entry> {
        let Project { api, namespace, .. } = &self.project;
        let history = History { api, namespace, project: &self.release.spec.project };
        let name = object_name(service);
        let mut release = Some(&self.release);
        let mut keeps_values = false;
        while let Some(Release { metadata, spec, .. }) = release
            && let Some(mut record) = history.record(numbered(&self.releases, spec.number)?).await?
        {
            if let Some(index) = record.objects.iter().position(|entry| is_workload(entry, &name)) {
                if keeps_values {
                    return keep_secrets(history, record, &name).await;
                }
                return Ok(record.objects.swap_remove(index));
            }
            keeps_values |= metadata.annotations.contains_key(KEEPS_VALUES);
            let source = spec.rollback_to.filter(|number| *number < spec.number);
            release = source.and_then(|number| numbered(&self.releases, number).ok());
        }
        Err(Error::NotFound(format!(
            "release {} has no service {service}: deploy the service first",
            self.release.metadata.name
        )))
    }
}

/// Returns whether an entry has this name and a pod template.
fn is_workload(entry: &Entry, name: &str) -> bool {
    entry.reference.name == name && entry.manifest.pointer("/spec/template").is_some()
}

/// Returns a workload of an earlier release, with the secrets that a rollback has kept.
async fn keep_secrets(history: History<'_>, mut record: Record, name: &str) -> Result<Entry> {
    let live = history.live_objects(&record).await?;
    RevertedValues::find(&live, &record).keep(&mut record, Keep { secrets: true, ..Keep::default() });
    record
        .objects
        .into_iter()
        .find(|entry| is_workload(entry, name))
        .ok_or_else(|| Error::NotFound("the release has no such service".to_owned()))
}
