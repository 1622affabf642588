//! The ports that a pod declares, and the Services that lead to them.

use crate::finding::named;
use crate::view::View;
use steersman_domain::{ContainerPort, IntOrString, Pod, Resource as _, Service, ServicePort};

/// Returns the number of the port of a pod to which a port of a Service leads.
pub(crate) fn target_port(port: &ServicePort, pod: &Pod) -> Option<u16> {
    let number = match &port.target_port {
        Some(IntOrString::Text(name)) => declared_ports(pod).find(|declared| declared.name == *name)?.container_port,
        Some(IntOrString::Int(number @ 1..)) => *number,
        _ => port.port,
    };
    number.try_into().ok()
}

pub(crate) fn declared_ports(pod: &Pod) -> impl Iterator<Item = &ContainerPort> {
    pod.spec.containers.iter().chain(&pod.spec.init_containers).flat_map(|container| &container.ports)
}

pub(crate) fn declares(pod: &Pod, number: u16) -> bool {
    declared_ports(pod).any(|declared| declared.container_port == i32::from(number))
}

/// Returns the first way by which clients reach a port of a pod, such as `port 80 of service/web`.
pub(crate) fn way_to(view: &View<'_>, pod: &Pod, number: u16) -> Option<String> {
    let mut with_host_port = declared_ports(pod).filter(|port| port.host_port != 0);
    if let Some(published) = with_host_port.find(|port| port.container_port == i32::from(number)) {
        return Some(format!("its hostPort {}", published.host_port));
    }
    view.services_of(pod).into_iter().find_map(|key| {
        // The ports of a headless Service forward nothing.
        let service = view.peek(&key).and_then(Service::from_object).filter(|service| !service.is_headless())?;
        let port = service.spec.ports.iter().find(|port| target_port(port, pod) == Some(number))?;
        Some(format!("port {} of {}", port.port, named(&key)))
    })
}
