//! `compose up`, `scale` and `watch`: an apply that waits for the start of its services.

mod foreground;

use super::down::remove_with_own_volumes;
use super::report;
use super::start_flags::StartFlags;
use super::target::ProjectFlags;
use crate::compose_flags::VolumeChangeFlag;
use crate::develop::{Watcher, watch};
use crate::out;
use anyhow::{Context as _, ensure};
use clap::Args;
use foreground::Attached;
use std::collections::BTreeSet;
use std::process::ExitCode;
use std::time::Duration;
use steersman_compose::object_name;
use steersman_domain::{Pod, Str};
use steersman_projects::addresses::{Promise, verify_addresses};
use steersman_projects::apply::project::{self, Applied, ReconcileOptions, Recreate};
use steersman_projects::ports::NodeImages;
use steersman_projects::project::Project;
use steersman_projects::project::services::{Service, status_of};
use steersman_projects::project::waiting::Until;
use steersman_projects::sources::Compose;
use steersman_projects::watchdog::OnStall;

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

fn parse_scale(text: &str) -> Result<(String, u32), &'static str> {
    let (service, count) = text.split_once('=').ok_or("write SERVICE=N")?;
    Ok((service.to_owned(), count.parse().map_err(|_| "expected a number after the =")?))
}

impl Up {
    pub(super) async fn run(self, flags: &ProjectFlags, images: &dyn NodeImages) -> anyhow::Result<ExitCode> {
        let mut compose = flags.compose(&self.services)?;
        for (name, count) in &self.scale {
            compose.scale(name, *count)?;
        }
        if let Some(name) = &self.attached.exit_code_from {
            ensure!(compose.project.services.contains_key(name), "no such service: {name}");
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
        self.run_in_foreground(&project, &applied, services, began).await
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

fn container_id(pod: &Pod) -> Option<&Str> {
    status_of(pod).map(|status| &status.container_id).filter(|id| !id.is_empty())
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
        let start = StartFlags::with(self.no_deps, self.volumes);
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
        let start = StartFlags::with(false, self.volumes);
        Up { watch: true, start, ..Up::default() }.run(flags, images).await.map(drop)
    }
}
