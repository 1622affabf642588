//! The client of a cluster that may be Kubernetes, which has no idempotency keys and no list of all kinds.

use super::objects::{Exchange, timed_out};
use super::watch::RemoteWatch;
use super::{REQUEST_TIMEOUT, connection, status};
use crate::wire::body::Body;
use bytes::Bytes;
use futures_util::future::{join_all, select_all, try_join_all};
use http::{Method, Request, Response, header};
use serde_json::Value;
use std::sync::Arc;
use std::time::Duration;
use steersman_application::client::{ApiError, Client, Selection, Write, WriteOptions};
use steersman_diagnosis::{Collection, Edit, Log, Reader, Usage};
use steersman_domain::ports::{Change, ListPage, Scope, StoreError, WatchStream};
use steersman_domain::{Key, Kind, Object, Revision, Stored};

/// The wait for a node's log.
const LOG_TIMEOUT: Duration = Duration::from_secs(3);

/// Carries requests to a cluster, with its address and credentials.
#[async_trait::async_trait]
pub trait Transport: Send + Sync + 'static {
    /// Sends a request whose URI is a path with its query, and returns once the headers have arrived.
    async fn send(&self, request: Request<Bytes>) -> Result<Response<Body>, String>;
}

/// A client of any server with Kubernetes' API. It never repeats a write.
#[derive(Clone)]
pub struct ForeignClient(pub Arc<dyn Transport>);

impl std::fmt::Debug for ForeignClient {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ForeignClient").finish_non_exhaustive()
    }
}

impl ForeignClient {
    fn objects(&self) -> &dyn Exchange {
        self
    }

    async fn send(&self, method: Method, path: &str, body: Vec<u8>) -> Result<Response<Body>, ApiError> {
        let request = Request::builder().method(method).uri(path).header(header::ACCEPT, "application/json, */*");
        let request = request.header(header::CONTENT_TYPE, "application/json").body(body.into());
        let request = request.map_err(|error| ApiError::BadRequest(format!("{path}: {error}")))?;
        self.0.send(request).await.map_err(ApiError::Unavailable)
    }

    async fn exchange(&self, method: Method, path: &str, body: Vec<u8>, key: &Key) -> Result<Bytes, ApiError> {
        let is_write = method != Method::GET;
        let exchange = async {
            let response = self.send(method, path, body).await?;
            Ok((response.status(), response.into_body().collect_all().await.map_err(connection::lost)?))
        };
        match tokio::time::timeout(REQUEST_TIMEOUT, exchange).await.unwrap_or_else(|_| Err(timed_out())) {
            Ok((code, bytes)) if code.is_success() => Ok(bytes),
            Ok((code, bytes)) => Err(status::error(code, &bytes, key)),
            Err(ApiError::Unavailable(reason)) if is_write => {
                Err(ApiError::Late(format!("{reason}; the outcome of this write is unknown")))
            }
            Err(error) => Err(error),
        }
    }

    /// Checks that the server responds and accepts the credentials.
    ///
    /// # Errors
    /// When it does not.
    pub async fn check(&self) -> Result<(), ApiError> {
        self.read("/api", &Key::cluster(Kind::Namespace, "")).await.map(drop)
    }
}

#[async_trait::async_trait]
impl Exchange for ForeignClient {
    async fn read(&self, path: &str, key: &Key) -> Result<Bytes, ApiError> {
        self.exchange(Method::GET, path, Vec::new(), key).await
    }

    async fn open(&self, path: &str) -> Result<Response<Body>, ApiError> {
        self.send(Method::GET, path, Vec::new()).await
    }

    async fn change(
        &self,
        method: Method,
        path: &str,
        body: Vec<u8>,
        key: &Key,
        _: &WriteOptions,
    ) -> Result<Bytes, ApiError> {
        // Kubernetes responds with a `Status` if the object is gone at once.
        let before = if method == Method::DELETE { Some(self.read(path, key).await?) } else { None };
        let response = self.exchange(method, path, body, key).await?;
        let is_status = || serde_json::from_slice::<Value>(&response).is_ok_and(|it| it["kind"] == "Status");
        Ok(before.filter(|_| is_status()).unwrap_or(response))
    }
}

/// Returns a selection of all kinds as one for each kind that has a Rust type, pods first.
fn by_kind(selection: &Selection) -> impl Iterator<Item = Selection> {
    let others = Kind::ALL.iter().copied().filter(|kind| kind.info().served && *kind != Kind::Pod);
    let kinds = [Kind::Pod].into_iter().chain(others);
    let kinds = kinds.filter(|kind| kind.info().namespaced || selection.scope.namespace.is_none());
    kinds.map(|kind| Selection { scope: Scope { kind: Some(kind), ..selection.scope.clone() }, ..selection.clone() })
}

/// Leaves out a kind that the user may not read.
fn permitted<T>(result: Result<T, ApiError>) -> Result<Option<T>, ApiError> {
    match result {
        Err(error @ ApiError::Forbidden { .. }) => {
            tracing::warn!(%error, "omitting a kind from the snapshot");
            Ok(None)
        }
        result => result.map(Some),
    }
}

#[async_trait::async_trait]
impl Client for ForeignClient {
    async fn get(&self, key: &Key) -> Result<Arc<Stored>, ApiError> {
        self.objects().get(key).await
    }

    async fn list(&self, selection: &Selection) -> Result<ListPage, ApiError> {
        if selection.scope.kind.is_some() {
            return self.objects().list(selection, None).await;
        }
        let kinds: Vec<Selection> = by_kind(selection).collect();
        let mut page = self.objects().list(&kinds[0], None).await?;
        let lists = kinds[1..].iter().map(|kind| self.objects().list(kind, Some(page.revision)));
        for (kind, list) in kinds[1..].iter().zip(join_all(lists).await) {
            // Large clusters keep them in a database of their own, with other revisions.
            if list.is_ok() || kind.scope.kind != Some(Kind::Event) {
                page.items.extend(permitted(list)?.into_iter().flat_map(|list| list.items));
            }
        }
        page.items.sort_by(|a, b| a.key.cmp(&b.key));
        Ok(page)
    }

    async fn watch(&self, selection: &Selection, after: Revision) -> Result<Box<dyn WatchStream>, ApiError> {
        if selection.scope.kind.is_some() {
            return Ok(Box::new(Watches(vec![self.objects().watch(selection, after).await?])));
        }
        let open = async |kind: Selection| permitted(self.objects().watch(&kind, after).await);
        let watches: Vec<_> = try_join_all(by_kind(selection).map(open)).await?.into_iter().flatten().collect();
        match watches.is_empty() {
            true => Err(ApiError::Forbidden {
                key: Key::cluster(Kind::Pod, ""),
                message: "not allowed to watch any of the requested kinds".into(),
            }),
            false => Ok(Box::new(Watches(watches))),
        }
    }

    async fn write(&self, writes: Vec<Write>, options: &WriteOptions) -> Vec<Result<Arc<Stored>, ApiError>> {
        self.objects().write(writes, options).await
    }
}

/// The watches of one kind or more. Changes are in order within a kind only.
struct Watches(Vec<RemoteWatch>);

#[async_trait::async_trait]
impl WatchStream for Watches {
    async fn next(&mut self) -> Result<Vec<Change>, StoreError> {
        let (result, index, _) = select_all(self.0.iter_mut().map(WatchStream::next)).await;
        let wanted = self.progress();
        // Kubernetes ends each watch within an hour. Callers list again after this error, and report all others.
        result.map_err(|error| match self.0[index].has_ended {
            true => StoreError::Compacted { wanted, oldest: Revision(wanted.0 + 1) },
            false => error,
        })
    }

    fn progress(&self) -> Revision {
        self.0.iter().map(WatchStream::progress).min().unwrap_or_default()
    }
}

#[async_trait::async_trait]
impl Reader for ForeignClient {
    async fn list(&self, collection: &Collection) -> Result<Vec<Object>, String> {
        Reader::list(self as &dyn Client, collection).await
    }

    /// Only Steersman has one.
    async fn history(&self, key: &Key) -> Vec<Edit> {
        let read = async {
            let path = format!("{}/history?limit={}", self.objects().path(key).await.ok()?, Edit::LIMIT);
            let mut history: Value = serde_json::from_slice(&self.read(&path, key).await.ok()?).ok()?;
            serde_json::from_value(history["items"].take()).ok()
        };
        read.await.unwrap_or_default()
    }

    async fn log(&self, log: &Log) -> Option<String> {
        let bytes = tokio::time::timeout(LOG_TIMEOUT, self.read(&log.path(), &log.pod)).await.ok()?.ok()?;
        Some(String::from_utf8_lossy(&bytes).into_owned())
    }

    async fn usage(&self, pod: &Key) -> Option<Usage> {
        let bytes = tokio::time::timeout(LOG_TIMEOUT, self.read(&Usage::path(pod), pod)).await.ok()?.ok()?;
        serde_json::from_slice(&bytes).ok()
    }
}
