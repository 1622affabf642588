//! An `up` without `--detach`, which shows its services' output and stops them when it ends.

use super::super::{INTERRUPTED, exit_code, interrupted, report};
use super::{Up, container_id};
use crate::out;
use crate::project_logs::{self, Logs, Prefix, Selection};
use anyhow::Context as _;
use clap::Args;
use std::collections::BTreeSet;
use std::process::ExitCode;
use steersman_domain::{Kind, Pod, Str};
use steersman_projects::apply::project::Applied;
use steersman_projects::project::Project;
use steersman_projects::project::services::{Service, is_running, status_of};
use steersman_projects::project::stage::Stage;

/// The flags of an `up` that stays in the foreground.
#[derive(Debug, Default, Args)]
#[group(conflicts_with_all = ["detach", "wait", "watch"])]
pub(super) struct Attached {
    /// Stop all services when any container exits, and return its exit code
    #[arg(long)]
    abort_on_container_exit: bool,
    /// Stop all services when any container fails, and return its exit code
    #[arg(long)]
    abort_on_container_failure: bool,
    /// Stop all services when any of them exits, and return this service's exit code
    #[arg(long, value_name = "SERVICE")]
    pub(super) exit_code_from: Option<String>,
    /// Do not prefix each line with the container's name
    #[arg(long)]
    no_log_prefix: bool,
    /// Prefix each line with a timestamp
    #[arg(long)]
    timestamps: bool,
}

impl Up {
    /// Runs the applied `services` until they end or a signal arrives. `began` is the time just before the apply.
    pub(super) async fn run_in_foreground(
        &self,
        project: &Project,
        applied: &Applied,
        services: BTreeSet<String>,
        began: jiff::Timestamp,
    ) -> anyhow::Result<ExitCode> {
        let mut output = self.attached.output(project, applied, began);
        let aborted = tokio::select! {
            biased;
            signalled = interrupted() => signalled.map(|()| None)?,
            ended = self.attend(project, applied, &services, &mut output) => match ended? {
                Some(code) => Some(code),
                None => return Ok(ExitCode::SUCCESS),
            },
        };
        let stopping = self.to_stop(applied, services);
        stop(project, &stopping, self.timeout).await?;
        for service in project.services().await?.iter().filter(|service| stopping.contains(&service.key)) {
            output.report_exits(service).await?;
        }
        match (aborted, &self.attached.exit_code_from) {
            (None, _) => Ok(ExitCode::from(INTERRUPTED)),
            (Some(code), None) => Ok(exit_code(code)),
            (Some(_), Some(key)) => code_of(project, key).await.map(exit_code),
        }
    }

    /// Returns the services that stop with this command. Dependencies that were already running may have other users.
    fn to_stop(&self, applied: &Applied, mut services: BTreeSet<String>) -> BTreeSet<String> {
        for service in applied.before.iter().filter(|service| service.pods.iter().any(is_running)) {
            let is_named = self.services.is_empty() || self.services.contains(&service.key);
            if !is_named && self.attached.exit_code_from.as_ref() != Some(&service.key) {
                services.remove(&service.key);
            }
        }
        services
    }

    /// Shows the output of the services until all have ended. Returns an exit code if the others have to be stopped.
    async fn attend(
        &self,
        project: &Project,
        applied: &Applied,
        services: &BTreeSet<String>,
        output: &mut Output<'_>,
    ) -> anyhow::Result<Option<i32>> {
        let mut changes = project.changes();
        let starting = self.start_services(project, applied);
        tokio::pin!(starting);
        let mut has_started = false;
        loop {
            let all = project.services().await?;
            let own: Vec<&Service> = all.iter().filter(|service| services.contains(&service.key)).collect();
            let shown: Vec<&Service> = own.iter().copied().filter(|service| self.shows_output(service)).collect();
            output.logs.follow(&shown)?;
            for service in &own {
                let codes = output.report_exits(service).await?;
                if let Some(code) = codes.into_iter().find(|code| self.attached.aborts_after(service, *code)) {
                    return Ok(Some(code));
                }
            }
            if has_started && shown.iter().flat_map(|service| &service.pods).all(|pod| Stage::of(pod).is_at_rest()) {
                return output.logs.finish().await.map(|()| None);
            }
            tokio::select! {
                biased;
                started = &mut starting, if !has_started => has_started = started.map(|()| true)?,
                () = changes.wait(project_logs::POLL_INTERVAL) => {}
            }
        }
    }

    /// Returns true if the service's output is shown. As in Docker, naming services hides their dependencies' output.
    fn shows_output(&self, service: &Service) -> bool {
        self.services.is_empty() || self.services.contains(&service.key)
    }
}

/// What an `up` in the foreground prints. It outlasts a Ctrl-C, since containers keep writing while they stop.
struct Output<'a> {
    logs: Logs<'a>,
    /// The containers whose exit has been printed.
    reported: BTreeSet<Str>,
}

impl Output<'_> {
    /// Prints the last lines and the exit code of each container that has newly exited, and returns those codes.
    async fn report_exits(&mut self, service: &Service) -> anyhow::Result<Vec<i32>> {
        let mut codes = Vec::new();
        for (pod, number) in service.pods.iter().zip(1..) {
            let Some(code) = Stage::of(pod).exit_code() else { continue };
            if ended_id(pod).is_some_and(|id| self.reported.insert(id.clone())) {
                self.logs.finish_one(pod).await?;
                out::println(format!("{} exited with code {code}", project_logs::label(service, number)))?;
                codes.push(code);
            }
        }
        Ok(codes)
    }
}

/// Returns the ID of a pod's container, if that has ended.
fn ended_id(pod: &Pod) -> Option<&Str> {
    if status_of(pod)?.state.running.is_some() { None } else { container_id(pod) }
}

impl Attached {
    fn output<'a>(&self, project: &'a Project, applied: &Applied, began: jiff::Timestamp) -> Output<'a> {
        let prefix = if self.no_log_prefix { Prefix::None } else { Prefix::Container };
        let selection = Selection { since: Some(began.to_string()), tail: None, timestamps: self.timestamps, prefix };
        let reported = applied.before.iter().flat_map(Service::all_pods).filter_map(ended_id).cloned().collect();
        Output { logs: Logs::new(project, selection), reported }
    }

    fn aborts_after(&self, service: &Service, code: i32) -> bool {
        match &self.exit_code_from {
            // Others wait for the success of a Job.
            Some(name) => *name == service.key || service.kind != Kind::Job || code != 0,
            None => self.abort_on_container_exit || self.abort_on_container_failure && code != 0,
        }
    }
}

/// Stops the services. A further signal kills them.
async fn stop(project: &Project, names: &BTreeSet<String>, grace_seconds: Option<u32>) -> anyhow::Result<()> {
    out::eprintln("stopping the services: press Ctrl-C again to kill them");
    let all = project.services().await?;
    let own: Vec<&Service> = all.iter().filter(|service| names.contains(&service.key)).collect();
    let stopped = |service: &Service| report(project, service, "Stopped");
    tokio::select! {
        biased;
        stopped = project.stop(&own, grace_seconds, stopped) => Ok(stopped?),
        _ = interrupted() => Ok(project.stop(&own, Some(0), stopped).await?),
    }
}

/// Returns the highest exit code of the containers of a service that has stopped.
async fn code_of(project: &Project, key: &str) -> anyhow::Result<i32> {
    let services = project.services().await?;
    let pods = services.iter().filter(|service| service.key == key).flat_map(|service| &service.pods);
    let codes = pods.filter_map(|pod| Stage::of(pod).exit_code());
    codes.max().with_context(|| format!("another service exited before {key} started"))
}
