//! Finds out why a pod cannot reach the Services that it calls.

use super::target_ports::Use;
use super::{isolation, listening, network_policies, pod_network, services, target_ports};
use crate::checks::check_each;
use crate::cost::COMPARISON;
use crate::facts::calls::{Call, calls_of, name_server, service_key};
use crate::facts::environment::Environment;
use crate::facts::observed::Observed;
use crate::facts::{addresses, blame, calls, peers};
use crate::finding::{Finding, named};
use crate::near;
use crate::view::View;
use steersman_domain::dynamic::builtin::NETWORK_POLICY;
use steersman_domain::{Pod, Resource as _, Service};

pub(super) fn blocked_calls_to(view: &View<'_>, pod: &Pod, service: &Service) -> Vec<Finding> {
    let mut calls = calls_of(view, pod, &addresses::configured_addresses(view, pod));
    calls.retain(|call| call.service.key() == service.key());
    calls.into_iter().filter_map(|call| network_policies::blocked(view, pod, service, call.port)).collect()
}

/// Checks all that the configuration of a ready pod names. The pod may not use an address, so a fault of the address
/// is only a warning.
pub(crate) fn called_services(view: &View<'_>, pod: &Pod) -> Vec<Finding> {
    let addresses = addresses::configured_addresses(view, pod);
    let calls = calls_of(view, pod, &addresses);
    let mut findings: Vec<Finding> = addresses.iter().filter_map(|it| misspelt_service(view, pod, it.host)).collect();
    findings.extend(isolation::configured_loopback(view, pod, &addresses));
    if !calls.is_empty()
        && !view.dynamic(&NETWORK_POLICY, &pod.metadata.namespace).is_empty()
        && let Some(dns) = name_server(view)
    {
        findings.extend(network_policies::blocked(view, pod, dns.service, dns.port));
    }
    for call in calls {
        let mut of_call = obstacles(view, pod, call);
        if of_call.is_empty() {
            // The Service answers, though some of its pods may fail.
            let pods = view.selected(&call.service.metadata.namespace, &call.service.spec.selector);
            of_call.extend(check_each(view, pods).into_iter().map(Finding::into_warning));
        }
        let link = format!("{} depends on {}", named(&view.workload(pod)), named(&call.service.key()));
        findings.extend(of_call.into_iter().map(|finding| finding.evidence(&link)));
    }
    findings
}

/// Checks the Services that the command of an init container names. A loop that waits for one often logs no error.
pub(crate) fn awaited_services(view: &View<'_>, container: Observed<'_>) -> Vec<Finding> {
    let pod = container.pod;
    let environment = Environment::of(view, pod, container.spec);
    let calls = calls_of(view, pod, &addresses::in_command(container.spec, &environment));
    let link = format!("{} of {} waits for it", container.title(), named(&view.workload(pod)));
    let findings = calls.into_iter().flat_map(|call| obstacles(view, pod, call));
    findings.map(|finding| finding.into_error().evidence(&link)).collect()
}

/// Reports a name that clearly means a Service which does not exist.
fn misspelt_service(view: &View<'_>, pod: &Pod, host: &str) -> Option<Finding> {
    let key = service_key(view, &pod.metadata.namespace, host)?;
    if view.object(&key).is_some() {
        return None;
    }
    let services = view.all::<Service>(&key.namespace);
    view.spend(&pod.metadata.namespace, services.len() * COMPARISON);
    if !view.has_budget(&pod.metadata.namespace) {
        return None;
    }
    if !host.contains(".svc") && !services.iter().any(|service| near::is_typo(&key.name, &service.metadata.name)) {
        return None;
    }
    // No Service has an underscore in its name, but a Compose project gives it such aliases.
    if host.contains('_') || peers::is_alias(view, pod, host) {
        return None;
    }
    let need = format!("the configuration of {} refers to {host}", named(&view.workload(pod)));
    Some(blame::template(view, view.missing(&key, &need)?, pod).into_warning())
}

/// Returns what keeps a pod from a Service.
pub(super) fn obstacles(view: &View<'_>, pod: &Pod, call: Call<'_>) -> Vec<Finding> {
    let Call { service, port: called } = call;
    if let Some(finding) = calls_absent_port(view, pod, call)
        .or_else(|| isolation::blocked_call(view, pod, call))
        .or_else(|| network_policies::blocked(view, pod, service, called))
    {
        return vec![finding.into_warning()];
    }
    if !calls::has_ready_pod(view, service) {
        return services::check_backend(view, service);
    }
    if let Some(finding) = pod_network::no_local_pod(view, pod, service) {
        return vec![finding];
    }
    if service.is_headless()
        && let Some(called) = called
        && let Some(finding) = listening::closed_to_caller(view, pod, service, called)
    {
        return vec![finding];
    }
    let pods = view.selected(&service.metadata.namespace, &service.spec.selector);
    let port = match (called, &service.spec.ports[..]) {
        (Some(called), ports) => ports.iter().find(|port| port.port == i32::from(called)),
        (None, [only]) => Some(only),
        (None, _) => None,
    };
    Vec::from_iter(port.and_then(|port| target_ports::check_port(view, service, port, &pods, Use::Called)))
}

fn calls_absent_port(view: &View<'_>, pod: &Pod, call: Call<'_>) -> Option<Finding> {
    let called = call.port?;
    let ports = &call.service.spec.ports;
    // The name of a headless Service leads directly to its pods, on any port.
    let is_direct = call.service.is_headless() || call.service.external_name().is_some();
    if is_direct || ports.is_empty() || ports.iter().any(|port| port.port == i32::from(called)) {
        return None;
    }
    let service = named(&call.service.key());
    let numbers: Vec<String> = ports.iter().map(|port| port.port.to_string()).collect();
    let cause = format!("the program calls port {called} of {service}, which only exposes {}", numbers.join(", "));
    let finding = blame::of_pod(view, pod, "PortNotFound", cause);
    let has_port = |other: &&Service| other.spec.ports.iter().any(|port| port.port == i32::from(called));
    let mut others = view.all::<Service>(&pod.metadata.namespace).into_iter().filter(has_port);
    let remedy = match (others.next(), others.next(), &numbers[..]) {
        (Some(other), None, _) => format!("Did you mean {}:{called}? Otherwise correct the port.", other.metadata.name),
        (_, _, [only]) => format!("Call port {only}, or add port {called} to the Service."),
        _ => format!("Call one of those ports, or add port {called} to the Service."),
    };
    Some(finding.remedy(remedy).suspect(&call.service.key()))
}
