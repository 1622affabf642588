//! The API that `steer` serves to its network processes. Through it, a network process needs neither credentials
//! for the API nor the addresses of the servers.

use super::protocol::{
    EncodedObject, Failure, Listed, Monitor, ObjectWrite, Request, Response, Sample, Selected, Watch, WatchEvent,
};
use super::wire::Wire;
use crate::PathPorts;
use std::io;
use steersman_application::client::{ApiError, Client, Part, Write, WriteOptions, only};
use steersman_domain::Str;
use steersman_domain::ports::WatchStream;
use steersman_http::auth::pki::Peer;

/// Handles a connection of a network process, which carries one request.
pub(super) async fn handle(mut wire: Wire, ports: PathPorts) -> io::Result<()> {
    let client = &*ports.client;
    match wire.receive().await? {
        Request::List(selected) => wire.respond(list(client, selected)).await,
        Request::Watch(watch) => stream_changes(wire, client, watch).await,
        Request::Create(request) => wire.respond(create(client, request)).await,
        Request::UpdateStatus(request) => wire.respond(update_status(client, request)).await,
        Request::Report(samples) => wire.respond(report(client, samples)).await,
        Request::Monitor(monitor) => serve_monitor(wire, &ports, monitor).await,
    }
}

async fn list(client: &dyn Client, selected: Selected) -> Response<Listed> {
    let page = client.list(&selected.into_selection()).await?;
    Ok(Listed::of(&page))
}

/// Sends changes until the watch fails or the network process closes the connection.
async fn stream_changes(mut wire: Wire, client: &dyn Client, watch: Watch) -> io::Result<()> {
    let mut changes = match client.watch(&watch.selected.into_selection(), watch.after).await {
        Ok(changes) => changes,
        Err(error) => return wire.send(&Response::<()>::Err(Failure::from(error))).await,
    };
    loop {
        let response = wire.unless_cancelled(next_events(&mut *changes)).await?;
        wire.send(&response).await?;
        if response.is_err() {
            return Ok(());
        }
    }
}

async fn next_events(changes: &mut dyn WatchStream) -> Response<Vec<WatchEvent>> {
    let batch = changes.next().await.map_err(ApiError::from)?;
    Ok(batch.iter().map(WatchEvent::of).collect())
}

async fn create(client: &dyn Client, request: ObjectWrite) -> Response<EncodedObject> {
    let object = request.object.decode()?;
    commit(client, Write::Create(object), request.field_manager).await
}

async fn update_status(client: &dyn Client, request: ObjectWrite) -> Response<EncodedObject> {
    let object = request.object.decode()?;
    commit(client, Write::Update(object, Part::Status), request.field_manager).await
}

async fn commit(client: &dyn Client, write: Write, field_manager: Str) -> Response<EncodedObject> {
    let options = WriteOptions { field_manager, ..WriteOptions::default() };
    let stored = only(client.write(vec![write], &options).await)?;
    Ok(EncodedObject::of(&stored.object))
}

async fn report(client: &dyn Client, samples: Vec<Sample>) -> Response<()> {
    let reports = samples.into_iter().map(Sample::into_report).collect();
    Ok(client.report(reports).await?)
}

/// Serves the pages of a node on the rest of the connection.
async fn serve_monitor(wire: Wire, ports: &PathPorts, monitor: Monitor) -> io::Result<()> {
    let pages = ports.pages.get(&monitor.node).ok_or(io::ErrorKind::NotFound)?;
    let peer = monitor.peer.map(|peer| Peer { user: peer.user, groups: peer.groups });
    pages(Box::new(wire.stream), peer).await;
    Ok(())
}
