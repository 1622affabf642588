//! Watches: one frame per change, ordered by revision and without gaps. In JSON, a frame contains the
//! object's stored bytes, encoded once for all watchers. Frames are created only when they can be
//! sent. A watcher that does not read therefore holds a page of references and a few chunks of
//! text, never the whole list.

use crate::call::Call;
use crate::call::render::Renderer;
use crate::request_metrics::OpenWatch;
use crate::service::ApiService;
use crate::wire::body::{Body, BoxError};
use crate::wire::{negotiate, prefer};
use bytes::Bytes;
use futures_util::stream;
use http::{HeaderValue, Response, header};
use serde_json::Value;
use std::sync::Arc;
use std::time::Duration;
use steersman_apiserver::address::Address;
use steersman_apiserver::resource::Resource;
use steersman_apiserver::status::Failure;
use steersman_application::client::{ApiError, Client as _, Selection};
use steersman_domain::dynamic::Dynamic;
use steersman_domain::dynamic::builtin::CUSTOM_RESOURCE_DEFINITION;
use steersman_domain::ports::{Change, WatchStream};
use steersman_domain::selector::FieldSelector;
use steersman_domain::{Node, Revision, Stored};
use steersman_driver::api::{Page, PageQuery, is_selected, select_change};
use steersman_kubernetes::Gvk;
use steersman_kubernetes::protobuf::Encoder;
use tokio::time::Instant;

const PROTOBUF_STREAM: &str = "application/vnd.kubernetes.protobuf;stream=watch";
/// Interval between bookmarks, for watchers that accept them.
const BOOKMARK_INTERVAL: Duration = Duration::from_secs(60);
/// Minimum duration of a watch without `timeoutSeconds`. The maximum is twice that, chosen at
/// random, so that clients do not reconnect simultaneously.
const MIN_WATCH_TIMEOUT: Duration = Duration::from_secs(30 * 60);
/// Minimum chunk size while enough objects are pending, so that most chunks fit in one TLS record.
const CHUNK_BYTES: usize = 14 * 1024;
/// Initial capacity of a chunk with several objects.
const CHUNK_CAPACITY: usize = 16 * 1024;
/// Batching window of a busy watch, since sending costs more than encoding. Other watches send at once: operators
/// rely on the order of events across watches, although Kubernetes does not promise it.
const BATCH_WINDOW: Duration = Duration::from_millis(3);
/// Changes in a row, each within a window after the last one, that make a watch busy.
const BUSY_STREAK: usize = 32;
/// The window after a batch of at least [`BUSY_CHANGES`]: the server is under load then.
const BUSY_BATCH_WINDOW: Duration = Duration::from_millis(10);
const BUSY_CHANGES: usize = 8;
/// Page size for existing objects: large enough that a page costs little compared to its sending,
/// small enough that a slow watcher keeps few old revisions alive.
const PAGE_SIZE: usize = 1000;

/// Start state of a watch.
struct WatchStart {
    initial: InitialList,
    from: Revision,
    /// True if a bookmark marks the end of the existing objects.
    mark_end: bool,
}

/// Existing objects at the start of a watch, read page by page at one revision.
#[derive(Default)]
struct InitialList {
    page: std::vec::IntoIter<Arc<Stored>>,
    /// True once the page is in the version of the request.
    is_presented: bool,
    /// Query for the next page; `None` after the last one.
    next: Option<(Selection, PageQuery)>,
}

impl InitialList {
    fn from_page(page: Page, selection: Selection) -> Self {
        let revision = page.revision;
        let query = |after| PageQuery { after: Some(after), limit: PAGE_SIZE, at: Some(revision), cached: true };
        InitialList {
            next: page.next.map(|after| (selection, query(after))),
            page: page.items.into_iter(),
            is_presented: false,
        }
    }

    /// Returns the next object.
    async fn next(&mut self, service: &ApiService, resource: &Resource) -> Result<Option<Arc<Stored>>, Failure> {
        loop {
            if !std::mem::replace(&mut self.is_presented, true) {
                service.server().present_all(resource, self.page.as_mut_slice()).await?;
            }
            if let Some(stored) = self.page.next() {
                return Ok(Some(stored));
            }
            let Some((selection, query)) = self.next.take() else { return Ok(None) };
            *self = InitialList::from_page(service.api().list_page(&selection, &query).await?, selection);
        }
    }
}

impl Call<'_> {
    /// Streams the changes of an object or a collection.
    pub(crate) async fn watch(&self, address: &Address) -> Result<Response<Body>, Failure> {
        if negotiate::prefers_yaml(self.headers) {
            return Err(Failure::not_acceptable());
        }
        if self.masks()?.is_some() {
            return Err(Failure::invalid_parameter(
                "hideSecrets",
                "Forbidden: a watch cannot hide values: use a list request instead",
            ));
        }
        let (selection, converted) = self.selections(address)?;
        let bookmarks = self.query.flag("allowWatchBookmarks")?;
        let start = self.watch_start(&selection, bookmarks).await?;
        // The watch stores only its position in the log.
        let mut skip_until = Revision::default();
        let inner = match self.api().watch(&selection, start.from).await {
            // The revision does not exist yet: the watch delivers the changes after it.
            Err(ApiError::ResourceVersionTooLarge(_)) => {
                skip_until = start.from;
                let newest = self.api().head().await?.revision;
                self.api().watch(&selection, newest.min(start.from)).await?
            }
            inner => inner?,
        };
        let clock = self.api().clock();
        let timeout = match self.query.number("timeoutSeconds")? {
            Some(secs) if secs > 0 => Duration::from_secs(secs.unsigned_abs()),
            _ => MIN_WATCH_TIMEOUT + Duration::from_secs(self.api().entropy().random() % MIN_WATCH_TIMEOUT.as_secs()),
        };
        let now = clock.monotonic();
        let watcher = Watcher {
            service: self.service.clone(),
            open: self.service.requests().start_watch(address),
            renderer: self.renderer(address),
            initial: start.initial,
            mark_end: start.mark_end.then_some(start.from),
            inner,
            converted,
            omits_node_renewals: prefer::has(self.headers, prefer::NO_NODE_RENEWALS),
            definition: self.watch_definition(address).await?,
            changes: Vec::new().into_iter(),
            deadline: now.saturating_add(timeout),
            next_bookmark: bookmarks.then_some(now + BOOKMARK_INTERVAL),
            skip_until,
            sent: start.from,
            batch_until: None,
            streak: 0,
            finished: false,
        };
        let media_type = watcher.renderer.protobuf.map_or("application/json", |_| PROTOBUF_STREAM);
        let mut response = Response::new(Body::stream(stream::unfold(watcher, Watcher::next_chunk)));
        response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(media_type));
        Ok(response)
    }

    /// Watches the definition of a custom resource.
    async fn watch_definition(&self, address: &Address) -> Result<Option<Box<dyn WatchStream>>, Failure> {
        let Some((kind, _)) = address.wire.custom() else { return Ok(None) };
        let fields = FieldSelector::parse(&format!("metadata.name={}", kind.object.meta().name));
        let scope = CUSTOM_RESOURCE_DEFINITION.scope();
        let fields = fields.map_err(Failure::bad_request)?;
        let selection = Selection { scope, fields, ..Selection::default() };
        Ok(Some(self.api().watch(&selection, self.api().local_revision().await?).await?))
    }

    /// Returns the start of a watch by the table in Kubernetes' "API concepts".
    async fn watch_start(&self, selection: &Selection, bookmarks: bool) -> Result<WatchStart, Failure> {
        let requested = self.revision()?;
        let send_initial = self.query.optional_flag("sendInitialEvents")?;
        let matching = self.query.get("resourceVersionMatch");
        if send_initial.is_some() && matching != "NotOlderThan" {
            let reason = "resourceVersionMatch=NotOlderThan is required when sendInitialEvents is given";
            return Err(Failure::invalid_parameter("resourceVersionMatch", reason));
        }
        if send_initial.is_none() && !matching.is_empty() {
            let reason = "resourceVersionMatch is forbidden for watch unless sendInitialEvents is provided";
            return Err(Failure::invalid_parameter("resourceVersionMatch", reason));
        }
        let first = PageQuery { limit: PAGE_SIZE, cached: requested.is_some(), ..PageQuery::default() };
        match (send_initial, requested.filter(|r| r.0 > 0)) {
            (Some(false), None) => {
                let from = self.api().head().await?.revision;
                Ok(WatchStart { initial: InitialList::default(), from, mark_end: false })
            }
            (None | Some(false), Some(from)) => {
                Ok(WatchStart { initial: InitialList::default(), from, mark_end: false })
            }
            (Some(true), at) => {
                self.api().newest(at.unwrap_or_default()).await?;
                let page = self.api().list_page(selection, &first).await?;
                if let Some(at) = at.filter(|at| *at > page.revision) {
                    return Err(ApiError::ResourceVersionTooLarge(format!("{at}, current: {}", page.revision)).into());
                }
                Ok(WatchStart {
                    from: page.revision,
                    initial: InitialList::from_page(page, selection.clone()),
                    mark_end: bookmarks,
                })
            }
            (None, None) => {
                let page = self.api().list_page(selection, &first).await?;
                Ok(WatchStart {
                    from: page.revision,
                    initial: InitialList::from_page(page, selection.clone()),
                    mark_end: false,
                })
            }
        }
    }
}

struct Watcher {
    service: ApiService,
    /// Counts the watch as open.
    open: OpenWatch,
    renderer: Renderer,
    initial: InitialList,
    mark_end: Option<Revision>,
    inner: Box<dyn WatchStream>,
    /// Selects among the objects once they are in the version of the request.
    converted: Option<Selection>,
    omits_node_renewals: bool,
    /// Changes of the definition. The watch ends with its schema, and clients then resume with the new one.
    definition: Option<Box<dyn WatchStream>>,
    /// Changes that the store delivered and that are not sent yet.
    changes: std::vec::IntoIter<Change>,
    /// Monotonic time at which the watch ends.
    deadline: Duration,
    next_bookmark: Option<Duration>,
    /// Changes up to this revision are skipped, if the client requested a revision that did not
    /// exist yet. Other watches skip nothing, since lease renewals create no new revision.
    skip_until: Revision,
    /// Last revision that was sent to the client.
    sent: Revision,
    /// End of the batching window. Real time, like other connection timeouts, not the cluster's
    /// clock.
    batch_until: Option<Instant>,
    /// Changes since the last pause.
    streak: usize,
    finished: bool,
}

impl Watcher {
    /// Returns the next chunk of the response.
    async fn next_chunk(mut self) -> Option<(Result<Bytes, BoxError>, Watcher)> {
        if self.finished {
            return None;
        }
        match self.initial_chunk().await {
            Ok(None) => {}
            Ok(Some(chunk)) => return Some((Ok(chunk), self)),
            Err(error) => return Some((Ok(self.fail(error)), self)),
        }
        if let Some(revision) = self.mark_end.take() {
            let frame = frame(self.renderer.protobuf, "BOOKMARK", &self.renderer.bookmark(revision, true));
            return Some((Ok(frame), self));
        }
        if let Some(chunk) = self.changes_chunk() {
            return Some((Ok(chunk), self));
        }
        let mut stopping = self.service.stopping();
        let clock = self.service.api().clock().clone();
        let is_busy = self.streak >= BUSY_STREAK && !self.service.api().is_strict();
        if let Some(end) = self.batch_until.filter(|end| is_busy && Instant::now() < *end) {
            tokio::time::sleep_until(end).await;
        }
        loop {
            let wake = self.next_bookmark.map_or(self.deadline, |b| b.min(self.deadline));
            let pause = wake.saturating_sub(clock.monotonic());
            let changes = tokio::select! {
                biased;
                _ = stopping.wait_for(|stop| *stop) => return None,
                changes = self.inner.next() => changes,
                () = schema_changed(self.definition.as_mut()) => return None,
                () = clock.sleep(pause) => {
                    let now = clock.monotonic();
                    if now >= self.deadline {
                        return None;
                    }
                    match self.bookmark_if_due(now) {
                        Some(frame) => return Some((Ok(frame), self)),
                        None => continue,
                    }
                }
            };
            match changes {
                Ok(mut changes) => {
                    if self.omits_node_renewals {
                        changes.retain(|change| !is_node_renewal(change));
                    }
                    self.changes = changes.into_iter();
                }
                Err(error) => return Some((Ok(self.fail(ApiError::from(error).into())), self)),
            }
            if let Err(failure) = self.present_changes().await {
                return Some((Ok(self.fail(failure)), self));
            }
            if let Some(chunk) = self.changes_chunk() {
                return Some((Ok(chunk), self));
            }
        }
    }

    /// Converts the pending changes to the version of the request.
    async fn present_changes(&mut self) -> Result<(), Failure> {
        if self.definition.is_none() && !self.renderer.resource.is_mutating_policy() {
            return Ok(());
        }
        let mut sent = Vec::new();
        for change in self.changes.as_mut_slice() {
            let (before, after) = match change {
                Change::Put { before, after } => (before.as_mut(), after),
                Change::Delete { before, last } => (Some(before), last),
            };
            sent.extend(before.filter(|_| self.converted.is_some()).into_iter().chain([after]));
        }
        let mut items: Vec<Arc<Stored>> = sent.iter().map(|stored| Arc::clone(stored)).collect();
        self.service.server().present_all(&self.renderer.resource, &mut items).await?;
        sent.into_iter().zip(items).for_each(|(sent, presented)| *sent = presented);
        if let Some(converted) = &self.converted {
            let selected = self.changes.by_ref().filter_map(|change| select_change(converted, change));
            self.changes = selected.collect::<Vec<_>>().into_iter();
        }
        Ok(())
    }

    /// Returns the error frame that ends the watch.
    fn fail(&mut self, failure: Failure) -> Bytes {
        self.finished = true;
        let status = self.renderer.protobuf.and_then(|_| Encoder::of(Gvk::new("", "v1", "Status")));
        frame(status, "ERROR", &failure.status())
    }

    /// Returns the next chunk of the objects that existed at the start.
    async fn initial_chunk(&mut self) -> Result<Option<Bytes>, Failure> {
        let mut chunk = Vec::with_capacity(CHUNK_CAPACITY.min(self.initial.page.len() * 1024));
        let mut sent = 0;
        while chunk.len() < CHUNK_BYTES {
            let Some(stored) = self.initial.next(&self.service, &self.renderer.resource).await? else { break };
            if self.converted.as_ref().is_some_and(|converted| !is_selected(converted, &stored)) {
                continue;
            }
            push_frame(&mut chunk, self.renderer.protobuf, "ADDED", &self.renderer.next_object(&stored));
            sent += 1;
        }
        self.open.record_events(sent);
        Ok((!chunk.is_empty()).then(|| chunk.into()))
    }

    /// Returns the next chunk of changes.
    fn changes_chunk(&mut self) -> Option<Bytes> {
        let before = self.changes.len();
        if before == 0 {
            return None;
        }
        let window = if before >= BUSY_CHANGES { BUSY_BATCH_WINDOW } else { BATCH_WINDOW };
        let has_paused = self.batch_until.is_none_or(|end| Instant::now() > end + BATCH_WINDOW);
        self.streak = if has_paused { before } else { self.streak + before };
        (self.renderer.now, self.batch_until) = (self.service.api().now().secs(), Some(Instant::now() + window));
        let mut chunk = Vec::with_capacity(CHUNK_CAPACITY.min(before * 1024));
        while chunk.len() < CHUNK_BYTES {
            let Some(change) = self.changes.next() else { break };
            if change.revision() <= self.skip_until {
                continue;
            }
            self.sent = change.revision();
            let (kind, object) = match &change {
                // An object was replaced by another of the same name: watchers get a deletion and a
                // creation.
                Change::Put { before: Some(old), after } if old.object.meta().uid != after.object.meta().uid => {
                    push_frame(&mut chunk, self.renderer.protobuf, "DELETED", &self.renderer.next_object(old));
                    ("ADDED", after)
                }
                Change::Put { before: None, after } => ("ADDED", after),
                Change::Put { before: Some(_), after } => ("MODIFIED", after),
                Change::Delete { last, .. } => ("DELETED", last),
            };
            push_frame(&mut chunk, self.renderer.protobuf, kind, &self.renderer.next_object(object));
        }
        self.open.record_events((before - self.changes.len()) as u64);
        (!chunk.is_empty()).then(|| chunk.into())
    }

    /// Returns a bookmark if one is due and its revision is new.
    fn bookmark_if_due(&mut self, now: Duration) -> Option<Bytes> {
        self.next_bookmark =
            self.next_bookmark.filter(|b| *b > now).or_else(|| self.next_bookmark.map(|_| now + BOOKMARK_INTERVAL));
        let seen = self.inner.progress();
        if seen <= self.sent {
            return None;
        }
        self.sent = seen;
        Some(frame(self.renderer.protobuf, "BOOKMARK", &self.renderer.bookmark(seen, false)))
    }
}

fn is_node_renewal(change: &Change) -> bool {
    let Change::Put { before: Some(before), after } = change else { return false };
    before.typed::<Node>().zip(after.typed::<Node>()).is_some_and(|(before, after)| after.only_renews(before))
}

/// Completes when a watched definition is deleted or gets another spec.
async fn schema_changed(definition: Option<&mut Box<dyn WatchStream>>) {
    let Some(definition) = definition else { return std::future::pending().await };
    let keeps_spec = |change: &Change| match change {
        Change::Put { before: Some(before), after } => {
            Dynamic::of(&before.object).map(Dynamic::content) == Dynamic::of(&after.object).map(Dynamic::content)
        }
        Change::Put { before: None, .. } | Change::Delete { .. } => false,
    };
    while definition.next().await.is_ok_and(|changes| changes.iter().all(keeps_spec)) {}
}

fn frame(protobuf: Option<Encoder>, kind: &str, object: &Value) -> Bytes {
    let mut chunk = Vec::new();
    push_frame(&mut chunk, protobuf, kind, object.to_string().as_bytes());
    chunk.into()
}

fn push_frame(chunk: &mut Vec<u8>, protobuf: Option<Encoder>, kind: &str, object: &[u8]) {
    chunk.reserve(object.len() + 40);
    if let Some(encoder) = protobuf {
        return encoder.push_event(chunk, kind, object);
    }
    for part in [b"{\"type\":\"", kind.as_bytes(), b"\",\"object\":", object, b"}\n"] {
        chunk.extend_from_slice(part);
    }
}
