//! `compose down` and `rm`: remove the objects of services.

use super::report;
use super::target::{Found, IfStopped, ProjectFlags};
use crate::client::Discovery;
use crate::out;
use anyhow::{Context as _, ensure};
use clap::{Args, ValueEnum};
use std::collections::BTreeSet;
use steersman_projects::api::wait_gone;
use steersman_projects::apply::ApplyOptions;
use steersman_projects::apply::project::{CLAIM, LiveObject, images};
use steersman_projects::images::reference;
use steersman_projects::ports::NodeImages;
use steersman_projects::project::Project;
use steersman_projects::project::control::NotStopped;
use steersman_projects::project::services::Service;
use steersman_projects::project::stage::Stage;

#[derive(Debug, Args)]
pub(super) struct Down {
    /// Services to stop and remove. Default: all
    #[arg(value_name = "SERVICE")]
    services: Vec<String>,
    /// Also delete the volumes and their data
    #[arg(short, long)]
    volumes: bool,
    /// Also remove services that are no longer in the Compose files, and containers created by `run`
    #[arg(long)]
    remove_orphans: bool,
    /// Also remove the services' images from the node
    #[arg(long, value_name = "WHICH")]
    rmi: Option<RemovedImages>,
    /// How long to wait for containers to stop. Default: each service's `stop_grace_period`
    #[arg(short, long, value_name = "SECONDS")]
    timeout: Option<u32>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum RemovedImages {
    /// Only the images of services that do not set `image`
    Local,
    All,
}

/// The objects that go with some services.
#[derive(Clone, Copy)]
struct Scope {
    /// True for the volumes of those services alone.
    own_volumes: bool,
    /// True for the objects that services share, other than volumes.
    shared_objects: bool,
    /// True for the volumes that services share, and for those of services that were removed before.
    shared_volumes: bool,
}

impl Down {
    pub(super) async fn run(self, flags: &ProjectFlags, store: &dyn NodeImages) -> anyhow::Result<()> {
        let effect = match self.volumes {
            true => "`down -v` deletes its services and all the data in their volumes",
            false => "`down` removes its services",
        };
        let Some(found) = flags.find_to_change(&self.services, IfStopped::Start, effect).await? else { return Ok(()) };
        let project = &found.project;
        let mut services = found.select(&self.services);
        let selected: BTreeSet<&str> = services.iter().map(|service| service.name()).collect();
        let mut staying = Vec::new();
        for service in found.services.iter().filter(|service| !selected.contains(service.name())) {
            let is_written = found.written.as_ref().is_some_and(|written| {
                written.services.contains_key(&service.key) || written.inactive_services.contains(&service.key)
            });
            let is_ended_run = service.one_off_of().is_some() && service.outcome.is_some();
            if self.services.is_empty() && !is_written && (self.remove_orphans || is_ended_run) {
                services.push(service);
            } else {
                staying.push(service.key.as_str());
            }
        }
        let is_whole = self.services.is_empty() && staying.is_empty();
        let scope =
            Scope { own_volumes: self.volumes, shared_objects: is_whole, shared_volumes: self.volumes && is_whole };
        remove(project, &services, self.timeout, scope).await?;
        if let Some(which) = self.rmi {
            remove_images(&found, &self.services, which, store).await?;
        }
        images::prune(project, store, &BTreeSet::new()).await;
        if self.services.is_empty() && !is_whole {
            let names = staying.join(", ");
            let remedy = "enable its profile with --profile, or add --remove-orphans";
            ensure!(!self.volumes, "the named volumes were kept because the project still has {names}: {remedy}");
            out::eprintln(format!("Warning: the project still has {names}: to remove a remaining service, {remedy}"));
        }
        Ok(())
    }
}

/// Stops services in order, deletes their objects, and waits until those are gone.
async fn remove(
    project: &Project,
    services: &[&Service],
    grace_seconds: Option<u32>,
    scope: Scope,
) -> anyhow::Result<()> {
    match project.stop(services, grace_seconds, |_| {}).await {
        // The deletion ends the containers of such a node too.
        Err(error) if !error.is::<NotStopped>() => return Err(error),
        Ok(()) | Err(_) => {}
    }
    let names: BTreeSet<&str> = services.iter().map(|service| service.name()).collect();
    let (mut objects, _) = LiveObject::list(project, &Discovery::load(&project.api).await?).await?;
    objects.retain(|object| {
        match (object.service().is_some_and(|name| names.contains(name)), object.kind() == CLAIM) {
            (true, true) => scope.own_volumes,
            (true, false) => true,
            (false, true) => scope.shared_volumes,
            (false, false) => scope.shared_objects,
        }
    });
    for object in &objects {
        object.remove(&project.api, "Foreground", ApplyOptions::QUIET).await?;
    }
    for object in &objects {
        wait_gone(&project.api, &object.address, Some(object.metadata.uid.as_str())).await?;
    }
    for service in services {
        report(project, service, "Removed");
    }
    for claim in objects.iter().filter(|object| object.kind() == CLAIM) {
        out::eprintln(format!(" Volume {}  Removed", claim.name()));
    }
    Ok(())
}

/// Removes the container of a `run`.
pub(super) async fn remove_one_off(project: &Project, service: &Service) -> anyhow::Result<()> {
    let (objects, _) = LiveObject::list(project, &Discovery::load(&project.api).await?).await?;
    for object in objects.iter().filter(|object| object.service() == Some(service.name())) {
        object.remove(&project.api, "Foreground", ApplyOptions::QUIET).await?;
        wait_gone(&project.api, &object.address, Some(object.metadata.uid.as_str())).await?;
    }
    Ok(())
}

async fn remove_images(
    found: &Found,
    named: &[String],
    which: RemovedImages,
    store: &dyn NodeImages,
) -> anyhow::Result<()> {
    let written = found.written.as_ref().context("--rmi needs the Compose file: specify it with -f")?;
    let remote_store = store.remote_store(&found.project.namespace);
    let store = remote_store.as_deref().unwrap_or(store);
    for (key, service) in &written.services {
        if (named.is_empty() || named.contains(key)) && (which == RemovedImages::All || service.image.is_none()) {
            let name = reference(written, key)?;
            if store.remove(&name).await? {
                out::eprintln(format!(" Image {name}  Removed"));
            }
        }
    }
    Ok(())
}

#[derive(Debug, Args)]
pub(super) struct Rm {
    /// Services to remove. Default: all
    #[arg(value_name = "SERVICE")]
    services: Vec<String>,
    /// Do not ask for confirmation
    #[arg(short, long)]
    force: bool,
    /// Also stop and remove running services
    #[arg(short, long)]
    stop: bool,
    /// Also delete the services' anonymous volumes
    #[arg(short, long)]
    volumes: bool,
}

impl Rm {
    pub(super) async fn run(self, flags: &ProjectFlags) -> anyhow::Result<()> {
        let Some(found) = flags.find(&self.services, IfStopped::Start).await? else { return Ok(()) };
        let mut services = found.select(&self.services);
        let is_named = |key: &str| self.services.is_empty() || self.services.iter().any(|name| name == key);
        services.extend(found.services.iter().filter(|service| service.one_off_of().is_some_and(is_named)));
        let is_at_rest = |service: &&Service| {
            (service.outcome.is_some() || service.pods.len() >= service.replicas)
                && service.staying_pods().all(|pod| Stage::of(pod).is_at_rest())
        };
        services.retain(|service| self.stop || is_at_rest(service));
        if services.is_empty() {
            out::eprintln("No stopped containers");
            return Ok(());
        }
        if services.iter().any(|service| service.one_off_of().is_none()) {
            flags.confirm(&found.project, "`rm` removes its services, including completed migrations").await?;
        }
        if !self.force && !confirm(&services)? {
            return Ok(());
        }
        let scope = Scope { own_volumes: self.volumes, shared_objects: false, shared_volumes: false };
        remove(&found.project, &services, None, scope).await
    }
}

fn confirm(services: &[&Service]) -> anyhow::Result<bool> {
    let names: Vec<&str> = services.iter().map(|service| service.key.as_str()).collect();
    out::eprintln(format!("Remove the containers of {}? [y/N]", names.join(", ")));
    let mut answer = String::new();
    ensure!(
        std::io::stdin().read_line(&mut answer)? > 0,
        "nothing was removed because the prompt was not answered: use --force to skip it"
    );
    Ok(matches!(answer.trim().to_ascii_lowercase().as_str(), "y" | "yes"))
}
