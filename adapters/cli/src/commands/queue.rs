//! `steer queue`: shows and manages the queues of background jobs.

use crate::client::{Api, ApiRequest, TargetFlags};
use crate::out;
use anyhow::bail;
use clap::{Args, Subcommand, ValueEnum};
use serde_json::json;
use steersman_application::jobs::JobSummary;
use steersman_application::jobs::wire::{Action, ActionResult, JobPage};
use steersman_domain::jobs::is_type_name;
use steersman_domain::{Str, names};

/// How many characters of the parameters and of the error a table shows.
const MAX_CELL_CHARS: usize = 60;

/// Subcommands of `queue`. `steer get jobqueues` lists the queues themselves.
#[derive(Debug, Subcommand)]
pub enum Queue {
    /// List a queue's jobs. To list the queues themselves, run `steer get jobqueues`
    Jobs(Jobs),
    /// Run failed or cancelled jobs again, with all of their attempts
    Retry(Selection),
    /// Cancel queued or running jobs
    Cancel {
        #[command(flatten)]
        queue: QueueName,
        /// IDs of the jobs
        #[arg(required = true, value_name = "ID")]
        ids: Vec<String>,
    },
    /// Delete jobs. A running job is stopped
    Delete(Selection),
    /// Stop starting jobs. Running jobs continue, and new ones are still accepted
    Pause(QueueName),
    /// Start jobs again after a pause
    Resume(QueueName),
    /// Override the concurrency limit that the job type has in its code. The override outlasts deploys
    Limit {
        #[command(flatten)]
        queue: QueueName,
        /// How many jobs may run at the same time, across all hosts
        #[arg(required_unless_present = "reset", value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
        limit: Option<u32>,
        /// Go back to the job type's own limit
        #[arg(long, conflicts_with = "limit")]
        reset: bool,
    },
}

/// The queue that a command is about.
#[derive(Debug, Args)]
pub struct QueueName {
    /// Name of the job type
    queue: String,
    #[command(flatten)]
    target: TargetFlags,
}

/// The jobs that `retry` and `delete` apply to.
#[derive(Debug, Args)]
pub struct Selection {
    #[command(flatten)]
    queue: QueueName,
    /// IDs of the jobs
    #[arg(required_unless_present = "failed", value_name = "ID")]
    ids: Vec<String>,
    /// Select all failed jobs. `retry` leaves out those that returned a permanent error
    #[arg(long, conflicts_with = "ids")]
    failed: bool,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Phase {
    Queued,
    #[value(alias = "running")]
    Active,
    Succeeded,
    Failed,
    Cancelled,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Format {
    Table,
    Json,
}

/// The arguments of `queue jobs`.
#[derive(Debug, Args)]
pub struct Jobs {
    #[command(flatten)]
    queue: QueueName,
    /// Which jobs to list
    #[arg(long, value_enum, default_value = "failed", ignore_case = true)]
    phase: Phase,
    /// The most jobs to list
    #[arg(long, value_name = "N", default_value = "50", value_parser = clap::value_parser!(u32).range(1..))]
    limit: u32,
    /// Output format. JSON has the full parameters and errors
    #[arg(short, long, value_enum, default_value = "table")]
    output: Format,
}

impl QueueName {
    /// Returns the API, and the path of the queue's jobs.
    fn connect(&self) -> anyhow::Result<(Api, String)> {
        // `steer why` and `get -o name` print a queue with its kind.
        let name = match self.queue.split_once('/') {
            Some(("jobqueue" | "jobqueue.steersman.io", name)) => name,
            _ => &self.queue,
        };
        if !is_type_name(name) {
            bail!("{name:?} is not the name of a job type: `steer get jobqueues` lists them");
        }
        let api = Api::new(&self.target.client)?;
        let namespace = self.target.namespace(&api.namespace);
        if let Err(reason) = names::subdomain(&namespace) {
            bail!("{namespace:?} is not a valid namespace: {reason}");
        }
        Ok((api, format!("/apis/steersman.io/v1/namespaces/{namespace}/queuedjobs/{name}")))
    }

    async fn perform(&self, action: &Action) -> anyhow::Result<ActionResult> {
        let (api, path) = self.connect()?;
        Ok(serde_json::from_value(api.json(ApiRequest::post(path, &json!(action))).await?)?)
    }

    /// Changes jobs. `verb` is what happened to them, and `requirement` describes the jobs that it can happen to.
    async fn change_jobs(&self, action: Action, verb: &str, requirement: &str) -> anyhow::Result<()> {
        let ActionResult { count, skipped } = self.perform(&action).await?;
        out::println(format!("{verb} {count} {}", if count == 1 { "job" } else { "jobs" }))?;
        if !skipped.is_empty() {
            bail!("queue {} has no {requirement} with the ID {}", self.queue, skipped.join(", "));
        }
        Ok(())
    }

    async fn configure(&self, action: Action, result: &str) -> anyhow::Result<()> {
        self.perform(&action).await?;
        out::println(format!("queue {} {result}", self.queue))
    }
}

fn strs(ids: Vec<String>) -> Vec<Str> {
    ids.into_iter().map(Str::from).collect()
}

/// Runs `queue`.
///
/// # Errors
/// Fails if the queue does not exist, or if a command does not apply to one of the jobs that it was given.
pub async fn run(command: Queue) -> anyhow::Result<()> {
    match command {
        Queue::Jobs(jobs) => list(&jobs).await,
        Queue::Retry(Selection { queue, ids, failed }) => {
            let action = if failed { Action::RetryFailed {} } else { Action::Retry { ids: strs(ids) } };
            queue.change_jobs(action, "retried", "failed or cancelled job").await
        }
        Queue::Cancel { queue, ids } => {
            queue.change_jobs(Action::Cancel { ids: strs(ids) }, "cancelled", "job left to cancel").await
        }
        Queue::Delete(Selection { queue, ids, failed }) => {
            let action = if failed { Action::DeleteFailed {} } else { Action::Delete { ids: strs(ids) } };
            queue.change_jobs(action, "deleted", "job").await
        }
        Queue::Pause(queue) => queue.configure(Action::Pause {}, "paused").await,
        Queue::Resume(queue) => queue.configure(Action::Resume {}, "resumed").await,
        Queue::Limit { queue, limit, .. } => {
            let result = limit.map_or("uses its job type's limit again".into(), |limit| format!("limited to {limit}"));
            queue.configure(Action::SetConcurrency { limit }, &result).await
        }
    }
}

async fn list(args: &Jobs) -> anyhow::Result<()> {
    let (api, path) = args.queue.connect()?;
    let mut jobs = Vec::new();
    let mut next = Some(String::new());
    while let Some(token) = next.take_if(|_| jobs.len() < args.limit as usize) {
        let request = ApiRequest::get(&path).query("phase", format!("{:?}", args.phase)).query("continue", token);
        let request = request.query("limit", (args.limit as usize - jobs.len()).to_string());
        let page: JobPage = serde_json::from_value(api.json(request).await?)?;
        jobs.extend(page.items);
        next = page.next;
    }
    if args.output == Format::Json {
        out::print(format!("{}\n", serde_json::to_string_pretty(&jobs)?))?;
    } else if jobs.is_empty() {
        out::eprintln(format!(
            "Queue {} has no {} jobs.",
            args.queue.queue,
            format!("{:?}", args.phase).to_lowercase()
        ));
    } else {
        let head = ["ID", "AGE", "ATTEMPT", "NODE", "PROGRESS", "PARAMETERS", "ERROR"].map(str::to_owned).to_vec();
        let lines = Vec::from_iter(std::iter::once(head).chain(jobs.iter().map(row)));
        out::print(out::columns(&lines, out::coloured()))?;
    }
    if next.is_some() {
        out::eprintln(format!("There are more than {} jobs: raise --limit to see them.", jobs.len()));
    }
    Ok(())
}

fn row(job: &JobSummary) -> Vec<String> {
    let age = match out::now() - job.since.secs() {
        wait @ ..-1 => format!("in {}", out::duration(-wait)),
        age => out::duration(age.max(0)),
    };
    let progress = job.progress.map(|progress| format!("{}/{}", progress.done, progress.total));
    let texts = [Some(&*job.node), progress.as_deref(), job.parameters.as_deref(), job.error.as_deref()];
    [job.id.to_string(), age, job.attempt.to_string()].into_iter().chain(texts.map(cell)).collect()
}

/// Returns the beginning of a text, on one line.
fn cell(text: Option<&str>) -> String {
    let Some(text) = text.filter(|text| !text.is_empty()) else { return "<none>".into() };
    let words = Vec::from_iter(text.split_whitespace()).join(" ");
    match words.char_indices().nth(MAX_CELL_CHARS) {
        Some((end, _)) => format!("{}…", &words[..end]),
        None => words,
    }
}
