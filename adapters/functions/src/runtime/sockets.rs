//! Connections to the ports on which functions listen.

use std::net::Ipv4Addr;
use steersman_domain::ports::{PodStream, RuntimeError};
pub(super) use steersman_network::health::run_probe as probe;
use steersman_network::port_stream;

pub(super) async fn connect(ip: Ipv4Addr, port: u16) -> Result<PodStream, RuntimeError> {
    port_stream::refuse_host_port(port)?;
    port_stream::connect(ip, port).await
}
