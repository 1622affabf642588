//! The apply of a Compose project: its objects are applied, and those that it no longer has are removed.
//!
//! The label of the project finds the objects of earlier applies. Claims are never removed.

use super::{ApplyOptions, apply_documents, last_applied};
use crate::client::{Api, ApiRequest, Discovery, has_status};
use crate::commands::delete::{ToDelete, wait_gone};
use crate::errors::is_broken_pipe;
use crate::follow::progress::unkept_volumes;
use crate::local::shell_quote;
use crate::local_node::local_node;
use crate::out;
use crate::sources::Compose;
use anyhow::{Context as _, ensure};
use serde::Deserialize as _;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::Path;
use steersman_compose::model::{MountKind, Project};
use steersman_compose::{PublishedPort, SERVICE_LABEL, object_name, project_selector};
use steersman_domain::{ObjectMeta, Str};

/// A host without root serves a port below this one at a higher number, with that offset.
const FIRST_UNPRIVILEGED_PORT: u16 = 1024;
const LOW_PORT_OFFSET: u16 = 10_000;
const CLAIM: &str = "PersistentVolumeClaim";
/// The kinds of a project's objects, those that use others first.
const KINDS: [(&str, &str); 9] = [
    ("networking.k8s.io/v1", "Ingress"),
    ("apps/v1", "Deployment"),
    ("apps/v1", "StatefulSet"),
    ("batch/v1", "Job"),
    ("v1", "Service"),
    ("networking.k8s.io/v1", "NetworkPolicy"),
    ("v1", "ConfigMap"),
    ("v1", "Secret"),
    ("v1", CLAIM),
];

/// An object of an earlier apply.
struct Existing {
    address: ToDelete,
    metadata: ObjectMeta,
    object: Value,
}

/// The effect of an apply on an object that an earlier apply has created.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fate {
    /// It is patched, or belongs to a service whose profile is not active.
    Stays,
    /// It is a claim that no service names any longer.
    Unused,
    /// Its pods end before anything is applied: a renamed service would otherwise run twice on its port or volume.
    RemovedFirst,
    /// It is a Job that has changed or failed. A Job cannot be changed, so it is removed first and created again.
    Replaced,
    RemovedLast,
}

/// Applies the project, and prints each result and the published ports.
pub(super) async fn apply(api: &Api, compose: &mut Compose, options: ApplyOptions) -> anyhow::Result<()> {
    find_node(api, compose).await?;
    compose.translate()?;
    let mut documents = compose.documents();
    let namespace = compose.translation.namespace.as_str();
    if options.dry_run
        && compose.options.namespace.is_none()
        && api.find(ApiRequest::get(format!("/api/v1/namespaces/{namespace}"))).await?.is_none()
    {
        out::eprintln(format!("note: the server checks the other objects only if the namespace {namespace} exists"));
        documents.retain(|document| document.object["kind"] == "Namespace");
        return apply_documents(api, &documents, None, options).await;
    }

    let existing = list_existing(api, compose).await?;
    let fates = fates(&existing, compose);
    let with_fate = |wanted: Fate| -> Vec<&Existing> {
        existing.iter().zip(&fates).filter(|(_, fate)| **fate == wanted).map(|(object, _)| object).collect()
    };
    let first = [with_fate(Fate::RemovedFirst), with_fate(Fate::Replaced)].concat();
    for object in &first {
        remove(api, object, "Foreground", options).await?;
    }
    if options.dry_run {
        // The old Job is still there, so the server would refuse the new one.
        for job in with_fate(Fate::Replaced) {
            documents.retain(|document| !job.is(&document.object));
        }
    } else {
        for object in &first {
            wait_gone(api, &object.address, Some(object.metadata.uid.as_str())).await?;
        }
    }
    if let Err(error) = apply_documents(api, &documents, None, options).await
        && !is_broken_pipe(&error)
    {
        return Err(error);
    }
    for object in with_fate(Fate::RemovedLast) {
        remove(api, object, "Background", options).await?;
    }

    for claim in with_fate(Fate::Unused) {
        let name = &claim.address.name;
        let command = format!("steer delete pvc {name} -n {}", shell_quote(namespace));
        out::eprintln(format!("note: no service uses the volume {name} any longer: `{command}` deletes its files"));
    }
    if !options.dry_run {
        for port in &compose.translation.ports {
            print_result(&port_line(port, compose.options.node.is_some(), namespace));
        }
    }
    Ok(())
}

/// Warns of the volumes of images that end with their pods, for a command that does not follow the new pods. Only a node
/// knows an image, so a project without pods gets a note on where to look.
pub async fn warn_of_unkept_volumes(api: &Api, compose: &Compose) {
    let namespace = compose.translation.namespace.as_str();
    let call = ApiRequest::get(format!("/api/v1/namespaces/{namespace}/pods"));
    // The apply itself reports a server that does not respond.
    let pods = api.list(&call.query("labelSelector", project_selector(&compose.project))).await.unwrap_or_default();
    let warnings: BTreeSet<String> = pods.iter().filter_map(unkept_volumes).collect();
    warnings.iter().for_each(out::eprintln);
    if pods.is_empty() {
        let command = format!("steer why -n {}", shell_quote(namespace));
        out::eprintln(format!("note: once the pods run, `{command}` names any VOLUME that an update would discard"));
    }
}

/// Finds the node for the pods that use paths or ports of this machine, unless the caller has named one.
async fn find_node(api: &Api, compose: &mut Compose) -> anyhow::Result<()> {
    if compose.options.node.is_none() && compose.translation.uses_node {
        compose.options.node = match local_node(api).await {
            // A user with a role in one namespace may not list nodes.
            Err(error) if has_status(&error, 403) => None,
            found => found?,
        };
    }
    if compose.options.node.is_some() {
        return check_bind_sources(&compose.project);
    }
    if let Some(place) = &compose.translation.host_path {
        out::eprintln(format!(
            "Warning: {place}: no node was found on this machine, so such paths are those of the pod's node: apply the \
             file on a host of the cluster, or use `configs` and named volumes"
        ));
    }
    Ok(())
}

/// Refuses the missing paths that Docker would not create. A node creates any missing path as a directory.
fn check_bind_sources(project: &Project) -> anyhow::Result<()> {
    for mount in project.services.values().flat_map(|service| &service.volumes) {
        if let Some(path) = &mount.source
            && mount.kind == MountKind::Bind
            && !mount.bind.create_host_path
        {
            // A path that this user may not see can still be there for the node.
            ensure!(
                Path::new(path).try_exists().unwrap_or(true),
                "{}: {path} does not exist: create it, or add `bind: {{create_host_path: true}}`",
                mount.keys.place
            );
        }
    }
    Ok(())
}

async fn list_existing(api: &Api, compose: &Compose) -> anyhow::Result<Vec<Existing>> {
    let discovery = Discovery::load(api).await?;
    let namespace = compose.translation.namespace.as_str();
    let mut existing = Vec::new();
    for (api_version, kind) in KINDS {
        let resource = discovery.of_kind(api_version, kind)?;
        let call = ApiRequest::get(resource.path(Some(namespace), None));
        let listed = api.list(&call.query("labelSelector", project_selector(&compose.project))).await;
        for object in listed.with_context(|| format!("listing the project in the namespace {namespace}"))? {
            let metadata = ObjectMeta::deserialize(&object["metadata"])?;
            // Controllers copy labels to the objects that they own.
            if metadata.owner_references.is_empty() {
                let name = metadata.name.to_string();
                let address = ToDelete { resource: resource.clone(), namespace: Some(namespace.to_owned()), name };
                existing.push(Existing { address, metadata, object });
            }
        }
    }
    Ok(existing)
}

impl Existing {
    fn kind(&self) -> &str {
        &self.address.resource.kind
    }

    fn is(&self, manifest: &Value) -> bool {
        manifest["kind"] == self.kind() && manifest["metadata"]["name"] == self.address.name
    }

    /// Returns the name of the objects of its service, unless several services may share it.
    fn service(&self) -> Option<&str> {
        self.metadata.labels.get(SERVICE_LABEL).map(Str::as_str)
    }

    fn has_failed(&self) -> bool {
        let mut conditions = self.object["status"]["conditions"].as_array().into_iter().flatten();
        conditions.any(|condition| condition["type"] == "Failed" && condition["status"] == "True")
    }
}

/// Returns the fate of each object.
fn fates(existing: &[Existing], compose: &Compose) -> Vec<Fate> {
    let inactive: Vec<String> = compose.project.inactive_services.iter().map(String::as_str).map(object_name).collect();
    let has_inactive_service = existing.iter().any(|object| is_of_any(object, &inactive));
    let mut fates = Vec::new();
    for object in existing {
        let wanted = compose.translation.objects.iter().map(|wanted| &wanted.manifest).find(|wanted| object.is(wanted));
        fates.push(match (wanted, object.kind()) {
            (Some(wanted), "Job") if object.has_failed() || last_applied(&object.object)["spec"] != wanted["spec"] => {
                Fate::Replaced
            }
            (Some(_), _) => Fate::Stays,
            (None, _) if is_of_any(object, &inactive) => Fate::Stays,
            // The model has nothing but the name of an inactive service, which may use any shared object.
            (None, _) if has_inactive_service && object.service().is_none() => Fate::Stays,
            (None, CLAIM) => Fate::Unused,
            (None, "StatefulSet" | "Job") => Fate::RemovedFirst,
            (None, _) => Fate::RemovedLast,
        });
    }
    fates
}

fn is_of_any(object: &Existing, services: &[String]) -> bool {
    services.iter().any(|service| object.service() == Some(service.as_str()))
}

async fn remove(api: &Api, object: &Existing, propagation: &str, options: ApplyOptions) -> anyhow::Result<()> {
    let mut body = json!({
        "kind": "DeleteOptions",
        "apiVersion": "v1",
        "propagationPolicy": propagation,
        "preconditions": {"uid": object.metadata.uid.as_str()},
    });
    if options.dry_run {
        body["dryRun"] = json!(["All"]);
    }
    let reference = object.address.resource.object_ref(&object.address.name);
    let deleted = api.find(ApiRequest::delete(object.address.path(), &body).idempotent()).await;
    deleted.with_context(|| format!("deleting {reference}"))?;
    print_result(&format!("{reference} deleted{}", if options.dry_run { " (server dry run)" } else { "" }));
    Ok(())
}

/// Prints a line. A closed standard output must not stop an apply half way.
fn print_result(line: &str) {
    let _closed = out::println(line);
}

fn port_line(port: &PublishedPort, is_local: bool, namespace: &str) -> String {
    let PublishedPort { service, target, protocol, .. } = port;
    let place = match (port.host_ip, port.host_port) {
        (_, None) => format!("a node port: see `steer get services -n {}`", shell_quote(namespace)),
        (Some(address), Some(number)) => SocketAddr::new(address, number).to_string(),
        (None, Some(number)) if is_local => format!("localhost:{number}"),
        (None, Some(number)) => format!("port {number} of its host"),
    };
    let line = format!("service/{service}: port {target}/{protocol} is published at {place}");
    match port.host_port {
        Some(number @ ..FIRST_UNPRIVILEGED_PORT) if !rustix::process::geteuid().is_root() => {
            format!("{line}, or at port {} if the cluster runs without root", number + LOW_PORT_OFFSET)
        }
        Some(_) | None => line,
    }
}
