//! Network probes and lifecycle hooks: TCP, HTTP and gRPC (`grpc.health.v1`).
//!
//! They connect to the pod's own address unless the probe names a host. Link-local addresses and
//! cloud metadata services are always blocked.

mod grpc;
mod http;

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use steersman_domain::ports::{HealthAction, HealthCheck, Unhealthy};
use tokio::net::TcpStream;

/// Runs one probe over the network. `Exec` probes are not handled here.
pub async fn run_probe(check: &HealthCheck) -> Result<(), Unhealthy> {
    let probe = async {
        match &check.action {
            HealthAction::Exec(_) => Err("the runtime of this pod cannot run commands".to_owned()),
            HealthAction::Http { tls, host, port, path, headers } => {
                http::get(check.ip, host, *port, *tls, path, headers).await
            }
            HealthAction::Tcp { host, port } => connect(check.ip, host, *port).await.map(drop),
            HealthAction::Grpc { port, service } => grpc::check(connect(check.ip, "", *port).await?, service).await,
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

/// Metadata services outside the link-local range (Alibaba Cloud, Oracle Cloud; AWS by IPv6).
const METADATA_SERVICES: [IpAddr; 3] = [
    IpAddr::V4(Ipv4Addr::new(100, 100, 100, 200)),
    IpAddr::V4(Ipv4Addr::new(192, 0, 0, 192)),
    IpAddr::V6(Ipv6Addr::new(0xfd00, 0xec2, 0, 0, 0, 0, 0, 0x254)),
];

fn is_allowed(ip: IpAddr) -> bool {
    let ip = ip.to_canonical();
    let link_local = match ip {
        IpAddr::V4(ip) => ip.is_link_local(),
        IpAddr::V6(ip) => ip.is_unicast_link_local(),
    };
    !link_local && !METADATA_SERVICES.contains(&ip)
}

async fn connect(ip: Ipv4Addr, host: &str, port: u16) -> Result<TcpStream, String> {
    let addresses: Vec<SocketAddr> = match host {
        "" => vec![(ip, port).into()],
        host => {
            let found = tokio::net::lookup_host((host, port)).await;
            found.map_err(|error| format!("cannot resolve {host}: {error}"))?.collect()
        }
    };
    if let Some(forbidden) = addresses.iter().find(|address| !is_allowed(address.ip())) {
        return Err(format!(
            "{} is a link-local address or a cloud metadata service, which probes must not access",
            forbidden.ip()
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
