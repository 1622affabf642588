//! Stands in for `sockets.rs` without the feature `network`.

use std::net::Ipv4Addr;
use steersman_domain::ports::{HealthCheck, PodStream, RuntimeError, Unhealthy};

pub(super) async fn probe(_: &HealthCheck) -> Result<(), Unhealthy> {
    Err(Unhealthy(
        "network probes require the `steersman` crate: depend on it, or use an exec probe with the command \
        [\"mailbox\"]"
            .into(),
    ))
}

pub(super) async fn connect(_: Ipv4Addr, _: u16) -> Result<PodStream, RuntimeError> {
    Err(RuntimeError::Refused("connecting to a function's ports requires the `steersman` crate".into()))
}
