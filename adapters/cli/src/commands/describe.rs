//! `steer describe`: shows an object in detail: identity, specification, status and events.

mod generic;
mod kinds;
mod pod;
mod storage;
mod trees;

use crate::client::{self, Api, ApiRequest, Discovery, Resource, ScopeFlags, Select};
use crate::page::{Page, condition_table, joined, optional};
use crate::{event_table, out};
use anyhow::bail;
use clap::Args;
use serde_json::Value;
use std::sync::Arc;
use steersman_domain::views::decode;
use steersman_domain::{
    Deployment, EndpointSlice, Node, ObjectMeta, PersistentVolume, PersistentVolumeClaim, Pod, ResourceQuota, Service,
    StorageClass,
};
use steersman_projects::typed;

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
    pods: Vec<Arc<Pod>>,
    /// The volume of a claim.
    bound_volume: Option<storage::Volume>,
    /// All volumes, for a storage class.
    volumes: Vec<Arc<PersistentVolume>>,
    /// The EndpointSlices of a service.
    slices: Vec<Arc<EndpointSlice>>,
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
    let mut related = RelatedObjects {
        events: event_table::for_object(api, object, |path| ApiRequest::get(path)).await?,
        ..RelatedObjects::default()
    };
    let ObjectMeta { name, namespace, .. } = typed::metadata(object);
    if resource.is("", "Node") {
        let pods = ApiRequest::get("/api/v1/pods").query("fieldSelector", format!("spec.nodeName={name}"));
        related.pods = list(api, pods).await?;
    } else if resource.is("", "Service") {
        let path = format!("/apis/discovery.k8s.io/v1/namespaces/{namespace}/endpointslices");
        let slices = ApiRequest::get(path).query("labelSelector", format!("kubernetes.io/service-name={name}"));
        related.slices = list(api, slices).await?;
    } else if resource.is("", "PersistentVolumeClaim") {
        related.pods = list(api, ApiRequest::get(format!("/api/v1/namespaces/{namespace}/pods"))).await?;
        let claim: Arc<PersistentVolumeClaim> = typed::resource(object);
        if !claim.spec.volume_name.is_empty() {
            let volume = ApiRequest::get(format!("/api/v1/persistentvolumes/{}", claim.spec.volume_name));
            // If the volume is gone or the user may not read it, the rest is still shown.
            related.bound_volume = api.json(volume).await.ok().as_ref().map(storage::Volume::of);
        }
    } else if resource.is("storage.k8s.io", "StorageClass") {
        related.volumes = list(api, ApiRequest::get("/api/v1/persistentvolumes")).await?;
    }
    Ok(related)
}

async fn list<T: steersman_domain::Resource>(api: &Api, request: ApiRequest) -> anyhow::Result<Vec<Arc<T>>> {
    Ok(api.list(&request).await?.iter().map(typed::resource).collect())
}

fn render(resource: &Resource, object: &Value, related: &RelatedObjects, now: i64) -> String {
    let mut page = Page::default();
    identity(&mut page, typed::metadata(object), now);
    details(&mut page, resource, object, related, now);
    if let Some(conditions) = condition_table(object, now) {
        page.table("Conditions", &conditions);
    }
    if related.events.is_empty() {
        page.field("Events", "<none>");
    } else {
        page.table("Events", &event_table::short_table(&related.events, now));
    }
    page.text
}

fn identity(page: &mut Page, mut metadata: ObjectMeta, now: i64) {
    page.field_or_none("Name", &metadata.name);
    if !metadata.namespace.is_empty() {
        page.field("Namespace", &metadata.namespace);
    }
    page.pairs("Labels", &metadata.labels);
    // This annotation repeats the whole object, for `apply`.
    metadata.annotations.remove("kubectl.kubernetes.io/last-applied-configuration");
    page.pairs("Annotations", &metadata.annotations);
    let created = metadata.creation_timestamp;
    page.field("Created", format!("{} ({} ago)", optional(created), out::age_of(created, now)));
    if let Some(deadline) = metadata.deletion_timestamp {
        page.field("Deleting", format!("gone by {deadline}"));
        page.field("Finalizers", joined(&metadata.finalizers, ", "));
    }
    if let Some(owner) = metadata.controller() {
        page.field("Controlled By", format!("{}/{}", owner.kind, owner.name));
    }
}

/// Writes the part that is specific to the kind.
fn details(page: &mut Page, resource: &Resource, object: &Value, related: &RelatedObjects, now: i64) {
    match (resource.group.as_str(), resource.kind.as_str()) {
        ("", "Pod") => pod::pod(page, &typed::resource::<Pod>(object), &decode(object), now),
        ("apps", "Deployment") => kinds::deployment(page, &typed::resource::<Deployment>(object), &decode(object)),
        ("", "Node") => kinds::node(page, &typed::resource::<Node>(object), &decode(object), &related.pods),
        ("", "Service") => kinds::service(page, &typed::resource::<Service>(object), &related.slices),
        ("", "ResourceQuota") => kinds::quota(page, &typed::resource::<ResourceQuota>(object), &decode(object)),
        ("", "PersistentVolume") => storage::volume(page, &storage::Volume::of(object)),
        ("", "PersistentVolumeClaim") => {
            storage::claim(
                page,
                &typed::resource::<PersistentVolumeClaim>(object),
                &related.pods,
                related.bound_volume.as_ref(),
            );
        }
        ("storage.k8s.io", "StorageClass") => {
            storage::class(page, &typed::resource::<StorageClass>(object), &decode(object), &related.volumes);
        }
        _ => generic::describe(page, resource, object),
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
    fn odd_fields_hide_nothing_else_and_trees_keep_their_zeros() {
        let mount = json!({"name": "v", "readOnly": false});
        let container = json!({"name": "c", "image": "i", "ports": "none", "volumeMounts": [mount]});
        let pod = json!({"metadata": {"name": "p", "resourceVersion": "x"}, "spec": {"containers": [container]}});
        let text = render(&resource("", "Pod"), &pod, &RelatedObjects::default(), 0);
        for part in ["Name:             p\n", "Image:          i\n", "readOnly: false\n"] {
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
        let related = RelatedObjects { pods: vec![typed::resource(&pod)], ..RelatedObjects::default() };
        let text = render(&resource("", "Node"), &node, &related, 0);
        assert!(
            text.contains("Unschedulable:    true") && text.contains("cpu        2          1") && text.contains("50m"),
            "{text}"
        );
        let service = json!({"metadata": {"name": "s"}, "spec": {"clusterIP": "127.64.0.1", "ports": [{"name": "h", "port": 80, "targetPort": "http"}]}});
        let slice = json!({"ports": [{"name": "h", "port": 8080}], "endpoints": [
            {"addresses": ["127.72.0.2"], "conditions": {"ready": true}}, {"addresses": ["127.72.0.3"], "conditions": {"ready": false}}]});
        let related = RelatedObjects { slices: vec![typed::resource(&slice)], ..RelatedObjects::default() };
        let text = render(&resource("", "Service"), &service, &related, 0);
        assert!(
            text.contains("h 80/TCP -> http") && text.contains("127.72.0.2:8080\n") && !text.contains("127.72.0.3"),
            "{text}"
        );
    }
}
