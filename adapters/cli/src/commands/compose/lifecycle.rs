//! `compose stop`, `start`, `restart` and `kill`. The containers stay in their pods.

use super::report;
use super::target::{Found, IfStopped, ProjectFlags};
use crate::client::has_status;
use crate::container_streams::{actions, run_captured};
use anyhow::{Context as _, bail, ensure};
use clap::Args;
use std::collections::BTreeSet;
use steersman_domain::compose::{DEPENDS_ON, Dependency, items, keeps_containers};
use steersman_domain::container_action::Action;
use steersman_domain::{Kind, Pod};
use steersman_projects::project::Project;
use steersman_projects::project::services::{Service, is_running};
use steersman_projects::project::stage::Stage;
use steersman_projects::project::waiting::{Until, Wait};
use steersman_projects::watchdog::OnStall;

#[derive(Debug, Args)]
pub(super) struct Stop {
    /// Services to act on. Default: all
    #[arg(value_name = "SERVICE")]
    services: Vec<String>,
    /// How long to wait for containers to stop. Default: each service's `stop_grace_period`
    #[arg(short, long, value_name = "SECONDS")]
    timeout: Option<u32>,
}

impl Stop {
    pub(super) async fn run(self, flags: &ProjectFlags) -> anyhow::Result<()> {
        let Some(found) = flags.find_to_change(&self.services, IfStopped::Fail, "`stop` stops its services").await?
        else {
            return Ok(());
        };
        let project = &found.project;
        let services = found.select(&self.services);
        warn_of_lost_files(&services);
        Ok(project.stop(&services, self.timeout, |service| report(project, service, "Stopped")).await?)
    }
}

/// Warns of the containers that will not start again with their files.
fn warn_of_lost_files(services: &[&Service]) {
    // A stopped pod counts as ready, which ends a rollout.
    for service in services.iter().filter(|service| service.staying_pods().count() > service.pods.len()) {
        crate::out::eprintln(format!(
            "Warning: this completes the update of {} and removes its previous container: to restore the previous \
             version, run `steer rollout undo`",
            service.key
        ));
    }
    let mut pods = services.iter().filter(|service| service.kind != Kind::Job).flat_map(|service| &service.pods);
    if pods.any(|pod| is_running(pod) && !keeps_containers(pod)) {
        crate::out::eprintln(
            "Warning: an earlier release created this project, so its containers keep only the files in volumes: to \
             change that, run `steer compose up -d`",
        );
    }
}

#[derive(Debug, Args)]
pub(super) struct Start {
    /// Services to start, along with their dependencies. Default: all
    #[arg(value_name = "SERVICE")]
    services: Vec<String>,
    /// Wait until the services are healthy
    #[arg(long)]
    wait: bool,
}

impl Start {
    pub(super) async fn run(self, flags: &ProjectFlags) -> anyhow::Result<()> {
        let found = find_created(flags, &self.services).await?;
        let mut names: BTreeSet<String> = found.select(&self.services).iter().map(|it| it.name().to_owned()).collect();
        let mut open: Vec<String> = names.iter().cloned().collect();
        while let Some(name) = open.pop() {
            let Some(service) = found.services.iter().find(|service| service.name() == name) else { continue };
            for dependency in items(&service.template.metadata, DEPENDS_ON).into_iter().filter_map(Dependency::parse) {
                if names.insert(dependency.name.to_owned()) {
                    open.push(dependency.name.to_owned());
                }
            }
        }
        if found.services.iter().any(|it| it.kind == Kind::Job && it.outcome.is_some() && names.contains(it.name())) {
            flags.confirm(&found.project, "`start` runs its completed migrations again").await?;
        }
        start(&found.project, names, if self.wait { Until::StartedAndReady } else { Until::Started }).await
    }
}

/// Returns a project that has containers for all named services.
async fn find_created(flags: &ProjectFlags, names: &[String]) -> anyhow::Result<Found> {
    let remedy = "`steer compose up -d` creates the containers";
    let found = flags.find(names, IfStopped::Start).await?.filter(|found| !found.services.is_empty());
    let found = found.with_context(|| format!("the project has no container to start: {remedy}"))?;
    for name in names {
        let exists = found.services.iter().any(|service| service.key == *name);
        ensure!(exists, "service {name:?} has no container to start: {remedy}");
        // Its Job would get a new pod, without the files and the anonymous volumes of this one.
        ensure!(
            found.services.iter().all(|service| service.key != *name || service.one_off_of().is_none()),
            "{name} was created by `run`, so it cannot start again with its files: remove it and run it again"
        );
    }
    Ok(found)
}

/// Starts the resting containers of these workloads, in the order of their dependencies.
async fn start(project: &Project, names: BTreeSet<String>, until: Until) -> anyhow::Result<()> {
    let mut services = project.services().await?;
    services.retain(|service| names.contains(service.name()));
    let mut resting = BTreeSet::new();
    let mut started = BTreeSet::new();
    project.start_created(&Vec::from_iter(&services)).await?;
    for service in &services {
        if service.is_only_created() {
            started.insert(service.name());
        }
        if service.kind == Kind::Job && service.outcome.is_some() {
            project.run_again(service).await?;
            started.insert(service.name());
        }
        for pod in &service.pods {
            project.withdraw_stop(pod).await?;
        }
        for pod in service.pods.iter().filter(|pod| !pod.is_terminal() && Stage::of(pod).is_at_rest()) {
            resting.insert(pod.metadata.uid.clone());
            started.insert(service.name());
        }
    }
    let wait = Wait { services: names, until, resting, ignores_other_services: false, on_stall: OnStall::GiveUp };
    for service in wait.run(project).await?.iter().filter(|service| started.contains(service.name())) {
        report(project, service, "Started");
    }
    Ok(())
}

#[derive(Debug, Args)]
pub(super) struct Restart {
    #[command(flatten)]
    stop: Stop,
    /// Do not restart dependent services that set `restart: true`
    #[arg(long)]
    no_deps: bool,
}

impl Restart {
    pub(super) async fn run(self, flags: &ProjectFlags) -> anyhow::Result<()> {
        let mut keys = self.stop.services.clone();
        let found = find_created(flags, &keys).await?;
        flags.confirm(&found.project, "`restart` interrupts its services, and can repeat its migrations").await?;
        if let Some(written) = &found.written
            && !self.no_deps
            && !keys.is_empty()
        {
            for key in written.in_order_of_dependencies() {
                let mut dependencies = written.services[key].depends_on.iter();
                if dependencies.any(|(name, dependency)| dependency.restart && keys.contains(name)) {
                    keys.push(key.to_owned());
                }
            }
        }
        let services = found.select(&keys);
        warn_of_lost_files(&services);
        found.project.stop(&services, self.stop.timeout, |_| {}).await?;
        start(&found.project, services.iter().map(|service| service.name().to_owned()).collect(), Until::Started).await
    }
}

#[derive(Debug, Args)]
pub(super) struct Kill {
    /// Services to signal. Default: all
    #[arg(value_name = "SERVICE")]
    services: Vec<String>,
    /// Signal to send to each container's main process
    #[arg(short, long, default_value = "SIGKILL")]
    signal: String,
}

impl Kill {
    pub(super) async fn run(self, flags: &ProjectFlags) -> anyhow::Result<()> {
        let Some(found) = flags.find_to_change(&self.services, IfStopped::Fail, "`kill` can stop its services").await?
        else {
            return Ok(());
        };
        let project = &found.project;
        let services = found.select(&self.services);
        let signal = self.signal.to_ascii_uppercase();
        match signal.trim_start_matches("SIG") {
            "KILL" | "9" => Ok(project.stop(&services, Some(0), |service| report(project, service, "Killed")).await?),
            signal => {
                for service in services {
                    for pod in service.staying_pods().filter(|pod| is_running(pod)) {
                        send(project, pod, signal).await.with_context(|| format!("cannot signal {}", service.key))?;
                    }
                    report(project, service, "Signalled");
                }
                Ok(())
            }
        }
    }
}

async fn send(project: &Project, pod: &Pod, signal: &str) -> anyhow::Result<()> {
    match actions::perform(project, pod, &Action::Signal(signal.to_owned())).await {
        Err(error) if has_status(&error, 403) => {}
        result => return result.map(drop),
    }
    // The user may run commands in the pod, but may not signal it directly.
    if pod.spec.share_process_namespace() || pod.spec.host_pid() {
        bail!(
            "the service sets `init` or `pid`, so its main process is not PID 1: use `steer compose exec SERVICE kill \
             -{signal} PID`"
        );
    }
    let command = ["sh", "-c", "kill \"-$0\" 1", signal].map(str::to_owned).to_vec();
    let ended =
        run_captured(&project.api, &project.pod_path(pod), pod, command, std::io::empty(), std::io::sink()).await?;
    // The signal may end the container, and the command with it.
    ensure!(matches!(ended.code, 0 | 137), "{}", ended.errors);
    Ok(())
}
