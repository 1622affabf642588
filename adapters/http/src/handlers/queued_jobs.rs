//! `/apis/steersman.io/v1/namespaces/NAMESPACE/queuedjobs/QUEUE`: lists and changes a queue's background jobs. Access is
//! decided as for the subresource `jobqueues/jobs`, with the verbs `get` and `update`.

use crate::call::Call;
use crate::wire::body::Body;
use http::{Method, Response, StatusCode};
use serde_json::json;
use std::collections::BTreeSet;
use steersman_apiserver::access::attributes::{Attributes, Decision};
use steersman_apiserver::status::Failure;
use steersman_application::client::Client as _;
use steersman_application::jobs::queue_object::{self, JOB_QUEUE};
use steersman_application::jobs::wire::{Action, ActionResult, JobPage, MAX_PAGE_JOBS};
use steersman_application::jobs::{JobCommand, JobSummary, QueueCommand};
use steersman_domain::Str;
use steersman_domain::jobs::{JobOptions, QueueId};
use steersman_driver::jobs::JobClient;

impl Call<'_> {
    pub(crate) async fn queued_jobs(&self, namespace: &str, name: &str, body: Body) -> Result<Response<Body>, Failure> {
        let is_write = self.method == Method::POST;
        let attributes = Attributes {
            verb: if is_write { "update" } else { "get" },
            group: &JOB_QUEUE.group,
            resource: &JOB_QUEUE.plural,
            subresource: "jobs",
            namespace,
            name,
            ..Attributes::default()
        };
        if let Decision::Denied(reason) = self.server().decide(self.user, &attributes).await? {
            return Err(self.user.forbidden(&attributes, &reason));
        }
        let jobs = self.service.config().jobs.as_ref();
        let jobs = jobs.ok_or_else(|| Failure::not_supported("this server has no access to background jobs"))?;
        let queue = QueueId::new(namespace, name);
        // A misspelled name must not look like an empty queue, or create one.
        self.api().get(&queue_object::key(&queue)).await?;
        if !is_write {
            return Ok(self.json(StatusCode::OK, &json!(self.job_page(jobs, &queue).await?)));
        }
        if self.query.dry_run()? {
            return Err(Failure::invalid_parameter("dryRun", "is not supported for background jobs"));
        }
        let action = serde_json::from_slice(&body.read().await?);
        let action = action.map_err(|error| Failure::bad_request(format!("invalid action: {error}")))?;
        Ok(self.json(StatusCode::OK, &json!(self.perform_action(jobs, &queue, action).await?)))
    }

    async fn job_page(&self, jobs: &JobClient, queue: &QueueId) -> Result<JobPage, Failure> {
        let phase = serde_json::from_value(json!(self.query.get("phase")));
        let phase = phase.map_err(|error| Failure::invalid_parameter("phase", error.to_string()))?;
        let after = Some(self.query.get("continue")).filter(|token| !token.is_empty()).map(serde_json::from_str);
        let after =
            after.transpose().map_err(|_| Failure::invalid_parameter("continue", "is not from an earlier page"))?;
        let limit = self.query.number("limit")?.and_then(|limit| usize::try_from(limit).ok());
        let limit = limit.filter(|limit| *limit > 0).map_or(MAX_PAGE_JOBS, |limit| limit.min(MAX_PAGE_JOBS));
        let mut page = jobs.list(queue, phase, after, limit + 1).await?;
        let has_more = page.len() > limit;
        page.truncate(limit);
        let last = if has_more { page.last() } else { None };
        Ok(JobPage {
            items: page.iter().map(JobSummary::of).collect(),
            next: last.map(|job| json!(job.position()).to_string()),
        })
    }

    async fn perform_action(&self, jobs: &JobClient, queue: &QueueId, action: Action) -> Result<ActionResult, Failure> {
        let all_failed =
            async |command| Ok(ActionResult { count: jobs.command_failed(queue, command).await?, skipped: Vec::new() });
        let command = match action {
            Action::Retry { ids } => return apply(jobs, queue, JobCommand::Retry, ids).await,
            Action::Cancel { ids } => return apply(jobs, queue, JobCommand::Cancel, ids).await,
            Action::Delete { ids } => return apply(jobs, queue, JobCommand::Delete, ids).await,
            Action::RetryFailed {} => return all_failed(JobCommand::Retry).await,
            Action::DeleteFailed {} => return all_failed(JobCommand::DeleteFailed).await,
            Action::Pause {} => QueueCommand::Pause,
            Action::Resume {} => QueueCommand::Resume,
            Action::SetConcurrency { limit } => QueueCommand::SetConcurrency(limit),
        };
        jobs.configure(&**self.api(), queue, &JobOptions::DEFAULT, command).await?;
        Ok(ActionResult::default())
    }
}

async fn apply(
    jobs: &JobClient,
    queue: &QueueId,
    command: JobCommand,
    mut ids: Vec<Str>,
) -> Result<ActionResult, Failure> {
    let applied = BTreeSet::from_iter(jobs.command(queue, command, &ids).await?);
    ids.retain(|id| !applied.contains(id));
    Ok(ActionResult { count: applied.len() as u64, skipped: ids })
}
