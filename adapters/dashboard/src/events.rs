//! `GET /events`: the newest Events in all of the user's namespaces. They are listed rather than watched, because the API
//! cannot mask the messages in a watch.

use crate::caller::Caller;
use crate::input::Query;
use crate::rejection::{Rejection, json_response};
use http::{Response, StatusCode};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use steersman_domain::Kind;
use steersman_http::Body;
use steersman_projects::api::{ApiRequest, path_of};
use steersman_projects::typed::resource_version;

/// The number of Events in a response. The older ones are only counted.
const MAX_EVENTS: usize = 1000;
/// The selectors of the Events that the overview shows: warnings, healing and scaling.
const NOTABLE: [(&str, &str); 4] = [
    ("fieldSelector", "type=Warning"),
    ("labelSelector", "steersman.io/healing-event"),
    ("fieldSelector", "reason=ScalingReplicaSet"),
    ("fieldSelector", "reason=SuccessfulRescale"),
];

/// Returns the notable Events, or with `all=true` every one, now or `at` a revision.
pub(crate) async fn list(caller: &Caller, query: &Query) -> Result<Response<Body>, Rejection> {
    let client = caller.client();
    let selectors: &[_] = if query.text("all") == "true" { &[("fieldSelector", "")] } else { &NOTABLE };
    // Several selectors can match one Event, and a revision can contain several Events.
    let mut by_revision = BTreeMap::<(u64, String), Value>::new();
    for namespace in caller.namespaces().await? {
        let path = path_of(Kind::Event, Some(namespace.as_str()).filter(|name| !name.is_empty()));
        for (parameter, selector) in selectors {
            let request = ApiRequest::get(&path).query(parameter, *selector).at(query.text("at")).hide_secrets(true);
            let events = match client.list(&request).await {
                Err(error) if error.has_status(403) => break,
                events => events?,
            };
            for event in events {
                let revision = resource_version(&event).parse().unwrap_or_default();
                by_revision.insert((revision, event["metadata"]["uid"].to_string()), event);
            }
        }
    }
    let omitted = by_revision.len().saturating_sub(MAX_EVENTS);
    let mut items = Vec::from_iter(by_revision.into_values().skip(omitted));
    caller.mask_messages(&mut items, "").await;
    Ok(json_response(StatusCode::OK, &json!({"items": items, "omitted": omitted})))
}
