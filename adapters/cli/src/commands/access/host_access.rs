//! The Pod Security level of a granted namespace. Without one, a user who can create pods controls the hosts.

use super::NAMESPACES;
use crate::client::{Api, ApiRequest, MERGE_PATCH, has_status};
use crate::out;
use anyhow::{Context as _, bail};
use serde_json::{Value, json};
use steersman_application::pod_security::{ENFORCE, POD_TEMPLATES, Standard, Subject, TemplateKind};
use steersman_application::releases::PREVIEW_OF;
use steersman_domain::{Job, KubernetesVersion, Pod, Str};
use steersman_projects::typed;

/// The number of workloads that a refusal lists.
const MAX_LISTED: usize = 10;

/// What decides whether the pods of a namespace can access their hosts.
enum Level {
    /// Nothing does. A preview inherits the labels of its project, so `owner` is the namespace to label.
    Unset { owner: Str },
    /// An administrator labelled the namespace `privileged`.
    Privileged,
    /// A label or the server's defaults keep pods away from their hosts.
    Enforced,
}

/// Fails if the namespace is labelled `privileged`, or if it has no level and `baseline` would reject the pods of a
/// workload in it or in its previews.
pub(super) async fn check(api: &Api, namespace: &str, user: &str) -> anyhow::Result<()> {
    let owner = match level(api, namespace).await? {
        Some(Level::Unset { owner }) => owner,
        Some(Level::Privileged) => bail!(
            "{user} could take control of the hosts, because the namespace {namespace} is labelled privileged. To \
             prevent that, run `{}`. If you trust {user} with the hosts, add --allow-host-access",
            relabel(namespace, "baseline")
        ),
        Some(Level::Enforced) | None => return Ok(()),
    };
    let previews =
        api.list(&ApiRequest::get(NAMESPACES).query("labelSelector", format!("{PREVIEW_OF}={owner}"))).await?;
    let mut lines = Vec::new();
    for name in [owner.clone()].into_iter().chain(previews.iter().map(|preview| typed::metadata(preview).name)) {
        lines.extend(workloads_with_host_access(api, &name).await?);
    }
    if lines.is_empty() {
        return Ok(());
    }
    if lines.len() > MAX_LISTED {
        let rest = lines.split_off(MAX_LISTED).len();
        lines.push(format!("and {rest} more"));
    }
    bail!(
        "{user} could take control of the hosts, because the namespace {owner} has no Pod Security level. The level baseline \
         would prevent that, but these workloads violate it, and could no longer start pods:\n  {}\n\
         Change them or move them to another namespace. If you trust {user} with the hosts, add --allow-host-access",
        lines.join("\n  ")
    )
}

/// Sets `baseline` on a namespace without a level, unless host access is allowed. An existing level is never changed.
pub(super) async fn settle(api: &Api, namespace: &str, user: &str, allows_host_access: bool) -> anyhow::Result<()> {
    match (level(api, namespace).await?, allows_host_access) {
        (Some(Level::Unset { owner }), false) => {
            let patch = json!({"metadata": {"labels": {ENFORCE: "baseline"}}});
            let labelled = api.json(ApiRequest::patch(format!("{NAMESPACES}/{owner}"), MERGE_PATCH, &patch)).await;
            labelled
                .with_context(|| format!("cannot set the Pod Security level that keeps {user} away from the hosts"))?;
            out::eprintln(format!("namespace/{owner} now enforces the Pod Security level baseline"));
        }
        (Some(Level::Enforced), true) => out::eprintln(format!(
            "warning: the Pod Security level of the namespace {namespace} still forbids host access. To allow it, run `{}`",
            relabel(namespace, "privileged")
        )),
        (Some(Level::Unset { .. }), true) | (Some(Level::Enforced), false) | (Some(Level::Privileged) | None, _) => {}
    }
    Ok(())
}

fn relabel(namespace: &str, level: &str) -> String {
    format!("kubectl label --overwrite namespace {namespace} {ENFORCE}={level}")
}

/// Returns the level of a namespace, or `None` if the namespace does not exist.
async fn level(api: &Api, namespace: &str) -> anyhow::Result<Option<Level>> {
    let Some(found) = api.find(ApiRequest::get(format!("{NAMESPACES}/{namespace}"))).await? else { return Ok(None) };
    let labels = typed::metadata(&found).labels;
    Ok(Some(match labels.get(ENFORCE) {
        Some(level) if level == "privileged" => Level::Privileged,
        Some(_) => Level::Enforced,
        None if has_default_level(api, namespace).await => Level::Enforced,
        None => Level::Unset { owner: labels.get(PREVIEW_OF).cloned().unwrap_or_else(|| namespace.into()) },
    }))
}

/// Returns whether the server enforces a level in a namespace without labels. That level may be `restricted`, which a
/// `baseline` label would weaken. The API does not expose the server's defaults, so this does a dry run of a forbidden pod.
async fn has_default_level(api: &Api, namespace: &str) -> bool {
    let pod = json!({"metadata": {"generateName": "pod-security-check-"},
        "spec": {"hostPID": true, "containers": [{"name": "check", "image": "check"}]}});
    let request = ApiRequest::post(format!("{NAMESPACES}/{namespace}/pods"), &pod).query("dryRun", "All");
    let result = api.json(request).await;
    result.is_err_and(|error| has_status(&error, 403) && format!("{error:#}").contains("violates PodSecurity"))
}

/// Describes the pods and workloads of a namespace that violate `baseline`.
async fn workloads_with_host_access(api: &Api, namespace: &str) -> anyhow::Result<Vec<String>> {
    let mut lines = Vec::new();
    for kind in POD_TEMPLATES.iter().filter(|kind| kind.plural != "podtemplates") {
        let prefix = if kind.group.is_empty() { "/api".to_owned() } else { format!("/apis/{}", kind.group) };
        let objects = api.list(&ApiRequest::get(format!("{prefix}/v1/namespaces/{namespace}/{}", kind.plural))).await?;
        for object in objects.iter().filter(|object| is_active(kind, object)) {
            let violations = subject(kind, object).violations(Standard::BASELINE);
            let reasons: Vec<&str> = violations.iter().map(|violation| violation.reason.as_str()).collect();
            if !reasons.is_empty() {
                let name = typed::metadata(object).name;
                lines.push(format!(
                    "{}/{name} in {namespace}: {}",
                    kind.plural.trim_end_matches('s'),
                    reasons.join(", ")
                ));
            }
        }
    }
    Ok(lines)
}

/// Returns whether an object is a pod that has not ended, or a workload that can start more. A Deployment speaks for its
/// ReplicaSets, most of which are only its history.
fn is_active(kind: &TemplateKind, object: &Value) -> bool {
    let metadata = typed::metadata(object);
    match kind.plural {
        _ if metadata.is_deleting() => false,
        "pods" => !typed::resource::<Pod>(object).is_terminal(),
        "jobs" => typed::resource::<Job>(object).finished().is_none(),
        "replicasets" => metadata.controller().is_none(),
        _ => true,
    }
}

/// Only the server knows which runtime a template gets, but every pod records its own.
fn subject(kind: &TemplateKind, object: &Value) -> Subject {
    let template = object.pointer(kind.pointer).cloned().unwrap_or_default();
    let pod = typed::resource::<Pod>(&template);
    let has_images = pod.spec.containers.iter().any(|container| container.has_image());
    let handler = match &pod.spec.runtime_class_name {
        class if class.is_empty() && !has_images => "process".into(),
        class => class.clone(),
    };
    Subject { template, handler, version: KubernetesVersion::LATEST, trusts_user_namespaces: false }
}
