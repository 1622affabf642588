//! `docker stop` and `docker rm`.

use super::super::down::remove_services;
use super::lookup::all_containers;
use crate::compose_flags::ReleasedFlag;
use crate::{errors, out};
use anyhow::{Context as _, ensure};
use clap::Args;
use steersman_projects::project::containers::Container;
use steersman_projects::project::stage::Stage;

#[derive(Debug, Args)]
pub(super) struct Stop {
    /// How long to wait before killing a container. Default: its `stop_grace_period`
    #[arg(short, long, alias = "time", value_name = "SECONDS")]
    timeout: Option<u32>,
    #[command(flatten)]
    released: ReleasedFlag,
    /// Container names or IDs
    #[arg(value_name = "CONTAINER", required = true)]
    names: Vec<String>,
}

#[derive(Debug, Args)]
pub(super) struct Rm {
    /// Kill running containers, and ignore missing ones
    #[arg(short, long)]
    force: bool,
    /// Also delete the containers' anonymous volumes
    #[arg(short, long)]
    volumes: bool,
    #[command(flatten)]
    released: ReleasedFlag,
    /// Container names or IDs
    #[arg(value_name = "CONTAINER", required = true)]
    names: Vec<String>,
}

fn find<'a>(all: &'a [Container], name: &str) -> anyhow::Result<&'a Container> {
    Container::find(all, name)?.with_context(|| format!("No such container: {name}"))
}

fn is_same_service(one: &Container, other: &Container) -> bool {
    one.service.metadata.uid == other.service.metadata.uid
}

/// Names the cluster, and asks before a change to a released project's service.
async fn confirm(container: &Container, released: ReleasedFlag, effect: &str) -> anyhow::Result<()> {
    let project = &container.project;
    project.api.announce(&project.namespace, &[]);
    if container.service.one_off_of().is_some() {
        return Ok(());
    }
    released.confirm(project, &format!("{effect} {}", container.name())).await
}

impl Stop {
    /// As in Docker, one failure does not keep the other containers running.
    pub(super) async fn run(self) -> anyhow::Result<()> {
        let all = all_containers().await?;
        let mut failures = Vec::new();
        for name in &self.names {
            failures.extend(self.stop(&all, name).await.err());
        }
        errors::combine_errors(failures)
    }

    async fn stop(&self, all: &[Container], name: &str) -> anyhow::Result<()> {
        let container = find(all, name)?;
        confirm(container, self.released, "`stop` stops").await?;
        container.project.stop_containers(&[&container.service], self.timeout, |_| {}).await?;
        out::println(name)
    }
}

impl Rm {
    pub(super) async fn run(self) -> anyhow::Result<()> {
        let all = all_containers().await?;
        let mut failures = Vec::new();
        let mut named: Vec<(&str, &Container)> = Vec::new();
        for name in &self.names {
            match find(&all, name) {
                Ok(container) => named.push((name, container)),
                Err(_) if self.force && matches!(Container::find(&all, name), Ok(None)) => {}
                Err(error) => failures.push(error),
            }
        }
        while let Some(&(_, first)) = named.first() {
            let replicas: Vec<_> = named.extract_if(.., |(_, other)| is_same_service(first, other)).collect();
            match self.remove(&all, first, &Vec::from_iter(replicas.iter().map(|(_, container)| *container))).await {
                Ok(()) => replicas.iter().try_for_each(|(name, _)| out::println(name))?,
                Err(error) => failures.push(error),
            }
        }
        errors::combine_errors(failures)
    }

    /// Removes the service of `first`. `named` lists the containers of that service that the user asked to remove.
    async fn remove(&self, all: &[Container], first: &Container, named: &[&Container]) -> anyhow::Result<()> {
        let name = first.name();
        let replicas = all.iter().filter(|other| is_same_service(first, other));
        ensure!(
            replicas.clone().all(|replica| named.iter().any(|it| it.id() == replica.id())),
            "cannot remove only some containers of {0}, because they would be replaced: list all of them, or run \
             `docker compose up -d --scale {0}=N`",
            first.service.key
        );
        let is_at_rest = |it: &Container| it.service.is_only_created() || Stage::of(&it.pod).is_at_rest();
        ensure!(
            self.force || replicas.clone().all(is_at_rest),
            "cannot remove container {name} because it is running: stop it first, or use --force"
        );
        confirm(first, self.released, "`rm` removes").await?;
        let mut services = first.project.services().await?;
        services.retain(|service| service.metadata.uid == first.service.metadata.uid);
        remove_services(&first.project, &Vec::from_iter(&services), Some(0), self.volumes).await
    }
}
