//! Lets containers resolve the name by which their agent reaches the server, which is their `KUBERNETES_SERVICE_HOST`.
//!
//! The host may know that name only from `/etc/hosts` or another source that is no DNS server, so forwarding the queries
//! of containers is not enough.

use parking_lot::RwLock;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::container_network::seen_from_container;
use steersman_domain::ports::Clock;
use steersman_network::dns::Zone;

/// Interval between two lookups. Containers follow a new address of the server after this time.
const LOOKUP_INTERVAL: Duration = Duration::from_secs(5);

fn for_containers(address: IpAddr) -> IpAddr {
    match address {
        IpAddr::V4(ip) => seen_from_container(ip).into(),
        IpAddr::V6(_) => address,
    }
}

/// Keeps the addresses that the host finds for the name in the zone, until its future is dropped. After a failed
/// lookup the last addresses stay.
pub(crate) async fn follow(name: String, zone: Arc<RwLock<Zone>>, clock: Arc<dyn Clock>) {
    loop {
        match tokio::net::lookup_host((name.as_str(), 0)).await {
            Ok(found) => zone.write().put_server(&name, found.map(|at| for_containers(at.ip())).collect()),
            Err(error) => tracing::debug!(%error, name, "failed to resolve the server's hostname"),
        }
        clock.sleep(LOOKUP_INTERVAL).await;
    }
}
