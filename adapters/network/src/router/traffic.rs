//! The connections that a terminating pod has accepted, as its kernel reports them. That covers every
//! way to the pod: a Service, its own address, and another ingress controller.

use super::Router;
use crate::netlink::{Body, DUMP, Netlink, attribute};
use crate::pod_sockets::{Wanted, socket_in};
use std::io;
use std::net::Ipv4Addr;
use std::time::Duration;
use steersman_domain::container_network::range_of;
use tokio::time::Instant;

/// Silence after which a connection is idle, if the pod has sent last.
const IDLE_AFTER: Duration = Duration::from_millis(500);
/// Longest wait for the last pod of a Service, whose replacement may wait for its end.
const LAST_ENDPOINT_WAIT: Duration = Duration::from_millis(1800);
/// Shortest wait for a pod that others replace, while a container is connected to it. That may be an ingress
/// controller, which takes up to two seconds to follow EndpointSlices.
const CLIENT_WAIT: Duration = Duration::from_millis(2500);
/// Longest wait for other pods.
const WAIT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

const ESTABLISHED: u8 = 1;
const HANDSHAKE: u8 = 3;
const CLOSE_WAIT: u8 = 8;
const LISTEN: u8 = 10;

/// Returns for each accepted connection from outside the pod its client, and whether it is busy.
fn connections(netlink: &Netlink, pod: Ipv4Addr) -> io::Result<Vec<(Ipv4Addr, bool)>> {
    let states = [ESTABLISHED, HANDSHAKE, CLOSE_WAIT, LISTEN].iter().fold(0_u32, |all, state| all | 1 << state);
    let mut sockets = Vec::new();
    for family in [2, 10] {
        // `struct inet_diag_req_v2` for TCP with `tcp_info`.
        let request = Body([&[family, 6, 2, 0][..], &states.to_ne_bytes(), &[0; 48]].concat());
        sockets.extend(netlink.call(&request.request(20, DUMP))?.into_iter().filter(|socket| socket.len() >= 72));
    }
    // `struct inet_diag_msg`: the state at 1, the own port at 4, and the peer's address at 24.
    let (listeners, others): (Vec<_>, Vec<_>) = sockets.iter().partition(|socket| socket[1] == LISTEN);
    let peer = |socket: &[u8]| Ipv4Addr::from([0, 1, 2, 3].map(|i| socket[if socket[0] == 2 { 24 } else { 36 } + i]));
    let is_outside = |peer: Ipv4Addr| !matches!(peer.octets()[0], 0 | 127) && peer != pod;
    let accepted = others.into_iter().filter(|socket| listeners.iter().any(|listener| listener[4..6] == socket[4..6]));
    let is_busy = |socket: &Vec<u8>| {
        let age = |offset| Some(u32::from_ne_bytes(*attribute(&socket[72..], &[2])?.get(offset..)?.first_chunk()?));
        let (Some(sent), Some(received)) = (age(44), age(52)) else { return true };
        // Bytes of the client without a response are probably a request.
        Duration::from_millis(sent.min(received).into()) < if received < sent { WAIT } else { IDLE_AFTER }
    };
    Ok(accepted.map(|socket| (peer(socket), is_busy(socket))).filter(|(peer, _)| is_outside(*peer)).collect())
}

impl Router {
    /// Completes when the connections to a pod of this host are closed or, with `ignores_idle`, when no
    /// request seems to be in flight.
    pub async fn drained(&self, pod: Ipv4Addr, ignores_idle: bool) -> io::Result<()> {
        let netlink = Netlink::from(socket_in(pod, Wanted::Diagnosis).await?);
        let (longest, shortest) = match self.has_replacement(pod) {
            Some(true) => (WAIT, CLIENT_WAIT),
            Some(false) => (LAST_ENDPOINT_WAIT, Duration::ZERO),
            None => (WAIT, Duration::ZERO),
        };
        let start = Instant::now();
        let is_awaited = |(client, is_busy): (Ipv4Addr, bool)| {
            let is_container = self.cluster_cidr.contains(client) && client != range_of(client);
            !ignores_idle || is_busy && start.elapsed() < longest || is_container && start.elapsed() < shortest
        };
        while connections(&netlink, pod)?.into_iter().any(is_awaited) {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }
}
