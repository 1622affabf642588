//! `compose up`, `scale` and `watch`: an apply that waits for the start of its services.

use super::down::remove_with_own_volumes;
use super::target::ProjectFlags;
use super::{INTERRUPTED, exit_code, interrupted, report};
use crate::compose_flags::VolumeChangeFlag;
use crate::develop::{Watcher, watch};
use crate::out;
use crate::project_logs::{self, Logs, Prefix, Selection};
use anyhow::{Context as _, ensure};
use clap::Args;
use std::collections::BTreeSet;
use std::process::ExitCode;
use std::time::Duration;
use steersman_compose::object_name;
use steersman_domain::{Kind, Pod, Str};
use steersman_projects::addresses::{Promise, verify_addresses};
use steersman_projects::apply::ApplyOptions;
use steersman_projects::apply::project::images::Pull;
use steersman_projects::apply::project::{self, Applied, Orphans, ReconcileOptions, Recreate};
use steersman_projects::images::{Builds, build_images};
use steersman_projects::ports::NodeImages;
use steersman_projects::project::Project;
use steersman_projects::project::services::{Service, is_running, status_of};
use steersman_projects::project::stage::Stage;
use steersman_projects::project::waiting::Until;
use steersman_projects::sources::Compose;
use steersman_projects::watchdog::OnStall;

/// The images that an apply pulls.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
enum PullFlag {
    /// Follow each service's `pull_policy`
    #[default]
    Policy,
    /// Pull all images
    Always,
    /// Pull only images that are missing from the node
    Missing,
    /// Never pull images
    Never,
}

impl From<PullFlag> for Pull {
    fn from(flag: PullFlag) -> Self {
        match flag {
            PullFlag::Policy => Pull::Policy,
            PullFlag::Always => Pull::Always,
            PullFlag::Missing => Pull::Missing,
            PullFlag::Never => Pull::Never,
        }
    }
}

/// The flags that `up` and `run` share.
#[derive(Debug, Default, Args)]
pub(super) struct StartFlags {
    /// Build images before starting. Default: build only images that are missing from the node
    #[arg(long, conflicts_with = "no_build")]
    build: bool,
    /// Do not build images, even if they are missing
    #[arg(long)]
    no_build: bool,
    /// Which images to pull before starting
    #[arg(long, value_enum, default_value_t)]
    pull: PullFlag,
    /// Do not print which images are being pulled
    #[arg(long)]
    quiet_pull: bool,
    /// Send this machine's credentials for the images' registries to the nodes, as a Secret in the project
    #[arg(long)]
    with_registry_auth: bool,
    /// Do not start the services' dependencies
    #[arg(long)]
    pub(super) no_deps: bool,
    /// Remove services that are no longer in the Compose files
    #[arg(long)]
    remove_orphans: bool,
    #[command(flatten)]
    volumes: VolumeChangeFlag,
}

impl StartFlags {
    /// Returns a flag that is set and only makes sense with the local files.
    pub(super) fn local_flag(&self) -> Option<&'static str> {
        let flags = [
            ("--build", self.build),
            ("--pull", self.pull != PullFlag::Policy),
            ("--with-registry-auth", self.with_registry_auth),
            ("--remove-orphans", self.remove_orphans),
        ];
        flags.into_iter().find(|(_, is_set)| *is_set).map(|(name, _)| name)
    }

    /// Returns the services that the verb concerns: the named ones with their dependencies, or all.
    pub(super) fn services(&self, compose: &Compose, named: &[String]) -> BTreeSet<String> {
        match named {
            [] => compose.project.services.keys().cloned().collect(),
            _ if self.no_deps => named.iter().cloned().collect(),
            _ => compose.project.with_dependencies(named),
        }
    }

    pub(super) fn intent(&self, compose: &Compose, services: &BTreeSet<String>) -> ReconcileOptions {
        let is_all = services.len() == compose.project.services.len();
        ReconcileOptions {
            only: (!is_all).then(|| services.iter().map(|key| object_name(key)).collect()),
            is_up: true,
            orphans: if self.remove_orphans { Orphans::Remove } else { Orphans::Keep },
            pull: self.pull.into(),
            ..ReconcileOptions::default()
        }
    }

    pub(super) fn apply_options(&self) -> ApplyOptions {
        ApplyOptions { allows_volume_change: self.volumes.allow_volume_change, ..ApplyOptions::QUIET }
    }

    fn add_registry_auth(&self, compose: &mut Compose) -> anyhow::Result<()> {
        if self.with_registry_auth { compose.add_registry_auth() } else { Ok(()) }
    }

    pub(super) async fn build(
        &self,
        compose: &mut Compose,
        services: &BTreeSet<String>,
        images: &dyn NodeImages,
    ) -> anyhow::Result<()> {
        compose.pulls_quietly = self.quiet_pull;
        self.add_registry_auth(compose)?;
        let builds = match (self.build, self.no_build) {
            (true, _) => Builds::All,
            (_, true) => Builds::None,
            (false, false) => Builds::Missing,
        };
        build_images(compose, images, builds, services).await
    }
}

#[derive(Debug, Default, Args)]
pub(super) struct Up {
    /// Services to start, along with their dependencies. Default: all
    #[arg(value_name = "SERVICE")]
    services: Vec<String>,
    /// Return once the containers have started. Default: stream their output and stop them on Ctrl-C
    #[arg(short, long)]
    detach: bool,
    /// Wait until the services are healthy; implies --detach
    #[arg(long)]
    wait: bool,
    /// How long to wait before giving up
    #[arg(long, value_name = "SECONDS", requires = "wait")]
    wait_timeout: Option<u64>,
    #[command(flatten)]
    start: StartFlags,
    /// Recreate containers even if nothing has changed
    #[arg(long, conflicts_with = "no_recreate")]
    force_recreate: bool,
    /// Leave existing containers as they are
    #[arg(long)]
    no_recreate: bool,
    /// Recreate containers, and replace their anonymous volumes with new ones
    #[arg(short = 'V', long, conflicts_with = "no_recreate")]
    renew_anon_volumes: bool,
    /// Create the services, but do not start them
    #[arg(long, conflicts_with_all = ["wait", "watch", "Attached"])]
    no_start: bool,
    /// Number of containers for a service, overriding the Compose file; can be repeated
    #[arg(long, value_name = "SERVICE=N", value_parser = parse_scale)]
    scale: Vec<(String, u32)>,
    /// Sync, restart or rebuild services when their files change
    #[arg(short, long, conflicts_with_all = ["detach", "wait", "services"])]
    watch: bool,
    /// How long to wait for containers to stop after Ctrl-C or an abort. Default: each service's `stop_grace_period`
    #[arg(short, long, value_name = "SECONDS")]
    timeout: Option<u32>,
    /// Has no effect, because the output is never colored
    #[arg(long = "no-color")]
    _no_color: bool,
    /// Has no effect, because there is no interactive menu
    #[arg(long = "menu", hide = true, num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    _menu: Option<bool>,
    #[command(flatten)]
    attached: Attached,
}

/// The flags of an `up` that stays in the foreground.
#[derive(Debug, Default, Args)]
#[group(conflicts_with_all = ["detach", "wait", "watch"])]
struct Attached {
    /// Stop all services when any container exits, and return its exit code
    #[arg(long)]
    abort_on_container_exit: bool,
    /// Stop all services when any container fails, and return its exit code
    #[arg(long)]
    abort_on_container_failure: bool,
    /// Stop all services when any of them exits, and return this service's exit code
    #[arg(long, value_name = "SERVICE")]
    exit_code_from: Option<String>,
    /// Do not prefix each line with the container's name
    #[arg(long)]
    no_log_prefix: bool,
    /// Prefix each line with a timestamp
    #[arg(long)]
    timestamps: bool,
}

fn parse_scale(text: &str) -> Result<(String, u32), &'static str> {
    let (service, count) = text.split_once('=').ok_or("write SERVICE=N")?;
    Ok((service.to_owned(), count.parse().map_err(|_| "expected a number after the =")?))
}

impl Up {
    pub(super) async fn run(self, flags: &ProjectFlags, images: &dyn NodeImages) -> anyhow::Result<ExitCode> {
        let mut compose = flags.compose(&self.services)?;
        for name in self.scale.iter().map(|(name, _)| name).chain(&self.attached.exit_code_from) {
            ensure!(compose.project.services.contains_key(name), "no such service: {name}");
        }
        for (name, count) in &self.scale {
            let Some(service) = compose.project.services.get_mut(name) else { continue };
            ensure!(
                *count < 2 || service.container_name.is_none(),
                "{name} sets container_name, so it cannot have more than one container"
            );
            service.scale = Some(*count);
        }
        let project = flags.project_of(&compose).await?;
        flags.confirm(&project, "this command replaces its services with those in your local files").await?;
        let services = self.start.services(&compose, &self.services);
        let watcher = if self.watch {
            self.start.add_registry_auth(&mut compose)?;
            Some(Watcher::start(&mut compose, images).await?)
        } else {
            self.start.build(&mut compose, &services, images).await?;
            None
        };
        let intent = self.prepare(&project, &compose, &services).await?;
        let began = jiff::Timestamp::now();
        let applied = project::apply(&project, &mut compose, images, self.start.apply_options(), &intent).await?;
        if self.no_start {
            return finish_creation(&project, &services).await.map(|()| ExitCode::SUCCESS);
        }
        if self.detach || self.wait || watcher.is_some() {
            if self.timeout.is_some() {
                out::eprintln(
                    "note: --timeout applies only in the foreground: replaced containers get their `stop_grace_period`",
                );
            }
            let starting = self.start_services(&project, &applied);
            match self.wait_timeout.filter(|seconds| *seconds > 0).map(Duration::from_secs) {
                Some(limit) => {
                    tokio::time::timeout(limit, starting).await.ok().with_context(|| {
                        format!("the services are not healthy after {limit:?}: see `steer compose ps`")
                    })??;
                }
                None => starting.await?,
            }
            let promise = if self.wait { Promise::Valid } else { Promise::None };
            verify_addresses(&project.api, &compose.documents(), &project.namespace, promise).await?;
            if let Some(watcher) = watcher {
                watch(&project.api, &mut compose, watcher, images, self.start.apply_options(), intent.orphans).await?;
            }
            return Ok(ExitCode::SUCCESS);
        }
        let mut output = self.attached.output(&project, &applied, began);
        let aborted = tokio::select! {
            biased;
            signalled = interrupted() => signalled.map(|()| None)?,
            ended = self.attend(&project, &applied, &services, &mut output) => match ended? {
                Some(code) => Some(code),
                None => return Ok(ExitCode::SUCCESS),
            },
        };
        let stopping = self.to_stop(&applied, services);
        stop(&project, &stopping, self.timeout).await?;
        for service in project.services().await?.iter().filter(|service| stopping.contains(&service.key)) {
            output.report_exits(service).await?;
        }
        match (aborted, &self.attached.exit_code_from) {
            (None, _) => Ok(ExitCode::from(INTERRUPTED)),
            (Some(code), None) => Ok(exit_code(code)),
            (Some(_), Some(key)) => code_of(&project, key).await.map(exit_code),
        }
    }

    /// Returns the options for the apply, and removes the anonymous volumes that it should renew.
    async fn prepare(
        &self,
        project: &Project,
        compose: &Compose,
        services: &BTreeSet<String>,
    ) -> anyhow::Result<ReconcileOptions> {
        let mut intent = self.start.intent(compose, services);
        intent.only_creates = self.no_start;
        let named = if self.services.is_empty() { Vec::from_iter(services) } else { Vec::from_iter(&self.services) };
        if self.renew_anon_volumes {
            remove_with_own_volumes(project, &named).await?;
        }
        if self.force_recreate {
            intent.recreate = Recreate::Also(named.into_iter().map(|key| object_name(key)).collect());
        } else if self.no_recreate {
            intent.recreate = Recreate::Missing;
        }
        Ok(intent)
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

    /// Starts the services, and reports each.
    async fn start_services(&self, project: &Project, applied: &Applied) -> anyhow::Result<()> {
        let mut wait = applied.wait(if self.wait { Until::StartedAndReady } else { Until::Started });
        wait.ignores_other_services = self.start.no_deps;
        if self.wait_timeout.is_some() {
            wait.on_stall = OnStall::KeepWaiting;
        }
        let names = wait.services.clone();
        let earlier: BTreeSet<&Str> =
            applied.before.iter().flat_map(Service::all_pods).filter_map(container_id).collect();
        for service in wait.run(project).await?.iter().filter(|service| names.contains(service.name())) {
            let is_unchanged = service.pods.iter().all(|pod| container_id(pod).is_some_and(|id| earlier.contains(id)));
            report(project, service, if is_unchanged { "Running" } else { "Started" });
        }
        Ok(())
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

/// Suspends the schedules of the services that were created without being started, and reports those services.
async fn finish_creation(project: &Project, keys: &BTreeSet<String>) -> anyhow::Result<()> {
    let all = project.services().await?;
    let created: Vec<&Service> = all.iter().filter(|it| it.is_only_created() && keys.contains(&it.key)).collect();
    project.suspend_schedules(&created).await?;
    for service in created {
        out::eprintln(format!(" Container {}  Created", project.container_name(service, 1)));
    }
    Ok(())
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
            let (Stage::Exited(code) | Stage::Restarting(code) | Stage::Stopped(Some(code))) = Stage::of(pod) else {
                continue;
            };
            if ended_id(pod).is_some_and(|id| self.reported.insert(id.clone())) {
                self.logs.finish_one(pod).await?;
                out::println(format!("{} exited with code {code}", project_logs::label(service, number)))?;
                codes.push(code);
            }
        }
        Ok(codes)
    }
}

fn container_id(pod: &Pod) -> Option<&Str> {
    status_of(pod).map(|status| &status.container_id).filter(|id| !id.is_empty())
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
        stopped = project.stop(&own, grace_seconds, stopped) => stopped,
        _ = interrupted() => project.stop(&own, Some(0), stopped).await,
    }
}

/// Returns the highest exit code of the containers of a service that has stopped.
async fn code_of(project: &Project, key: &str) -> anyhow::Result<i32> {
    let services = project.services().await?;
    let pods = services.iter().filter(|service| service.key == key).flat_map(|service| &service.pods);
    let codes = pods.filter_map(|pod| match Stage::of(pod) {
        Stage::Exited(code) | Stage::Restarting(code) | Stage::Stopped(Some(code)) => Some(code),
        _ => None,
    });
    codes.max().with_context(|| format!("another service exited before {key} started"))
}

#[derive(Debug, Args)]
pub(super) struct Scale {
    /// Services and their container counts. The next `up` resets the counts to those in the Compose file
    #[arg(value_name = "SERVICE=N", required = true, value_parser = parse_scale)]
    scale: Vec<(String, u32)>,
    /// Do not start the services' dependencies
    #[arg(long)]
    no_deps: bool,
    #[command(flatten)]
    volumes: VolumeChangeFlag,
}

impl Scale {
    pub(super) async fn run(self, flags: &ProjectFlags, images: &dyn NodeImages) -> anyhow::Result<()> {
        let services = self.scale.iter().map(|(name, _)| name.clone()).collect();
        let start = StartFlags { no_deps: self.no_deps, volumes: self.volumes, ..StartFlags::default() };
        Up { services, detach: true, start, scale: self.scale, ..Up::default() }.run(flags, images).await.map(drop)
    }
}

#[derive(Debug, Args)]
pub(super) struct Create {
    /// Services to create, along with their dependencies. Default: all
    #[arg(value_name = "SERVICE")]
    services: Vec<String>,
    #[command(flatten)]
    start: StartFlags,
    /// Recreate containers even if nothing has changed
    #[arg(long, conflicts_with = "no_recreate")]
    force_recreate: bool,
    /// Leave existing containers as they are
    #[arg(long)]
    no_recreate: bool,
    /// Number of containers for a service, overriding the Compose file; can be repeated
    #[arg(long, value_name = "SERVICE=N", value_parser = parse_scale)]
    scale: Vec<(String, u32)>,
}

impl Create {
    pub(super) async fn run(self, flags: &ProjectFlags, images: &dyn NodeImages) -> anyhow::Result<()> {
        let Create { services, start, force_recreate, no_recreate, scale } = self;
        let up = Up { services, start, force_recreate, no_recreate, scale, no_start: true, ..Up::default() };
        up.run(flags, images).await.map(drop)
    }
}

#[derive(Debug, Args)]
pub(super) struct Watch {
    #[command(flatten)]
    volumes: VolumeChangeFlag,
}

impl Watch {
    pub(super) async fn run(self, flags: &ProjectFlags, images: &dyn NodeImages) -> anyhow::Result<()> {
        let start = StartFlags { volumes: self.volumes, ..StartFlags::default() };
        Up { watch: true, start, ..Up::default() }.run(flags, images).await.map(drop)
    }
}
