//! The client through which a network process calls the API of the `steer` that runs now.

use super::protocol::{
    CertifiedUser, EncodedObject, Listed, Monitor, ObjectWrite, Request, Response, Sample, Selected, Watch, WatchEvent,
};
use super::wire::Wire;
use crate::handover::Sockets;
use async_trait::async_trait;
use serde::de::DeserializeOwned;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use steersman_application::client::{ApiError, Client, Part, Selection, Write, WriteOptions};
use steersman_domain::ports::{Change, ListPage, StoreError, WatchStream};
use steersman_domain::{Key, MetricReport, Revision, Stored, Str};
use steersman_http::tunnel::Pages;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _};

/// Time for which the error of a lost connection is held back. Usually `steer` has ended, which is no reason for a
/// warning: a process that is stopped with `steer` exits before it sees the error.
const LOST_DELAY: Duration = Duration::from_secs(1);

/// The API of `steer`, as far as the data path needs it.
#[derive(Clone, Debug)]
pub(super) struct ParentApi {
    sockets: Arc<Sockets>,
}

impl ParentApi {
    pub(super) fn new(sockets: Arc<Sockets>) -> Self {
        ParentApi { sockets }
    }

    /// Returns the pages of a node for monitors. `steer` has their content, so each connection is relayed to `steer`.
    pub(super) fn pages(&self, node: Str) -> Pages {
        let api = self.clone();
        Arc::new(move |connection, peer| {
            let peer = peer.map(|peer| CertifiedUser { user: peer.user, groups: peer.groups });
            Box::pin(api.clone().relay(connection, Monitor { node: node.clone(), peer }))
        })
    }

    /// Copies bytes between a monitor and `steer`. If `steer` does not run, the monitor's connection is closed.
    async fn relay(self, connection: impl AsyncRead + AsyncWrite, monitor: Monitor) {
        let Ok(mut wire) = Wire::call(&self.sockets.api(), &Request::Monitor(monitor)).await else { return };
        let (mut from_monitor, mut to_monitor) = tokio::io::split(connection);
        let (mut from_parent, mut to_parent) = wire.stream.get_mut().split();
        // The relay ends as soon as one direction ends. Otherwise a monitor that keeps its side open would outlast the
        // time limit after which `steer` closes the connection.
        tokio::select! {
            _ = tokio::io::copy(&mut from_monitor, &mut to_parent) => {}
            _ = tokio::io::copy(&mut from_parent, &mut to_monitor) => {}
        }
        let _gone = to_monitor.shutdown().await;
    }

    /// Sends a request, and returns the connection on which its responses arrive.
    async fn send(&self, request: Request) -> Result<Wire, ApiError> {
        match Wire::call(&self.sockets.api(), &request).await {
            Ok(wire) => Ok(wire),
            Err(error) => Err(lost_connection(error).await),
        }
    }

    /// Sends a request, and waits for its only response.
    async fn ask<T: DeserializeOwned>(&self, request: Request) -> Result<T, ApiError> {
        let mut wire = self.send(request).await?;
        receive_response(&mut wire).await
    }

    async fn write_one(&self, write: Write, field_manager: Str) -> Result<Arc<Stored>, ApiError> {
        let request = match write {
            Write::Create(object) => Request::Create(ObjectWrite { object: EncodedObject::of(&object), field_manager }),
            Write::Update(object, Part::Status) => {
                Request::UpdateStatus(ObjectWrite { object: EncodedObject::of(&object), field_manager })
            }
            _ => return Err(unsupported()),
        };
        let written: EncodedObject = self.ask(request).await?;
        written.decode_stored()
    }
}

#[async_trait]
impl Client for ParentApi {
    async fn get(&self, _: &Key) -> Result<Arc<Stored>, ApiError> {
        Err(unsupported())
    }

    async fn report(&self, reports: Vec<MetricReport>) -> Result<(), ApiError> {
        let samples = reports.into_iter().filter_map(Sample::of).collect();
        self.ask(Request::Report(samples)).await
    }

    async fn list(&self, selection: &Selection) -> Result<ListPage, ApiError> {
        let selected = Selected::of(selection).ok_or_else(unsupported)?;
        let listed: Listed = self.ask(Request::List(selected)).await?;
        listed.decode()
    }

    async fn watch(&self, selection: &Selection, after: Revision) -> Result<Box<dyn WatchStream>, ApiError> {
        let selected = Selected::of(selection).ok_or_else(unsupported)?;
        let wire = self.send(Request::Watch(Watch { selected, after })).await?;
        Ok(Box::new(ParentWatch { wire, progress: after }))
    }

    async fn write(&self, writes: Vec<Write>, options: &WriteOptions) -> Vec<Result<Arc<Stored>, ApiError>> {
        let mut results = Vec::new();
        for write in writes {
            results.push(self.write_one(write, options.field_manager.clone()).await);
        }
        results
    }
}

/// A watch through `steer`. Its changes lack the previous versions of their objects.
struct ParentWatch {
    wire: Wire,
    progress: Revision,
}

impl ParentWatch {
    async fn receive_changes(&mut self) -> Result<Vec<Change>, ApiError> {
        let events: Vec<WatchEvent> = receive_response(&mut self.wire).await?;
        events.iter().map(WatchEvent::decode).collect()
    }
}

#[async_trait]
impl WatchStream for ParentWatch {
    async fn next(&mut self) -> Result<Vec<Change>, StoreError> {
        let changes = self.receive_changes().await.map_err(|error| StoreError::Unavailable(error.to_string()))?;
        if let Some(last) = changes.last() {
            self.progress = last.revision();
        }
        Ok(changes)
    }

    fn progress(&self) -> Revision {
        self.progress
    }
}

async fn receive_response<T: DeserializeOwned>(wire: &mut Wire) -> Result<T, ApiError> {
    let error = match wire.receive::<Response<T>>().await {
        Ok(response) => return Ok(response?),
        Err(error) => error,
    };
    Err(lost_connection(error).await)
}

/// Returns the error of a lost connection, after [`LOST_DELAY`].
async fn lost_connection(error: io::Error) -> ApiError {
    tokio::time::sleep(LOST_DELAY).await;
    ApiError::Unavailable(error.to_string())
}

fn unsupported() -> ApiError {
    ApiError::NotSupported("the network process cannot send this request".into())
}
