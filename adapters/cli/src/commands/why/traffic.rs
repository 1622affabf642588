//! The gateway's errors for the routes of a named Ingress, route, Service or workload.

use crate::client::{Api, ApiRequest, has_status};
use crate::diagnosis::ApiReader;
use steersman_application::gateway::GATEWAY_GROUP;
use steersman_diagnosis::{Collection, Reader, Subject, Traffic};
use steersman_domain::selector::Selector;
use steersman_domain::{Key, Kind, Object, Resource as _};

const PATH: &str = "/apis/steersman.io/v1/traffic";

/// Returns the recent requests of the routes that lead to a subject.
pub(super) async fn read(api: &Api, reader: &ApiReader<'_>, subject: &Subject) -> Traffic {
    if !reader.revision.is_empty() {
        return unrecorded(reader, subject).await;
    }
    let Some(entrances) = entrances(reader, subject).await else {
        return Traffic::unknown("the Services of its pods are unknown");
    };
    if entrances.is_empty() {
        return Traffic::default();
    }
    let mut request = ApiRequest::get(PATH);
    for key in entrances {
        let object = [key.kind_names().kind, key.object_namespace(), key.object_name()].join("/");
        request = request.query("object", object);
    }
    match api.json(request).await.and_then(|response| Ok(serde_json::from_value(response)?)) {
        Ok(traffic) => traffic,
        Err(error) if has_status(&error, 404) => {
            Traffic::unknown("the server is Kubernetes, or an earlier release of steer")
        }
        // Kubernetes checks the permission for a path before it looks for the path.
        Err(error) if has_status(&error, 403) => Traffic::unknown("you may not read them, or the server is Kubernetes"),
        Err(error) => Traffic::unknown(format!("{error:#}")),
    }
}

/// Returns the traffic of a subject in a dump or in the past.
pub(super) async fn unrecorded(reader: &dyn Reader, subject: &Subject) -> Traffic {
    match entrances(reader, subject).await {
        Some(entrances) if entrances.is_empty() => Traffic::default(),
        _ => Traffic::unknown("requests are not recorded"),
    }
}

/// Returns the objects through which requests reach a subject: the subject itself, or the Services of its pods. Returns
/// `None` if the Services cannot be listed.
async fn entrances(reader: &dyn Reader, subject: &Subject) -> Option<Vec<Key>> {
    let Subject::Object(object) = subject else { return Some(Vec::new()) };
    let key = object.key();
    let pod_labels = match object {
        Object::Pod(pod) => &pod.metadata.labels,
        Object::Deployment(deployment) => &deployment.spec.template.metadata.labels,
        Object::ReplicaSet(set) => &set.spec.template.metadata.labels,
        Object::StatefulSet(set) => &set.spec.template.metadata.labels,
        Object::DaemonSet(set) => &set.spec.template.metadata.labels,
        _ if takes_requests(&key) => return Some(vec![key]),
        _ => return Some(Vec::new()),
    };
    let mut keys = Vec::new();
    for listed in reader.list(&Collection::of(&Key::new(Kind::Service, &key.namespace, ""))).await.ok()? {
        if let Object::Service(service) = listed
            && !service.spec.selector.is_empty()
            && Selector::from_map(&service.spec.selector).matches(pod_labels)
        {
            keys.push(service.key());
        }
    }
    Some(keys)
}

fn takes_requests(key: &Key) -> bool {
    let names = key.kind_names();
    matches!(
        (names.group, names.kind),
        ("", "Service") | ("networking.k8s.io", "Ingress") | (GATEWAY_GROUP, "HTTPRoute" | "GRPCRoute")
    )
}
