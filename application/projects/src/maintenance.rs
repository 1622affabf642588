//! Turns a project's maintenance page on and off, by annotating its Ingresses.

use crate::api::{ApiClient, ApiRequest, MERGE_PATCH, encode};
use crate::errors::{Error, Result};
use crate::releases::history::History;
use crate::typed;
use serde_json::json;
use std::collections::BTreeSet;
use steersman_application::gateway::maintenance::MAX_PAGE_BYTES;
use steersman_application::releases::{Record, current};
use steersman_compose::{PROJECT_LABEL, namespace_of};
use steersman_domain::ObjectMeta;
use steersman_domain::views::ingress::MAINTENANCE;

fn collection(namespace: &str) -> String {
    let mut path = "/apis/networking.k8s.io/v1/namespaces/".to_owned();
    encode(namespace, &mut path);
    path + "/ingresses"
}

async fn ingresses(api: &ApiClient, namespace: &str) -> Result<Vec<ObjectMeta>> {
    Ok(api.list(&ApiRequest::get(collection(namespace))).await?.iter().map(typed::metadata).collect())
}

/// Returns the Ingresses that belong to a project's Compose file or to a `record` of its objects.
async fn ingresses_of(project: History<'_>, record: &Record) -> Result<Vec<ObjectMeta>> {
    let released = record.objects.iter().map(|entry| &entry.reference).filter(|it| it.kind == "Ingress");
    let released: BTreeSet<&str> = released.map(|reference| reference.name.as_str()).collect();
    let mut all = ingresses(project.api, project.namespace).await?;
    all.retain(|ingress| {
        let label = ingress.labels.get(PROJECT_LABEL);
        released.contains(ingress.name.as_str()) || label.is_some_and(|name| namespace_of(name) == project.project)
    });
    Ok(all)
}

/// Makes all of a project's sites answer with `page`, which is a value for the [`MAINTENANCE`] annotation. With `None`,
/// they serve visitors again. Returns the names of the project's Ingresses.
///
/// # Errors
/// If the project has no Ingress, the page is too large, or the server does not support maintenance pages.
pub async fn set_page(project: History<'_>, page: Option<&str>) -> Result<Vec<String>> {
    let History { api, namespace, .. } = project;
    let bytes = page.map_or(0, str::len);
    if bytes > MAX_PAGE_BYTES {
        return Err(Error::Invalid(format!(
            "the page has {bytes} bytes, but the limit is {} KiB",
            MAX_PAGE_BYTES / 1024
        )));
    }
    api.announce(namespace, &[]);
    api.require_0_1_5("a maintenance page").await?;
    let record = match current(&project.list().await?) {
        Some(release) => project.record(release).await?.unwrap_or_default(),
        None => Record::default(),
    };
    let names: Vec<String> = ingresses_of(project, &record).await?.iter().map(|it| it.name.to_string()).collect();
    if names.is_empty() {
        return Err(Error::NotFound(format!(
            "project {} has no Ingress in namespace {namespace}, so it has no site to put into maintenance",
            project.project
        )));
    }
    let patch = json!({"metadata": {"annotations": {MAINTENANCE: page}}});
    for name in &names {
        let path = format!("{}/{name}", collection(namespace));
        api.json(ApiRequest::patch(path, MERGE_PATCH, &patch).idempotent()).await?;
    }
    Ok(names)
}

/// Reminds the user after a release that visitors still get the maintenance page.
pub(crate) async fn note_if_on(project: History<'_>, record: &Record) {
    if !record.objects.iter().any(|entry| entry.reference.kind == "Ingress") {
        return;
    }
    let all = ingresses_of(project, record).await.unwrap_or_default();
    let [paused, open] = [true, false].map(|is_on| {
        let found = all.iter().filter(|it| it.annotations.contains_key(MAINTENANCE) == is_on);
        Vec::from_iter(found.map(|it| format!("ingress/{}", it.name))).join(", ")
    });
    if paused.is_empty() {
        return;
    }
    let host = &project.api.host;
    host.note(format!("note: {paused} still shows the maintenance page: run `steer maintenance off`"));
    if !open.is_empty() {
        host.note(format!("Warning: {open} is open to visitors: to close it too, run `steer maintenance on` again"));
    }
}
