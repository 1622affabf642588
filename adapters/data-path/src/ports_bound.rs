//! The condition `PortsBound` of a Service or a pod, from the states of its listeners on this host.
//!
//! Most Services get it only after a problem, which saves a write for each. Host ports and a Compose project's published
//! ports always get it, since commands wait for it.

use super::specs::width;
use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::sync::Arc;
use steersman_application::gateway::{BROWSER_PORT, LISTENING, SERVICE_LABEL};
use steersman_application::limits::TooLarge;
use steersman_application::network::services::{balancer_addresses, endpoint_limit};
use steersman_domain::compose::PROJECT_LABEL;
use steersman_domain::meta::condition;
use steersman_domain::{Condition, EndpointSlice, Service, Time};
use steersman_network::proxy::{PortProblem, PortReport, PortState};

const PORTS_BOUND: &str = "PortsBound";
/// The reason for a Service beyond a limit. All hosts come to the same result, so any of them may take it back.
const TOO_LARGE: &str = "TooLarge";
const ALL_BOUND: &str = "all ports are bound";

/// What this host has to report.
#[derive(Debug)]
pub(crate) struct PortsBound {
    pub(crate) condition: Condition,
    /// The reason and the message of an Event, if there is a problem.
    pub(crate) warning: Option<(&'static str, String)>,
}

/// Returns the text that names the ports on 127.0.0.1, from which clients of the gateway learn its URLs.
fn listening(ports: &[PortReport]) -> Option<String> {
    let bound = ports.iter().filter_map(|report| match &report.state {
        PortState::Listening { address } | PortState::Remapped { address, .. } => Some(address),
        PortState::Blocked { .. } => None,
    });
    let numbers: BTreeSet<u16> = bound.filter(|at| at.ip() == Ipv4Addr::LOCALHOST).map(|at| at.port()).collect();
    let numbers: Vec<String> = numbers.iter().map(u16::to_string).collect();
    if numbers.is_empty() { None } else { Some(format!("{LISTENING}{}", numbers.join(", "))) }
}

/// Returns the text that confirms the published ports of a project's Service. It lists them, so that a client can tell
/// it from the report on an earlier version of the Service.
fn confirmation(service: &Service) -> Option<String> {
    let is_of_project = service.metadata.labels.contains_key(PROJECT_LABEL);
    // A host tries the ports of a load balancer only once the load balancer has its addresses.
    if !is_of_project || !service.is_node_port() && balancer_addresses(service).is_empty() {
        return None;
    }
    let ports = service.spec.ports.iter().map(|port| format!("{}/{}", port.port, port.protocol));
    Some(format!("{ALL_BOUND}: {}", Vec::from_iter(ports).join(", ")))
}

/// Says what is not served of a Service beyond a limit.
pub(crate) fn excess(service: &Service, slices: &[&Arc<EndpointSlice>]) -> Option<String> {
    if TooLarge::of_ports(service).is_some() {
        return Some(
            "the Service is not served because it has too many ports or externalIPs: split the Service".into(),
        );
    }
    let ports = width(service, slices);
    let limit = endpoint_limit(ports);
    if slices.iter().map(|slice| slice.endpoints.len()).sum::<usize>() <= limit {
        return None;
    }
    Some(format!("the Service has {ports} ports, so only {limit} endpoints get traffic: split the Service"))
}

pub(crate) fn is_reported_as_too_large(service: &Service) -> bool {
    condition(&service.status.conditions, PORTS_BOUND).is_some_and(|bound| bound.reason == TOO_LARGE)
}

/// Returns whether some host has reported a problem.
pub(crate) fn is_reported(service: &Service) -> bool {
    condition(&service.status.conditions, PORTS_BOUND).is_some_and(|bound| !bound.is_true())
}

/// Returns a problem with its reason. A blocked port comes first, since a remapped one works.
fn worst_problem<'a>(ports: impl Iterator<Item = &'a PortReport>) -> Option<(&'static str, &'a PortProblem)> {
    let problems = ports.filter_map(|report| match &report.state {
        PortState::Listening { .. } => None,
        PortState::Remapped { problem, .. } => Some(("PortRemapped", problem)),
        PortState::Blocked { problem } => Some(("PortBlocked", problem)),
    });
    problems.min_by_key(|(reason, _)| *reason == "PortRemapped")
}

impl PortsBound {
    /// Returns the report on the host ports of a pod, if one is needed. `ports` has the listeners of each host port, and
    /// none for a port that the proxy has yet to try.
    pub(crate) fn of_pod(ports: &[Vec<PortReport>], now: Time) -> Option<Self> {
        let Some((reason, problem)) = worst_problem(ports.iter().flatten()) else {
            let has_tried_all = !ports.is_empty() && ports.iter().all(|listeners| !listeners.is_empty());
            let condition = Condition::new(PORTS_BOUND, true, "Listening", ALL_BOUND, now);
            return has_tried_all.then_some(PortsBound { condition, warning: None });
        };
        let text = format!("{}: {}", problem.cause, problem.remedy);
        let warning = Some((reason, format!("host port {}: {text}", problem.port)));
        Some(PortsBound { condition: Condition::new(PORTS_BOUND, false, reason, text, now), warning })
    }

    /// Returns the report of an [`excess`].
    pub(crate) fn too_large(message: String, now: Time) -> Self {
        let condition = Condition::new(PORTS_BOUND, false, TOO_LARGE, message.as_str(), now);
        PortsBound { condition, warning: Some((TOO_LARGE, message)) }
    }

    /// Returns the report, if one is needed. `is_retry` is true if another writer has come before the first attempt.
    pub(crate) fn of(service: &Service, ports: &[PortReport], is_retry: bool, now: Time) -> Option<Self> {
        let is_gateway = service.metadata.labels.contains_key(SERVICE_LABEL);
        let listening = if is_gateway { listening(ports) } else { None };
        // The gateway works without the port for browsers.
        let is_optional = is_gateway && service.spec.ports.iter().all(|port| port.port != i32::from(BROWSER_PORT));
        let needed = ports.iter().filter(|report| !(is_optional && report.port == BROWSER_PORT));
        if let Some((reason, problem)) = worst_problem(needed) {
            let text = format!("{}: {}", problem.cause, problem.remedy);
            let warning = Some((reason, format!("port {}: {text}", problem.port)));
            let message = listening.map(|listening| format!("{listening}; {text}")).unwrap_or(text);
            return Some(PortsBound { condition: Condition::new(PORTS_BOUND, false, reason, message, now), warning });
        }
        let listening = listening.or_else(|| if ports.is_empty() { None } else { confirmation(service) });
        let is_needed = match condition(&service.status.conditions, PORTS_BOUND) {
            // That writer may be another host, with a problem of its own.
            Some(old) => old.is_true() || !is_retry || old.reason == TOO_LARGE,
            None => listening.is_some(),
        };
        let message = listening.unwrap_or_else(|| ALL_BOUND.to_owned());
        let condition = Condition::new(PORTS_BOUND, true, "Listening", message, now);
        is_needed.then_some(PortsBound { condition, warning: None })
    }
}
