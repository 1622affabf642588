//! The plan of a release: each object as an apply would leave it.

use super::changes::{Changes, Verb};
use super::leftovers::is_exposing;
use super::preview::Preview;
use super::stages::{Stages, take_job_dependencies};
use super::{DeployOptions, migrations, routes};
use crate::api::{ApiClient, ApiRequest, Discovery, path_of};
use crate::apply::{AppliedObject, ApplyOptions, DryRun, Effect, apply_documents, discover, project};
use crate::data::{Command, Guard};
use crate::errors::{Error, Result, WithContext as _};
use crate::files::{Document, is_definition, object_kind};
use crate::host::Host;
use crate::manifest::reference;
use crate::ports::NodeImages;
use crate::project::Project;
use crate::releases::diff;
use crate::releases::history::History;
use crate::sources::Sources;
use crate::typed;
use futures_util::StreamExt as _;
use serde_json::Value;
use std::collections::BTreeSet;
use steersman_application::releases::{Entry, Record, RecordName, Reference, Release, ReleasedKind, content, current};
use steersman_application::rollout::{RolloutStatus, has_downtime, mounts_claim, template_of};
use steersman_compose::PROJECT_LABEL;
use steersman_domain::Kind;

/// The dry runs in flight. From another machine, each waits for the network.
const CONCURRENT_DRY_RUNS: usize = 8;
/// The kinds whose requests the gateway counts.
const ROUTES: [&str; 3] = ["Ingress", "HTTPRoute", "GRPCRoute"];
/// The kinds that every user expects a rollback to leave alone.
const PERMANENT: [&str; 2] = ["Namespace", "PersistentVolumeClaim"];

pub(super) struct Planner<'a> {
    pub(super) api: &'a ApiClient,
    pub(super) discovery: &'a Discovery,
    pub(super) images: &'a dyn NodeImages,
    pub(super) history: History<'a>,
    pub(super) preview: Option<&'a Preview>,
    pub(super) allows_volume_change: bool,
    pub(super) options: &'a DeployOptions,
    pub(super) mode: Mode,
}

/// Distinguishes a real release, whose planning changes the cluster, from a dry run.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Mode {
    /// The objects that no release can undo are applied.
    Release,
    DryRun,
    /// A dry run for a namespace that does not exist yet, in which the server cannot check any object.
    DryRunWithoutNamespace,
}

/// The objects of a release, and how they differ from the cluster.
pub struct Plan {
    /// What the release controller writes and deletes.
    pub record: Record,
    pub changes: Changes,
    /// The manifests of the record.
    pub documents: Vec<Document>,
}

/// Returns the place of an object's kind among those of a release.
pub(super) fn rank(manifest: &Value) -> Option<usize> {
    ReleasedKind::all().position(|released| (released.api_version, released.kind) == object_kind(manifest))
}

/// Returns whether updating a `live` object to `manifest` leaves a running workload without any pod for a while.
fn causes_downtime(live: &Value, manifest: &Value) -> bool {
    let kind = match object_kind(manifest).1 {
        "Deployment" => Kind::Deployment,
        "StatefulSet" => Kind::StatefulSet,
        _ => return false,
    };
    let old = typed::object(kind, live);
    let new = typed::object(kind, manifest);
    let is_serving = RolloutStatus::of(&old).is_some_and(|status| status.ready > 0);
    is_serving && template_of(&old) != template_of(&new) && has_downtime(&new)
}

/// Adds the effect of an object's dry run. `earlier` is the live object.
fn add_change(changes: &mut Changes, reference: &Reference, effect: Effect, earlier: Value, manifest: &Value) {
    match effect {
        // The changes of a workload already name its variables.
        _ if reference.holds_variables() => {}
        Effect::Created if reference.kind == "Job" => changes.add(Verb::Runs, reference),
        Effect::Created => changes.add(Verb::Creates, reference),
        Effect::Configured => {
            if causes_downtime(&earlier, manifest) {
                changes.add_downtime(reference);
            }
            changes.add_fields(reference, &diff::of_objects(&content(earlier), manifest));
        }
        Effect::Unchanged => {}
    }
}

impl Planner<'_> {
    /// Plans the release that follows the `earlier` ones. Unless this is a dry run, the objects that no release
    /// can undo are applied now.
    ///
    /// Returns `None` if that fails and another release has begun meanwhile. Its writes may have come between any two
    /// reads, so the failure says nothing about the files.
    pub(super) async fn plan(&self, sources: &mut Sources, earlier: &[Release]) -> Result<Option<Plan>> {
        let error = match self.try_plan(sources, current(earlier)).await {
            Ok(plan) => return Ok(Some(plan)),
            Err(error) => error,
        };
        if self.history.has_grown_since(earlier).await {
            return Ok(None);
        }
        // The dry run's errors are printed only here, once it is clear that no other release caused them.
        let Error::DryRun(failures) = error else { return Err(error) };
        self.api.host.combine_errors(failures).map(|()| None)
    }

    async fn try_plan(&self, sources: &mut Sources, running: Option<&Release>) -> Result<Plan> {
        Box::pin(self.check_manifest_data(sources, running)).await?;
        let mut removed = Vec::new();
        let mut claim_records = None;
        if let Some(compose) = &mut sources.compose {
            let project = Project::of(self.api, compose);
            let options = ApplyOptions {
                allows_volume_change: self.allows_volume_change,
                dry_run: self.mode != Mode::Release,
                ..ApplyOptions::PLAIN
            };
            let planning = project::plan(&project, compose, self.discovery, self.images, options);
            let (dropped, records) = Box::pin(planning).await?;
            removed = dropped;
            claim_records = Some((project, records));
        }
        let mut documents = sources.documents();
        if let Some(preview) = self.preview {
            preview.adapt(&self.api.host, &mut documents)?;
        }
        let routes = documents.iter().map(|document| reference(&document.object));
        let routes: Vec<Reference> = routes.filter(|route| ROUTES.contains(&route.kind.as_str())).collect();
        let (mut documents, others): (Vec<_>, Vec<_>) =
            documents.into_iter().partition(|it| rank(&it.object).is_some());
        let mut references = BTreeSet::new();
        for document in &documents {
            let reference = reference(&document.object);
            if !references.insert(reference.clone()) {
                return Err(Error::Invalid(format!("{}: {reference} is defined twice: remove one", document.origin)));
            }
        }
        removed.extend(self.dropped_manifests(running, &references).await?);
        // A route whose manifest has moved to another API version is among the `others`.
        removed.retain(|reference| !references.contains(reference) && !routes.contains(reference));
        // A mistake elsewhere in the files must not leave a role binding or a route behind.
        let (exposing, others): (Vec<_>, Vec<_>) = others.into_iter().partition(is_exposing);
        let mut changes = Changes::default();
        let reloaded = self.apply_others(&others, &mut changes).await?;
        let discovery = reloaded.as_ref().unwrap_or(self.discovery);

        migrations::mark_reruns(self.history, &mut documents).await?;
        let stages = Stages::of(&documents);
        documents.iter_mut().for_each(|document| take_job_dependencies(&mut document.object));
        documents.iter_mut().for_each(|document| keep_job(&self.api.host, document));
        documents.sort_by_key(|document| rank(&document.object));
        let results = self.dry_run(discovery, &documents).await?;
        let mut record = Record { objects: Vec::new(), removed, routes, changes: Vec::new() };
        self.add_objects(&mut record, &mut changes, &documents, results, &stages).await?;
        record.to_secrets(&Release::default(), RecordName::Manifests)?;
        Box::pin(self.check_gateway_routes(&record, &exposing)).await?;
        self.apply_others(&exposing, &mut changes).await?;
        if let (Some((project, records)), Mode::Release) = (&claim_records, self.mode) {
            records.write(project).await?;
        }
        Ok(Plan { record, changes, documents })
    }

    async fn check_gateway_routes(&self, record: &Record, exposing: &[Document]) -> Result<()> {
        if record.route_checksums().is_empty() {
            return Ok(());
        }
        let waivers = &self.options.waivers;
        routes::check_dropped_hosts(self.history, record, waivers).await?;
        if !waivers.no_site_checks {
            routes::check_new_parents(self.history, record, exposing).await?;
        }
        // The release checks this too, but by then a Gateway among the `exposing` objects has been changed for good.
        if self.mode == Mode::Release
            && !exposing.is_empty()
            && !waivers.no_site_checks
            && let Some(objection) = routes::check_on_server(self.history, record).await?.objection
        {
            return Err(Error::Refused(format!("no release was started, because {objection}")));
        }
        Ok(())
    }

    /// Adds the results of the documents' dry runs to a record and to its changes.
    async fn add_objects(
        &self,
        record: &mut Record,
        changes: &mut Changes,
        documents: &[Document],
        results: Vec<AppliedObject>,
        stages: &Stages,
    ) -> Result<()> {
        for (document, AppliedObject { effect, object, earlier, .. }) in documents.iter().zip(results) {
            let reference = reference(&document.object);
            let manifest = content(object);
            add_change(changes, &reference, effect, earlier, &manifest);
            let stage = stages.of_object(&document.object, effect);
            record.objects.push(Entry { reference, stage, manifest });
        }
        for workload in self.replaced_with_downtime(&record.removed, changes).await? {
            changes.add_downtime(&workload);
        }
        record.removed.iter().filter(|it| !it.holds_variables()).for_each(|it| changes.add(Verb::Deletes, it));
        record.changes = changes.details().to_vec();
        Ok(())
    }

    /// Fails if the manifests would take data away from a workload. A Compose project checks its own services.
    async fn check_manifest_data(&self, sources: &Sources, running: Option<&Release>) -> Result<()> {
        if self.preview.is_some() {
            return Ok(());
        }
        let documents = sources.documents();
        let kept = documents.iter().map(|document| reference(&document.object)).collect();
        let dropped = self.dropped_manifests(running, &kept).await?;
        let namespace = self.history.namespace;
        let guard = Guard { api: self.api, namespace, command: Command::Deploy, is_waived: self.allows_volume_change };
        // A service may replace a workload that came from a manifest.
        let replaces_manifest =
            |document: &&Document| dropped.iter().any(|it| it.name == reference(&document.object).name);
        let services = documents[..documents.len() - sources.manifests.len()].iter().filter(replaces_manifest);
        let manifests: Vec<&Value> = sources.manifests.iter().chain(services).map(|it| &it.object).collect();
        guard.check_manifests(&manifests, &dropped).await
    }

    /// Returns the `removed` workloads that have to stop before a new StatefulSet starts. That happens when a service is
    /// renamed, or no longer asks for `start-first`.
    async fn replaced_with_downtime(&self, removed: &[Reference], changes: &Changes) -> Result<Vec<Reference>> {
        let new_sets: Vec<&str> = changes.created("statefulset").collect();
        let mut replaced = Vec::new();
        for workload in removed {
            let must_stop = match workload.kind.as_str() {
                "StatefulSet" => !new_sets.is_empty(),
                "Deployment" if new_sets.contains(&workload.name.as_str()) => {
                    let path = format!("{}/{}", path_of(Kind::Deployment, Some(self.history.namespace)), workload.name);
                    let live = self.api.find(ApiRequest::get(path)).await?;
                    live.is_some_and(|json| mounts_claim(&typed::object(Kind::Deployment, &json)))
                }
                _ => false,
            };
            if must_stop {
                replaced.push(workload.clone());
            }
        }
        Ok(replaced)
    }

    async fn dry_run(&self, discovery: &Discovery, documents: &[Document]) -> Result<Vec<AppliedObject>> {
        let dry_run = &DryRun::new(self.api, discovery, self.history.namespace);
        let results = futures_util::stream::iter(documents).map(|document| async move {
            let written = match object_kind(&document.object) {
                // A real release would have created the namespace and the definition by now.
                _ if self.mode == Mode::DryRunWithoutNamespace => Ok(DryRun::unchecked(&document.object)),
                (api_version, kind) if self.mode == Mode::DryRun && discovery.of_kind(api_version, kind).is_err() => {
                    Ok(DryRun::unchecked(&document.object))
                }
                (_, "Job") => dry_run.of_job(&document.object).await,
                _ => dry_run.of_object(&document.object).await,
            };
            written.with_context(|| format!("checking {}", document.origin))
        });
        let mut all = Vec::new();
        let mut failures = Vec::new();
        for result in results.buffered(CONCURRENT_DRY_RUNS).collect::<Vec<_>>().await {
            match result {
                Ok(written) => all.push(written),
                Err(error) => failures.push(error),
            }
        }
        if failures.is_empty() { Ok(all) } else { Err(Error::DryRun(failures)) }
    }

    /// Applies the objects of other kinds with the user's rights. They come before the release, which may need them.
    /// A dry run adds them to the `changes` instead. Returns the cluster's kinds if these objects have added any.
    async fn apply_others(&self, documents: &[Document], changes: &mut Changes) -> Result<Option<Discovery>> {
        let others = documents.iter().map(|document| reference(&document.object));
        let notable: Vec<String> =
            others.filter(|other| !PERMANENT.contains(&other.kind.as_str())).map(|other| other.to_string()).collect();
        if !notable.is_empty() {
            self.api
                .host
                .note(format!("note: these objects are not restored by an undo or rollback: {}", notable.join(", ")));
        }
        if self.mode != Mode::Release {
            for (document, result) in documents.iter().zip(self.dry_run(self.discovery, documents).await?) {
                add_change(
                    changes,
                    &reference(&document.object),
                    result.effect,
                    result.earlier,
                    &content(result.object),
                );
            }
            return Ok(None);
        }
        apply_documents(self.api, documents, Some(self.history.namespace), ApplyOptions::PLAIN).await?;
        let definitions = Vec::from_iter(documents.iter().filter(|it| is_definition(it)).map(|it| &it.object));
        if definitions.is_empty() { Ok(None) } else { discover(self.api, &definitions).await.map(Some) }
    }

    /// Returns the objects that the running release had from manifests, and that still exist. Those of a Compose file
    /// follow the rules of its apply instead.
    async fn dropped_manifests(&self, running: Option<&Release>, kept: &BTreeSet<Reference>) -> Result<Vec<Reference>> {
        let Some(running) = running else { return Ok(Vec::new()) };
        let earlier = self.history.record(running).await?.unwrap_or_default().objects;
        let keeps_a_workload = earlier.iter().any(|it| it.reference.is_workload() && kept.contains(&it.reference));
        let mut dropped = Vec::new();
        for Entry { reference, manifest, .. } in earlier {
            let stays = kept.contains(&reference) || self.options.kept_objects.contains(&reference.to_string());
            if stays || typed::metadata(&manifest).labels.contains_key(PROJECT_LABEL) {
                continue;
            }
            if self.history.live(&reference).await?.is_some() {
                dropped.push(reference);
            }
        }
        // The folders of two applications may have one name, such as `k8s`.
        let lost: Vec<String> = dropped.iter().filter(|it| it.is_workload()).map(Reference::to_string).collect();
        if !keeps_a_workload && !lost.is_empty() {
            return Err(Error::Refused(format!(
                "these files contain none of the workloads in project {}, so deploying would delete {}: choose another \
                 project with --project, or delete those workloads first",
                self.history.project,
                lost.join(", ")
            )));
        }
        Ok(dropped)
    }
}

/// A completed Job has to stay, since it is the evidence that the migration has run.
fn keep_job(host: &Host, document: &mut Document) {
    if object_kind(&document.object).1 == "Job"
        && let Some(Value::Object(spec)) = document.object.get_mut("spec")
        && spec.remove("ttlSecondsAfterFinished").is_some()
    {
        let origin = &document.origin;
        host.note(format!("note: {origin}: ttlSecondsAfterFinished is ignored so that the Job runs only once"));
    }
}
