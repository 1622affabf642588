//! One-off containers that are based on what the cluster has, rather than on the local files.

use super::Project;
use crate::api::{ApiRequest, encode, path_of};
use crate::errors::{Error, Result};
use serde_json::json;
use steersman_compose::{
    CURRENT_EDITION, EDITION, ONE_OFF, OneOffCommand, PROJECT_LABEL, SERVICE_KEY, SERVICE_LABEL, add_secret_variables,
    object_name, one_off_policy, one_off_template, policy_name, project_label,
};
use steersman_domain::compose::AWAIT_ATTACH;
use steersman_domain::compose::variables::SALT;
use steersman_domain::{Job, JobSpec, Kind, PodTemplateSpec, Shared};

impl Project {
    /// Creates a Job called `name` that runs a command in the pod of `spec`, as a one-off container of `service`. If
    /// `is_attached`, the container waits for a client to attach before it starts.
    pub(crate) async fn create_one_off(
        &self,
        service: &str,
        name: &str,
        spec: JobSpec,
        command: &OneOffCommand,
        is_attached: bool,
    ) -> Result<()> {
        let job_name = object_name(name);
        let mut template = one_off_template(&spec.template, &job_name, command);
        if is_attached {
            template.metadata.annotations.insert(AWAIT_ATTACH, "true".into());
        }
        self.store_variables(&mut template, &job_name, command).await?;
        self.copy_policy(service, name).await?;

        let mut job = Job::default();
        job.metadata.name = job_name.as_str().into();
        job.metadata.labels.insert(PROJECT_LABEL, project_label(&self.name).into());
        job.metadata.labels.insert(SERVICE_LABEL, job_name.into());
        job.metadata.annotations.insert(ONE_OFF, service.into());
        job.metadata.annotations.insert(SERVICE_KEY, name.into());
        job.metadata.annotations.insert(EDITION, CURRENT_EDITION.into());
        job.spec = spec;
        job.spec.backoff_limit = Some(0);
        job.spec.template = Shared::new(template);
        let call = ApiRequest::post(path_of(Kind::Job, Some(&self.namespace)), &json!(job));
        self.api.json(call.idempotent().query("fieldManager", "steer")).await.map(drop)
    }

    /// Gives the Job a copy of its service's NetworkPolicy, which does not select the Job's pod. The copy has the labels
    /// of the Job, so it is removed with it.
    async fn copy_policy(&self, service: &str, name: &str) -> Result<()> {
        let api = &self.api;
        let mut policies = "/apis/networking.k8s.io/v1/namespaces/".to_owned();
        encode(&self.namespace, &mut policies);
        let path = |owner: &str| format!("{policies}/networkpolicies/{}", policy_name(owner));
        let Some(policy) = api.find(ApiRequest::get(path(service))).await? else { return Ok(()) };
        // A Job that was deleted by hand leaves its policy behind, so the name may be taken.
        let copy = one_off_policy(&policy, &self.name, name);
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
        let Project { api, name, namespace } = self;
        let container = template
            .spec
            .containers
            .first_mut()
            .ok_or_else(|| Error::NotFound("the service has no container".to_owned()))?;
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
}
