//! Routes of a node's own service.

use super::fields::{Field, Kind};
use super::manifest::PodRequest;
use super::node::NodeService;
use super::record::PodRecord;
use super::route::{ErrorResponse, HandlerResult, Reply, Route, RouteRequest};
use super::routes::CONTAINER;
use super::view::{pod_health, state};
use hyper::Method;
use serde::Deserialize;
use serde_json::{Value, json};
use std::sync::Arc;
use steersman_core::domain::Pod;

const RESERVATION: &[Field] = &[
    Field::required("pod_id", Kind::Id, "ID of the pod"),
    Field::or("cpu_cores_req", Kind::Cores, "1", "Cores that the pod uses"),
];

const POD_SPEC: &[Field] = &[
    Field::required("name", Kind::Name, "Name of the pod"),
    Field::or("cpu_cores_req", Kind::Cores, "1", "Cores that the pod uses"),
    Field::optional("ip_address", Kind::Text, "Address that the service assigned; derived from the ID"),
    Field::required("containers", Kind::List(CONTAINER, 1), "List of at least one container"),
    Field::optional("environment", Kind::StringMap, "Environment variables for all containers"),
];

const RUN_POD: &[Field] = &[
    Field::required("pod_id", Kind::Id, "ID of the pod"),
    Field::required("pod_spec", Kind::Object(POD_SPEC), "Containers to run"),
];

const COMPONENT: &[Field] = &[Field::required("status", Kind::Name, "New state: `running` or another word")];

const NODE_ID: &[Field] = &[Field::required("node_id", Kind::Id, "ID of the node")];

/// All routes of a node.
pub(super) const ROUTES: &[Route<NodeService>] = &[
    Route {
        method: Method::GET,
        path: "/",
        about: "Confirms that the node is running",
        codes: &[200],
        body: None,
        handler: |node, _| Box::pin(async move { Ok(Reply::text(format!("Kube_9 node {} is running!", node.id))) }),
    },
    Route {
        method: Method::GET,
        path: "/status",
        about: "Returns the node and its free resources",
        codes: &[200],
        body: None,
        handler: |node, _| Box::pin(status(node)),
    },
    Route {
        method: Method::GET,
        path: "/pods",
        about: "Returns the IDs of its pods",
        codes: &[200],
        body: None,
        handler: |node, _| Box::pin(list(node)),
    },
    Route {
        method: Method::POST,
        path: "/pods",
        about: "Reserves the cores of a pod without running anything",
        codes: &[200],
        body: Some(RESERVATION),
        handler: |node, call| Box::pin(reserve(node, call)),
    },
    Route {
        method: Method::POST,
        path: "/run_pod",
        about: "Runs a pod",
        codes: &[200, 500],
        body: Some(RUN_POD),
        handler: |node, call| Box::pin(run(node, call)),
    },
    Route {
        method: Method::GET,
        path: "/pods/{id}/status",
        about: "Returns the state of the containers of a pod",
        codes: &[200, 404],
        body: None,
        handler: |node, call| Box::pin(pod_status(node, call)),
    },
    Route {
        method: Method::DELETE,
        path: "/pods/{id}",
        about: "Stops a pod",
        codes: &[200, 404],
        body: None,
        handler: |node, call| Box::pin(delete(node, call)),
    },
    Route {
        method: Method::PATCH,
        path: "/components/{name}",
        about: "Sets the state of a component and reports it",
        codes: &[200, 404],
        body: Some(COMPONENT),
        handler: |node, call| Box::pin(set_component(node, call)),
    },
    Route {
        method: Method::POST,
        path: "/heartbeat",
        about: "Sends a heartbeat now",
        codes: &[200, 500],
        body: None,
        handler: |node, _| Box::pin(heartbeat(node)),
    },
    Route {
        method: Method::POST,
        path: "/api/update_node_id",
        about: "Confirms the node ID that the service assigned, and sends a heartbeat",
        codes: &[200, 500],
        body: Some(NODE_ID),
        handler: |node, call| Box::pin(update_id(node, call)),
    },
];

async fn status(node: &NodeService) -> HandlerResult {
    let snapshot = node.snapshot().await?;
    let found =
        snapshot.nodes.first().ok_or_else(|| ErrorResponse::not_found("the node is no longer in the cluster"))?;
    let (record, object) = found;
    Ok(Reply::json(json!({
        "id": record.id,
        "name": record.name,
        "node_type": record.node_type,
        "cpu_cores_total": record.cores,
        "cpu_cores_avail": snapshot.free_cores(record, object),
        "health_status": state(record, object),
        "pod_ids": snapshot.pods_on(object).map(|(pod, _)| pod.id).collect::<Vec<_>>(),
        "components": node.components(),
    })))
}

async fn list(node: &NodeService) -> HandlerResult {
    let snapshot = node.snapshot().await?;
    let on_node = snapshot.pods.iter().filter(|(_, pod)| pod.spec.node_name == node.object_name);
    Ok(Reply::json(json!({"pod_ids": on_node.map(|(pod, _)| pod.id).collect::<Vec<_>>()})))
}

/// Finds a pod of this node.
async fn find(node: &NodeService, call: &RouteRequest) -> Result<(PodRecord, Arc<Pod>), ErrorResponse> {
    let id = call.id("pod")?;
    let found = node.pods.find(id).await?;
    if found.1.spec.node_name == node.object_name {
        Ok(found)
    } else {
        Err(ErrorResponse::not_found(format!("pod {id} is not on this node")))
    }
}

/// Runs a pod on this node, or returns it if it already runs.
async fn run_here(node: &NodeService, id: u32, request: &PodRequest) -> Result<Arc<Pod>, ErrorResponse> {
    if node.pods.create(id, request, Some(&node.object_name)).await?.is_none() {
        let (_, pod) = node.pods.find(id).await?;
        if pod.spec.node_name != node.object_name {
            return Err(ErrorResponse::bad_request(format!("pod_id: pod {id} already exists on another node")));
        }
    }
    node.pods.wait_until_started(id).await
}

async fn reserve(node: &NodeService, mut call: RouteRequest) -> HandlerResult {
    #[derive(Deserialize)]
    struct Reservation {
        pod_id: u32,
        cpu_cores_req: u32,
    }
    let Reservation { pod_id, cpu_cores_req } = call.parse_body()?;
    let container = super::fields::check(&json!({}), CONTAINER).map_err(ErrorResponse::internal)?.object;
    let request = json!({"name": format!("pod-{pod_id}"), "cpu_cores_req": cpu_cores_req, "containers": [container]});
    let request: PodRequest =
        serde_json::from_value(request).map_err(|error| ErrorResponse::internal(error.to_string()))?;
    run_here(node, pod_id, &request).await?;
    Ok(Reply::message(format!("pod {pod_id} has {cpu_cores_req} cores")).with_ignored(&call.body.ignored))
}

async fn run(node: &NodeService, mut call: RouteRequest) -> HandlerResult {
    #[derive(Deserialize)]
    struct Run {
        pod_id: u32,
        pod_spec: PodRequest,
    }
    let Run { pod_id, pod_spec } = call.parse_body()?;
    let pod = run_here(node, pod_id, &pod_spec).await?;
    let record = PodRecord::of(&pod).ok_or_else(|| ErrorResponse::internal("the pod was replaced"))?;
    let containers = pod_health(&record, &pod)["containers"].take();
    let response = json!({
        "status": "success",
        "message": format!("pod {pod_id} runs on node {}", node.id),
        "pod_status": {"containers": containers},
    });
    Ok(Reply::json(response).with_ignored(&call.body.ignored))
}

async fn pod_status(node: &NodeService, call: RouteRequest) -> HandlerResult {
    let (record, pod) = find(node, &call).await?;
    Ok(Reply::json(pod_health(&record, &pod)))
}

async fn delete(node: &NodeService, call: RouteRequest) -> HandlerResult {
    let (record, _) = find(node, &call).await?;
    node.pods.delete(record.id, false).await?;
    Ok(Reply::message(format!("pod {} deleted", record.id)))
}

async fn report(node: &NodeService) -> Result<Value, ErrorResponse> {
    node.send_heartbeat().await.map_err(|error| ErrorResponse::internal(format!("heartbeat failed: {error:#}")))
}

async fn set_component(node: &NodeService, call: RouteRequest) -> HandlerResult {
    let status = call.body.object.get("status").and_then(Value::as_str).unwrap_or_default().to_owned();
    let message = format!("{} is {status}", call.path_param);
    {
        let mut components = node.components.lock();
        let known = components.keys().cloned().collect::<Vec<_>>().join(", ");
        let Some(component) = components.get_mut(&call.path_param) else {
            return Err(ErrorResponse::not_found(format!(
                "unknown component {:?}: the components are {known}",
                call.path_param
            )));
        };
        *component = status;
    }
    report(node).await?;
    Ok(Reply::message(message))
}

async fn heartbeat(node: &NodeService) -> HandlerResult {
    let response = report(node).await?;
    Ok(Reply::json(json!({"message": "heartbeat sent", "answer": response})))
}

async fn update_id(node: &NodeService, call: RouteRequest) -> HandlerResult {
    let id = call.body.object.get("node_id").and_then(Value::as_u64);
    if id != Some(node.id.into()) {
        return Err(ErrorResponse::bad_request(format!(
            "node_id: the ID of this node is {} and cannot change",
            node.id
        )));
    }
    report(node).await?;
    Ok(Reply::json(json!({"message": "ID confirmed, heartbeat sent", "node_id": node.id})))
}
