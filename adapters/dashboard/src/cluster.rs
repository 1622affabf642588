//! Streams all objects that the pages show over one connection, since browsers open few
//! connections. The stream starts with the existing objects and continues with their changes, as
//! watches of the API deliver them. A line names the source of the lines that follow:
//!
//! ```text
//! {"from":"nodes"}
//! {"type":"ADDED","object":{"kind":"Node",…}}
//! ```
//!
//! `?at=REVISION` lists the objects at a past revision, one per line, and then ends.
//! `?nodes=REVISION&pods=REVISION…` delivers only the changes after these revisions.

use crate::api::Api;
use crate::rejection::Rejection;
use bytes::Bytes;
use form_urlencoded::parse;
use futures_util::stream::{self, BoxStream, StreamExt as _};
use http::{HeaderValue, Request, Response, StatusCode, header};
use http_body_util::{BodyStream, Empty};
use std::time::Duration;
use steersman_http::{Body, BoxError};

/// API resources that the pages watch, by name and path. Events are filtered, since a cluster can have
/// thousands of them.
const SOURCES: [(&str, &str, &str); 14] = [
    ("nodes", "/api/v1/nodes", ""),
    ("deployments", "/apis/apps/v1/deployments", ""),
    ("statefulsets", "/apis/apps/v1/statefulsets", ""),
    ("daemonsets", "/apis/apps/v1/daemonsets", ""),
    ("replicasets", "/apis/apps/v1/replicasets", ""),
    ("cronjobs", "/apis/batch/v1/cronjobs", ""),
    ("jobs", "/apis/batch/v1/jobs", ""),
    ("services", "/api/v1/services", ""),
    ("autoscalers", "/apis/autoscaling/v2/horizontalpodautoscalers", ""),
    ("pods", "/api/v1/pods", ""),
    ("warnings", "/api/v1/events", "fieldSelector=type%3DWarning"),
    ("healing", "/api/v1/events", "labelSelector=steersman.io%2Fhealing-event"),
    ("scaling", "/api/v1/events", "fieldSelector=reason%3DScalingReplicaSet"),
    ("rescaling", "/api/v1/events", "fieldSelector=reason%3DSuccessfulRescale"),
];

/// Interval between the empty lines that keep the stream alive.
pub(crate) const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(4);

/// An item of the stream. `None` means that one of its sources has ended.
type Chunk = Option<Result<Bytes, BoxError>>;

/// Returns the objects of the cluster, or what the user may list in some namespaces, and their changes while the
/// heartbeats go on.
pub(crate) async fn stream(
    api: &Api,
    query: &str,
    namespaces: Option<&[String]>,
    heartbeats: BoxStream<'static, ()>,
) -> Result<Response<Body>, Rejection> {
    let revision = |name: &str| {
        let value = parse(query.as_bytes()).find(|(key, _)| key == name).map(|(_, value)| value.into_owned());
        value.map(|text| {
            text.parse::<u64>().map_err(|_| Rejection::new(StatusCode::BAD_REQUEST, "revisions must be numbers"))
        })
    };
    let at = revision("at").transpose()?;
    let mut sources = Vec::new();
    for (name, path, selector) in SOURCES {
        let params = match (at, revision(name).transpose()?) {
            (Some(at), _) => format!("resourceVersion={at}&resourceVersionMatch=Exact"),
            // The watches of several namespaces are at different revisions.
            (None, Some(_)) if namespaces.is_some() => return Err(Rejection::new(StatusCode::GONE, "list again")),
            (None, Some(seen)) => format!("watch=true&allowWatchBookmarks=true&resourceVersion={seen}"),
            (None, None) => {
                "watch=true&allowWatchBookmarks=true&sendInitialEvents=true&resourceVersionMatch=NotOlderThan"
                    .to_owned()
            }
        };
        let earlier = sources.len();
        let (version, plural) = path.rsplit_once('/').unwrap_or_default();
        for namespace in
            namespaces.unwrap_or(&[String::new()]).iter().filter(|namespace| namespace.is_empty() || name != "nodes")
        {
            let path =
                if namespace.is_empty() { path.into() } else { format!("{version}/namespaces/{namespace}/{plural}") };
            match source(api, name, format!("{path}?{params}&{selector}")).await {
                Err(rejection) if rejection.code == StatusCode::FORBIDDEN => {}
                opened => sources.push(opened?),
            }
        }
        if sources.len() == earlier {
            let end =
                r#"{"type":"BOOKMARK","object":{"metadata":{"annotations":{"k8s.io/initial-events-end":"true"}}}}"#;
            sources.push(stream::iter([Some(Ok(format!("{{\"from\":\"{name}\"}}\n{end}\n").into()))]).boxed());
        }
    }
    let body = match at {
        Some(_) => Body::stream(stream::iter(sources).flatten().filter_map(std::future::ready)),
        None => {
            sources.push(heartbeats.map(|()| Some(Ok(Bytes::from_static(b"\n")))).chain(stream::iter([None])).boxed());
            // The API ends each watch after a while. The page then resumes from its last revision.
            Body::stream(
                stream::select_all(sources)
                    .take_while(|chunk| std::future::ready(chunk.is_some()))
                    .filter_map(std::future::ready),
            )
        }
    };
    let mut response = Response::new(body);
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("application/x-ndjson"));
    Ok(response)
}

/// Returns the body of the API's response for a path.
pub(crate) async fn get_body(api: &Api, uri: String) -> Result<Body, Rejection> {
    let request = Request::get(uri).body(Empty::<Bytes>::new()).map_err(|error| failed(&error))?;
    body_of(api.call(request).await).await
}

fn failed(error: &dyn std::fmt::Display) -> Rejection {
    Rejection::new(StatusCode::BAD_GATEWAY, error.to_string())
}

/// Returns the body of a response, unless that is an error.
pub(crate) async fn body_of(response: Response<Body>) -> Result<Body, Rejection> {
    let status = response.status();
    let body = response.into_body();
    if status.is_success() {
        return Ok(body);
    }
    let body = body.collect_all().await.map_err(|error| failed(&error))?;
    let message = serde_json::from_slice::<serde_json::Value>(&body).unwrap_or_default()["message"].take();
    Err(Rejection::new(status, message.as_str().unwrap_or("the API refused the request")))
}

/// Streams one API response, with a line that names the source before each chunk.
async fn source(api: &Api, name: &'static str, uri: String) -> Result<BoxStream<'static, Chunk>, Rejection> {
    let body = get_body(api, uri).await?;
    let head = Bytes::from(format!("{{\"from\":\"{name}\"}}\n"));
    // Watches send whole lines. A list is one line in many chunks, which must stay together.
    let mut at_line_start = true;
    let chunks = BodyStream::new(body)
        .filter_map(|frame| std::future::ready(frame.map(|frame| frame.into_data().ok()).transpose()));
    let chunks = chunks.map(move |chunk| {
        let chunk = chunk?;
        let needs_head = at_line_start;
        at_line_start = chunk.ends_with(b"\n");
        Ok(if needs_head { [&head[..], &chunk[..]].concat().into() } else { chunk })
    });
    let end = stream::iter([Some(Ok(Bytes::from_static(b"\n"))), None]);
    Ok(chunks.map(Some).chain(end).boxed())
}
