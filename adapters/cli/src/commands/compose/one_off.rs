//! The life of a container that `run` has created, from its start to its removal.

use super::down::{remove_on_exit, remove_one_off};
use super::{INTERRUPTED, exit_code, interrupted};
use crate::client::ApiRequest;
use crate::container_streams::{Streams, connect, first_container};
use crate::out;
use anyhow::{Context as _, bail, ensure};
use futures_util::future::try_join;
use std::process::ExitCode;
use std::time::Duration;
use steersman_compose::object_name;
use steersman_domain::Job;
use steersman_projects::project::Project;
use steersman_projects::project::containers::Container;
use steersman_projects::project::services::{Service, is_running};
use steersman_projects::project::stage::Stage;
use steersman_projects::project::waiting::Wait;

/// The longest wait between two looks at the container, should the watch of its pod fail.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

pub(super) struct OneOff {
    pub(super) project: Project,
    /// The name of its service.
    pub(super) name: String,
    pub(super) streams: Streams,
    pub(super) is_detached: bool,
    /// True to remove the container once it exits.
    pub(super) is_removed: bool,
    /// True to print a detached container's ID instead of its name.
    pub(super) prints_id: bool,
}

/// Returns a new name for a container of a service.
pub(super) fn generated_name(service: &str) -> anyhow::Result<String> {
    Ok(format!("{service}-run-{:08x}", getrandom::u32().map_err(|error| anyhow::anyhow!("{error}"))?))
}

/// Returns the value of `--volume` with an absolute path, and the name of its volume unless it is a bind mount.
pub(super) fn volume_argument(mount: &str) -> anyhow::Result<(String, Option<&str>)> {
    Ok(match mount.split_once(':') {
        Some((source, rest)) if source.starts_with('.') => {
            (format!("{}:{rest}", std::path::absolute(source)?.display()), None)
        }
        Some((source, _)) if !source.starts_with(['/', '~']) => (mount.to_owned(), Some(source)),
        Some(_) | None => (mount.to_owned(), None),
    })
}

impl OneOff {
    /// Follows the container until it exits or a signal arrives, and returns its exit code.
    pub(super) async fn run(self, started: Wait) -> anyhow::Result<ExitCode> {
        let OneOff { project, name, .. } = &self;
        let mut attending = Box::pin(self.attend(started));
        let ended = tokio::select! {
            biased;
            _ = interrupted() => stop(project, name, attending).await,
            ended = &mut attending => ended.map(Some),
        };
        // A container that has not started must not start later, when its user has gone.
        if (self.is_removed && !self.is_detached || !matches!(ended, Ok(Some(_))))
            && let Ok(service) = find(project, name).await
        {
            remove_one_off(project, &service).await?;
        }
        Ok(ended?.map_or(ExitCode::from(INTERRUPTED), exit_code))
    }

    /// Starts the container after its dependencies, connects it to the standard streams, and returns its exit code.
    async fn attend(&self, started: Wait) -> anyhow::Result<i32> {
        let OneOff { project, name, .. } = self;
        started.run(project).await?;
        let service = find(project, name).await?;
        if self.is_detached {
            let container = Container::all_of(project, &service).pop().context("the container has no pod")?;
            if self.is_removed {
                remove_on_exit(project, &service).await?;
            }
            return out::println(if self.prints_id { container.id() } else { container.name() }).map(|()| 0);
        }
        let pod = service.pods.first().context("the container has no pod")?;
        let call =
            ApiRequest::get(format!("{}/attach", project.pod_path(pod))).query("container", first_container(pod));
        let mut changes = project.changes();
        connect(&project.api, call, self.streams).await.context("cannot forward the container's output")?;
        loop {
            match find(project, name).await?.pods.first().map(Stage::of) {
                Some(Stage::Exited(code) | Stage::Stopped(Some(code))) => return Ok(code),
                Some(Stage::Running { .. } | Stage::Created) => changes.wait(POLL_INTERVAL).await,
                _ => match exceeded_timeout(project, name).await {
                    Some(seconds) => bail!("the run was stopped after reaching the schedule's timeout of {seconds}s"),
                    None => {
                        bail!("the container stopped without an exit code: see `steer why -n {}`", project.namespace)
                    }
                },
            }
        }
    }
}

/// Stops the container while `attending` passes on its last output, and returns its exit code. There is none if it has
/// not started, or after a further signal.
async fn stop(
    project: &Project,
    name: &str,
    attending: impl Future<Output = anyhow::Result<i32>>,
) -> anyhow::Result<Option<i32>> {
    let service = find(project, name).await?;
    if !service.pods.iter().any(is_running) {
        return Ok(None);
    }
    let services = [&service];
    let stopping = async { anyhow::Ok(project.stop(&services, None, |_| {}).await?) };
    tokio::select! {
        biased;
        signalled = interrupted() => signalled.map(|()| None),
        ended = try_join(stopping, attending) => ended.map(|((), code)| Some(code)),
    }
}

/// Returns the time limit of a container's Job, in seconds, if the Job has reached it.
async fn exceeded_timeout(project: &Project, name: &str) -> Option<i64> {
    let job = project.list::<Job>().await.ok()?.into_iter().find(|job| job.metadata.name == object_name(name))?;
    let has_expired = job.status.conditions.iter().any(|condition| condition.reason == "DeadlineExceeded");
    if has_expired { job.spec.active_deadline_seconds } else { None }
}

pub(super) async fn check_name_is_free(project: &Project, name: &str) -> anyhow::Result<()> {
    let is_taken = project.services().await?.iter().any(|service| service.name() == object_name(name));
    ensure!(!is_taken, "the project already has a container {name}: remove it with `steer compose rm` once it exits");
    Ok(())
}

async fn find(project: &Project, name: &str) -> anyhow::Result<Service> {
    let found = project.services().await?.into_iter().find(|service| service.name() == object_name(name));
    found.with_context(|| format!("the container {name} was removed"))
}
