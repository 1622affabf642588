//! The network process as `steer` sees it. It is replaced when it ends, or when one of its parts does.

use super::protocol::{Attach, AttachError, Call, Drain};
use super::wire::{self, Wire};
use super::{Keys, NETWORK_ARGUMENT, Start, Status, api, pings};
use crate::handover::Sockets;
use crate::{PathConfig, PathError, PathPorts};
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
use steersman_application::network::trial::{Outcome, Trial, extra_time};
use steersman_domain::container_network::ClusterCidr;
use steersman_domain::meta::condition;
use steersman_domain::meter::MetricsSnapshot;
use steersman_domain::network_policy::POD_NETWORK;
use steersman_domain::ports::{Entropy, Meter, Page};
use steersman_domain::{Backoff, Condition, Pod, Str, Uid};
use steersman_driver::node_agent::TrafficDrain;
use steersman_driver::supervision::{Problem, Supervisor};
use steersman_http::auth::pki::Identity;
use steersman_http::tunnel::TunnelKeys;
use steersman_system::spawn;
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::watch;
use tokio::task::{JoinHandle, JoinSet};

/// Time for a call beyond its own deadline. It only ends the wait for a process that was suspended.
const CALL_TIMEOUT: Duration = Duration::from_secs(10);
/// Time for a call for metrics. It is shorter, because the reader of metrics blocks its thread.
const METRICS_TIMEOUT: Duration = Duration::from_secs(2);
/// Bounds of the delay before a process that has ended is started again.
const RESTART: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(10));
/// Time for which a successor must run before the fault of its predecessor is withdrawn. Two heartbeats of the node fall into
/// it, so a fault that returns with each process stays in the node's condition.
const PROBATION: Duration = Duration::from_secs(20);

#[derive(Debug)]
pub(crate) struct NetworkProcess {
    /// The ID of the process that takes the calls for new pods.
    id: Mutex<String>,
    sockets: Sockets,
    keys: Arc<TunnelKeys>,
    supervisor: Supervisor,
    cluster_cidr: ClusterCidr,
    loopback_api_port: Option<u16>,
    conditions: Mutex<Vec<Condition>>,
}

fn failed(error: impl std::fmt::Display) -> PathError {
    PathError::Threads(io::Error::other(format!("the network process did not start: {error}")))
}

fn keys(tunnel: &TunnelKeys, identity: &mut watch::Receiver<Identity>) -> Keys {
    let Identity { certificate, key } = identity.borrow_and_update().clone();
    Keys { authority: tunnel.authority().to_string(), certificate, key }
}

async fn call<T: DeserializeOwned>(socket: PathBuf, call: Call, deadline: Duration) -> io::Result<T> {
    let response = async { Wire::call(&socket, &call).await?.receive().await };
    tokio::time::timeout(deadline.saturating_add(CALL_TIMEOUT), response).await?
}

/// Runs this program again as a network process, and returns its process ID with the connection to its standard input.
fn spawn_process(config: &PathConfig) -> io::Result<(u32, Wire)> {
    let (own, other) = UnixStream::pair()?;
    // This path names the running program, even if an update has replaced its file.
    let mut command = Command::new("/proc/self/exe");
    command.arg0(config.shim.first().cloned().unwrap_or_default()).arg(NETWORK_ARGUMENT).arg(&config.data_dir);
    // In a process group of its own, the process does not receive the signals of a terminal.
    command.stdin(OwnedFd::from(other.into_std()?)).stdout(Stdio::null()).process_group(0);
    let mut child = command.spawn()?;
    let pid = child.id();
    std::thread::Builder::new().name("network-reaper".into()).spawn(move || child.wait())?;
    Ok((pid, Wire::new(own)))
}

impl NetworkProcess {
    /// Starts the process. Returns it with the ports of its nodes, and the task that serves it.
    pub(crate) async fn start(
        mut config: PathConfig,
        ports: PathPorts,
    ) -> Result<(Arc<Self>, Vec<(Str, u16)>, JoinHandle<()>), PathError> {
        let sockets = Sockets::open(config.data_dir()).map_err(failed)?;
        // An earlier start of `steer` has left its socket behind.
        let _absent = std::fs::remove_file(sockets.api());
        let listener = UnixListener::bind(sockets.api()).map_err(failed)?;
        let process = Arc::new(NetworkProcess {
            id: Mutex::default(),
            sockets,
            keys: ports.keys.clone(),
            supervisor: Supervisor::new(ports.clock.clone()),
            cluster_cidr: config.cluster_cidr,
            loopback_api_port: config.loopback_api_port,
            conditions: Mutex::default(),
        });
        let mut identity = ports.keys.identity();
        let child = process.launch(&mut config, keys(&process.keys, &mut identity), &*ports.entropy).await?;
        let nodes = config.nodes.clone();
        let supervised = process.clone();
        let task = process.supervisor.once(
            "network",
            Box::pin(async move {
                let serving = wire::serve(listener, |wire| api::handle(wire, ports.clone()));
                tokio::join!(
                    serving,
                    supervised.supervise(child, config, identity, &*ports.entropy),
                    pings::run(&supervised.sockets, &supervised.supervisor),
                    supervised.supervisor.find_hangs(),
                );
            }),
        );
        Ok((process, nodes, spawn(task)))
    }

    /// Starts a process, and sets the ports in `config` to those that it has got.
    async fn launch(&self, config: &mut PathConfig, keys: Keys, entropy: &dyn Entropy) -> Result<Wire, PathError> {
        // The predecessor may still run, and keeps its socket until it has retired.
        let id = format!("{:016x}", entropy.random());
        let (pid, mut wire) = spawn_process(config).map_err(failed)?;
        wire.send(&Start { id: id.clone(), config: config.clone(), keys }).await.map_err(failed)?;
        match pings::kill_if_hung(pid, wire.receive()).await.map_err(failed)? {
            Status::Running { nodes, conditions } => {
                *self.id.lock() = id;
                config.nodes = nodes;
                *self.conditions.lock() = conditions;
                Ok(wire)
            }
            Status::CannotListen { address, code } => {
                Err(PathError::Listen { address, source: io::Error::from_raw_os_error(code) })
            }
            Status::Failed(error) => Err(failed(error)),
        }
    }

    /// Follows the process, and replaces it after a fault.
    async fn supervise(
        &self,
        mut child: Wire,
        mut config: PathConfig,
        mut identity: watch::Receiver<Identity>,
        entropy: &dyn Entropy,
    ) {
        let mut delay = RESTART.first;
        let mut problem = None;
        let mut predecessor = None;
        loop {
            let started = tokio::time::Instant::now();
            let fault = self.follow(&mut child, &mut identity, &mut problem).await;
            tracing::warn!("{fault}: starting a new network process");
            problem = Some(self.supervisor.report(&format!("{fault}, so the network is restarting")));
            if started.elapsed() > RESTART.max {
                delay = RESTART.first;
            }
            let successor = loop {
                tokio::time::sleep(delay).await;
                delay = RESTART.after(delay);
                match self.launch(&mut config, keys(&self.keys, &mut identity), entropy).await {
                    Ok(successor) => break successor,
                    Err(error) => tracing::error!("{error}"),
                }
            };
            // While its connection is open, a process that has lost a part serves what it can. Its successor retires it
            // after listing all objects, which takes as long as the API is unreachable.
            predecessor.replace(std::mem::replace(&mut child, successor));
        }
    }

    /// Passes renewed certificates to the process and records its conditions, until it needs a successor. Returns the
    /// reason. Withdraws the problem of its predecessor after the [`PROBATION`].
    async fn follow(
        &self,
        child: &mut Wire,
        identity: &mut watch::Receiver<Identity>,
        problem: &mut Option<Problem>,
    ) -> String {
        let proven_at = tokio::time::Instant::now() + PROBATION;
        loop {
            tokio::select! {
                Ok(()) = identity.changed() => drop(child.send(&keys(&self.keys, identity)).await),
                () = tokio::time::sleep_until(proven_at), if problem.is_some() => *problem = None,
                status = child.receive() => match status {
                    Ok(Status::Running { conditions, .. }) => *self.conditions.lock() = conditions,
                    Ok(Status::Failed(fault)) => return fault,
                    _ => return "the process steer-network exited".to_owned(),
                },
            }
        }
    }

    fn socket(&self) -> PathBuf {
        self.sockets.process(&self.id.lock())
    }

    /// Sends a call to all network processes, since retired processes have connections too. A failure is only
    /// logged: a process that replaces a failed one reads the state of the pods itself.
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
        let mut stream = std::os::unix::net::UnixStream::connect(self.socket())?;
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
            Err(error) => tracing::debug!(%error, "failed to get metrics from the network process"),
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
        self.tell(Call::Drain(Drain { pod: pod.clone(), deadline }), deadline).await;
    }

    async fn drain_requests(&self, pod: &Uid, deadline: Duration) {
        self.tell(Call::DrainRequests(Drain { pod: pod.clone(), deadline }), deadline).await;
    }

    fn is_routed(&self) -> bool {
        condition(&self.conditions.lock(), POD_NETWORK).is_some_and(Condition::is_true)
    }

    fn cluster_cidr(&self) -> ClusterCidr {
        self.cluster_cidr
    }

    fn loopback_api_port(&self) -> Option<u16> {
        self.loopback_api_port
    }

    async fn attach(&self, pod: &Arc<Pod>, address: Ipv4Addr) -> io::Result<()> {
        let attach = Call::Attach(Attach { pod: pod.clone(), address });
        let attached: Result<(), AttachError> = call(self.socket(), attach, Duration::ZERO).await?;
        attached.map_err(io::Error::other)
    }

    async fn try_connections(&self, trials: Vec<Trial>) -> Vec<Outcome> {
        let count = trials.len();
        let deadline = extra_time(&trials);
        match call(self.socket(), Call::Try(trials), deadline).await {
            Ok(outcomes) => outcomes,
            Err(error) => vec![Outcome::NotTried(format!("the network process did not respond: {error}")); count],
        }
    }

    fn conditions(&self) -> Vec<Condition> {
        let mut conditions = self.conditions.lock().clone();
        conditions.extend(self.supervisor.conditions());
        conditions
    }
}
