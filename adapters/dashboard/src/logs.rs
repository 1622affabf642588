//! Streams the logs of several pods over one connection, since browsers open few connections. Each
//! line is a pair: the index of the pod in the query, and a JSON-escaped line of its log. `null`
//! marks the end of a log:
//!
//! ```text
//! [0,"2026-03-01T09:12:04.123456Z GET / 200"]
//! [1,null]
//! ```

use crate::api::Api;
use crate::cluster::{HEARTBEAT_INTERVAL, get_body};
use crate::rejection::Rejection;
use bytes::Bytes;
use form_urlencoded::{Serializer, parse};
use futures_util::stream::{self, BoxStream, StreamExt as _};
use http::{HeaderValue, Response, StatusCode, header};
use http_body_util::BodyStream;
use std::borrow::Cow;
use steersman_http::{Body, BoxError};

/// Maximum pods per stream: more than a person can follow.
const MAX_PODS: usize = 20;
/// Maximum length of a line, in bytes. Longer lines are split.
const MAX_LINE_BYTES: usize = 16 * 1024;

type Chunk = Result<Bytes, BoxError>;

/// Returns the logs of `pod=NAMESPACE/NAME/CONTAINER…`. `follow`, `tailLines` and `sinceTime` work
/// as in the API.
pub(crate) async fn stream(api: &Api, query: &str) -> Result<Response<Body>, Rejection> {
    let (pods, params): (Vec<_>, Vec<_>) = parse(query.as_bytes()).partition(|(key, _)| key == "pod");
    let follows = params.iter().any(|(key, value)| key == "follow" && value == "true");
    let mut logs: Vec<BoxStream<'static, Chunk>> = Vec::new();
    for (index, (_, pod)) in pods.into_iter().take(MAX_PODS).enumerate() {
        let parts: Vec<&str> = pod.split('/').collect();
        let [namespace, name, container] = parts[..] else {
            return Err(Rejection::new(StatusCode::BAD_REQUEST, "write pods as NAMESPACE/NAME/CONTAINER"));
        };
        let forwarded =
            params.iter().filter(|(key, _)| ["follow", "tailLines", "sinceTime", "previous"].contains(&&**key));
        let query = Serializer::new(String::new())
            .extend_pairs(forwarded)
            .append_pair("timestamps", "true")
            .append_pair("container", container)
            .finish();
        let uri = format!("/api/v1/namespaces/{}/pods/{}/log?{query}", url_encode(namespace), url_encode(name));
        // The log of a container that has not started is empty. The other logs are still streamed.
        let log = match get_body(api, uri).await {
            Ok(body) => lines(index, body),
            Err(rejection) if rejection.code == StatusCode::FORBIDDEN => return Err(rejection),
            Err(_) => end_marker(index).boxed(),
        };
        logs.push(log);
    }
    if follows {
        let heartbeat = stream::unfold((), |()| async {
            tokio::time::sleep(HEARTBEAT_INTERVAL).await;
            Some((Ok(Bytes::from_static(b"\n")), ()))
        });
        logs.push(heartbeat.boxed());
    }
    let mut response = Response::new(Body::stream(stream::select_all(logs)));
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("application/x-ndjson"));
    Ok(response)
}

fn url_encode(part: &str) -> Cow<'_, str> {
    form_urlencoded::byte_serialize(part.as_bytes()).collect()
}

fn end_marker(index: usize) -> impl futures_util::Stream<Item = Chunk> + Send {
    stream::iter([Ok(Bytes::from(format!("[{index},null]\n")))])
}

/// Splits one log into lines, each delivered when it is complete.
fn lines(index: usize, body: Body) -> BoxStream<'static, Chunk> {
    let chunks = BodyStream::new(body).map(Some).chain(stream::iter([None]));
    let lines = chunks.scan(Vec::new(), move |rest, chunk| {
        let chunk = match chunk {
            Some(Ok(frame)) => frame.into_data().unwrap_or_default(),
            // A read error ends the log.
            Some(Err(_)) => Bytes::new(),
            None if rest.is_empty() => Bytes::new(),
            None => Bytes::from_static(b"\n"),
        };
        std::future::ready(Some(Ok(push_chunk(index, rest, &chunk))))
    });
    lines
        .filter(|chunk| std::future::ready(!matches!(chunk, Ok(chunk) if chunk.is_empty())))
        .chain(end_marker(index))
        .boxed()
}

/// Appends a chunk of a log and returns the lines that are now complete.
fn push_chunk(index: usize, rest: &mut Vec<u8>, chunk: &[u8]) -> Bytes {
    let mut text = String::new();
    let mut parts = chunk.split(|byte| *byte == b'\n');
    let last = parts.next_back().unwrap_or_default();
    let mut put = |line: &[u8]| {
        let line = String::from_utf8_lossy(line);
        text.push_str(&serde_json::json!([index, line.trim_end_matches('\r')]).to_string());
        text.push('\n');
    };
    for part in parts {
        rest.extend_from_slice(part);
        put(rest);
        rest.clear();
    }
    rest.extend_from_slice(last);
    if rest.len() > MAX_LINE_BYTES {
        put(rest);
        rest.clear();
    }
    text.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_reassembled_and_json_escaped() {
        let mut rest = Vec::new();
        assert_eq!(push_chunk(0, &mut rest, b"a \x1b[31m\"re"), "");
        assert_eq!(
            push_chunk(0, &mut rest, b"d\"\r\nb\xff\nc"),
            "[0,\"a \\u001b[31m\\\"red\\\"\"]\n[0,\"b\u{fffd}\"]\n"
        );
        assert_eq!(push_chunk(0, &mut rest, b"\n"), "[0,\"c\"]\n");
        assert!(push_chunk(1, &mut rest, &[b'x'; MAX_LINE_BYTES + 1]).ends_with(b"\"]\n") && rest.is_empty());
    }
}
