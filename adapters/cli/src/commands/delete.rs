//! `steer delete`: deletes objects by name, by selector or from manifests, and waits until they are
//! gone.

mod volume_data;

use crate::client::{self, Api, ApiRequest, Discovery, Resource, Scope, ScopeFlags, Select, has_status};
use crate::compose_flags::{ComposeFlags, ReleasedFlag};
use crate::local::shell_quote;
use crate::{lookup, out};
use anyhow::bail;
use clap::{Args, ValueEnum};
use serde::Deserialize;
use serde_json::{Value, json};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use steersman_application::releases::PREVIEW;
use steersman_domain::views::{decode, if_valid};
use steersman_projects::api::{ObjectAddress, wait_gone};
use steersman_projects::files;
use steersman_projects::project::Project;
use steersman_projects::sources::{Compose, Sources};

/// The arguments of `delete`.
#[derive(Debug, Args)]
pub struct Delete {
    /// TYPE NAME…, TYPE/NAME…, or TYPE with a selector or --all
    #[arg(value_name = "RESOURCE", conflicts_with = "files")]
    what: Vec<String>,
    /// Delete the objects in this manifest, Compose file or directory, or `-` for standard input; can be repeated. A
    /// Compose file's volumes are kept
    #[arg(short, long = "filename", value_name = "FILE|DIR|-")]
    files: Vec<PathBuf>,
    /// Include subdirectories
    #[arg(short = 'R', long)]
    recursive: bool,
    #[command(flatten)]
    scope: ScopeFlags,
    #[command(flatten)]
    select: Select,
    /// Delete all objects of the given type
    #[arg(long)]
    all: bool,
    /// Do not ask for confirmation before deleting a namespace along with the data in its volumes
    #[arg(long)]
    delete_volumes: bool,
    #[command(flatten)]
    how: DeleteFlags,
    #[command(flatten)]
    compose: ComposeFlags,
    #[command(flatten)]
    released: ReleasedFlag,
}

impl Delete {
    /// Returns whether a selector or `--all` chooses the objects.
    fn selects(&self) -> bool {
        self.all || !self.select.is_empty()
    }
}

/// Options that control the deletion.
#[derive(Debug, Args)]
struct DeleteFlags {
    /// Wait until the objects are gone
    #[arg(long, default_value_t = true, num_args = 0..=1, default_missing_value = "true", action = clap::ArgAction::Set)]
    wait: bool,
    /// How long to wait before giving up, such as `30s` or `2m`
    #[arg(long, value_parser = steersman_domain::spans::read)]
    timeout: Option<Duration>,
    /// Seconds to give a pod to stop; 0 kills it immediately
    #[arg(long, value_name = "SECONDS", value_parser = clap::value_parser!(i64).range(0..))]
    grace_period: Option<i64>,
    /// Same as --grace-period=1
    #[arg(long, conflicts_with = "grace_period")]
    now: bool,
    /// What to do with dependent objects
    #[arg(long, value_enum, default_value_t = Cascade::Background)]
    cascade: Cascade,
    /// Treat missing objects as already deleted
    #[arg(long)]
    ignore_not_found: bool,
    /// Validate the request on the server and show the result, without changing anything
    #[arg(long)]
    dry_run: bool,
}

/// Deletion policy for dependent objects.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Cascade {
    /// Delete them after the owner
    Background,
    /// Delete them before the owner
    Foreground,
    /// Keep them
    Orphan,
}

impl DeleteFlags {
    fn options(&self) -> Value {
        let propagation = match self.cascade {
            Cascade::Background => "Background",
            Cascade::Foreground => "Foreground",
            Cascade::Orphan => "Orphan",
        };
        let mut options = json!({"kind": "DeleteOptions", "apiVersion": "v1", "propagationPolicy": propagation});
        if let Some(seconds) = self.grace_period.or(self.now.then_some(1)) {
            options["gracePeriodSeconds"] = json!(seconds);
        }
        if self.dry_run {
            options["dryRun"] = json!(["All"]);
        }
        options
    }
}

/// The kinds whose deletion takes files or other objects along. Among the manifests beside a Compose file they stay, as
/// the volumes of the project do.
const KINDS_WITH_DATA: [&str; 4] =
    ["CustomResourceDefinition", "Namespace", "PersistentVolume", "PersistentVolumeClaim"];

/// Runs `delete` for all objects, even when one fails.
///
/// # Errors
/// The error itself when there is one, else the number of errors, each already printed.
pub async fn run(delete: Delete) -> anyhow::Result<()> {
    let api = Arc::new(Api::new(&delete.scope.target.client)?);
    let discovery = Discovery::load(&api).await?;
    let to_delete = if delete.files.is_empty() {
        select_by_args(&delete, &api, &discovery).await?
    } else {
        select_by_files(&delete, &api, &discovery).await?
    };
    if to_delete.is_empty() {
        out::eprintln("No resources found");
    }
    if !delete.delete_volumes && !delete.how.dry_run {
        let namespaces = to_delete.iter().filter(|object| object.resource.is("", "Namespace"));
        volume_data::confirm(&api, &namespaces.map(|object| object.name.as_str()).collect::<Vec<_>>()).await?;
    }
    let mut failures = Vec::new();
    let mut deleting = Vec::new();
    for to_delete in to_delete {
        match api.json(ApiRequest::delete(to_delete.path(), &delete.how.options()).idempotent()).await {
            Ok(response) => {
                let suffix = if delete.how.dry_run { " (server dry run)" } else { "" };
                out::println(format!("{} \"{}\" deleted{suffix}", kind(&to_delete.resource), to_delete.name))?;
                deleting.push((to_delete, uid(&response)));
            }
            // Selected objects may disappear before their turn, which is the requested result.
            Err(error) if (delete.how.ignore_not_found || delete.selects()) && has_status(&error, 404) => {}
            Err(error) => failures.push(error.into()),
        }
    }
    if delete.how.wait && !delete.how.dry_run {
        let gone = async {
            for (to_delete, uid) in &deleting {
                wait_gone(&api, to_delete, uid.as_deref()).await?;
            }
            anyhow::Ok(())
        };
        match delete.how.timeout {
            None => gone.await?,
            Some(limit) => match tokio::time::timeout(limit, gone).await {
                Ok(gone) => gone?,
                Err(_) => bail!("timed out after {limit:?}; the remaining objects are still being deleted"),
            },
        }
    }
    crate::errors::combine_errors(failures)
}

fn kind(resource: &Resource) -> String {
    resource.object_ref("").trim_end_matches('/').to_owned()
}

/// The fields that identify an object: its own `metadata`, or the `details` of a `Status` about it.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Identified {
    metadata: Identity,
    details: Identity,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Identity {
    #[serde(deserialize_with = "if_valid")]
    name: Option<String>,
    #[serde(deserialize_with = "if_valid")]
    namespace: Option<String>,
    #[serde(deserialize_with = "if_valid")]
    uid: Option<String>,
}

/// Returns the UID from the response to a deletion: that of the terminating object, or that in the
/// details of a `Status`.
fn uid(response: &Value) -> Option<String> {
    let Identified { metadata, details } = decode(response);
    metadata.uid.or(details.uid)
}

async fn select_by_args(delete: &Delete, api: &Api, discovery: &Discovery) -> anyhow::Result<Vec<ObjectAddress>> {
    delete.compose.options().refuse()?;
    let targets = client::resolve(&delete.what, discovery)?;
    let scope = delete.scope.scope(&api.namespace);
    let selects = delete.selects();
    let mut to_delete = Vec::new();
    for target in targets {
        let resource = target.resource;
        match (target.names.is_empty(), selects) {
            (true, false) => {
                bail!("specify the names of the {} to delete, or select them with -l or --all", resource.plural)
            }
            (false, true) => bail!("a selector or --all cannot be combined with a name"),
            (false, false) => {
                if scope == Scope::All {
                    bail!("a name cannot be combined with --all-namespaces");
                }
                let namespace = scope.namespace().filter(|_| resource.namespaced).map(str::to_owned);
                for name in target.names {
                    let mut namespace = namespace.clone();
                    // `steer deploy --preview` has needed no namespace in this folder either.
                    if resource.is(&PREVIEW.group, &PREVIEW.kind) {
                        let preview = lookup::by_type(api, &delete.scope.target, resource.clone(), name.clone(), "");
                        namespace = Some(preview.await?.namespace);
                    }
                    to_delete.push(ObjectAddress { resource: resource.clone(), namespace, name });
                }
            }
            (true, true) => {
                let list = ApiRequest::get(resource.path(scope.namespace(), None));
                for object in api.list(&delete.select.apply(list)).await? {
                    let metadata = decode::<Identified>(&object).metadata;
                    let Some(name) = metadata.name else { continue };
                    to_delete.push(ObjectAddress { resource: resource.clone(), namespace: metadata.namespace, name });
                }
            }
        }
    }
    Ok(to_delete)
}

/// Reads the files. As with `docker compose down`, the volumes of a project stay.
async fn sources(delete: &Delete, api: &Api) -> anyhow::Result<Sources> {
    let namespace = delete.scope.target.namespace.as_deref();
    let options = delete.compose.options_for(&delete.scope.target.client);
    let mut sources = Sources::read(&api.host, &delete.files, delete.recursive, &options, namespace)?;
    api.announce(
        &sources.namespace(namespace.unwrap_or(&api.namespace)),
        &sources.file_names(&api.host, &delete.files),
    );
    if let Some(compose) = &mut sources.compose {
        if !delete.how.dry_run {
            delete.released.confirm(&Project::of(api, compose), "`steer delete` removes its services").await?;
        }
        // A user who may not read Secrets can still delete a project without any.
        if compose.keep_registry_auth(api).await.is_ok() {
            compose.translate()?;
        }
        compose.use_live_variables(api).await?;
        let translation = &mut compose.translation;
        if translation.objects.iter().any(|object| object.kind() == "PersistentVolumeClaim") {
            let selector = steersman_compose::project_selector(&compose.project);
            let command = format!("steer delete pvc -l {selector} -n {}", shell_quote(&translation.namespace));
            out::eprintln(format!("note: the volumes were kept: run `{command}` to delete their data"));
        }
        translation.objects.retain(|object| !matches!(object.kind(), "Namespace" | "PersistentVolumeClaim"));
    }
    Ok(sources)
}

/// Gives the workloads of a project the kinds that they have in the cluster, which depend on their images. Then stops
/// the services in the order of their dependencies, unless the pods are to stay or nothing may be waited for.
async fn prepare_project(how: &DeleteFlags, api: &Arc<Api>, compose: &mut Compose) -> anyhow::Result<()> {
    let project = Project::of(api, compose);
    let services = project.services().await?;
    let mut deleted = Vec::new();
    for workload in compose.translation.objects.iter_mut().filter(|object| object.is_workload()) {
        if let Some(service) = services.iter().find(|service| service.name() == workload.name()) {
            workload.manifest["apiVersion"] = json!(service.kind.info().api_version);
            workload.manifest["kind"] = json!(service.kind.info().kind);
            deleted.push(service);
        }
    }
    if how.wait && !how.dry_run && how.cascade != Cascade::Orphan {
        project.stop_before_deletion(&deleted).await?;
    }
    Ok(())
}

async fn select_by_files(delete: &Delete, api: &Arc<Api>, discovery: &Discovery) -> anyhow::Result<Vec<ObjectAddress>> {
    let mut sources = sources(delete, api).await?;
    let named = sources.documents();
    // Report mistakes in the manifests before any service is stopped.
    let adjacent = sources.adjacent.take_served(&api.host, discovery, &named)?;
    if let Some(compose) = &mut sources.compose {
        Box::pin(prepare_project(&delete.how, api, compose)).await?;
    }
    let mut documents = sources.documents();
    for document in adjacent {
        let (api_version, kind) = files::object_kind(&document.object);
        // The project may have been applied without its neighbours.
        if discovery.of_kind(api_version, kind).is_err()
            || api.find(ApiRequest::get(address(&document, delete, api, discovery)?.path())).await?.is_none()
        {
            continue;
        }
        if KINDS_WITH_DATA.contains(&kind) {
            let origin = &document.origin;
            out::eprintln(format!(
                "note: the {kind} in {origin} was kept, along with its data: to delete both, pass that file with -f"
            ));
        } else {
            documents.push(document);
        }
    }
    // A definition takes its objects with it, so it goes last.
    documents.sort_by_key(files::is_definition);
    let addresses = documents.iter().map(|document| address(document, delete, api, discovery));
    let mut addresses = addresses.collect::<anyhow::Result<Vec<_>>>()?;
    // Two files may describe the same object.
    let mut paths = std::collections::BTreeSet::new();
    addresses.retain(|address| paths.insert(address.path()));
    Ok(addresses)
}

fn address(
    document: &files::Document,
    delete: &Delete,
    api: &Api,
    discovery: &Discovery,
) -> anyhow::Result<ObjectAddress> {
    let object = &document.object;
    let (api_version, kind) = files::object_kind(object);
    let resource = discovery.of_kind(api_version, kind)?.clone();
    let metadata = decode::<Identified>(object).metadata;
    let name = metadata.name.unwrap_or_default();
    if name.is_empty() {
        bail!("{} has no metadata.name", document.origin);
    }
    let declared = metadata.namespace.filter(|declared| !declared.is_empty());
    let namespace = declared.unwrap_or_else(|| delete.scope.target.namespace(&api.namespace));
    let namespace = resource.namespaced.then_some(namespace);
    Ok(ObjectAddress { resource, namespace, name })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_are_kubernetes() {
        let how = |grace_period, now, cascade| DeleteFlags {
            wait: true,
            timeout: None,
            grace_period,
            now,
            cascade,
            ignore_not_found: false,
            dry_run: false,
        };
        let plain = how(None, false, Cascade::Background).options();
        assert_eq!(plain, json!({"kind": "DeleteOptions", "apiVersion": "v1", "propagationPolicy": "Background"}));
        assert_eq!(how(Some(0), false, Cascade::Orphan).options()["gracePeriodSeconds"], 0);
        assert_eq!(how(None, true, Cascade::Foreground).options()["gracePeriodSeconds"], 1);
    }

    #[test]
    fn uid_is_read_from_objects_and_statuses() {
        assert_eq!(uid(&json!({"metadata": {"uid": "a"}})).as_deref(), Some("a"));
        assert_eq!(uid(&json!({"kind": "Status", "metadata": {}, "details": {"uid": "b"}})).as_deref(), Some("b"));
        assert_eq!(uid(&json!({})), None);
    }
}
