//! Opens the connections of trials, each on the way that real traffic takes, and closes them at once.

use std::io;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::sync::Arc;
use std::time::Duration;
use steersman_application::gateway::ServiceRef;
use steersman_application::network::trial::{Outcome, Trial};
use steersman_domain::Uid;
use steersman_network::pod_sockets::connect_within;
use steersman_network::proxy::{Proxy, ServiceKey};
use tokio::net::TcpStream;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

/// The wait for a connection. It is a little longer than that of the proxy, which may be on the way.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(4);
/// The wait for an endpoint that the server has seen before this host, and the interval between two looks.
const ENDPOINT_TIMEOUT: Duration = Duration::from_secs(1);
const ENDPOINT_POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The trials in progress on this host. Each holds a descriptor that traffic may need.
const MAX_CONCURRENT: usize = 128;

#[derive(Debug)]
pub(crate) struct Trials {
    proxy: Arc<Proxy>,
    permits: Arc<Semaphore>,
}

impl Trials {
    pub(crate) fn new(proxy: Arc<Proxy>) -> Self {
        Trials { proxy, permits: Arc::new(Semaphore::new(MAX_CONCURRENT)) }
    }

    /// Makes all trials at once, and returns their outcomes in the same order.
    pub(crate) async fn run(&self, trials: Vec<Trial>) -> Vec<Outcome> {
        let mut outcomes = vec![Outcome::NotTried("its node is busy with other trials".into()); trials.len()];
        let mut tasks = JoinSet::new();
        for (index, trial) in trials.into_iter().enumerate() {
            let Ok(permit) = self.permits.clone().try_acquire_owned() else { break };
            let proxy = self.proxy.clone();
            tasks.spawn(async move {
                let outcome = make(&proxy, trial).await;
                drop(permit);
                (index, outcome)
            });
        }
        for (index, outcome) in tasks.join_all().await {
            outcomes[index] = outcome;
        }
        outcomes
    }
}

async fn make(proxy: &Arc<Proxy>, trial: Trial) -> Outcome {
    match trial {
        Trial::FromContainer { pod, to } => outcome_of(to, connect_within(pod, to.into())).await,
        Trial::FromHost(to) => outcome_of(to, TcpStream::connect(to)).await,
        Trial::ToListener(addresses) => reach_listener(&addresses).await,
        Trial::FromGateway { service, pod } => reach_endpoint(proxy, &service, &pod).await,
        Trial::Visit(visit) => Outcome::Visited(Box::pin(steersman_gateway::visit(proxy.clone(), *visit)).await),
        _ => Outcome::NotTried("its node does not support this kind of trial".into()),
    }
}

async fn outcome_of<T>(to: SocketAddrV4, connecting: impl Future<Output = io::Result<T>>) -> Outcome {
    match timeout(CONNECT_TIMEOUT, connecting).await {
        Ok(Ok(_)) => Outcome::Connected(to),
        Ok(Err(error)) => Outcome::Failed(error.to_string()),
        Err(_) => Outcome::Failed("timed out".into()),
    }
}

async fn reach_listener(addresses: &[SocketAddrV4]) -> Outcome {
    let mut errors = Vec::new();
    for address in addresses {
        let connecting = async {
            match TcpStream::connect(*address).await {
                // A listener with source ranges accepts the connection, and resets it.
                Err(error) if error.kind() != io::ErrorKind::ConnectionReset => Err(error),
                _ => Ok(()),
            }
        };
        match outcome_of(*address, connecting).await {
            Outcome::Failed(error) => errors.push(format!("{address}: {error}")),
            outcome => return outcome,
        }
    }
    Outcome::Failed(errors.join(", "))
}

async fn reach_endpoint(proxy: &Proxy, service: &ServiceRef, pod: &Uid) -> Outcome {
    let key = ServiceKey::new(service.namespace.as_str(), service.name.as_str());
    let deadline = Instant::now() + ENDPOINT_TIMEOUT;
    loop {
        if let Some(exchange) = proxy.exchange_with(&key, service.port, pod.as_str()) {
            return outcome_of(exchange.endpoint().address(), exchange.connect()).await;
        }
        if Instant::now() >= deadline {
            break;
        }
        sleep(ENDPOINT_POLL_INTERVAL).await;
    }
    match proxy.exchange(&key, service.port, Ipv4Addr::LOCALHOST.into(), &[], None) {
        Some(_) => Outcome::NotTried("its node sends the requests to other pods".into()),
        None => Outcome::Failed("its node has no ready endpoint for the Service".into()),
    }
}
