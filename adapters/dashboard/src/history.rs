//! The changes that `steer history` and `steer diff` show, as masked text.

use crate::caller::Caller;
use crate::input::Query;
use crate::rejection::{Rejection, json_response};
use http::{Response, StatusCode};
use serde_json::{Value, json};
use steersman_domain::views::decode;
use steersman_http::Body;
use steersman_projects::api::ApiRequest;
use steersman_projects::changes::{Change, deletion_request};
use steersman_projects::hiding::Changes;

/// The resources whose changes the overview shows.
const RESOURCES: [&str; 9] = [
    "configmaps",
    "cronjobs.batch",
    "daemonsets.apps",
    "deployments.apps",
    "horizontalpodautoscalers.autoscaling",
    "jobs.batch",
    "nodes",
    "services",
    "statefulsets.apps",
];

/// Handles `GET /history`: the last `limit` changes of the object at the API `path`.
pub(crate) async fn of_object(caller: &Caller, query: &Query) -> Result<Response<Body>, Rejection> {
    let path = query.text("path");
    let segments = Vec::from_iter(path.split('/'));
    let (namespace, resource) = match segments[..] {
        ["", "api" | "apis", .., "namespaces", namespace, resource, _] => (namespace, resource),
        ["", "api" | "apis", .., resource, _] => ("", resource),
        _ => return Err(Rejection::bad_request("path must be an object's API path")),
    };
    let request = ApiRequest::get(format!("{path}/history")).query("limit", query.text("limit"));
    let mut history: Changes = serde_json::from_value(caller.client().json(request.hide_secrets(true)).await?)
        .map_err(Rejection::bad_gateway)?;
    let has_values = !history.namespaces(namespace).is_empty();
    let mask = caller.mask(if has_values { namespace } else { "" }).await;
    history.hide(mask.known.clone(), Some(resource));
    let history = json!(history);
    let changes: Vec<Change> = decode(&history["items"]);
    let response = json!({
        "items": Vec::from_iter(changes.iter().map(describe)),
        "omitted": history["metadata"]["remainingItemCount"],
        "deletion": deletion_request(&changes).map(describe),
    });
    Ok(json_response(StatusCode::OK, &response))
}

fn describe(change: &Change) -> Value {
    json!({"time": change.time, "by": change.author(), "summary": change.summary(), "userSummary": change.user_summary()})
}

/// Handles `GET /changes`: the objects that have changed since the revision `from`, without their fields.
pub(crate) async fn changed_objects(caller: &Caller, query: &Query) -> Result<Response<Body>, Rejection> {
    let client = caller.client();
    let mut items = Vec::new();
    for namespace in caller.namespaces().await? {
        // With one resource at a time, the server does not compare pods and Events.
        for resource in RESOURCES {
            let request = ApiRequest::get("/apis/steersman.io/v1/changes").query("resource", resource);
            let request = request.query("from", query.text("from")).query("namespace", namespace.as_str());
            let response = match client.json(request).await {
                Err(error) if error.has_status(403) => continue,
                response => response?,
            };
            for item in response["items"].as_array().into_iter().flatten() {
                let is_edited = decode::<Change>(item).is_edit();
                items.extend(is_edited.then(|| json!({"object": item["object"], "revision": item["resourceVersion"]})));
            }
        }
    }
    Ok(json_response(StatusCode::OK, &json!({"items": items})))
}
