//! The network process as `steer` sees it. It is started again if it is killed.

use super::api;
use super::wire::{self, Wire};
use super::{Call, Keys, NETWORK_ARGUMENT, Start, Status};
use crate::live::spawn;
use crate::network::handover::Sockets;
use crate::network::{PathConfig, PathError, PathPorts};
use async_trait::async_trait;
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use std::io::{self, Read as _, Write as _};
use std::net::Ipv4Addr;
use std::os::fd::OwnedFd;
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::container_network::ClusterCidr;
use steersman_domain::meta::condition;
use steersman_domain::meter::MetricsSnapshot;
use steersman_domain::network_policy::POD_NETWORK;
use steersman_domain::ports::{Meter, Page};
use steersman_domain::{Backoff, Condition, Pod, Str, Uid};
use steersman_driver::node_agent::TrafficDrain;
use steersman_http::auth::pki::Identity;
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::watch;
use tokio::task::{JoinHandle, JoinSet};

/// Time for a call beyond its own deadline. It only ends the wait for a process that was suspended.
const CALL_TIMEOUT: Duration = Duration::from_secs(10);
/// That time for metrics, whose reader blocks its thread.
const METRICS_TIMEOUT: Duration = Duration::from_secs(2);
/// Bounds of the delay before a process that has ended is started again.
const RESTART: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(10));

#[derive(Debug)]
pub(in crate::network) struct NetworkProcess {
    id: String,
    sockets: Sockets,
    cluster_cidr: ClusterCidr,
    conditions: Mutex<Vec<Condition>>,
}

fn failed(error: impl std::fmt::Display) -> PathError {
    PathError::Threads(io::Error::other(format!("the network process did not start: {error}")))
}

fn keys(identity: &mut watch::Receiver<Identity>) -> Keys {
    let Identity { certificate, key } = identity.borrow_and_update().clone();
    [certificate, key]
}

async fn call<T: DeserializeOwned>(socket: PathBuf, call: Call, deadline: Duration) -> io::Result<T> {
    let response = async { Wire::call(&socket, &call).await?.receive().await };
    tokio::time::timeout(deadline.saturating_add(CALL_TIMEOUT), response).await?
}

impl NetworkProcess {
    /// Starts the process. Returns it with the ports of its nodes, and the task that serves it.
    pub(in crate::network) async fn start(
        mut config: PathConfig,
        ports: PathPorts,
    ) -> Result<(Arc<Self>, Vec<(Str, u16)>, JoinHandle<()>), PathError> {
        let id = format!("{:016x}", ports.entropy.random());
        let sockets = Sockets::open(config.data_dir(), &id).map_err(failed)?;
        let _of_an_earlier_start = std::fs::remove_file(sockets.api());
        let listener = UnixListener::bind(sockets.api()).map_err(failed)?;
        let process =
            Arc::new(NetworkProcess { id, sockets, cluster_cidr: config.cluster_cidr, conditions: Mutex::default() });
        let mut identity = ports.keys.identity();
        let child = process.launch(&mut config, keys(&mut identity)).await?;
        let nodes = config.nodes.clone();
        let supervised = process.clone();
        let task = spawn(async move {
            let serving = wire::serve(listener, |wire| api::handle(wire, ports.clone()));
            tokio::join!(serving, supervised.supervise(child, config, identity));
        });
        Ok((process, nodes, task))
    }

    /// Starts a process, and sets the ports in `config` to those that it has got.
    async fn launch(&self, config: &mut PathConfig, keys: Keys) -> Result<Wire, PathError> {
        let spawned = async {
            let (own, other) = UnixStream::pair()?;
            // The file may have been replaced by another release.
            let mut command = Command::new("/proc/self/exe");
            command.arg0(config.shim.first().cloned().unwrap_or_default()).arg(NETWORK_ARGUMENT).arg(&config.data_dir);
            // A group of its own keeps the signals of a terminal away.
            command.stdin(OwnedFd::from(other.into_std()?)).stdout(Stdio::null()).process_group(0);
            let mut child = command.spawn()?;
            drop(command);
            std::thread::Builder::new().name("network-reaper".into()).spawn(move || child.wait())?;
            let mut wire = Wire::new(own);
            wire.send(&Start { id: self.id.clone(), config: config.clone(), keys }).await?;
            wire.receive().await.map(|status| (wire, status))
        };
        match spawned.await.map_err(failed)? {
            (wire, Status::Running { nodes, conditions }) => {
                config.nodes = nodes;
                *self.conditions.lock() = conditions;
                Ok(wire)
            }
            (_, Status::CannotListen { address, code }) => {
                Err(PathError::Listen { address, source: io::Error::from_raw_os_error(code) })
            }
            (_, Status::Failed(error)) => Err(failed(error)),
        }
    }

    async fn supervise(&self, mut child: Wire, mut config: PathConfig, mut identity: watch::Receiver<Identity>) {
        let mut delay = RESTART.first;
        loop {
            let started = tokio::time::Instant::now();
            loop {
                tokio::select! {
                    Ok(()) = identity.changed() => drop(child.send(&keys(&mut identity)).await),
                    status = child.receive() => match status {
                        Ok(Status::Running { conditions, .. }) => *self.conditions.lock() = conditions,
                        _ => break,
                    },
                }
            }
            tracing::warn!("the network process has ended: starting another");
            if started.elapsed() > RESTART.max {
                delay = RESTART.first;
            }
            child = loop {
                tokio::time::sleep(delay).await;
                delay = RESTART.after(delay);
                match self.launch(&mut config, keys(&mut identity)).await {
                    Ok(child) => break child,
                    Err(error) => tracing::error!("{error}"),
                }
            };
        }
    }

    /// Tells all network processes, since retired ones have connections too. A failure changes nothing for
    /// the agent: the next process reads the state of pods itself.
    async fn tell(&self, message: Call, deadline: Duration) {
        let mut calls = JoinSet::new();
        for socket in self.sockets.processes() {
            calls.spawn(call::<()>(socket, message.clone(), deadline));
        }
        for error in calls.join_all().await.into_iter().filter_map(Result::err) {
            tracing::debug!(%error, "a network process did not respond");
        }
    }

    fn metrics(&self) -> io::Result<MetricsSnapshot> {
        let mut stream = std::os::unix::net::UnixStream::connect(self.sockets.process())?;
        stream.set_read_timeout(Some(METRICS_TIMEOUT))?;
        stream.write_all(&wire::line(&Call::Metrics)?)?;
        let mut response = Vec::new();
        stream.read_to_end(&mut response)?;
        Ok(serde_json::from_slice(&response)?)
    }
}

impl Meter for NetworkProcess {
    fn read(&self, page: &mut dyn Page) {
        match self.metrics() {
            Ok(metrics) => metrics.read(page),
            Err(error) => tracing::debug!(%error, "no metrics of the network process"),
        }
    }
}

#[async_trait]
impl TrafficDrain for NetworkProcess {
    async fn endpoint_down(&self, pod: &Uid) {
        self.tell(Call::EndpointDown(pod.clone()), Duration::ZERO).await;
    }

    async fn endpoint_up(&self, pod: &Uid) {
        self.tell(Call::EndpointUp(pod.clone()), Duration::ZERO).await;
    }

    async fn drain(&self, pod: &Uid, deadline: Duration) {
        self.tell(Call::Drain(pod.clone(), deadline), deadline).await;
    }

    async fn drain_requests(&self, pod: &Uid, deadline: Duration) {
        self.tell(Call::DrainRequests(pod.clone(), deadline), deadline).await;
    }

    fn is_routed(&self) -> bool {
        condition(&self.conditions.lock(), POD_NETWORK).is_some_and(Condition::is_true)
    }

    fn cluster_cidr(&self) -> ClusterCidr {
        self.cluster_cidr
    }

    async fn attach(&self, pod: &Arc<Pod>, address: Ipv4Addr) -> io::Result<()> {
        let attached: Result<(), String> =
            call(self.sockets.process(), Call::Attach(pod.clone(), address), Duration::ZERO).await?;
        attached.map_err(io::Error::other)
    }

    fn conditions(&self) -> Vec<Condition> {
        self.conditions.lock().clone()
    }
}
