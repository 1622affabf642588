//! `GET /events`: the newest Events in all of the user's namespaces. They are listed rather than watched, because the API
//! cannot mask the messages in a watch.

use crate::caller::Caller;
use crate::input::Query;
use crate::rejection::{Rejection, json_response};
use http::{Response, StatusCode};
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use steersman_domain::Kind;
use steersman_http::Body;
use steersman_projects::Error;
use steersman_projects::api::{ApiRequest, path_of};

/// The number of Events in a response. The older ones are only counted.
const MAX_EVENTS: usize = 1000;
/// The selectors of the Events that the overview shows: warnings, healing and scaling.
const NOTABLE: [(&str, &str); 4] = [
    ("fieldSelector", "type=Warning"),
    ("labelSelector", "steersman.io/healing-event"),
    ("fieldSelector", "reason=ScalingReplicaSet"),
    ("fieldSelector", "reason=SuccessfulRescale"),
];

#[derive(Deserialize)]
struct Identity {
    metadata: Metadata,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Metadata {
    resource_version: String,
    uid: String,
}

/// A role may cover pods but not Events.
fn ignore_forbidden<T>(error: Error) -> Result<Option<T>, Error> {
    if error.has_status(403) { Ok(None) } else { Err(error) }
}

/// Returns the notable Events, or with `all=true` every one, now or `at` a revision.
pub(crate) async fn list(caller: &Caller, query: &Query) -> Result<Response<Body>, Rejection> {
    let client = caller.client();
    let selectors: &[_] = if query.text("all") == "true" { &[("fieldSelector", "")] } else { &NOTABLE };
    // Several selectors can match one Event, and a revision can contain several Events.
    let mut by_revision = BTreeMap::<(u64, String), Box<RawValue>>::new();
    for namespace in caller.namespaces().await? {
        let path = path_of(Kind::Event, Some(namespace.as_str()).filter(|name| !name.is_empty()));
        for (parameter, selector) in selectors {
            let request = ApiRequest::get(&path).query(parameter, *selector).at(query.text("at")).hide_secrets(true);
            let mut chunks = client.in_chunks(request);
            while let Some(events) = chunks.next_items().await.or_else(ignore_forbidden)? {
                for event in events {
                    let Identity { metadata } = serde_json::from_str(event.get()).map_err(Rejection::bad_gateway)?;
                    by_revision.insert((metadata.resource_version.parse().unwrap_or_default(), metadata.uid), event);
                }
            }
        }
    }
    let omitted = by_revision.len().saturating_sub(MAX_EVENTS);
    let items = by_revision.into_values().skip(omitted).map(|event| serde_json::from_str(event.get()));
    let mut items: Vec<Value> = items.collect::<Result<_, _>>().map_err(Rejection::bad_gateway)?;
    caller.mask_messages(&mut items, "").await;
    Ok(json_response(StatusCode::OK, &json!({"items": items, "omitted": omitted})))
}
