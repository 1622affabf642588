//! One-off commands in a released project. They use the current release instead of the local files.

use super::guard::releases_of;
use super::history::History;
use super::kept_values::{Keep, RevertedValues};
use super::numbered;
use crate::api::{ApiRequest, encode, path_of};
use crate::errors::{Error, Result};
use crate::project::Project;
use serde_json::json;
use steersman_application::releases::{Entry, KEEPS_VALUES, Record, Release, current};
use steersman_compose::{
    CURRENT_EDITION, EDITION, ONE_OFF, OneOffCommand, PROJECT_LABEL, SERVICE_KEY, SERVICE_LABEL, add_secret_variables,
    object_name, one_off_policy, one_off_template, policy_name, project_label,
};
use steersman_domain::compose::AWAIT_ATTACH;
use steersman_domain::compose::variables::SALT;
use steersman_domain::{Job, Kind, PodTemplateSpec, Shared};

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
        let job_name = object_name(name);
        let mut template = one_off_template(&template, &job_name, command);
        if is_attached {
            template.metadata.annotations.insert(AWAIT_ATTACH, "true".into());
        }
        self.store_variables(&mut template, &job_name, command).await?;
        self.copy_policy(service, name).await?;

        let mut job = Job::default();
        job.metadata.name = job_name.as_str().into();
        job.metadata.labels.insert(PROJECT_LABEL, project_label(&self.project.name).into());
        job.metadata.labels.insert(SERVICE_LABEL, job_name.into());
        job.metadata.annotations.insert(ONE_OFF, service.into());
        job.metadata.annotations.insert(SERVICE_KEY, name.into());
        job.metadata.annotations.insert(EDITION, CURRENT_EDITION.into());
        job.spec.backoff_limit = Some(0);
        job.spec.template = Shared::new(template);
        let call = ApiRequest::post(path_of(Kind::Job, Some(&self.project.namespace)), &json!(job));
        self.project.api.json(call.idempotent().query("fieldManager", "steer")).await.map(drop)
    }

    /// Gives the Job a copy of its service's NetworkPolicy, which does not select the Job's pod. The copy has the labels
    /// of the Job, so it is removed with it.
    async fn copy_policy(&self, service: &str, name: &str) -> Result<()> {
        let api = &self.project.api;
        let mut policies = "/apis/networking.k8s.io/v1/namespaces/".to_owned();
        encode(&self.project.namespace, &mut policies);
        let path = |owner: &str| format!("{policies}/networkpolicies/{}", policy_name(owner));
        let Some(policy) = api.find(ApiRequest::get(path(service))).await? else { return Ok(()) };
        // A Job that was deleted by hand leaves its policy behind, so the name may be taken.
        let copy = one_off_policy(&policy, &self.project.name, name);
        let call = ApiRequest::patch(path(name), "application/apply-patch+yaml", &copy);
        api.json(call.idempotent().query("fieldManager", "steer").query("force", "true")).await.map(drop)
    }

    /// Adds the command's own variables to its pod. Their Secret has the labels of the Job, so it is removed with it.
    async fn store_variables(
        &self,
        template: &mut PodTemplateSpec,
        job_name: &str,
        command: &OneOffCommand,
    ) -> Result<()> {
        let Project { api, name, namespace } = &self.project;
        let container = template
            .spec
            .containers
            .first_mut()
            .ok_or_else(|| Error::NotFound("the released service has no container".to_owned()))?;
        let salt = api.host.workspace.random_text()?;
        let secret = add_secret_variables(Shared::make_mut(container), job_name, &command.variables, &salt);
        let Some(mut secret) = secret else { return Ok(()) };
        // The next deploy must not take this salt for the project's.
        secret.metadata.annotations.remove(SALT);
        secret.metadata.labels.insert(PROJECT_LABEL, project_label(name).into());
        secret.metadata.labels.insert(SERVICE_LABEL, job_name.into());
        let call = ApiRequest::post(path_of(Kind::Secret, Some(namespace)), &json!(secret));
        api.json(call.idempotent().query("fieldManager", "steer")).await.map(drop)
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
