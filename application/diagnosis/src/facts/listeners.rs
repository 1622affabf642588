//! Compares a port to which something leads with the addresses on which a pod listens.

use super::configured::Configuration;
use super::observed::container_statuses;
use crate::finding::listed;
use crate::scene::Subject;
use crate::view::{GRACE, View};
use std::collections::BTreeSet;
use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;
use steersman_domain::inspection::{Listener, Sockets};
use steersman_domain::{Pod, Protocol};

/// The time that a program may take to open its first port. Without a probe, its pod is ready long before that.
const SLOW_START: Duration = Duration::from_secs(120);
/// The time that a program may take between two of its ports, if a user asks for it by name.
const NEXT_PORT: Duration = Duration::from_secs(5);
/// The number of addresses that a finding names.
const MAX_NAMED: usize = 4;
/// Linux gives the sockets of clients their ports from this one on.
const FIRST_EPHEMERAL: u16 = 32768;
const LOCALHOST: [IpAddr; 2] = [IpAddr::V4(Ipv4Addr::LOCALHOST), IpAddr::V6(Ipv6Addr::LOCALHOST)];

/// A port of a pod.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Port {
    pub(crate) number: u16,
    pub(crate) protocol: Protocol,
}

impl fmt::Display for Port {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.number, if self.protocol == Protocol::Udp { "/UDP" } else { "" })
    }
}

/// The way in which a pod misses a port.
pub(crate) enum Miss {
    /// It listens on the port, but only at an address that others do not reach.
    Local(SocketAddr),
    /// It listens on other ports.
    Elsewhere(Vec<SocketAddr>),
    Nowhere,
}

/// Returns whether others reach a pod's socket. A process pod's own address is on the loopback.
fn is_reached(pod: &Pod, address: &SocketAddr) -> bool {
    !address.ip().is_loopback() || pod.status.pod_ip.parse() == Ok(address.ip())
}

impl Miss {
    /// Returns `None` if the pod accepts connections to its address on the port.
    pub(crate) fn of(pod: &Pod, sockets: &Sockets, port: Port) -> Option<Self> {
        if port.protocol == Protocol::Sctp {
            return None;
        }
        let of_protocol = sockets.listeners.iter().filter(|listener| listener.protocol == port.protocol);
        let (same, mut others): (Vec<SocketAddr>, Vec<SocketAddr>) =
            of_protocol.map(|listener| listener.address).partition(|address| address.port() == port.number);
        if let Some(first) = same.first() {
            return if same.iter().any(|it| is_reached(pod, it)) { None } else { Some(Miss::Local(*first)) };
        }
        if port.protocol == Protocol::Udp {
            others.retain(|address| address.port() < FIRST_EPHEMERAL);
        }
        // One address stands for both families, and those that others reach come first.
        others.sort_by_key(|address| (!is_reached(pod, address), address.port()));
        let mut seen = BTreeSet::new();
        others.retain(|address| seen.insert(address.port()));
        Some(if others.is_empty() { Miss::Nowhere } else { Miss::Elsewhere(others) })
    }

    /// Returns whether the pod has a socket on a port that others do not reach.
    pub(crate) fn is_local(pod: &Pod, sockets: &Sockets, listener: &Listener) -> bool {
        let port = Port { number: listener.address.port(), protocol: listener.protocol };
        listener.address.ip().is_loopback() && Miss::of(pod, sockets, port).is_some()
    }

    /// Returns the port on which the program listens instead, if it has only one.
    pub(crate) fn only_port(&self) -> Option<u16> {
        match self {
            // The kernel has chosen a higher port, and will choose another one at the next start.
            Miss::Elsewhere(addresses) if addresses.len() == 1 => {
                Some(addresses[0].port()).filter(|port| *port < FIRST_EPHEMERAL)
            }
            _ => None,
        }
    }

    /// Returns whether the program has other ports, but none that a changed setting could lead clients to.
    pub(crate) fn is_only_on_localhost(&self) -> bool {
        // The pod of a process has another address of the loopback as its own.
        matches!(self, Miss::Elsewhere(addresses) if addresses.iter().all(|address| LOCALHOST.contains(&address.ip())))
    }

    /// Returns the remedy for a setting that leads to a port on which the program does not listen.
    pub(crate) fn remedy(&self, setting: &str, wanted: u16) -> String {
        let correction = match self.only_port() {
            Some(used) => format!("Set {setting} to {used}"),
            None => format!("Correct {setting}"),
        };
        match self {
            _ if self.is_only_on_localhost() => format!("Make the program listen on 0.0.0.0:{wanted}."),
            Miss::Elsewhere(_) => {
                format!(
                    "{correction}. Or, if no client uses its current port, make the program listen on 0.0.0.0:{wanted}."
                )
            }
            _ => format!("{correction}, or make the program listen on 0.0.0.0:{wanted}."),
        }
    }

    /// Returns a clause such as `, and 8081 is in the variable PORT` if the program has taken its port from a setting,
    /// or if a setting has the wanted port in vain.
    pub(crate) fn origin(&self, view: &View<'_>, pod: &Pod, wanted: u16) -> String {
        let (Miss::Elsewhere(addresses), [container]) = (self, &pod.spec.containers[..]) else { return String::new() };
        let given = Configuration::of(view, pod, container);
        let place = |port: u16| given.with_word(&port.to_string()).filter(|it| !it.is_secret).map(|it| it.place);
        match (place(addresses[0].port()), place(wanted)) {
            (Some(place), _) => format!(", and {} is in {place}", addresses[0].port()),
            (None, Some(place)) => format!(", although {wanted} is in {place}"),
            (None, None) if given.is_complete => format!(", and none of its settings mentions {wanted}"),
            (None, None) => String::new(),
        }
    }

    /// Returns whether the programs of the pod have had their time to start, counted from the latest container start.
    ///
    /// A program that listens on some port or has passed a readiness probe gets 5 seconds if the user named the object,
    /// and 30 seconds otherwise. Any other program gets 30 seconds or 2 minutes, respectively. A pod that stopped or
    /// restarted during the diagnosis is not settled either.
    pub(crate) fn is_settled(&self, view: &View<'_>, pod: &Pod) -> bool {
        let is_asked_for = matches!(view.subject, Subject::Object(_));
        // A probe that has passed shows that the start is over.
        let is_probed = pod.spec.containers.iter().all(|container| container.readiness_probe.is_some());
        let is_up = is_probed || !matches!(self, Miss::Nowhere);
        let time = match (is_asked_for, is_up) {
            (true, true) => NEXT_PORT,
            (true, false) | (false, true) => GRACE,
            (false, false) => SLOW_START,
        };
        let starts = container_statuses(pod).filter_map(|status| status.state.running.as_ref()?.started_at);
        view.is_older(starts.max(), time) && view.is_unchanged(pod)
    }
}

/// Completes the sentence "the program …".
impl fmt::Display for Miss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Miss::Local(address) => write!(f, "listens only on {address}"),
            Miss::Nowhere => write!(f, "is not listening on any port"),
            Miss::Elsewhere(addresses) => write!(f, "listens on {}", listed(addresses.iter(), MAX_NAMED)),
        }
    }
}
