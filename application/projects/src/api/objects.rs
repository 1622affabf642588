//! Lists, complete or in chunks, and watches that resume after a disconnect.

use super::disconnects::Disconnects;
use super::{ApiClient, ApiRequest, StatusError};
use crate::errors::{Error, Result, WithContext as _};
use crate::lists::items;
use serde::Deserialize;
use serde_json::Value;
use serde_json::value::RawValue;
use std::time::Duration;

/// Objects per chunk, as in kubectl.
const CHUNK_SIZE: &str = "500";
/// The time that a server may take to end a watch.
const GRACE: Duration = Duration::from_secs(15);

impl ApiClient {
    /// Returns all chunks of a list or table as the server sends them; never empty.
    ///
    /// # Errors
    /// As [`ApiClient::json`].
    pub async fn chunks(&self, call: &ApiRequest) -> Result<Vec<Value>> {
        let mut chunks = Vec::new();
        let mut pager = self.in_chunks(call.clone());
        while let Some(chunk) = pager.next().await? {
            chunks.push(chunk);
        }
        Ok(chunks)
    }

    /// Reads a list or table chunk by chunk, without holding all of it in memory.
    pub fn in_chunks(&self, call: ApiRequest) -> Chunks<'_> {
        Chunks { api: self, call, next: Some(String::new()) }
    }

    /// Returns all objects of a list.
    ///
    /// # Errors
    /// As [`ApiClient::json`].
    pub async fn list(&self, call: &ApiRequest) -> Result<Vec<Value>> {
        Ok(self.chunks(call).await?.iter().flat_map(items).collect())
    }

    /// Watches the objects of a list request from a revision on.
    pub fn watch(&self, call: ApiRequest, revision: &str) -> ResumingWatch<'_> {
        ResumingWatch {
            api: self,
            call,
            revision: revision.to_owned(),
            lines: None,
            opened: self.host.monotonic(),
            disconnects: Disconnects::default(),
            pause: None,
            length: None,
        }
    }
}

/// A list that is read in chunks.
#[derive(Debug)]
pub struct Chunks<'a> {
    api: &'a ApiClient,
    call: ApiRequest,
    /// Continue token of the next chunk; `None` after the last.
    next: Option<String>,
}

impl Chunks<'_> {
    /// Returns the next chunk as the server sends it, or `None` after the last.
    ///
    /// # Errors
    /// As [`ApiClient::json`].
    pub async fn next(&mut self) -> Result<Option<Value>> {
        let Some(request) = self.request() else { return Ok(None) };
        let chunk = self.api.json(request).await?;
        self.advance(chunk["metadata"]["continue"].as_str().unwrap_or_default())?;
        Ok(Some(chunk))
    }

    /// Like [`Self::next`], but returns the chunk's items as JSON text, for callers that parse only some of them.
    ///
    /// # Errors
    /// As [`ApiClient::json`].
    pub async fn next_items(&mut self) -> Result<Option<Vec<Box<RawValue>>>> {
        let Some(request) = self.request() else { return Ok(None) };
        let chunk: RawChunk = serde_json::from_slice(&self.api.bytes(&request).await?)?;
        self.advance(chunk.metadata["continue"].as_str().unwrap_or_default())?;
        Ok(Some(chunk.items.unwrap_or_default()))
    }

    fn request(&self) -> Option<ApiRequest> {
        Some(self.call.clone().query("limit", CHUNK_SIZE).continue_from(self.next.as_ref()?))
    }

    fn advance(&mut self, token: &str) -> Result<()> {
        let token = (!token.is_empty()).then(|| token.to_owned());
        if token.is_some() && token == self.next {
            return Err(Error::InvalidResponse("the server keeps returning the same page of the list".to_owned()));
        }
        self.next = token;
        Ok(())
    }
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct RawChunk {
    metadata: Value,
    items: Option<Vec<Box<RawValue>>>,
}

/// A watch that reconnects after a disconnect.
pub struct ResumingWatch<'a> {
    api: &'a ApiClient,
    call: ApiRequest,
    revision: String,
    lines: Option<super::Lines>,
    opened: Duration,
    disconnects: Disconnects,
    /// The time to wait before the next connection.
    pause: Option<Duration>,
    /// The time after which the server is to end each watch.
    length: Option<Duration>,
}

impl ResumingWatch<'_> {
    /// Has the server end each watch after this time, so that a dead connection shows.
    pub fn renewed_every(self, length: Duration) -> Self {
        Self { call: self.call.query("timeoutSeconds", length.as_secs().to_string()), length: Some(length), ..self }
    }

    /// Returns the next event: its type (`ADDED`, `MODIFIED`, `DELETED`) and its object or table.
    /// The watch ends only with an error.
    ///
    /// # Errors
    /// [`StatusError`] with 410 when the revision was compacted; else why the server does not serve the
    /// watch.
    pub async fn next(&mut self) -> Result<(String, Value)> {
        loop {
            if let Some(event) = self.next_of_connection().await? {
                return Ok(event);
            }
        }
    }

    /// Returns the revision of the last event, from which another client can continue the watch.
    pub fn revision(&self) -> &str {
        &self.revision
    }

    /// Like [`ResumingWatch::next`], but returns `None` when a connection has ended. The next call opens another.
    pub async fn next_of_connection(&mut self) -> Result<Option<(String, Value)>> {
        loop {
            let Some(lines) = &mut self.lines else {
                if let Some(pause) = self.pause.take() {
                    self.api.host.sleep(pause).await;
                }
                let call = self.call.clone().query("watch", "true").query("allowWatchBookmarks", "true");
                self.opened = self.api.host.monotonic();
                self.lines = Some(self.api.lines(call.query("resourceVersion", self.revision.as_str())).await?);
                continue;
            };
            let host = &self.api.host;
            let next = match self.length {
                Some(length) => {
                    let left = (length + GRACE).saturating_sub(host.elapsed(self.opened));
                    host.timeout(left, lines.next()).await.unwrap_or(Ok(None))
                }
                None => lines.next().await,
            };
            let line = match next {
                Ok(Some(line)) => line,
                disconnect => {
                    self.lines = None;
                    let Some(delay) = self.disconnects.record(host.elapsed(self.opened)) else {
                        disconnect?;
                        return Err(Error::InvalidResponse(format!(
                            "the server closed the watch {} times without an event",
                            Disconnects::MAX
                        )));
                    };
                    // The pause comes later, so that a caller with a timeout does not miss the end of the connection.
                    self.pause = Some(delay);
                    return Ok(None);
                }
            };
            if line.iter().all(u8::is_ascii_whitespace) {
                continue;
            }
            let mut event: Value = serde_json::from_slice(&line).with_context(|| "a line of the watch is not JSON")?;
            let object = event["object"].take();
            let kind = event["type"].as_str().unwrap_or_default().to_owned();
            if kind == "ERROR" {
                return Err(StatusError::from_status(&object).into());
            }
            if let Some(revision) = revision(&object) {
                self.revision = revision.to_owned();
            }
            if kind != "BOOKMARK" {
                self.disconnects.reset();
                return Ok(Some((kind, object)));
            }
        }
    }
}

/// Returns the revision of an object, of a table row or of a whole table.
fn revision(object: &Value) -> Option<&str> {
    let row = &object["rows"][0]["object"]["metadata"]["resourceVersion"];
    let whole = &object["metadata"]["resourceVersion"];
    [row, whole].into_iter().find_map(|value| value.as_str().filter(|text| !text.is_empty()))
}
