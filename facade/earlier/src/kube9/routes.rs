//! Routes of the service.

use super::fields::{Field, Kind};
use super::manifest::PodRequest;
use super::record::Heartbeat;
use super::route::{ErrorResponse, HandlerResult, Reply, Route, RouteRequest};
use super::service::Service;
use super::view::{address, container, ip_address, kind, pod_health, pod_state, runtime, state};
use hyper::Method;
use serde::Deserialize;
use serde_json::json;
use steersman_core::Query;
use steersman_core::domain::Namespace;

const NODE: &[Field] = &[
    Field::required("name", Kind::Name, "Unique name of the node"),
    Field::required("cpu_cores_avail", Kind::Cores, "Number of cores"),
    Field::or("node_type", Kind::OneOf(&["worker", "master"]), "\"worker\"", "Workers run pods, masters do not"),
];

pub(super) const CONTAINER: &[Field] = &[
    Field::optional("name", Kind::Name, "Name of the container. Default: POD-container-NNNN"),
    Field::or(
        "image",
        Kind::Text,
        "\"nginx:latest\"",
        "Name of the image, for information only: the container runs \
        `command`",
    ),
    Field::or("cpu_req", Kind::Amount, "0.1", "Its share of the pod's cores"),
    Field::or("memory_req", Kind::Amount, "128", "Required memory in MB"),
    Field::optional(
        "command",
        Kind::Command,
        "Command to run: a string for the shell or a list of strings. Default: nothing runs",
    ),
    Field::optional("args", Kind::Command, "Arguments after the command"),
];

const VOLUME: &[Field] = &[
    Field::optional("name", Kind::Name, "Name of the volume. Default: POD-volume-NNNN"),
    Field::or(
        "type",
        Kind::OneOf(&["emptyDir", "hostPath", "configMap", "secret"]),
        "\"emptyDir\"",
        "A directory of the pod, the host directory at this path, or the pod's config items or secrets as files",
    ),
    Field::or("size", Kind::Amount, "1", "Maximum size in GB"),
    Field::optional("path", Kind::Path, "Mount path in the containers. Default: /data, or /data-N if that is in use"),
];

const CONFIG: &[Field] = &[
    Field::optional("name", Kind::Name, "Name of the item. Default: POD-config-NNNN"),
    Field::or("type", Kind::OneOf(&["env", "secret"]), "\"env\"", "Responses never contain the value of a secret"),
    Field::or("key", Kind::Variable, "\"KEY\"", "Environment variable that holds the value in the containers"),
    Field::or("value", Kind::AnyString, "\"VALUE\"", "Value of the item"),
];

pub(super) const POD: &[Field] = &[
    Field::required("name", Kind::Name, "Unique name of the pod"),
    Field::required("cpu_cores_req", Kind::Cores, "Number of cores that the pod uses"),
    Field::required("containers", Kind::List(CONTAINER, 1), "List of at least one container"),
    Field::or("volumes", Kind::List(VOLUME, 0), "[]", "Volumes of the pod"),
    Field::or("config", Kind::List(CONFIG, 0), "[]", "Config items of the pod"),
];

const HEARTBEAT: &[Field] = &[
    Field::optional("pod_ids", Kind::Ids, "Pods of the node"),
    Field::optional("cpu_cores_avail", Kind::Count, "Number of free cores"),
    Field::optional("health_status", Kind::Name, "Health of the node"),
    Field::optional("components", Kind::StringMap, "State of each component"),
    Field::optional("process_id", Kind::Id, "Process ID of the node"),
    Field::optional("ip", Kind::Name, "Address of the node's own routes"),
    Field::optional("port", Kind::Id, "Port of the node's own routes"),
];

/// A route.
macro_rules! route {
    ($method:ident $path:literal $codes:expr, $body:expr, $handler:expr, $about:literal) => {
        Route {
            method: Method::$method,
            path: $path,
            about: $about,
            codes: &$codes,
            body: $body,
            handler: |service, call| Box::pin($handler(service, call)),
        }
    };
}

/// All routes of the service. If two match a path, the first one handles it.
pub(super) const ROUTES: &[Route<Service>] = &[
    route!(GET "/" [200], None, index, "Confirms that the service is running"),
    route!(GET "/test_db" [200], None, test_db, "Checks whether the cluster's objects can be read"),
    route!(POST "/nodes/" [201, 500], Some(NODE), create_node, "Creates a node"),
    route!(GET "/nodes/" [200], None, list_nodes, "All nodes"),
    route!(GET "/nodes/health" [200], None, nodes_health, "Returns the health of all nodes"),
    route!(GET "/nodes/{id}" [200, 404], None, get_node, "A node"),
    route!(
        DELETE "/nodes/{id}" [200, 400, 404], None, delete_node,
        "Deletes a node that has no pods or has failed permanently"
    ),
    route!(POST "/nodes/{id}/heartbeat" [200, 404], Some(HEARTBEAT), heartbeat, "Records a heartbeat of a node"),
    route!(
        POST "/nodes/{id}/simulate/failure" [200, 400, 404], None, simulate_failure,
        "Kills the process of a node, to simulate a crash"
    ),
    route!(POST "/nodes/{id}/deregister" [200, 404, 503], None, deregister, "Deregisters a node and moves its pods"),
    route!(
        POST "/nodes/{id}/force_cleanup" [200, 400, 404], None, force_cleanup,
        "Removes the process of a node that has failed permanently"
    ),
    route!(POST "/pods/" [200, 500], Some(POD), create_pod, "Creates a pod"),
    route!(GET "/pods/" [200], None, list_pods, "All pods"),
    route!(GET "/pods/{id}" [200, 404], None, get_pod, "A pod"),
    route!(DELETE "/pods/{id}" [200, 404], None, delete_pod, "Deletes a pod"),
    route!(GET "/pods/{id}/health" [200, 404], None, get_pod_health, "Returns the state of the containers of a pod"),
];

async fn index(_: &Service, _: RouteRequest) -> HandlerResult {
    Ok(Reply::text("Kube_9 API is running!"))
}

async fn test_db(service: &Service, _: RouteRequest) -> HandlerResult {
    let read = service.cluster.list::<Namespace>(&Query::all()).await;
    Ok(Reply::text(match read {
        Ok(_) => "Database Connected!".to_owned(),
        Err(error) => format!("Database Connection failed: {error}"),
    }))
}

async fn create_node(service: &Service, mut call: RouteRequest) -> HandlerResult {
    #[derive(Deserialize)]
    struct Request {
        name: String,
        node_type: String,
        cpu_cores_avail: u32,
    }
    let Request { name, node_type, cpu_cores_avail } = call.parse_body()?;
    let (record, node) = service.create_node(&name, &node_type, cpu_cores_avail).await?;
    let process = container(&record, &node);
    let response = json!({
        "id": record.id,
        "name": record.name,
        "node_type": record.node_type,
        "cpu_cores": record.cores,
        "status": state(&record, &node),
        "container_id": process["id"],
        "node_ip": process["ip"],
        "message": format!("node {:?} created", record.name),
    });
    Ok(Reply::created(response).with_ignored(&call.body.ignored))
}

async fn list_nodes(service: &Service, _: RouteRequest) -> HandlerResult {
    let snapshot = service.snapshot().await?;
    Ok(Reply::json(snapshot.nodes.iter().map(|node| snapshot.node_summary(node)).collect()))
}

async fn nodes_health(service: &Service, _: RouteRequest) -> HandlerResult {
    let snapshot = service.snapshot().await?;
    Ok(Reply::json(snapshot.nodes.iter().map(|node| snapshot.node_health(node)).collect()))
}

async fn get_node(service: &Service, call: RouteRequest) -> HandlerResult {
    let id = call.id("node")?;
    let snapshot = service.snapshot().await?;
    let node = snapshot.nodes.iter().find(|(record, _)| record.id == id);
    let node = node.ok_or_else(|| ErrorResponse::not_found(format!("node {id} not found")))?;
    Ok(Reply::json(snapshot.node_details(node)))
}

async fn delete_node(service: &Service, call: RouteRequest) -> HandlerResult {
    let id = call.id("node")?;
    service.delete_node(id).await?;
    Ok(Reply::message(format!("node {id} deleted")))
}

async fn heartbeat(service: &Service, mut call: RouteRequest) -> HandlerResult {
    let heartbeat: Heartbeat = call.parse_body()?;
    let found = match call.id("node") {
        Ok(id) => service.node(id).await,
        Err(rejection) => Err(rejection),
    };
    let found = found.map_err(|mut rejection| {
        if rejection.status == hyper::StatusCode::NOT_FOUND {
            rejection.extra.insert("node_status".to_owned(), "non_existent".into());
            rejection.extra.insert("should_stop_heartbeat".to_owned(), true.into());
        }
        rejection
    })?;
    if state(&found.0, &found.1) == "permanently_failed" {
        return Ok(Reply::json(json!({
            "message": format!("node {} has failed permanently", found.0.id),
            "node_status": "permanently_failed",
            "should_stop_heartbeat": true,
            "should_terminate": true,
        })));
    }
    let status = service.record_heartbeat(&found, heartbeat).await?;
    let response = json!({"message": "heartbeat received", "node_status": status, "should_stop_heartbeat": false});
    Ok(Reply::json(response).with_ignored(&call.body.ignored))
}

async fn simulate_failure(service: &Service, call: RouteRequest) -> HandlerResult {
    let id = call.id("node")?;
    service.fail_node(id).await?;
    Ok(Reply::message(format!("node {id} has failed")))
}

async fn deregister(service: &Service, call: RouteRequest) -> HandlerResult {
    let id = call.id("node")?;
    service.deregister_node(id).await?;
    Ok(Reply::message(format!("node {id} deregistered: its pods move to other nodes")))
}

async fn force_cleanup(service: &Service, call: RouteRequest) -> HandlerResult {
    let id = call.id("node")?;
    service.clean_up_node(id).await?;
    Ok(Reply::message(format!("removed the process of node {id}")))
}

async fn create_pod(service: &Service, mut call: RouteRequest) -> HandlerResult {
    let request: PodRequest = call.parse_body()?;
    let (record, pod) = service.create_pod(&request).await?;
    let snapshot = service.snapshot().await?;
    let details = json!({
        "id": record.id,
        "name": record.name,
        "ip_address": ip_address(record.id),
        "address": address(&record, &pod),
        "node": snapshot.node_of(&pod).map(|(node, _)| node.name.as_str()),
        "type": kind(&record),
        "runtime": runtime(&record),
        "status": pod_state(&pod),
        "containers_count": record.containers.len(),
    });
    let response = json!({"message": format!("pod {:?} created", record.name), "pod_details": details});
    Ok(Reply::json(response).with_ignored(&call.body.ignored))
}

async fn list_pods(service: &Service, _: RouteRequest) -> HandlerResult {
    let snapshot = service.snapshot().await?;
    Ok(Reply::json(snapshot.pods.iter().map(|pod| snapshot.pod(pod, false)).collect()))
}

async fn get_pod(service: &Service, call: RouteRequest) -> HandlerResult {
    let id = call.id("pod")?;
    let snapshot = service.snapshot().await?;
    let pod = snapshot.pods.iter().find(|(record, _)| record.id == id);
    let pod = pod.ok_or_else(|| ErrorResponse::not_found(format!("pod {id} not found")))?;
    Ok(Reply::json(snapshot.pod(pod, true)))
}

async fn delete_pod(service: &Service, call: RouteRequest) -> HandlerResult {
    let id = call.id("pod")?;
    service.delete_pod(id).await?;
    Ok(Reply::message(format!("pod {id} deleted")))
}

async fn get_pod_health(service: &Service, call: RouteRequest) -> HandlerResult {
    let (record, pod) = service.pods.find(call.id("pod")?).await?;
    let snapshot = service.snapshot().await?;
    let unhealthy = snapshot
        .node_of(&pod)
        .map(|(node, object)| (node, state(node, object)))
        .filter(|(_, health)| *health != "healthy");
    Ok(Reply::json(match unhealthy {
        None => pod_health(&record, &pod),
        Some((node, health)) => json!({
            "pod_id": record.id.to_string(),
            "pod_name": record.name,
            "overall_status": pod_state(&pod),
            "error": format!("node {:?} is {health} and does not report the state of the pod", node.name),
        }),
    }))
}
