//! `compose down` and `rm`: remove the objects of services.

use super::report;
use super::target::{Found, IfStopped, ProjectFlags};
use crate::client::{ApiRequest, Discovery, MERGE_PATCH};
use crate::out;
use anyhow::{Context as _, bail};
use clap::{Args, ValueEnum};
use futures_util::future::try_join_all;
use serde_json::json;
use std::collections::BTreeSet;
use steersman_compose::object_name;
use steersman_domain::Str;
use steersman_projects::Error;
use steersman_projects::api::wait_gone;
use steersman_projects::apply::ApplyOptions;
use steersman_projects::apply::project::{CLAIM, LiveObject, images};
use steersman_projects::images::reference;
use steersman_projects::ports::NodeImages;
use steersman_projects::project::Project;
use steersman_projects::project::services::Service;
use steersman_projects::project::stage::Stage;

/// Concurrent deletions share the server's disk syncs and controller passes. This stays below a user's request limit.
const CONCURRENT_REQUESTS: usize = 16;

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
struct Scope<'a> {
    /// True for the volumes of those services alone.
    own_volumes: bool,
    /// True for the objects that services share, other than volumes.
    shared_objects: bool,
    /// Selects among the other volumes: the named ones, and those of services that stay or were removed before.
    other_volumes: &'a (dyn Fn(&LiveObject) -> bool + Sync),
}

/// Returns the names of the claims that a service mounts.
fn claims_of(service: &Service) -> impl Iterator<Item = Str> {
    service.template.spec.volumes.iter().filter_map(|volume| volume.claim_of(""))
}

impl Down {
    pub(super) async fn run(self, flags: &ProjectFlags, store: &dyn NodeImages) -> anyhow::Result<()> {
        let effect = match self.volumes {
            true if !self.services.is_empty() => "`down -v` deletes these services and all the data in their volumes",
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
                staying.push(service);
            }
        }
        let is_whole = self.services.is_empty() && staying.is_empty();
        let mounted: BTreeSet<Str> = services.iter().flat_map(|service| claims_of(service)).collect();
        let in_use: BTreeSet<Str> = staying.iter().flat_map(|service| claims_of(service)).collect();
        let is_deleted = |claim: &LiveObject| {
            let is_wanted = self.volumes && (self.services.is_empty() || mounted.contains(claim.name()));
            let has_owner = staying.iter().any(|service| claim.service() == Some(service.name()));
            is_wanted && !has_owner && !in_use.contains(claim.name())
        };
        let scope = Scope { own_volumes: self.volumes, shared_objects: is_whole, other_volumes: &is_deleted };
        let mut kept = remove(project, &services, self.timeout, scope).await?;
        if let Some(which) = self.rmi {
            remove_images(&found, &self.services, which, store).await?;
        }
        images::prune(project, store, &BTreeSet::new()).await;
        kept.retain(|name| {
            self.volumes && in_use.contains(name) && (self.services.is_empty() || mounted.contains(name))
        });
        self.report_rest(&staying, &kept)
    }

    /// Reports the services that stay, and fails if they keep volumes that `--volumes` should have deleted.
    fn report_rest(&self, staying: &[&Service], kept: &[Str]) -> anyhow::Result<()> {
        let remedy = match self.services.is_empty() {
            true => "enable its profile with --profile, or add --remove-orphans",
            false => "add its name to the command",
        };
        if !kept.is_empty() {
            let users = join_keys(
                staying.iter().copied().filter(|service| claims_of(service).any(|name| kept.contains(&name))),
            );
            bail!(
                "these volumes were kept because they are in use by {users}: {}. To remove a service, {remedy}",
                kept.join(", ")
            );
        }
        if self.services.is_empty() && !staying.is_empty() {
            let names = join_keys(staying.iter().copied());
            out::eprintln(format!("Warning: the project still has {names}: to remove a remaining service, {remedy}"));
        }
        Ok(())
    }
}

fn join_keys<'a>(services: impl Iterator<Item = &'a Service>) -> String {
    Vec::from_iter(services.map(|it| it.key.as_str())).join(", ")
}

/// Stops services in order, deletes their objects, and waits until those are gone. Returns the named volumes that remain.
async fn remove(
    project: &Project,
    services: &[&Service],
    grace_seconds: Option<u32>,
    scope: Scope<'_>,
) -> anyhow::Result<Vec<Str>> {
    match project.stop(services, grace_seconds, |_| {}).await {
        // The deletion ends the containers of such a node too.
        Err(error) if !matches!(error.root(), Error::NotStopped(_)) => return Err(error.into()),
        Ok(()) | Err(_) => {}
    }
    let names: BTreeSet<&str> = services.iter().map(|service| service.name()).collect();
    let (objects, _) = LiveObject::list(project, &Discovery::load_for_projects(&project.api).await?).await?;
    let (objects, rest): (Vec<_>, Vec<_>) = objects.into_iter().partition(|object| {
        match (object.service().is_some_and(|name| names.contains(name)), object.kind() == CLAIM) {
            (true, true) => scope.own_volumes,
            (true, false) => true,
            (false, true) => (scope.other_volumes)(object),
            (false, false) => scope.shared_objects,
        }
    });
    delete_and_wait(project, &Vec::from_iter(&objects)).await?;
    for service in services {
        report(project, service, "Removed");
    }
    for claim in objects.iter().filter(|object| object.kind() == CLAIM) {
        out::eprintln(format!(" Volume {}  Removed", claim.name()));
    }
    let named = rest.iter().filter(|object| object.kind() == CLAIM && object.service().is_none());
    Ok(named.map(|claim| claim.name().into()).collect())
}

async fn delete_and_wait(project: &Project, objects: &[&LiveObject]) -> anyhow::Result<()> {
    let api = &project.api;
    for batch in objects.chunks(CONCURRENT_REQUESTS) {
        try_join_all(batch.iter().map(|object| object.remove(api, "Foreground", ApplyOptions::QUIET))).await?;
    }
    for batch in objects.chunks(CONCURRENT_REQUESTS) {
        try_join_all(batch.iter().map(|it| wait_gone(api, &it.address, Some(it.metadata.uid.as_str())))).await?;
    }
    Ok(())
}

/// Removes services, and leaves the objects that they share with others.
pub(super) async fn remove_services(
    project: &Project,
    services: &[&Service],
    grace_seconds: Option<u32>,
    deletes_anonymous_volumes: bool,
) -> anyhow::Result<()> {
    let scope = Scope { own_volumes: deletes_anonymous_volumes, shared_objects: false, other_volumes: &|_| false };
    remove(project, services, grace_seconds, scope).await.map(drop)
}

/// Removes services along with their anonymous volumes, so that they start again with the files of their images.
pub(super) async fn remove_with_own_volumes(project: &Project, keys: &[&String]) -> anyhow::Result<()> {
    let all = project.services().await?;
    let services: Vec<&Service> = all.iter().filter(|service| keys.contains(&&service.key)).collect();
    // `down` keeps a service's anonymous volumes.
    let scope = Scope { own_volumes: true, shared_objects: false, other_volumes: &|claim| belongs_to_any(claim, keys) };
    remove(project, &services, None, scope).await.map(drop)
}

/// Returns true if the claim belongs to one of the services with these keys.
fn belongs_to_any(claim: &LiveObject, keys: &[&String]) -> bool {
    keys.iter().any(|key| claim.service() == Some(&object_name(key)))
}

/// Removes the container of a `run`.
pub(super) async fn remove_one_off(project: &Project, service: &Service) -> anyhow::Result<()> {
    let (objects, _) = LiveObject::list(project, &Discovery::load_for_projects(&project.api).await?).await?;
    let own = objects.iter().filter(|object| object.service() == Some(service.name()));
    delete_and_wait(project, &Vec::from_iter(own)).await
}

/// Makes the cluster remove the container of a `run`, along with its other objects, once it exits.
pub(super) async fn remove_on_exit(project: &Project, service: &Service) -> anyhow::Result<()> {
    let (objects, _) = LiveObject::list(project, &Discovery::load_for_projects(&project.api).await?).await?;
    let own = objects.iter().filter(|object| object.service() == Some(service.name()));
    let (jobs, others): (Vec<_>, Vec<_>) = own.partition(|object| object.kind() == "Job");
    let owner = json!({"apiVersion": "batch/v1", "kind": "Job", "name": service.name(), "uid": service.metadata.uid});
    let owned = json!({"metadata": {"ownerReferences": [owner]}});
    let expiring = json!({"spec": {"ttlSecondsAfterFinished": 0}});
    // The Job comes last, because it may be deleted immediately.
    for (objects, patch) in [(others, owned), (jobs, expiring)] {
        for object in objects {
            project.api.json(ApiRequest::patch(object.address.path(), MERGE_PATCH, &patch).idempotent()).await?;
        }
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
        // A one-off container may have been selected by its own name already.
        let others = found.services.iter().filter(|service| !self.services.contains(&service.key));
        services.extend(others.filter(|service| service.one_off_of().is_some_and(|key| self.selects(key))));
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
        remove_services(&found.project, &services, None, self.volumes).await
    }

    /// Returns true if the command lists this service, or lists none.
    fn selects(&self, key: &str) -> bool {
        self.services.is_empty() || self.services.iter().any(|name| name == key)
    }
}

/// Returns true if the service has no running pod and is not waiting for a new one.
fn is_at_rest(service: &Service) -> bool {
    (service.outcome.is_some() || service.is_only_created() || service.pods.len() >= service.replicas)
        && service.staying_pods().all(|pod| Stage::of(pod).is_at_rest())
}

fn confirm(services: &[&Service]) -> anyhow::Result<bool> {
    let names: Vec<&str> = services.iter().map(|service| service.key.as_str()).collect();
    let answer = crate::prompt::confirm(&format!("Remove the containers of {}?", names.join(", ")))?;
    answer.context("nothing was removed because the prompt was not answered: use --force to skip it")
}
