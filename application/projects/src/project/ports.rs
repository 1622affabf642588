//! The reports of hosts on the published ports of a project. A pod is ready also while another program has its port,
//! so only the condition `PortsBound` shows that a port is served.

use super::stage::Stage;
use super::{Project, list};
use crate::host::Host;
use crate::shell::shell_quote;
use std::collections::BTreeSet;
use std::time::Duration;
use steersman_compose::{PROJECT_LABEL, SERVICE_LABEL, namespace_of};
use steersman_domain::compose::{PORTS_RELEASED, has_released_ports, is_stopped};
use steersman_domain::container_network::LOW_PORT_OFFSET;
use steersman_domain::ledger::{counts, host_port_conflict, host_port_keys};
use steersman_domain::meta::condition;
use steersman_domain::{Condition, Pod, Protocol, Service};

const PORTS_BOUND: &str = "PortsBound";
/// The longest wait for a report, which takes milliseconds on an idle host. Simulated nodes never report.
pub(crate) const REPORT_TIME: Duration = Duration::from_secs(10);

/// A host without root serves a port below this one at a higher number.
pub(crate) const FIRST_UNPRIVILEGED_PORT: u16 = 1024;

/// Returns the port at which a host serves a published port, given the conditions of its pod or Service.
pub fn served_port(conditions: &[Condition], published: u16) -> u16 {
    let is_remapped = condition(conditions, PORTS_BOUND).is_some_and(|bound| bound.reason == "PortRemapped");
    if is_remapped && published < FIRST_UNPRIVILEGED_PORT { published + LOW_PORT_OFFSET } else { published }
}

/// Tells the user about each published port of a pod that its host serves at another number.
pub(crate) fn note_remapped(host: &Host, service: &str, pod: &Pod) {
    for published in pod.host_ports().filter_map(|(_, number)| u16::try_from(number).ok()) {
        let served = served_port(&pod.status.conditions, published);
        if served != published {
            host.note(format!(
                "note: service {service} is published at port {served}, because only root can use port {published}"
            ));
        }
    }
}

/// Returns whether a pod cannot be scheduled because one of its host ports is in use.
pub(super) fn is_port_taken(pod: &Pod) -> bool {
    matches!(Stage::of(pod), Stage::Unscheduled(cause) if cause.contains("free ports"))
}

/// Describes the container of another project that is using one of a pod's host ports. Returns nothing if there is none,
/// or if the user may not list all projects.
pub(super) async fn conflict(project: &Project, pod: &Pod) -> Option<String> {
    let mut wanting = pod.clone();
    wanting.metadata.annotations.remove(PORTS_RELEASED);
    let wanted = host_port_keys(&wanting);
    for other in list::<Pod>(&project.api, None, PROJECT_LABEL).await.ok()? {
        let labels = &other.metadata.labels;
        let name = labels.get(PROJECT_LABEL)?;
        let namespace = &other.metadata.namespace;
        let is_own = *namespace == project.namespace && pod.metadata.labels.get(PROJECT_LABEL) == Some(name);
        let is_elsewhere = !pod.spec.node_name.is_empty() && pod.spec.node_name != other.spec.node_name;
        if is_own || is_elsewhere || !counts(&other) || other.metadata.is_deleting() || is_stopped(&other) {
            continue;
        }
        let taken = host_port_keys(&other);
        let Some(port) = wanted.iter().find(|port| host_port_conflict(&taken, port)) else { continue };
        let port = port.rsplit('/').next().unwrap_or_default();
        let service = labels.get(SERVICE_LABEL)?;
        let mut flags = format!("-p {}", shell_quote(name));
        if *namespace != namespace_of(name) {
            flags = format!("{flags} --namespace {namespace}");
        }
        return Some(format!(
            "port {port} is already published by service {service} of project {name}: stop that project with `steer \
             compose {flags} stop`, or publish another port in `ports`"
        ));
    }
    None
}

/// Returns the report of a port that a host cannot open. A port that is served at another number is not blocked.
pub(crate) fn blocked(conditions: &[Condition]) -> Option<&Condition> {
    condition(conditions, PORTS_BOUND).filter(|bound| bound.reason == "PortBlocked")
}

/// Returns whether the host of a pod has yet to report on its host ports.
pub(crate) fn is_pod_unreported(pod: &Pod) -> bool {
    let is_forwarded = !pod.spec.host_network() && pod.host_ports().any(|(port, _)| port.protocol != Protocol::Sctp);
    let is_live = !pod.status.pod_ip.is_empty() && !pod.is_terminal() && !pod.metadata.is_deleting();
    is_forwarded && is_live && !has_released_ports(pod) && condition(&pod.status.conditions, PORTS_BOUND).is_none()
}

/// Returns whether no host has reported yet on the ports that a Service has now.
pub(crate) fn is_service_unreported(service: &Service) -> bool {
    if !service.has_node_ports() || service.metadata.is_deleting() {
        return false;
    }
    // A Service has no generation, so the message of a host lists the ports that it is about.
    let reported: BTreeSet<&str> = match condition(&service.status.conditions, PORTS_BOUND) {
        Some(bound) if !bound.is_true() => return false,
        Some(bound) => bound.message.split([' ', ',']).collect(),
        None => BTreeSet::new(),
    };
    let mut served = service.spec.ports.iter().filter(|port| port.protocol != Protocol::Sctp);
    served.any(|port| !reported.contains(format!("{}/{}", port.port, port.protocol).as_str()))
}

/// Says that a wait has ended without a report on the ports of a subject, such as `service web`.
pub(crate) fn note_unreported(host: &Host, subject: &str) {
    host.note(format!("note: {subject}: no host has confirmed its published ports"));
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn bound(status: &str, reason: &str, message: &str) -> Value {
        json!([{"type": PORTS_BOUND, "status": status, "reason": reason, "message": message}])
    }

    #[test]
    fn a_report_on_the_former_ports_of_a_service_does_not_count() {
        let is_unreported = |conditions: Value| {
            let spec = json!({"type": "LoadBalancer", "ports": [{"port": 80}, {"port": 53, "protocol": "UDP"}]});
            let service = json!({"spec": spec, "status": {"conditions": conditions}});
            is_service_unreported(&serde_json::from_str(&service.to_string()).unwrap())
        };
        assert!(is_unreported(json!([])));
        assert!(is_unreported(bound("True", "Listening", "all ports are bound: 8080/TCP, 53/UDP")));
        assert!(!is_unreported(bound("True", "Listening", "all ports are bound: 80/TCP, 53/UDP")));
        assert!(!is_unreported(bound("False", "PortRemapped", "it is served at 10080")));
    }

    #[test]
    fn a_remapped_port_of_a_pod_is_reported_and_not_blocked() {
        let pod = |conditions: Value| -> Pod {
            let spec = json!({"containers": [{"name": "web", "ports": [{"containerPort": 80, "hostPort": 80}]}]});
            let pod = json!({"spec": spec, "status": {"podIP": "10.216.0.2", "conditions": conditions}});
            serde_json::from_str(&pod.to_string()).unwrap()
        };
        assert!(is_pod_unreported(&pod(json!([]))));
        let remapped = pod(bound("False", "PortRemapped", "it is served at 10080"));
        assert!(!is_pod_unreported(&remapped) && blocked(&remapped.status.conditions).is_none());
    }
}
