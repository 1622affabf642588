//! `POST /logs` returns the end of a merged log, and can then follow it. The first line of the response describes the
//! log, and each further one has new log lines:
//!
//! ```text
//! {"runs":[…],"gaps":[],"hasEarlier":true,"lines":[{"pod":"web-0","container":"app","time":"…","text":"GET / 200"}]}
//! {"lines":[…]}
//! ```
//!
//! `POST /logs/download` returns all of it as text.

use crate::caller::Caller;
use crate::input::read_json;
use crate::rejection::{JSON_LINES, Rejection, typed_response};
use bytes::Bytes;
use futures_util::stream::{self, StreamExt as _};
use http::{Request, Response};
use serde::Deserialize;
use serde_json::{Value, json};
use std::fmt::Write as _;
use std::future::ready;
use steersman_domain::MicroTime;
use steersman_http::{Body, BoxError};
use steersman_projects::errors::format_causes;
use steersman_projects::pod_logs::{LogQuery, LogSource, LogViewer};
use tokio::sync::mpsc;

/// The number of lines that a page gets at a time.
const PAGE_LINES: usize = 500;
/// A page keeps no more lines than this, so it never has to skip more.
const MAX_SKIPPED_LINES: usize = 10_000;
/// The number of runs that a page offers for selection, starting from the newest.
const MAX_LISTED_RUNS: usize = 200;
/// The size of a download's chunks.
const CHUNK_BYTES: usize = 64 * 1024;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct TailRequest {
    query: LogQuery,
    /// The number of lines at the end that the page already has.
    #[serde(default)]
    skip: usize,
    /// The running containers whose new lines to add.
    #[serde(default)]
    follow: Vec<LogSource>,
}

/// Handles `POST /logs`. The response ends when any followed log does, so that the page can reconnect.
pub(crate) async fn tail(caller: &Caller, request: Request<Body>) -> Result<Response<Body>, Rejection> {
    let TailRequest { query, skip, follow } = read_json(request).await?;
    if skip > MAX_SKIPPED_LINES {
        return Err(Rejection::bad_request(format!("skip must be at most {MAX_SKIPPED_LINES}")));
    }
    let client = caller.client();
    let mut viewer = LogViewer::open(&client, &query, caller.mask(&query.namespace).await.filter.clone()).await?;
    let tail = viewer.tail(PAGE_LINES, skip).await?;
    let followed = viewer.follow(&follow, &tail).await;
    let omitted_runs = viewer.runs.len().saturating_sub(MAX_LISTED_RUNS);
    let mut first = json!(tail);
    first["runs"] = json!(viewer.runs[omitted_runs..]);
    first["omittedRuns"] = omitted_runs.into();
    first["gaps"] = viewer.gaps.into();
    let followed = followed.into_iter().map(|lines| lines.map(Some).chain(stream::iter([None])));
    let new_lines = stream::select_all(followed).take_while(|lines| ready(lines.is_some()));
    let frames = stream::iter([first]).chain(new_lines.map(|lines| json!({"lines": lines})));
    Ok(typed_response(JSON_LINES, Body::stream(frames.map(|frame: Value| Ok(format!("{frame}\n").into())))))
}

/// Handles `POST /logs/download`. If part of the log cannot be read, the file says so in its last lines.
pub(crate) async fn download(caller: &Caller, request: Request<Body>) -> Result<Response<Body>, Rejection> {
    let query: LogQuery = read_json(request).await?;
    let (sender, mut receiver) = mpsc::channel(1);
    let caller = caller.clone();
    tokio::spawn(async move {
        let rest = tokio::select! {
            biased;
            () = sender.closed() => return,
            rest = write_lines(&caller, &query, &sender) => rest,
        };
        let _client_is_gone = sender.send(rest).await;
    });
    let first = receiver.recv().await.ok_or_else(|| Rejection::bad_gateway("the log could not be read"))??;
    let rest = stream::poll_fn(move |context| receiver.poll_recv(context));
    let chunks =
        stream::iter([Ok(first)]).chain(rest).map(|chunk| chunk.map_err(|error| BoxError::from(error.message)));
    Ok(typed_response("text/plain; charset=utf-8", Body::stream(chunks)))
}

/// Sends the log in chunks, and returns the last one.
async fn write_lines(
    caller: &Caller,
    query: &LogQuery,
    sender: &mpsc::Sender<Result<Bytes, Rejection>>,
) -> Result<Bytes, Rejection> {
    let client = caller.client();
    let mut viewer = LogViewer::open(&client, query, caller.mask(&query.namespace).await.filter.clone()).await?;
    let mut lines = viewer.all_lines().await?;
    let mut chunk = String::new();
    while let Some(line) = lines.next().await {
        if viewer.is_in_period(&line)
            && let Some(text) = viewer.filter.text(&line)
        {
            let _infallible = writeln!(chunk, "[{}] {} {text}", line.source, MicroTime(line.time));
        }
        if chunk.len() >= CHUNK_BYTES {
            let _client_is_gone = sender.send(Ok(std::mem::take(&mut chunk).into())).await;
        }
    }
    let failures = lines.failures.iter().map(|error| format_causes(error));
    chunk.extend(viewer.gaps.iter().cloned().chain(failures).map(|gap| format!("Warning: {gap}\n")));
    Ok(chunk.into())
}
