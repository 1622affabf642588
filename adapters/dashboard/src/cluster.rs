//! Streams nodes, workloads and pods over one connection, since browsers open few connections. The stream starts with
//! the existing objects and continues with their changes, as the API's watches deliver them. A line names the source of
//! the lines that follow:
//!
//! ```text
//! {"from":"nodes"}
//! {"type":"ADDED","object":{"kind":"Node",…}}
//! ```
//!
//! A pod's line also has its `requests`, as the scheduler counts them.
//!
//! `?at=REVISION` lists the objects at a past revision, and then ends.
//! `?nodes=REVISION&pods=REVISION…` delivers only the changes after these revisions.

use crate::caller::Caller;
use crate::input::Query;
use crate::rejection::{JSON_LINES, Rejection, typed_response};
use bytes::Bytes;
use futures_util::stream::{self, BoxStream, StreamExt as _, TryStreamExt as _};
use http::{Response, StatusCode};
use http_body_util::BodyExt as _;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use std::future::ready;
use std::time::Duration;
use steersman_domain::Pod;
use steersman_domain::ledger::{self, Resources};
use steersman_http::{Body, BoxError};

/// The API resources that the pages watch, by name and path.
const SOURCES: [(&str, &str); 10] = [
    ("nodes", "/api/v1/nodes"),
    ("deployments", "/apis/apps/v1/deployments"),
    ("statefulsets", "/apis/apps/v1/statefulsets"),
    ("daemonsets", "/apis/apps/v1/daemonsets"),
    ("replicasets", "/apis/apps/v1/replicasets"),
    ("cronjobs", "/apis/batch/v1/cronjobs"),
    ("jobs", "/apis/batch/v1/jobs"),
    ("services", "/api/v1/services"),
    ("autoscalers", "/apis/autoscaling/v2/horizontalpodautoscalers"),
    ("pods", "/api/v1/pods"),
];
/// Ends the initial objects of a source that the user may not list.
const END_OF_OBJECTS: &str =
    r#"{"type":"BOOKMARK","object":{"metadata":{"annotations":{"k8s.io/initial-events-end":"true"}}}}"#;

/// Interval between the empty lines that keep the stream alive.
pub(crate) const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(4);

/// An item of the stream. `None` means that one of its sources has ended.
type Chunk = Option<Result<Bytes, BoxError>>;

/// A watch event.
#[derive(Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
struct Frame<'a> {
    #[serde(rename = "type")]
    kind: &'a str,
    #[serde(borrow)]
    object: &'a RawValue,
    #[serde(skip_deserializing, skip_serializing_if = "Option::is_none")]
    requests: Option<Resources>,
    /// True if the requests are reserved on the pod's node.
    #[serde(skip_deserializing, skip_serializing_if = "std::ops::Not::not")]
    is_reserved: bool,
}

#[derive(Deserialize)]
struct List<'a> {
    #[serde(borrow)]
    items: Vec<&'a RawValue>,
}

/// Returns the objects that the user may list, and their changes for as long as the heartbeats continue.
pub(crate) async fn stream(
    caller: &Caller,
    query: &Query,
    heartbeats: BoxStream<'static, ()>,
) -> Result<Response<Body>, Rejection> {
    let namespaces = caller.namespaces().await?;
    let at = query.number("at")?;
    let mut sources = Vec::new();
    for (name, path) in SOURCES {
        let params = match (at, query.number(name)?) {
            (Some(at), _) => format!("resourceVersion={at}&resourceVersionMatch=Exact"),
            // The watches of several namespaces are at different revisions.
            (None, Some(_)) if !caller.user.can_read() => return Err(Rejection::new(StatusCode::GONE, "list again")),
            (None, Some(seen)) => format!("watch=true&allowWatchBookmarks=true&resourceVersion={seen}"),
            (None, None) => {
                "watch=true&allowWatchBookmarks=true&sendInitialEvents=true&resourceVersionMatch=NotOlderThan"
                    .to_owned()
            }
        };
        let earlier = sources.len();
        let (version, plural) = path.rsplit_once('/').unwrap_or_default();
        for namespace in namespaces.iter().filter(|namespace| namespace.is_empty() || name != "nodes") {
            let path =
                if namespace.is_empty() { path.into() } else { format!("{version}/namespaces/{namespace}/{plural}") };
            match caller.api.get(format!("{path}?{params}")).await {
                Err(rejection) if rejection.code == StatusCode::FORBIDDEN => {}
                body if at.is_some() => sources.push(listed(name, body?).await?),
                body => sources.push(watched(name, body?)),
            }
        }
        if sources.len() == earlier {
            sources.push(stream::iter([Some(Ok(format!("{}{END_OF_OBJECTS}\n", heading(name)).into()))]).boxed());
        }
    }
    if at.is_some() {
        return Ok(typed_response(JSON_LINES, Body::stream(stream::iter(sources).flatten().filter_map(ready))));
    }
    sources.push(heartbeats.map(|()| Some(Ok(Bytes::from_static(b"\n")))).chain(stream::iter([None])).boxed());
    // The API ends each watch after a while. The page then resumes from its last revision.
    let chunks = stream::select_all(sources).take_while(|chunk| ready(chunk.is_some())).filter_map(ready);
    Ok(typed_response(JSON_LINES, Body::stream(chunks)))
}

fn heading(source: &str) -> String {
    format!("{{\"from\":\"{source}\"}}\n")
}

/// Returns the lines for a list, as if a watch had added its objects.
async fn listed(source: &str, body: Body) -> Result<BoxStream<'static, Chunk>, Rejection> {
    let body = body.collect_all().await.map_err(Rejection::bad_gateway)?;
    let list: List<'_> = serde_json::from_slice(&body).map_err(Rejection::bad_gateway)?;
    let frames =
        list.items.into_iter().map(|object| Ok(Frame { kind: "ADDED", object, requests: None, is_reserved: false }));
    let lines = encode(source, frames).map_err(Rejection::bad_gateway)?;
    Ok(stream::iter([Some(Ok(lines))]).boxed())
}

/// Returns the lines of a watch, whose chunks end with a line.
fn watched(source: &'static str, body: Body) -> BoxStream<'static, Chunk> {
    let chunks = body.into_data_stream().and_then(move |chunk| {
        ready(match source {
            "pods" => encode(source, serde_json::Deserializer::from_slice(&chunk).into_iter()).map_err(Into::into),
            _ => Ok([heading(source).as_bytes(), &chunk].concat().into()),
        })
    });
    chunks.map(Some).chain(stream::iter([None])).boxed()
}

fn encode<'a>(source: &str, frames: impl Iterator<Item = serde_json::Result<Frame<'a>>>) -> serde_json::Result<Bytes> {
    let mut lines = heading(source).into_bytes();
    for frame in frames {
        let mut frame = frame?;
        if source == "pods" && matches!(frame.kind, "ADDED" | "MODIFIED") {
            let pod: Pod = serde_json::from_str(frame.object.get())?;
            frame.requests = Some(pod.requests());
            frame.is_reserved = ledger::counts(&pod);
        }
        serde_json::to_writer(&mut lines, &frame)?;
        lines.push(b'\n');
    }
    Ok(lines.into())
}
