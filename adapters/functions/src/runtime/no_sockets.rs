//! Stands in for `sockets.rs` without the feature `network`.

use std::net::Ipv4Addr;
use steersman_domain::ports::{HealthCheck, PodStream, RuntimeError, Unhealthy};

pub(super) async fn probe(_: &HealthCheck) -> Result<(), Unhealthy> {
    Err(Unhealthy("network probes need the crate `steersman`: use it, or exec with the command [\"mailbox\"]".into()))
}

pub(super) async fn connect(_: Ipv4Addr, _: u16) -> Result<PodStream, RuntimeError> {
    Err(RuntimeError::Refused("streams to the ports of functions need the crate `steersman`".into()))
}
