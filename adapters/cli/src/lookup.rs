//! Finds the objects that a user means by a bare name, or without a namespace in the folder of a Compose project.

use crate::client::{self, Api, ApiRequest, Discovery, Resource, TargetFlags, has_status};
use crate::host;
use anyhow::bail;
use serde_json::Value;
use steersman_compose::object_name;
use steersman_domain::{Kind, names};
use steersman_projects::releases::scope::compose_project;

/// The kinds that a bare name can stand for. The first kind with an object of that name counts.
pub(crate) const NAMED_KINDS: [Kind; 7] =
    [Kind::Deployment, Kind::StatefulSet, Kind::DaemonSet, Kind::CronJob, Kind::Job, Kind::Service, Kind::Pod];

/// The address of an object.
pub(crate) struct Located {
    pub(crate) resource: Resource,
    pub(crate) namespace: String,
    pub(crate) name: String,
}

impl Located {
    pub(crate) fn path(&self) -> String {
        self.resource.path(Some(&self.namespace), Some(&self.name))
    }

    /// Returns whether the object exists. A user who may not read it is not meant to find it.
    async fn exists(&self, api: &Api, revision: &str) -> anyhow::Result<bool> {
        match api.find(ApiRequest::get(self.path()).at(revision)).await {
            Err(error) if has_status(&error, 403) => Ok(false),
            found => Ok(found?.is_some()),
        }
    }
}

/// Returns the namespace of the Compose project in the current folder, unless a flag names a namespace.
pub(crate) fn project_namespace(target: &TargetFlags) -> Option<String> {
    if target.namespace.is_some() { None } else { compose_project(host::local()) }
}

/// Returns whether the arguments are one name without a type.
pub(crate) fn is_bare(what: &[String]) -> bool {
    matches!(what, [word] if !word.contains('/'))
}

/// Returns the object of `NAME`, `TYPE/NAME` or `TYPE NAME`. An empty revision means now.
pub(crate) async fn one(
    api: &Api,
    discovery: &Discovery,
    target: &TargetFlags,
    what: &[String],
    revision: &str,
) -> anyhow::Result<Located> {
    if is_bare(what) {
        return by_name(api, discovery, target, &what[0], revision).await;
    }
    let (resource, name) = client::resolve_one(what, discovery)?;
    by_type(api, target, resource, name, revision).await
}

/// Returns an object in the namespace of the flags or of the kubeconfig. Only if that has none, the project's counts.
pub(crate) async fn by_type(
    api: &Api,
    target: &TargetFlags,
    resource: Resource,
    name: String,
    revision: &str,
) -> anyhow::Result<Located> {
    let usual = Located { resource, namespace: target.namespace(&api.namespace), name };
    let Some(namespace) = project_namespace(target) else { return Ok(usual) };
    let of_project = Located { resource: usual.resource.clone(), namespace, name: usual.name.clone() };
    let is_meant = !usual.exists(api, revision).await? && of_project.exists(api, revision).await?;
    Ok(if is_meant { of_project } else { usual })
}

/// Returns the namespaces in which to look for a workload, the likeliest first.
pub(crate) fn namespaces(api: &Api, target: &TargetFlags) -> Vec<String> {
    let mut namespaces = vec![target.namespace(&api.namespace)];
    // A kubeconfig that names a namespace decides where `steer deploy` puts the project.
    let position = usize::from(api.namespace != "default");
    namespaces.splice(position..position, project_namespace(target));
    namespaces.dedup();
    namespaces
}

/// Returns the name of the objects that a word stands for. Those of a service such as `my_db` have another name.
pub(crate) fn name_of(word: &str) -> String {
    if names::subdomain(word).is_ok() && !word.starts_with(char::is_numeric) {
        word.to_owned()
    } else {
        object_name(word)
    }
}

async fn by_name(
    api: &Api,
    discovery: &Discovery,
    target: &TargetFlags,
    word: &str,
    revision: &str,
) -> anyhow::Result<Located> {
    let namespaces = namespaces(api, target);
    let name = name_of(word);
    let mut refusal = None;
    let mut has_looked = false;
    for namespace in &namespaces {
        for resource in resources(discovery, &NAMED_KINDS) {
            let located = Located { resource: resource.clone(), namespace: namespace.clone(), name: name.clone() };
            match api.find(ApiRequest::get(located.path()).at(revision)).await {
                Ok(Some(_)) => return Ok(located),
                Ok(None) => has_looked = true,
                Err(error) if has_status(&error, 403) => refusal = refusal.or(Some(error)),
                Err(error) => return Err(error.into()),
            }
        }
    }
    if discovery.find(word).is_ok() {
        bail!("specify one object, as TYPE/NAME");
    }
    let absence = format!("no service or workload {word:?} was found in the namespace {}", namespaces.join(" or "));
    match refusal {
        Some(refusal) if !has_looked => Err(refusal.into()),
        Some(refusal) => bail!("{absence}, but you lack permission to search some resource types: {refusal}"),
        None => bail!("{absence}: select another namespace with --namespace, or write TYPE/NAME"),
    }
}

fn resources<'d>(discovery: &'d Discovery, kinds: &[Kind]) -> Vec<&'d Resource> {
    kinds.iter().filter_map(|kind| discovery.of_kind(kind.info().api_version, kind.info().kind).ok()).collect()
}

/// Returns the objects that a label selector matches in a namespace, or in all. Without `types`, these are the workloads,
/// the Services and the pods.
pub(crate) async fn selected(
    api: &Api,
    types: &[String],
    selector: &str,
    namespace: Option<&str>,
    revision: &str,
) -> anyhow::Result<Vec<(Resource, Value)>> {
    let discovery = Discovery::load(api).await?;
    let mut wanted = Vec::new();
    if types.is_empty() {
        // A Deployment may lack the labels of its pods, but its ReplicaSets have them.
        let kinds = [&NAMED_KINDS[..], &[Kind::ReplicaSet]].concat();
        wanted.extend(resources(&discovery, &kinds).into_iter().cloned());
    } else {
        for target in client::resolve(types, &discovery)? {
            if !target.names.is_empty() {
                bail!("a selector cannot be combined with a name");
            }
            wanted.push(target.resource);
        }
    }
    let mut found = Vec::new();
    for resource in wanted {
        let list = ApiRequest::get(resource.path(namespace, None)).query("labelSelector", selector).at(revision);
        found.extend(api.list(&list.hide_secrets(true)).await?.into_iter().map(|object| (resource.clone(), object)));
    }
    Ok(found)
}

/// Returns the object whose logs a word means, where the usual namespace has no pod or object of that name.
pub(crate) async fn for_logs(api: &Api, target: &TargetFlags, word: &str) -> Option<Located> {
    let discovery = Discovery::load(api).await.ok()?;
    let located = one(api, &discovery, target, &[word.to_owned()], "").await.ok()?;
    let is_usual = located.namespace == target.namespace(&api.namespace);
    let was_tried = is_usual && (word.contains('/') || located.resource.is("", "Pod"));
    if was_tried { None } else { Some(located) }
}
