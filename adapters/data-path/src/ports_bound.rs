//! The condition `PortsBound` of a Service or a pod, from the states of its listeners on this host.

use super::specs::width;
use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::sync::Arc;
use steersman_application::gateway::{BROWSER_PORT, LISTENING, SERVICE_LABEL};
use steersman_application::limits::TooLarge;
use steersman_application::network::services::endpoint_limit;
use steersman_domain::meta::condition;
use steersman_domain::{Condition, EndpointSlice, Pod, Service, Time};
use steersman_network::proxy::{PortProblem, PortReport, PortState};

const PORTS_BOUND: &str = "PortsBound";
/// The reason for a Service beyond a limit. All hosts come to the same result, so any of them may take it back.
const TOO_LARGE: &str = "TooLarge";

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

/// Says what is not served of a Service beyond a limit.
pub(crate) fn excess(service: &Service, slices: &[&Arc<EndpointSlice>]) -> Option<String> {
    if TooLarge::of_ports(service).is_some() {
        return Some("it is not served, since it has too many ports or externalIPs: split the Service".into());
    }
    let ports = width(service, slices);
    let limit = endpoint_limit(ports);
    if slices.iter().map(|slice| slice.endpoints.len()).sum::<usize>() <= limit {
        return None;
    }
    Some(format!("with {ports} ports, only {limit} endpoints get traffic: split the Service"))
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
    /// Returns the report on the host ports of a pod. Only a pod that has had a problem gets one.
    pub(crate) fn of_pod(pod: &Pod, ports: &[PortReport], now: Time) -> Option<Self> {
        let Some((reason, problem)) = worst_problem(ports.iter()) else {
            let was_reported = condition(&pod.status.conditions, PORTS_BOUND).is_some();
            let condition = Condition::new(PORTS_BOUND, true, "Listening", "all ports are bound", now);
            return (was_reported && !ports.is_empty()).then_some(PortsBound { condition, warning: None });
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
        let is_needed = match condition(&service.status.conditions, PORTS_BOUND) {
            // That writer may be another host, with a problem of its own.
            Some(old) => old.is_true() || !is_retry || old.reason == TOO_LARGE,
            None => listening.is_some(),
        };
        let message = listening.unwrap_or_else(|| "all ports are bound".to_owned());
        let condition = Condition::new(PORTS_BOUND, true, "Listening", message, now);
        is_needed.then_some(PortsBound { condition, warning: None })
    }
}
