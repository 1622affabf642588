//! The plan of a release: each object as an apply would leave it.

use super::changes::{Changes, Verb};
use super::leftovers::is_exposing;
use super::migrations;
use super::preview::Preview;
use super::stages::{Stages, take_job_dependencies};
use crate::api::{ApiClient, ApiRequest, Discovery, path_of};
use crate::apply::{AppliedObject, ApplyOptions, DryRun, Effect, apply_documents, project};
use crate::data::{Command, Guard};
use crate::errors::{Error, Result, WithContext as _};
use crate::files::{Document, object_kind};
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
use steersman_application::releases::{Entry, KINDS, Record, RecordName, Reference, Release, content, current};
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
    KINDS.iter().position(|released| (released.api_version, released.kind) == object_kind(manifest))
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

impl Planner<'_> {
    /// Plans the release that follows the `earlier` ones. The objects that no release can undo are applied now.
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
            let planning = project::plan(&project, compose, self.discovery, self.images, self.allows_volume_change);
            let (dropped, records) = Box::pin(planning).await?;
            removed = dropped;
            claim_records = Some((project, records));
        }
        let mut documents = sources.documents();
        if let Some(preview) = self.preview {
            preview.adapt(&self.api.host, &mut documents)?;
        }
        let routes = documents.iter().map(|document| reference(&document.object));
        let routes = routes.filter(|route| ROUTES.contains(&route.kind.as_str())).collect();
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
        removed.retain(|reference| !references.contains(reference));
        // A mistake elsewhere in the files must not leave a role binding or a route behind.
        let (exposing, others): (Vec<_>, Vec<_>) = others.into_iter().partition(is_exposing);
        self.apply_others(&others).await?;

        migrations::mark_reruns(self.history, &mut documents).await?;
        let stages = Stages::of(&documents);
        documents.iter_mut().for_each(|document| take_job_dependencies(&mut document.object));
        documents.iter_mut().for_each(|document| keep_job(&self.api.host, document));
        documents.sort_by_key(|document| rank(&document.object));
        let mut record = Record { objects: Vec::new(), removed, routes, changes: Vec::new() };
        let mut changes = Changes::default();
        for (document, AppliedObject { effect, object, earlier, .. }) in
            documents.iter().zip(self.dry_run(&documents).await?)
        {
            let reference = reference(&document.object);
            let manifest = content(object);
            match effect {
                // The changes of a workload already name its variables.
                _ if reference.holds_variables() => {}
                Effect::Created if reference.kind == "Job" => changes.add(Verb::Runs, &reference),
                Effect::Created => changes.add(Verb::Creates, &reference),
                Effect::Configured => {
                    if causes_downtime(&earlier, &manifest) {
                        changes.add_downtime(&reference);
                    }
                    changes.add_fields(&reference, &diff::of_objects(&content(earlier), &manifest));
                }
                Effect::Unchanged => {}
            }
            let stage = stages.of_object(&document.object, effect);
            record.objects.push(Entry { reference, stage, manifest });
        }
        for workload in self.replaced_with_downtime(&record.removed, &changes).await? {
            changes.add_downtime(&workload);
        }
        record.removed.iter().filter(|it| !it.holds_variables()).for_each(|it| changes.add(Verb::Deletes, it));
        record.changes = changes.details().to_vec();
        record.to_secrets(&Release::default(), RecordName::Manifests)?;
        self.apply_others(&exposing).await?;
        if let Some((project, records)) = &claim_records {
            records.write(project).await?;
        }
        Ok(Plan { record, changes, documents })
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

    async fn dry_run(&self, documents: &[Document]) -> Result<Vec<AppliedObject>> {
        let dry_run = &DryRun::new(self.api, self.discovery, self.history.namespace);
        let results = futures_util::stream::iter(documents).map(|document| async move {
            let written = match object_kind(&document.object) {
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
    async fn apply_others(&self, documents: &[Document]) -> Result<()> {
        let others = documents.iter().map(|document| reference(&document.object));
        let notable: Vec<String> =
            others.filter(|other| !PERMANENT.contains(&other.kind.as_str())).map(|other| other.to_string()).collect();
        if !notable.is_empty() {
            self.api
                .host
                .note(format!("note: these objects are not restored by an undo or rollback: {}", notable.join(", ")));
        }
        apply_documents(self.api, documents, Some(self.history.namespace), ApplyOptions::PLAIN).await
    }

    /// Returns the objects that the running release had from manifests, and that still exist. Those of a Compose file
    /// follow the rules of its apply instead.
    async fn dropped_manifests(&self, running: Option<&Release>, kept: &BTreeSet<Reference>) -> Result<Vec<Reference>> {
        let Some(running) = running else { return Ok(Vec::new()) };
        let earlier = self.history.record(running).await?.unwrap_or_default().objects;
        let keeps_a_workload = earlier.iter().any(|it| it.reference.is_workload() && kept.contains(&it.reference));
        let mut dropped = Vec::new();
        for Entry { reference, manifest, .. } in earlier {
            let Some(kind) = reference.released_kind() else { continue };
            if kept.contains(&reference) || typed::metadata(&manifest).labels.contains_key(PROJECT_LABEL) {
                continue;
            }
            let resource = self.discovery.of_kind(kind.api_version, kind.kind)?;
            let path = resource.path(Some(self.history.namespace), Some(&reference.name));
            if self.api.find(ApiRequest::get(path)).await?.is_some() {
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
