//! `steer describe`: shows an object in detail: identity, specification, status and events.

mod kinds;
mod storage;

use crate::client::{self, Api, ApiRequest, Discovery, Resource, ScopeFlags};
use crate::commands::events;
use crate::commands::get::Select;
use crate::out;
use anyhow::bail;
use clap::Args;
use serde_json::Value;

/// The arguments of `describe`.
#[derive(Debug, Args)]
pub struct Describe {
    /// TYPE, TYPE NAME…, TYPE/NAME…
    #[arg(required = true, value_name = "RESOURCE")]
    what: Vec<String>,
    #[command(flatten)]
    scope: ScopeFlags,
    #[command(flatten)]
    select: Select,
}

/// Related objects.
#[derive(Debug, Default)]
struct RelatedObjects {
    events: Vec<Value>,
    /// The pods of a node, or the pods in the namespace of a claim.
    pods: Vec<Value>,
    /// The volume of a claim, or all volumes for a storage class.
    volumes: Vec<Value>,
    /// The EndpointSlices of a service.
    slices: Vec<Value>,
}

/// Runs `describe`.
///
/// # Errors
/// When the server rejects the request, or the arguments select nothing.
pub async fn run(describe: Describe) -> anyhow::Result<()> {
    let api = Api::new(&describe.scope.target.client)?;
    let scope = describe.scope.scope(&api.namespace);
    let mut printed = 0;
    for target in client::resolve(&describe.what, &Discovery::load(&api).await?)? {
        let path = |name| target.resource.path(scope.namespace(), name);
        let mut objects = Vec::new();
        if target.names.is_empty() {
            objects = api.list(&describe.select.apply(ApiRequest::get(path(None)))).await?;
        } else if describe.scope.all_namespaces || !describe.select.is_empty() {
            bail!("a selector or --all-namespaces cannot be combined with a name");
        }
        for name in &target.names {
            objects.push(api.json(ApiRequest::get(path(Some(name)))).await?);
        }
        for object in objects {
            let related = load_related(&api, &target.resource, &object).await?;
            let separator = if printed > 0 { "\n\n" } else { "" };
            out::print_escaped(&format!("{separator}{}", render(&target.resource, &object, &related, out::now())))?;
            printed += 1;
        }
    }
    if printed == 0 {
        out::eprintln("No resources found");
    }
    Ok(())
}

async fn load_related(api: &Api, resource: &Resource, object: &Value) -> anyhow::Result<RelatedObjects> {
    let mut related =
        RelatedObjects { events: events::for_object(api, object, "").await?, ..RelatedObjects::default() };
    let metadata = &object["metadata"];
    let name = metadata["name"].as_str().unwrap_or_default();
    if resource.is("", "Node") {
        let pods = ApiRequest::get("/api/v1/pods").query("fieldSelector", format!("spec.nodeName={name}"));
        related.pods = api.list(&pods).await?;
    } else if resource.is("", "Service") {
        let namespace = metadata["namespace"].as_str().unwrap_or_default();
        let path = format!("/apis/discovery.k8s.io/v1/namespaces/{namespace}/endpointslices");
        let slices = ApiRequest::get(path).query("labelSelector", format!("kubernetes.io/service-name={name}"));
        related.slices = api.list(&slices).await?;
    } else if resource.is("", "PersistentVolumeClaim") {
        let namespace = metadata["namespace"].as_str().unwrap_or_default();
        related.pods = api.list(&ApiRequest::get(format!("/api/v1/namespaces/{namespace}/pods"))).await?;
        if let Some(volume) = object["spec"]["volumeName"].as_str() {
            // If the volume is gone or the user may not read it, the rest is still shown.
            related.volumes.extend(api.json(ApiRequest::get(format!("/api/v1/persistentvolumes/{volume}"))).await);
        }
    } else if resource.is("storage.k8s.io", "StorageClass") {
        related.volumes = api.list(&ApiRequest::get("/api/v1/persistentvolumes")).await?;
    }
    Ok(related)
}

fn render(resource: &Resource, object: &Value, related: &RelatedObjects, now: i64) -> String {
    let mut page = Page::default();
    identity(&mut page, object, now);
    if resource.is("", "Pod") {
        kinds::pod(&mut page, object, now);
    } else if resource.is("apps", "Deployment") {
        kinds::deployment(&mut page, object);
    } else if resource.is("", "Node") {
        kinds::node(&mut page, object, &related.pods);
    } else if resource.is("", "Service") {
        kinds::service(&mut page, object, &related.slices);
    } else if resource.is("", "ResourceQuota") {
        kinds::quota(&mut page, object);
    } else if resource.is("", "PersistentVolume") {
        storage::volume(&mut page, object);
    } else if resource.is("", "PersistentVolumeClaim") {
        storage::claim(&mut page, object, &related.pods, related.volumes.first());
    } else if resource.is("storage.k8s.io", "StorageClass") {
        storage::class(&mut page, object, &related.volumes);
    } else {
        kinds::describe_generic(&mut page, resource, object);
    }
    conditions(&mut page, object, now);
    if related.events.is_empty() {
        page.field("Events", "<none>");
    } else {
        page.table("Events", &events::short_table(&related.events, now));
    }
    page.text
}

fn identity(page: &mut Page, object: &Value, now: i64) {
    let metadata = &object["metadata"];
    page.field("Name", plain(&metadata["name"]));
    if metadata["namespace"].is_string() {
        page.field("Namespace", plain(&metadata["namespace"]));
    }
    page.pairs("Labels", &metadata["labels"]);
    let mut annotations = metadata["annotations"].clone();
    if let Some(annotations) = annotations.as_object_mut() {
        // It repeats the whole object, for `apply`.
        annotations.remove("kubectl.kubernetes.io/last-applied-configuration");
    }
    page.pairs("Annotations", &annotations);
    let created = &metadata["creationTimestamp"];
    page.field("Created", format!("{} ({} ago)", plain(created), out::age(created, now)));
    if metadata["deletionTimestamp"].is_string() {
        page.field("Deleting", format!("gone by {}", plain(&metadata["deletionTimestamp"])));
        page.field("Finalizers", joined(&metadata["finalizers"]));
    }
    for owner in metadata["ownerReferences"].as_array().into_iter().flatten() {
        if owner["controller"] == true {
            page.field("Controlled By", format!("{}/{}", plain(&owner["kind"]), plain(&owner["name"])));
        }
    }
}

fn conditions(page: &mut Page, object: &Value, now: i64) {
    let Some(conditions) = object["status"]["conditions"].as_array().filter(|list| !list.is_empty()) else { return };
    page.table("Conditions", &condition_table(conditions, now));
}

/// Returns a table of conditions, header first.
pub(crate) fn condition_table(conditions: &[Value], now: i64) -> Vec<Vec<String>> {
    let mut lines = vec![["TYPE", "STATUS", "SINCE", "REASON", "MESSAGE"].map(str::to_owned).to_vec()];
    for condition in conditions {
        let text = |field: &str| condition[field].as_str().unwrap_or_default().replace('\n', " ");
        let since = out::age(&condition["lastTransitionTime"], now);
        lines.push(vec![text("type"), text("status"), since, text("reason"), text("message")]);
    }
    lines
}

/// The text under construction.
#[derive(Debug, Default)]
struct Page {
    text: String,
}

impl Page {
    fn line(&mut self, text: impl AsRef<str>) {
        self.text.push_str(text.as_ref().trim_end());
        self.text.push('\n');
    }

    fn field(&mut self, name: &str, value: impl AsRef<str>) {
        self.line(format!("{:<18}{}", format!("{name}:"), value.as_ref()));
    }

    fn pairs(&mut self, name: &str, pairs: &Value) {
        let pairs = pairs.as_object().filter(|pairs| !pairs.is_empty());
        let Some(pairs) = pairs else { return self.field(name, "<none>") };
        for (at, (key, value)) in pairs.iter().enumerate() {
            let text = format!("{key}={}", plain(value).replace('\n', " "));
            if at == 0 { self.field(name, text) } else { self.line(format!("{:18}{text}", "")) }
        }
    }

    fn tree(&mut self, name: &str, value: &Value) {
        if is_empty(value) {
            return;
        }
        self.line(format!("{name}:"));
        self.text.push_str(&tree(value, 2));
    }

    fn table(&mut self, name: &str, lines: &[Vec<String>]) {
        self.line(format!("{name}:"));
        for line in out::columns(lines, false).lines() {
            self.line(format!("  {line}"));
        }
    }
}

fn is_empty(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::Object(fields) => fields.values().all(is_empty),
        Value::Array(items) => items.is_empty(),
        Value::String(text) => text.is_empty(),
        Value::Bool(_) | Value::Number(_) => false,
    }
}

/// Formats a value on one line.
fn plain(value: &Value) -> String {
    match value {
        Value::Null => "<none>".to_owned(),
        Value::String(text) => text.clone(),
        other => other.to_string(),
    }
}

/// Formats a list on one line, or `<none>`.
fn joined(list: &Value) -> String {
    let parts: Vec<_> = list.as_array().into_iter().flatten().map(plain).collect();
    if parts.is_empty() { "<none>".to_owned() } else { parts.join(", ") }
}

/// Formats a value as an indented tree, similar to YAML; each line ends with a line feed.
pub(crate) fn tree(value: &Value, indent: usize) -> String {
    let mut text = String::new();
    branch(value, indent, &mut text);
    text
}

fn branch(value: &Value, indent: usize, text: &mut String) {
    let margin = " ".repeat(indent);
    match value {
        Value::Object(fields) => {
            for (name, value) in fields.iter().filter(|(_, value)| !is_empty(value)) {
                match leaf(value) {
                    Some(leaf) => text.push_str(&format!("{margin}{name}: {leaf}\n")),
                    None => {
                        text.push_str(&format!("{margin}{name}:\n"));
                        branch(value, indent + 2, text);
                    }
                }
            }
        }
        Value::Array(items) => {
            for item in items {
                match leaf(item) {
                    Some(leaf) => text.push_str(&format!("{margin}- {leaf}\n")),
                    None => {
                        let inner = tree(item, indent + 2);
                        // The first line of the item follows the dash.
                        text.push_str(&format!("{margin}- {}", inner.trim_start_matches(' ')));
                    }
                }
            }
        }
        other => {
            for line in plain(other).lines() {
                text.push_str(&format!("{margin}{line}\n"));
            }
        }
    }
}

/// Formats a value that fits on the line of its key.
fn leaf(value: &Value) -> Option<String> {
    match value {
        Value::Object(_) => None,
        Value::Array(items) => {
            let short = items.len() <= 8
                && items.iter().all(|item| matches!(item, Value::String(s) if s.len() < 40 && !s.contains('\n')));
            short.then(|| Value::Array(items.clone()).to_string())
        }
        Value::String(text) if text.contains('\n') => None,
        other => Some(plain(other)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn resource(group: &str, kind: &str) -> Resource {
        Resource { group: group.to_owned(), kind: kind.to_owned(), ..Resource::default() }
    }

    #[test]
    fn trees_omit_empty_values() {
        let value = json!({"a": {"b": [{"c": 1, "d": "x\ny"}, {"c": 2}], "e": {}, "f": null}, "g": ["p", "q"]});
        let want =
            "  a:\n    b:\n      - c: 1\n        d:\n          x\n          y\n      - c: 2\n  g: [\"p\",\"q\"]\n";
        assert_eq!(tree(&value, 2), want);
    }

    #[test]
    fn any_kind_has_its_identity_conditions_and_events() {
        let object = json!({
            "metadata": {"name": "a", "namespace": "n", "labels": {"x": "1", "y": "2"}, "creationTimestamp": "1970-01-01T00:00:00Z",
                "annotations": {"kubectl.kubernetes.io/last-applied-configuration": "{}"}},
            "spec": {"size": 3},
            "status": {"conditions": [{"type": "Ready", "status": "False", "reason": "Why", "message": "m"}]}
        });
        let related = RelatedObjects {
            events: vec![json!({"reason": "Made", "message": "it was made"})],
            ..RelatedObjects::default()
        };
        let text = render(&resource("x", "Thing"), &object, &related, 90);
        for part in [
            "Name:             a\nNamespace:        n\nLabels:           x=1\n                  y=2\nAnnotations:      <none>\n",
            "Created:          1970-01-01T00:00:00Z (90s ago)\n",
            "Spec:\n  size: 3\n",
            "Why      m\n",
            "Made     it was made\n",
        ] {
            assert!(text.contains(part), "{part:?} in\n{text}");
        }
    }

    #[test]
    fn quotas_show_usage() {
        let quota = json!({"metadata": {"name": "q"}, "spec": {"hard": {"pods": "3"}, "scopes": ["Terminating"]},
            "status": {"hard": {"cpu": "1", "pods": "3"}, "used": {"cpu": "0", "pods": "2"}}});
        let text = render(&resource("", "ResourceQuota"), &quota, &RelatedObjects::default(), 0);
        assert!(text.contains("Scopes:           Terminating\n"), "{text}");
        assert!(text.contains("RESOURCE") && text.contains("pods       2      3"), "{text}");
    }

    #[test]
    fn secrets_are_not_shown() {
        let secret = json!({"metadata": {"name": "s"}, "type": "Opaque", "data": {"password": "aGVsbG8="}});
        let text = render(&resource("", "Secret"), &secret, &RelatedObjects::default(), 0);
        assert!(text.contains("password: 5 bytes") && !text.contains("aGVsbG8"), "{text}");
    }

    #[test]
    fn pods_show_their_containers() {
        let pod = json!({
            "metadata": {"name": "p"},
            "spec": {"nodeName": "n1", "containers": [{"name": "c", "image": "i", "command": ["run", "x"], "resources": {"limits": {"cpu": "1"}}}]},
            "status": {"phase": "Running", "podIP": "127.72.0.1", "containerStatuses": [{"name": "c", "ready": false, "restartCount": 2,
                "state": {"waiting": {"reason": "CrashLoopBackOff", "message": "back-off 10s"}},
                "lastState": {"terminated": {"reason": "Error", "exitCode": 3}}}]}
        });
        let text = render(&resource("", "Pod"), &pod, &RelatedObjects::default(), 0);
        for part in [
            "Node:             n1",
            "Waiting: CrashLoopBackOff (back-off 10s)",
            "Terminated: Error (exit code 3",
            "Restarts:       2",
        ] {
            assert!(text.contains(part), "{part:?} in\n{text}");
        }
    }

    #[test]
    fn deployments_nodes_and_services_are_summed_up() {
        let deployment = json!({"metadata": {"name": "d"}, "spec": {"replicas": 3, "selector": {"matchLabels": {"a": "b"}}, "template": {}},
            "status": {"replicas": 3, "updatedReplicas": 2, "availableReplicas": 1}});
        let text = render(&resource("apps", "Deployment"), &deployment, &RelatedObjects::default(), 0);
        assert!(text.contains("3 desired, 2 updated, 3 total, 1 available, 2 unavailable"), "{text}");
        let pod = json!({"metadata": {"namespace": "x", "name": "p"}, "spec": {"containers": [{"resources": {"requests": {"cpu": "50m"}}}]}});
        let node = json!({"metadata": {"name": "n"}, "spec": {"unschedulable": true}, "status": {"capacity": {"cpu": "2"}, "allocatable": {"cpu": "1"}}});
        let related = RelatedObjects { pods: vec![pod], ..RelatedObjects::default() };
        let text = render(&resource("", "Node"), &node, &related, 0);
        assert!(
            text.contains("Unschedulable:    true") && text.contains("cpu        2          1") && text.contains("50m"),
            "{text}"
        );
        let service = json!({"metadata": {"name": "s"}, "spec": {"clusterIP": "127.64.0.1", "ports": [{"name": "h", "port": 80, "targetPort": "http"}]}});
        let slice = json!({"ports": [{"name": "h", "port": 8080}], "endpoints": [
            {"addresses": ["127.72.0.2"], "conditions": {"ready": true}}, {"addresses": ["127.72.0.3"], "conditions": {"ready": false}}]});
        let related = RelatedObjects { slices: vec![slice], ..RelatedObjects::default() };
        let text = render(&resource("", "Service"), &service, &related, 0);
        assert!(
            text.contains("h 80/TCP -> http") && text.contains("127.72.0.2:8080\n") && !text.contains("127.72.0.3"),
            "{text}"
        );
    }
}
