//! Limits and timeouts of the proxy. The defaults are for production; tests use shorter ones.

use std::time::Duration;
use steersman_domain::container_network::ClusterCidr;

/// Limits and timeouts of a [`Proxy`](super::Proxy).
#[derive(Debug, Clone)]
pub struct ProxyConfig {
    /// The addresses of containers, which only a router or their shims lead to.
    pub cluster_cidr: ClusterCidr,
    /// Timeout of a connect. Three seconds allow two retransmissions of a SYN that met a full
    /// backlog.
    pub dial_timeout: Duration,
    /// Time after a connect failure during which an endpoint is used only if no other is left.
    pub suspicion_period: Duration,
    /// Time after which an endpoint that was reported down or withdrawn is used again without a report
    /// that it is up.
    pub down_hold: Duration,
    /// Backlog of all listeners. The kernel caps it at `net.core.somaxconn`.
    pub backlog: i32,
    /// Offset for ports below 1024 that the process is not allowed to bind.
    pub low_port_offset: u16,
    /// Maximum number of file descriptors: two per listener, connection and UDP client. `None`: the
    /// soft `RLIMIT_NOFILE` minus a reserve for the rest of the program.
    pub descriptors: Option<usize>,
    /// First delay before a failed bind is retried. Doubles up to `bind_retry_max`.
    pub bind_retry_min: Duration,
    /// Maximum delay before a failed bind is retried.
    pub bind_retry_max: Duration,
    /// Idle timeout of a UDP client, in both directions.
    pub udp_idle: Duration,
    /// Maximum number of UDP clients per port. A new one replaces the one that was idle for
    /// longest.
    pub udp_clients_per_port: usize,
    /// Maximum number of clients with session affinity per port. A new one replaces the one that
    /// was idle for longest.
    pub affinity_clients_per_port: usize,
}

impl Default for ProxyConfig {
    fn default() -> Self {
        Self {
            cluster_cidr: ClusterCidr::default(),
            dial_timeout: Duration::from_secs(3),
            suspicion_period: Duration::from_secs(1),
            down_hold: Duration::from_secs(10),
            backlog: 4096,
            low_port_offset: steersman_domain::container_network::LOW_PORT_OFFSET,
            descriptors: None,
            bind_retry_min: Duration::from_millis(250),
            bind_retry_max: Duration::from_secs(5),
            udp_idle: Duration::from_secs(30),
            udp_clients_per_port: 1024,
            affinity_clients_per_port: 16_384,
        }
    }
}
