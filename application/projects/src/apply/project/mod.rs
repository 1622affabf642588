//! The apply of a Compose project.
//!
//! It reads the `existing` objects, resolves the `images`, and translates the project with what it has learnt. Then each
//! object gets one of the `actions`, and the containers that are to run again are named for a wait that starts them.

mod actions;
mod cause;
mod existing;
mod file_secrets;
pub mod images;
mod mounted_files;
mod namespace;
mod notes;
mod old_defaults;
pub(crate) mod ports;
mod volumes;

use super::{ApplyOptions, applier, apply_known};
use crate::api::{ApiRequest, Discovery, wait_gone};
use crate::data::record::Records;
use crate::errors::Result;
use crate::files::Document;
use crate::local_node::local_node;
use crate::manifest::last_applied;
use crate::ports::NodeImages;
use crate::project::Project;
use crate::project::created::{self, CREATED};
use crate::project::services::Service;
use crate::project::stage::Stage;
use crate::project::waiting::{Until, Wait};
use crate::sources::Compose;
use crate::variables;
use crate::watchdog::OnStall;
use actions::PlannedAction;
pub use existing::{CLAIM, FILES, LiveObject};
use images::Pull;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use steersman_application::releases::Reference;
use steersman_compose::Object;
use steersman_domain::compose::STOPS_WITH_NODE;
use steersman_domain::{Kind, Uid};
use volumes::VolumePlan;

/// The choices in which `steer compose` differs from `steer apply`. The default is the latter.
#[derive(Clone, Debug, Default)]
pub struct ReconcileOptions {
    /// The names of the workloads to apply. `None` stands for all.
    pub only: Option<BTreeSet<String>>,
    /// True to behave as Docker does: every service that has ended runs again, and a missing image is an error.
    pub is_up: bool,
    pub orphans: Orphans,
    pub recreate: Recreate,
    pub pull: Pull,
    /// True if the small files of read-only bind mounts go to the cluster even from a machine with a node. A machine
    /// without a node then gets a refusal for any other bind mount, in place of a warning.
    pub always_carries_files: bool,
    /// True if new and changed services wait for `steer compose start`.
    pub only_creates: bool,
    /// True to leave the volumes, networks and secrets that services share as they are, even if they are missing.
    pub skips_shared: bool,
}

/// What happens to the services that the files no longer have.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Orphans {
    /// They are removed, unless they come from a file that this apply does not read.
    #[default]
    RemoveOwn,
    Remove,
    Keep,
}

/// The services that get new containers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Recreate {
    #[default]
    Changed,
    /// Also those with these workloads.
    Also(BTreeSet<String>),
    /// Only those that have none.
    Missing,
}

impl ReconcileOptions {
    /// Returns whether the apply concerns the objects of a service. `None` stands for those that services share.
    fn selects(&self, service: Option<&str>) -> bool {
        service.is_none_or(|name| self.only.as_ref().is_none_or(|only| only.contains(name)))
    }
}

/// The result of an apply.
#[derive(Default)]
pub struct Applied {
    /// The services as they were before.
    pub before: Vec<Service>,
    /// The names of the applied workloads.
    services: BTreeSet<String>,
    /// The pods whose containers are to run again.
    resting: BTreeSet<Uid>,
}

impl Applied {
    /// Returns the wait that starts the resting containers, and lasts until the services are so far.
    pub fn wait(&self, until: Until) -> Wait {
        Wait {
            services: self.services.clone(),
            until,
            resting: self.resting.clone(),
            ignores_other_services: false,
            on_stall: OnStall::GiveUp,
        }
    }
}

/// Applies the project as `steer apply` does, and starts the services that are to run again.
pub(super) async fn apply_and_resume(
    project: &Project,
    compose: &mut Compose,
    images: &dyn NodeImages,
    options: ApplyOptions,
) -> Result<()> {
    let applied = apply(project, compose, images, options, &ReconcileOptions::default()).await?;
    if !applied.resting.is_empty() {
        applied.wait(Until::Resumed).run(project).await?;
    }
    project.resume_schedules(&applied.services).await?;
    project.clear_node_stops(&applied.before).await
}

/// Applies the project, and prints each result and the published ports.
pub async fn apply(
    project: &Project,
    compose: &mut Compose,
    images: &dyn NodeImages,
    options: ApplyOptions,
    intent: &ReconcileOptions,
) -> Result<Applied> {
    let api = &project.api;
    let discovery = Discovery::load_for_projects(api).await?;
    let Prepared { existing, before, with_new_files, volumes } =
        prepare(project, compose, &discovery, images, options, intent).await?;
    cause::record(compose, &existing).await;

    let mut documents = compose.documents_of(|object| is_applied(object, &before, intent));
    let namespace = ApiRequest::get(format!("/api/v1/namespaces/{}", project.namespace));
    if options.dry_run && compose.options.namespace.is_none() && api.find(namespace).await?.is_none() {
        let name = &project.namespace;
        project.api.host.note(format!(
            "note: the dry run skips the other objects, because the namespace {name} does not exist yet"
        ));
        documents.retain(|document| document.object["kind"] == "Namespace");
        return apply_known(api, &discovery, &documents, options).await.map(|()| Applied::default());
    }

    if !options.dry_run {
        volumes.take_over(project).await?;
    }
    let mut actions = actions::plan(&existing, compose, &before, &with_new_files, intent);
    file_secrets::keep_for_revisions(project, compose, &existing, &mut actions).await?;
    let with_action = |wanted: &[PlannedAction]| actions::select(&existing, &actions, wanted);
    remove_first(project, &with_action(&[PlannedAction::DeleteFirst, PlannedAction::Replace]), &before, options)
        .await?;
    if options.dry_run {
        // The old object is still there, so the server would refuse the new one.
        for replaced in with_action(&[PlannedAction::Replace]) {
            documents.retain(|document| !replaced.is(&document.object));
        }
    }
    if intent.only_creates {
        hold_changed(&mut documents, &existing, &with_action(&[PlannedAction::Replace]));
    }
    if options.is_quiet {
        // This saves a request for each object that has just been listed.
        let kept: BTreeMap<_, _> =
            with_action(&[PlannedAction::Keep]).into_iter().map(|it| ((it.kind(), it.name()), &it.object)).collect();
        documents.retain(|document| !is_listed_unchanged(&document.object, &kept));
    }
    apply_known(api, &discovery, &documents, options).await?;
    for object in with_action(&[PlannedAction::DeleteLast]) {
        object.remove(api, "Background", options).await?;
    }
    notes::of_leftovers(compose, &with_action(&[PlannedAction::Unused]), &with_action(&[PlannedAction::Orphan]));
    if options.dry_run {
        return Ok(Applied::default());
    }
    volumes.records.write(project).await?;
    old_defaults::mark_remaining(project, compose, &existing, &actions, &before, intent).await;
    if !compose.is_awaited {
        ports::announce(compose, options, intent);
    }
    images::prune(project, images, &compose.pinned_images()).await;

    let workloads = compose.translation.objects.iter().filter(|object| object.is_workload());
    let services = workloads.filter(|object| intent.selects(object.service())).map(|object| object.name().to_owned());
    let services: BTreeSet<String> = services.collect();
    let resting = resting(&before, &services, &with_new_files, intent);
    Ok(Applied { before, services, resting })
}

/// Returns whether applying a manifest would not change its object. `listed` has the objects by kind and name.
fn is_listed_unchanged(manifest: &Value, listed: &BTreeMap<(&str, &str), &Value>) -> bool {
    let key = manifest["kind"].as_str().zip(manifest["metadata"]["name"].as_str());
    key.and_then(|key| listed.get(&key)).is_some_and(|current| applier::is_unchanged(manifest, current))
}

/// Keeps the workloads that would get new pods from creating them.
fn hold_changed(documents: &mut [Document], existing: &[LiveObject], replaced: &[&LiveObject]) {
    for manifest in documents.iter_mut().map(|document| &mut document.object) {
        if !manifest["spec"]["template"].is_object() || manifest["spec"]["replicas"] == 0 {
            continue;
        }
        let is_unchanged = existing.iter().any(|object| {
            object.is(manifest)
                && !object.metadata.annotations.contains_key(CREATED)
                && last_applied(&object.object)["spec"]["template"] == manifest["spec"]["template"]
        });
        if !is_unchanged || replaced.iter().any(|object| object.is(manifest)) {
            created::hold(manifest);
        }
    }
}

/// The state of a project before its apply.
struct Prepared {
    existing: Vec<LiveObject>,
    before: Vec<Service>,
    /// The workloads whose mounted files have changed.
    with_new_files: BTreeSet<String>,
    volumes: VolumePlan,
}

/// Reads the project from the cluster, resolves its images, and translates it with both. Fails if applying the result
/// would take data away from a service.
async fn prepare(
    project: &Project,
    compose: &mut Compose,
    discovery: &Discovery,
    images: &dyn NodeImages,
    options: ApplyOptions,
    intent: &ReconcileOptions,
) -> Result<Prepared> {
    find_node(project, compose).await?;
    let (existing, foreign) = LiveObject::list(project, discovery).await?;
    let before = project.services().await?;
    let claims = existing.iter().filter(|object| object.kind() == CLAIM);
    compose.options.claims = claims.map(|claim| claim.name().to_owned()).collect();
    file_secrets::choose(&mut compose.options, &before, intent);
    compose.options.salt = variables::salt(&project.api.host, existing.iter().map(|object| &object.metadata))?;
    compose.keep_registry_auth(&project.api).await?;
    compose.translate()?;
    notes::check_host_paths(compose, intent)?;
    notes::check_other_projects(compose, &before, &foreign)?;
    images::resolve(&project.api, compose, &before, images, intent, options.dry_run).await?;
    compose.translate()?;
    existing::record_files(compose);
    // A project that `steer compose up` did not create keeps coming back after a reboot.
    if intent.is_up && (before.is_empty() || before.iter().any(Service::stops_with_node)) {
        for workload in compose.translation.objects.iter_mut().filter(|object| object.is_workload()) {
            workload.annotate(STOPS_WITH_NODE, "true");
        }
    }
    let with_new_files = mounted_files::record(compose, &before, &existing);
    let volumes =
        Box::pin(VolumePlan::new(project, compose, &existing, &before, &with_new_files, options, intent)).await?;
    notes::before_apply(project, compose, &before, images, intent).await;
    old_defaults::announce(compose, &before, intent);
    namespace::keep_applied_metadata(project, compose).await?;
    Ok(Prepared { existing, before, with_new_files, volumes })
}

/// Translates the project for a release, and starts its stopped services, as an apply does. Returns the objects that the apply
/// would remove, and the records to write once the claims exist. A dry run changes nothing.
pub(crate) async fn plan(
    project: &Project,
    compose: &mut Compose,
    discovery: &Discovery,
    images: &dyn NodeImages,
    options: ApplyOptions,
) -> Result<(Vec<Reference>, Records)> {
    let intent = &ReconcileOptions { always_carries_files: true, ..ReconcileOptions::default() };
    let Prepared { existing, before, with_new_files, volumes } =
        prepare(project, compose, discovery, images, options, intent).await?;
    let mut actions = actions::plan(&existing, compose, &before, &with_new_files, intent);
    file_secrets::keep_for_revisions(project, compose, &existing, &mut actions).await?;
    let with_action = |wanted: &[PlannedAction]| actions::select(&existing, &actions, wanted);
    notes::of_leftovers(compose, &with_action(&[PlannedAction::Unused]), &with_action(&[PlannedAction::Orphan]));
    if !options.dry_run {
        volumes.take_over(project).await?;
        old_defaults::mark_remaining(project, compose, &existing, &actions, &before, intent).await;
        resume(project, compose, &before, &with_new_files).await;
        let wanted = compose.translation.objects.iter().filter_map(Object::service);
        project.resume_schedules(&wanted.map(str::to_owned).collect()).await?;
        project.clear_node_stops(&before).await?;
    }
    let removed = with_action(&[PlannedAction::DeleteFirst, PlannedAction::DeleteLast]).into_iter();
    let removed = removed.map(|object| Reference { kind: object.kind().to_owned(), name: object.name().to_owned() });
    Ok((removed.collect(), volumes.records))
}

/// Starts the stopped services before a release, since its migration may need them. A service that does not start must
/// not block the release that fixes it.
async fn resume(project: &Project, compose: &Compose, before: &[Service], with_new_files: &BTreeSet<String>) {
    const TIMEOUT: Duration = Duration::from_secs(60);
    let wanted: BTreeSet<&str> = compose.translation.objects.iter().filter_map(Object::service).collect();
    let kept = before.iter().filter(|service| service.kind != Kind::Job && wanted.contains(service.name()));
    let services: BTreeSet<String> = kept.map(|service| service.name().to_owned()).collect();
    let resting = resting(before, &services, with_new_files, &ReconcileOptions::default());
    if resting.is_empty() {
        return;
    }
    let wait =
        Wait { services, until: Until::Resumed, resting, ignores_other_services: false, on_stall: OnStall::GiveUp };
    match project.api.host.timeout(TIMEOUT, Box::pin(wait.run(project))).await {
        Some(Ok(_)) => {}
        Some(Err(error)) => project.api.host.note(format!("Warning: a stopped service failed to start: {error:#}")),
        None => project.api.host.note("Warning: not all stopped services started: see `steer compose ps --all`"),
    }
}

/// Finds the node on this machine, unless the caller has named it.
async fn find_node(project: &Project, compose: &mut Compose) -> Result<()> {
    if compose.options.node.is_none() {
        compose.options.node = match local_node(&project.api).await {
            // A user with a role in one namespace may not list nodes.
            Err(error) if error.has_status(403) => None,
            found => found?,
        };
    }
    Ok(())
}

fn is_applied(object: &Object, before: &[Service], intent: &ReconcileOptions) -> bool {
    let is_kept = intent.recreate == Recreate::Missing
        && object.is_workload()
        && before.iter().any(|service| {
            service.name() == object.name()
                && service.kind != Kind::Job
                && (intent.only_creates || !service.is_only_created())
        });
    let is_skipped = intent.skips_shared && object.service().is_none() && object.kind() != "Namespace";
    intent.selects(object.service()) && !is_kept && !is_skipped
}

/// Removes objects, and waits until their pods have ended.
async fn remove_first(
    project: &Project,
    objects: &[&LiveObject],
    services: &[Service],
    options: ApplyOptions,
) -> Result<()> {
    if !options.dry_run {
        let removed: BTreeSet<&Uid> = objects.iter().map(|object| &object.metadata.uid).collect();
        let services: Vec<&Service> =
            services.iter().filter(|service| removed.contains(&service.metadata.uid)).collect();
        project.stop_before_deletion(&services).await?;
    }
    for object in objects {
        object.remove(&project.api, "Foreground", options).await?;
    }
    if !options.dry_run {
        for object in objects {
            wait_gone(&project.api, &object.address, Some(object.metadata.uid.as_str())).await?;
        }
    }
    Ok(())
}

/// Returns the pods whose containers are to run again. A rollout replaces those of a changed service instead.
fn resting(
    before: &[Service],
    applied: &BTreeSet<String>,
    with_new_files: &BTreeSet<String>,
    intent: &ReconcileOptions,
) -> BTreeSet<Uid> {
    let by_name: BTreeMap<&str, &Service> = before.iter().map(|service| (service.name(), service)).collect();
    let mut resting = BTreeSet::new();
    for service in applied.iter().filter_map(|name| by_name.get(name.as_str())) {
        for pod in service.pods.iter().filter(|pod| !pod.is_terminal()) {
            let runs_again = match Stage::of(pod) {
                Stage::Stopped(_) => true,
                Stage::Exited(code) => intent.is_up || with_new_files.contains(service.name()) || code != 0,
                _ => false,
            };
            if runs_again {
                resting.insert(pod.metadata.uid.clone());
            }
        }
    }
    resting
}
