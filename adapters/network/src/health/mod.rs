//! Network probes and lifecycle hooks: TCP, HTTP and gRPC (`grpc.health.v1`).
//!
//! They connect to the pod's own address unless the probe names a host. Link-local addresses and
//! cloud metadata services are always blocked, and the loopback of the host is blocked for a confined pod.

mod grpc;
mod http;

use crate::outbound::host_addresses::{is_host_loopback, is_link_local_or_metadata};
use std::net::{Ipv4Addr, SocketAddr};
use steersman_domain::ports::{HealthAction, HealthCheck, Unhealthy};
use tokio::net::TcpStream;

/// The pod for which a probe runs.
#[derive(Clone, Copy, Debug)]
struct ProbedPod {
    ip: Ipv4Addr,
    /// True if the loopback of its host is closed to it.
    is_confined: bool,
}

/// Runs one probe over the network. `Exec` probes are not handled here.
pub async fn run_probe(check: &HealthCheck) -> Result<(), Unhealthy> {
    run(check, ProbedPod { ip: check.ip, is_confined: false }).await
}

/// Like [`run_probe`], for a pod to which the loopback of its host is closed.
pub async fn run_confined_probe(check: &HealthCheck) -> Result<(), Unhealthy> {
    run(check, ProbedPod { ip: check.ip, is_confined: true }).await
}

async fn run(check: &HealthCheck, pod: ProbedPod) -> Result<(), Unhealthy> {
    let probe = async {
        match &check.action {
            HealthAction::Exec(_) => Err("this pod's runtime cannot run commands".to_owned()),
            HealthAction::Http { tls, host, port, path, headers } => {
                http::get(pod, host, *port, *tls, path, headers).await
            }
            HealthAction::Tcp { host, port } => connect(pod, host, *port).await.map(drop),
            HealthAction::Grpc { port, service } => {
                let stream = connect(pod, "", *port).await?;
                grpc::check(stream, service).await.map_err(|error| error.to_string())
            }
        }
    };
    match tokio::time::timeout(check.timeout, probe).await {
        Ok(outcome) => outcome.map_err(Unhealthy),
        Err(_) => Err(Unhealthy(format!("no response within {} s", check.timeout.as_secs_f64()))),
    }
}

/// Converts the result of an exec probe.
pub fn exec_result(exit_code: i32, output: &[u8]) -> Result<(), Unhealthy> {
    match (exit_code, String::from_utf8_lossy(output).trim()) {
        (0, _) => Ok(()),
        (code, "") => Err(Unhealthy(format!("the command exited with code {code}"))),
        (code, text) => Err(Unhealthy(format!("the command exited with code {code}: {text}"))),
    }
}

async fn connect(pod: ProbedPod, host: &str, port: u16) -> Result<TcpStream, String> {
    let addresses: Vec<SocketAddr> = match host {
        "" => vec![(pod.ip, port).into()],
        host => {
            let found = tokio::net::lookup_host((host, port)).await;
            found.map_err(|error| format!("cannot resolve {host}: {error}"))?.collect()
        }
    };
    if let Some(forbidden) = addresses.iter().find(|address| is_link_local_or_metadata(address.ip())) {
        return Err(format!(
            "{} is a link-local address or a cloud metadata service, which probes must not access",
            forbidden.ip()
        ));
    }
    if pod.is_confined && !host.is_empty() && addresses.iter().any(|address| is_host_loopback(address.ip())) {
        return Err(format!(
            "{host} is the node's loopback address, which is closed to this pod: remove `host`, or use an exec action"
        ));
    }
    let mut last = format!("{host} has no IP address");
    for address in addresses {
        match crate::pod_sockets::connect(address).await {
            Ok(stream) => return Ok(stream),
            Err(error) => last = format!("cannot connect to {address}: {error}"),
        }
    }
    Err(last)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;
    use tokio::net::TcpSocket;

    async fn tcp(host: &str, port: u16) -> Result<(), String> {
        let check = HealthCheck {
            pod: "p".into(),
            container: "c".into(),
            ip: Ipv4Addr::LOCALHOST,
            action: HealthAction::Tcp { host: host.into(), port },
            timeout: Duration::from_secs(5),
        };
        run_probe(&check).await.map_err(|error| error.0)
    }

    #[tokio::test]
    async fn tcp_probe_succeeds_only_on_an_open_port() {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let port = socket.local_addr().unwrap().port();
        assert!(tcp("", port).await.unwrap_err().contains("cannot connect to 127.0.0.1:"));
        let _listener = socket.listen(8).unwrap();
        assert_eq!(tcp("", port).await, Ok(()));
        assert_eq!(tcp("localhost", port).await, Ok(()));
    }

    #[tokio::test]
    async fn metadata_services_are_blocked() {
        for host in ["169.254.169.254", "fe80::1", "100.100.100.200", "::ffff:169.254.0.1", "fd00:ec2::254"] {
            let error = tcp(host, 80).await.unwrap_err();
            assert!(error.contains("which probes must not access"), "{host}: {error}");
        }
    }
}
