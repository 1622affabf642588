//! Watches over a connection.

use super::{connection, paths, status};
use crate::wire::body::Body;
use bytes::BytesMut;
use http::StatusCode;
use http_body_util::BodyExt as _;
use serde::Deserialize;
use serde_json::value::RawValue;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use steersman_application::client::ApiError;
use steersman_domain::ports::{Change, StoreError, WatchStream};
use steersman_domain::{Key, Revision, Stored};

/// Stream of the changes of a remote watch. `before` of a modified object is the last version that
/// this stream delivered. If it has delivered none, `before` is the new object.
pub(super) struct RemoteWatch {
    /// The kind and the namespace.
    collection: Key,
    body: Body,
    buffer: BytesMut,
    seen: BTreeMap<Key, Arc<Stored>>,
    ready: VecDeque<Change>,
    progress: Revision,
    error: Option<StoreError>,
    /// True once the server has ended the watch without an error.
    pub(super) has_ended: bool,
}

#[derive(Deserialize)]
struct Frame<'a> {
    r#type: &'a str,
    #[serde(borrow)]
    object: &'a RawValue,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Bookmark {
    metadata: super::ListMeta,
}

impl RemoteWatch {
    pub(super) fn new(collection: Key, body: Body, after: Revision) -> Self {
        RemoteWatch {
            collection,
            body,
            buffer: BytesMut::new(),
            seen: BTreeMap::new(),
            ready: VecDeque::new(),
            progress: after,
            error: None,
            has_ended: false,
        }
    }

    fn decode_line(&mut self, line: &[u8]) -> Result<(), StoreError> {
        let invalid =
            |e: &dyn std::fmt::Display| StoreError::Unavailable(format!("invalid frame in the watch stream: {e}"));
        let frame: Frame<'_> = serde_json::from_slice(line).map_err(|e| invalid(&e))?;
        let json = frame.object.get().as_bytes();
        match frame.r#type {
            "BOOKMARK" => {
                let bookmark: Bookmark = serde_json::from_slice(json).map_err(|e| invalid(&e))?;
                self.progress = self.progress.max(bookmark.metadata.resource_version);
                return Ok(());
            }
            "ERROR" => {
                let code: serde_json::Value = serde_json::from_slice(json).unwrap_or_default();
                let code = code["code"].as_u64().and_then(|c| u16::try_from(c).ok()).unwrap_or(500);
                let code = StatusCode::from_u16(code).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
                return Err(match status::error(code, json, &self.collection) {
                    ApiError::Expired(_) => {
                        StoreError::Compacted { wanted: self.progress, oldest: Revision(self.progress.0 + 1) }
                    }
                    other => StoreError::Unavailable(other.to_string()),
                });
            }
            _ => {}
        }
        let stored = paths::decode(&self.collection, json).map_err(|e| invalid(&e))?;
        let revision = stored.revision;
        self.progress = self.progress.max(revision);
        let change = match frame.r#type {
            "DELETED" => {
                let before = self.seen.remove(&stored.key).unwrap_or_else(|| stored.clone());
                Change::Delete { before, last: stored }
            }
            added_or_modified => {
                let before = self.seen.insert(stored.key.clone(), stored.clone());
                let before = if added_or_modified == "ADDED" { None } else { before.or_else(|| Some(stored.clone())) };
                Change::Put { before, after: stored }
            }
        };
        self.ready.push_back(change);
        Ok(())
    }

    fn decode_buffered(&mut self) {
        while let Some(end) = self.buffer.iter().position(|b| *b == b'\n') {
            let line = self.buffer.split_to(end + 1);
            if let Err(error) = self.decode_line(&line) {
                self.error = Some(error);
                return;
            }
        }
    }
}

#[async_trait::async_trait]
impl WatchStream for RemoteWatch {
    async fn next(&mut self) -> Result<Vec<Change>, StoreError> {
        loop {
            if !self.ready.is_empty() {
                return Ok(self.ready.drain(..).collect());
            }
            if let Some(error) = &self.error {
                return Err(error.clone());
            }
            // Cancel-safe: a frame is stored as soon as it has been read.
            match self.body.frame().await {
                None => {
                    self.has_ended = true;
                    self.error = Some(StoreError::Unavailable("the server ended the watch".into()));
                }
                Some(Err(error)) => self.error = Some(StoreError::Unavailable(connection::lost(error).to_string())),
                Some(Ok(frame)) => {
                    if let Ok(data) = frame.into_data() {
                        self.buffer.extend_from_slice(&data);
                        self.decode_buffered();
                    }
                }
            }
        }
    }

    fn progress(&self) -> Revision {
        self.progress
    }
}
