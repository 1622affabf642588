//! The API of `steer` for its network process, which so needs neither credentials nor the addresses of servers.

use super::wire::Wire;
use crate::network::PathPorts;
use crate::network::handover::Sockets;
use async_trait::async_trait;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use steersman_application::client::{ApiError, Client, Part, Selection, Write, WriteOptions};
use steersman_domain::ports::{Change, ListPage, Scope, StoreError, WatchStream};
use steersman_domain::selector::{FieldRequirement, FieldSelector};
use steersman_domain::{Key, Kind, Map, MetricReport, Object, Revision, Series, Stored, Str};
use steersman_http::auth::pki::Peer;
use steersman_http::tunnel::Pages;

/// Delay of the error of a lost connection. Usually `steer` has ended, which is no reason for a warning.
const LOST_DELAY: Duration = Duration::from_secs(1);

#[derive(Serialize, Deserialize)]
enum Request {
    List(Selected),
    Watch(Selected, Revision),
    Create(Encoded, Str),
    UpdateStatus(Encoded, Str),
    /// Metrics of objects: namespace, kind, name and metric; labels; the value in thousandths, and its window.
    Report(Vec<([Str; 4], Map<Str>, i64, Duration)>),
    /// The rest of the connection is that of a monitor of this node, with the user and groups of its certificate.
    Monitor(Str, Option<(String, Vec<String>)>),
}

/// An index of [`Kind::ALL`], a namespace, and fields.
#[derive(Serialize, Deserialize)]
struct Selected(usize, Option<Str>, Vec<(Str, Str, bool)>);

/// An index of [`Kind::ALL`], and an object.
#[derive(Serialize, Deserialize)]
struct Encoded(usize, Box<RawValue>);

/// An error: whether it is `Forbidden`, and its text.
type Response<T> = Result<T, (bool, String)>;

fn unsupported<T>() -> Result<T, ApiError> {
    Err(ApiError::NotSupported("the network process cannot send this request".into()))
}

impl Selected {
    fn of(Selection { scope, labels, fields }: &Selection) -> Result<Self, ApiError> {
        let Some(kind) = scope.kind.filter(|_| labels.is_empty()) else { return unsupported() };
        let fields = fields.0.iter().map(|field| (field.path.clone(), field.value.clone(), field.equal));
        Ok(Selected(kind as usize, scope.namespace.clone(), fields.collect()))
    }

    fn selection(self) -> Selection {
        let fields = self.2.into_iter().map(|(path, value, equal)| FieldRequirement { path, value, equal });
        let scope = Scope { namespace: self.1, ..Scope::kind(Kind::ALL[self.0]) };
        Selection { scope, fields: FieldSelector(fields.collect()), ..Selection::default() }
    }
}

impl Encoded {
    fn of(object: &Object) -> Self {
        Encoded(object.kind() as usize, serde_json::from_slice(&object.encode()).expect("objects encode as JSON"))
    }

    fn object(&self) -> Result<Object, ApiError> {
        Object::decode(Kind::ALL[self.0], self.1.get().as_bytes())
            .map_err(|error| ApiError::BadRequest(error.to_string()))
    }

    fn stored(&self) -> Result<Arc<Stored>, ApiError> {
        self.object().map(|object| Arc::new(Stored::new(object.key(), object.meta().resource_version, object)))
    }
}

fn failure(error: impl Into<ApiError>) -> (bool, String) {
    let error = error.into();
    (matches!(error, ApiError::Forbidden { .. }), error.to_string())
}

/// Handles a connection of the network process.
pub(super) async fn handle(mut wire: Wire, ports: PathPorts) -> io::Result<()> {
    let client = &*ports.client;
    let write = async |write: Result<Write, ApiError>, field_manager| {
        let options = WriteOptions { field_manager, ..WriteOptions::default() };
        let results = client.write(vec![write.map_err(failure)?], &options).await;
        steersman_application::client::only(results).map(|stored| Encoded::of(&stored.object)).map_err(failure)
    };
    match wire.receive().await? {
        Request::List(selected) => {
            let encode =
                |page: ListPage| (page.revision, Vec::from_iter(page.items.iter().map(|it| Encoded::of(&it.object))));
            wire.respond(async { client.list(&selected.selection()).await.map(encode).map_err(failure) }).await
        }
        Request::Watch(selected, after) => {
            let mut changes = match client.watch(&selected.selection(), after).await {
                Ok(changes) => changes,
                Err(error) => return wire.send(&Response::<()>::Err(failure(error))).await,
            };
            let encode = |change: Change| match change {
                Change::Put { after, .. } => (true, Encoded::of(&after.object)),
                Change::Delete { last, .. } => (false, Encoded::of(&last.object)),
            };
            loop {
                let next = async { changes.next().await.map(|all| Vec::from_iter(all.into_iter().map(encode))) };
                let mut has_failed = false;
                wire.respond(async { next.await.map_err(failure).inspect_err(|_| has_failed = true) }).await?;
                if has_failed {
                    return Ok(());
                }
            }
        }
        Request::Create(object, manager) => wire.respond(write(object.object().map(Write::Create), manager)).await,
        Request::UpdateStatus(object, manager) => {
            wire.respond(write(object.object().map(|object| Write::Update(object, Part::Status)), manager)).await
        }
        Request::Report(all) => {
            let reports = all.into_iter().map(|([namespace, kind, name, metric], labels, milli, window)| {
                MetricReport { series: Series { namespace, metric, about: Some((kind, name)), labels }, milli, window }
            });
            wire.respond(async { client.report(reports.collect()).await.map_err(failure) }).await
        }
        Request::Monitor(node, peer) => {
            let pages = ports.pages.get(&node).ok_or(io::ErrorKind::NotFound)?;
            pages(Box::new(wire.stream), peer.map(|(user, groups)| Peer { user, groups })).await;
            Ok(())
        }
    }
}

/// The client in the network process.
#[derive(Clone, Debug)]
pub(super) struct ParentApi(pub(super) Arc<Sockets>);

async fn received<T>(response: io::Result<Response<T>>) -> Result<T, ApiError> {
    match response {
        Ok(Ok(value)) => Ok(value),
        Ok(Err((true, message))) => Err(ApiError::Forbidden { key: Key::cluster(Kind::Node, ""), message }),
        Ok(Err((false, message))) => Err(ApiError::Unavailable(message)),
        Err(error) => {
            tokio::time::sleep(LOST_DELAY).await;
            Err(ApiError::Unavailable(error.to_string()))
        }
    }
}

impl ParentApi {
    async fn ask<T: DeserializeOwned>(&self, request: Request) -> Result<T, ApiError> {
        received(async { Wire::call(&self.0.api(), &request).await?.receive().await }.await).await
    }

    /// Returns the pages of a node, which are those of `steer`.
    pub(super) fn pages(&self, node: Str) -> Pages {
        let sockets = self.0.clone();
        Arc::new(move |mut monitor, peer| {
            let request = Request::Monitor(node.clone(), peer.map(|peer| (peer.user, peer.groups)));
            let sockets = sockets.clone();
            Box::pin(async move {
                if let Ok(mut wire) = Wire::call(&sockets.api(), &request).await {
                    let (mut from, mut to) = tokio::io::split(&mut monitor);
                    let (mut responses, mut requests) = wire.stream.get_mut().split();
                    // The time limit of `steer` also ends a monitor that keeps its side open.
                    tokio::select! {
                        _ = tokio::io::copy(&mut from, &mut requests) => {}
                        _ = tokio::io::copy(&mut responses, &mut to) => {}
                    }
                    let _gone = tokio::io::AsyncWriteExt::shutdown(&mut to).await;
                }
            })
        })
    }
}

#[async_trait]
impl Client for ParentApi {
    async fn get(&self, _: &Key) -> Result<Arc<Stored>, ApiError> {
        unsupported()
    }

    async fn report(&self, reports: Vec<MetricReport>) -> Result<(), ApiError> {
        let encoded = reports.into_iter().filter_map(|MetricReport { series, milli, window }| {
            let (kind, name) = series.about?;
            Some(([series.namespace, kind, name, series.metric], series.labels, milli, window))
        });
        self.ask(Request::Report(encoded.collect())).await
    }

    async fn list(&self, selection: &Selection) -> Result<ListPage, ApiError> {
        let (revision, items): (Revision, Vec<Encoded>) = self.ask(Request::List(Selected::of(selection)?)).await?;
        Ok(ListPage { items: items.iter().map(Encoded::stored).collect::<Result<_, _>>()?, revision, remaining: 0 })
    }

    async fn watch(&self, selection: &Selection, after: Revision) -> Result<Box<dyn WatchStream>, ApiError> {
        let request = Request::Watch(Selected::of(selection)?, after);
        let wire = received(Wire::call(&self.0.api(), &request).await.map(Ok)).await?;
        Ok(Box::new(ParentWatch { wire, progress: after }))
    }

    async fn write(&self, writes: Vec<Write>, options: &WriteOptions) -> Vec<Result<Arc<Stored>, ApiError>> {
        let mut results = Vec::new();
        for write in writes {
            let manager = options.field_manager.clone();
            let written: Result<Encoded, ApiError> = match write {
                Write::Create(object) => self.ask(Request::Create(Encoded::of(&object), manager)).await,
                Write::Update(object, Part::Status) => {
                    self.ask(Request::UpdateStatus(Encoded::of(&object), manager)).await
                }
                _ => unsupported(),
            };
            results.push(written.and_then(|object| object.stored()));
        }
        results
    }
}

/// A watch without the previous versions of objects, which the data path does not read.
struct ParentWatch {
    wire: Wire,
    progress: Revision,
}

#[async_trait]
impl WatchStream for ParentWatch {
    async fn next(&mut self) -> Result<Vec<Change>, StoreError> {
        let changes = received::<Vec<(bool, Encoded)>>(self.wire.receive().await).await.and_then(|all| {
            let decode = |(exists, object): (bool, Encoded)| {
                object.stored().map(|after| match exists {
                    true => Change::Put { before: None, after },
                    false => Change::Delete { before: after.clone(), last: after },
                })
            };
            all.into_iter().map(decode).collect::<Result<Vec<_>, _>>()
        });
        let changes = changes.map_err(|error| StoreError::Unavailable(error.to_string()))?;
        self.progress = changes.last().map_or(self.progress, Change::revision);
        Ok(changes)
    }

    fn progress(&self) -> Revision {
        self.progress
    }
}
