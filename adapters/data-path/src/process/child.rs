//! The network process itself.

use super::api_client::ParentApi;
use super::protocol::{Attach, AttachError, Call, Drain};
use super::wire::{self, Wire};
use super::{Keys, Start, Status};
use crate::handover::Sockets;
use crate::path::{DataPath, PathError};
use crate::{PathConfig, PathPorts};
use std::io;
use std::os::fd::AsFd as _;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use steersman_domain::meter::MetricsSnapshot;
use steersman_driver::node_agent::TrafficDrain as _;
use steersman_http::auth::pki::Identity;
use steersman_http::tunnel::TunnelKeys;
use steersman_network::proxy::raise_descriptor_limit;
use steersman_system::{OsEntropy, SystemClock, spawn};
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::watch;

/// The first argument of a network process.
pub const NETWORK_ARGUMENT: &str = "__network";
/// Interval at which a process without `steer` looks for its pods and connections.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

#[derive(Clone, Debug)]
enum Phase {
    /// The process accepts new connections.
    Serving,
    /// A successor has taken the listening sockets. The process only serves its open connections.
    Retired,
    /// Holds the connection on which `Stop` arrived. The caller waits until that connection closes.
    Stopped(#[allow(dead_code, reason = "it is only held")] Arc<Wire>),
}

/// Runs a network process until it is stopped, or has neither `steer`, pods nor connections. The process must
/// exit when this function returns.
///
/// `detach` is called when `steer` has ended. It must close the standard error, because the program that started
/// `steer` may wait for the end of that stream.
///
/// # Errors
/// When the standard input is not the socket of `steer`.
pub async fn serve_network(detach: impl FnOnce()) -> io::Result<()> {
    raise_descriptor_limit();
    let input = std::os::unix::net::UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?);
    input.set_nonblocking(true)?;
    let mut parent = Wire::new(UnixStream::from_std(input)?);
    let Start { id, config, keys } = parent.receive().await?;
    let sockets = Arc::new(Sockets::open(config.data_dir())?);
    let socket = sockets.process(&id);
    let keys = Arc::new(TunnelKeys::new(&keys.authority, &identity(&keys)).map_err(io::Error::other)?);
    let api = ParentApi::new(sockets.clone());
    let ports = PathPorts {
        keys: keys.clone(),
        pages: config.nodes.iter().map(|(node, _)| (node.clone(), api.pages(node.clone()))).collect(),
        client: Arc::new(api.clone()),
        clock: Arc::new(SystemClock::new()),
        entropy: Arc::new(OsEntropy),
    };
    let path = match DataPath::start(config.clone(), ports, id).await {
        Ok(path) => Arc::new(path),
        Err(PathError::Listen { address, source }) => {
            return parent.send(&Status::CannotListen { address, code: source.raw_os_error().unwrap_or(0) }).await;
        }
        Err(error) => return parent.send(&Status::Failed(error.to_string())).await,
    };
    let revoking = keys.clone();
    let following = async move { drop(revoking.follow_revocations(&api, &SystemClock::new()).await) };
    spawn(path.pods.supervisor.once("revocations", Box::pin(following)));
    let listener = UnixListener::bind(&socket)?;
    let (phase, mut phases) = watch::channel(Phase::Serving);
    let working = async {
        let mut phases = phase.subscribe();
        tokio::select! {
            _ended = follow_parent(&mut parent, &path, &keys) => {}
            _ = async { phases.wait_for(|phase| matches!(phase, Phase::Retired)).await.is_ok() } => {}
        }
        detach();
        outlive_parent(&path, &config, &phase).await;
    };
    tokio::select! {
        () = working => {}
        _ = async { phases.wait_for(|phase| matches!(phase, Phase::Stopped(_))).await.is_ok() } => {}
        never = wire::serve(listener, |wire| handle(wire, path.clone(), phase.clone())) => never,
    }
    path.shutdown().await;
    let _removed = std::fs::remove_file(socket);
    // The caller of `Stop` waits until the kernel closes its connection, with all other sockets.
    std::mem::forget(phases);
    Ok(())
}

/// Keeps the data path running without `steer` for as long as pods need it. Returns after its last connection has ended.
async fn outlive_parent(path: &DataPath, config: &PathConfig, phase: &watch::Sender<Phase>) {
    while is_needed(path, config, phase) {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    drop(path.retire().await);
    // Connections through a part that has ended would never close, and their clients would wait for ever.
    while !path.proxy.is_idle() && path.pods.supervisor.failure().is_none() {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Returns whether this process is the one that serves the host, and pods still run there.
fn is_needed(path: &DataPath, config: &PathConfig, phase: &watch::Sender<Phase>) -> bool {
    matches!(*phase.borrow(), Phase::Serving)
        && path.is_successor.load(Ordering::Relaxed)
        && config.running_pods(|pods| pods.next().is_some())
}

fn identity(keys: &Keys) -> Identity {
    Identity { certificate: keys.certificate.clone(), key: keys.key.clone() }
}

/// Reports each change of the status to `steer`, and takes renewed certificates from it. Fails when `steer` ends.
async fn follow_parent(parent: &mut Wire, path: &DataPath, keys: &TunnelKeys) -> io::Result<std::convert::Infallible> {
    let mut conflicts = path.pods.route_conflicts.condition.subscribe();
    let mut links = path.pods.links.subscribe();
    let mut problems = path.pods.supervisor.subscribe();
    loop {
        let status = match path.pods.supervisor.failure() {
            Some(failure) => Status::Failed(failure.to_string()),
            None => Status::Running { nodes: path.nodes.clone(), conditions: path.pods.conditions() },
        };
        parent.send(&status).await?;
        tokio::select! {
            _ = conflicts.changed() => {}
            _ = links.changed() => {}
            _ = problems.changed() => {}
            renewed = parent.receive() => {
                let renewed: Keys = renewed?;
                if let Err(error) = keys.replace(&renewed.authority, &identity(&renewed)) {
                    tracing::error!(%error, "failed to load this node's renewed certificate");
                }
            }
        }
    }
}

/// Handles a connection of `steer`, which carries one call.
async fn handle(mut wire: Wire, path: Arc<DataPath>, phase: watch::Sender<Phase>) -> io::Result<()> {
    let pods = &path.pods;
    match wire.receive().await? {
        Call::EndpointDown(pod) => wire.respond(pods.endpoint_down(&pod)).await,
        Call::EndpointUp(pod) => wire.respond(pods.endpoint_up(&pod)).await,
        Call::Drain(Drain { pod, deadline }) => wire.respond(pods.drain(&pod, deadline)).await,
        Call::DrainRequests(Drain { pod, deadline }) => wire.respond(pods.drain_requests(&pod, deadline)).await,
        Call::Attach(Attach { pod, address }) => {
            wire.respond(async { pods.attach(&pod, address).await.map_err(|error| AttachError(error.to_string())) })
                .await
        }
        Call::Try(trials) => wire.respond(pods.try_connections(trials)).await,
        Call::Ping => wire.respond(path.threads.respond()).await,
        Call::Metrics => wire.send(&MetricsSnapshot::of([&*path.meter()])).await,
        Call::Retire => {
            let listeners = path.retire().await;
            // The process may exit as soon as it is in this phase. No other task runs before the listeners are sent.
            phase.send_replace(Phase::Retired);
            listeners.send(&wire.stream.into_inner().into_std()?)
        }
        Call::Stop => {
            phase.send_replace(Phase::Stopped(Arc::new(wire)));
            Ok(())
        }
    }
}
