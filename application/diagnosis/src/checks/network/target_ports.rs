//! Ports of a Service that lead to a port on which its pods do not listen.

use crate::facts::blame;
use crate::facts::listeners::{Miss, Port};
use crate::facts::observed::Explanation;
use crate::facts::ports::{declared_ports, declares, target_port};
use crate::finding::{Finding, ObjectRef, named, one_line};
use crate::near;
use crate::view::{GRACE, View};
use steersman_domain::compose::is_stopped;
use steersman_domain::inspection::Sockets;
use steersman_domain::{ContainerPort, Key, Pod, Protocol, Resource as _, Service, ServicePort};

/// Returns whether any port of a Service leads to a port that a pod declares.
fn leads_to_declared_port(service: &Service, pod: &Pod) -> bool {
    service.spec.ports.iter().filter_map(|port| target_port(port, pod)).any(|number| declares(pod, number))
}

/// Returns a port as `8080`, or as `8080 (http)` if it has a name.
fn title(port: &ContainerPort) -> String {
    if port.name.is_empty() {
        port.container_port.to_string()
    } else {
        format!("{} ({})", port.container_port, port.name)
    }
}

/// The sign that a port of a Service is in use.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Use {
    /// Only the Service lists it. Charts list ports for features that are turned off.
    Listed,
    Called,
}

/// Checks all ports of a Service against the pods that the Service selects.
pub(super) fn check_ports(view: &View<'_>, service: &Service, pods: &[&Pod]) -> Vec<Finding> {
    let subject = view.subject.object().map(|object| object.key());
    let kind = subject.as_ref().map_or("", |key| key.kind_names().kind);
    let is_asked_for = view.is_subject(&service.key()) || kind == "Ingress" || kind.ends_with("Route");
    let used = if is_asked_for { Use::Called } else { Use::Listed };
    service.spec.ports.iter().filter_map(|port| check_port(view, service, port, pods, used)).collect()
}

fn is_serving(pod: &Pod) -> bool {
    pod.is_ready() && !pod.metadata.is_deleting() && !is_stopped(pod)
}

/// Checks one port of a Service.
pub(super) fn check_port(
    view: &View<'_>,
    service: &Service,
    port: &ServicePort,
    pods: &[&Pod],
    used: Use,
) -> Option<Finding> {
    // One pod stands for all. During a rollout they differ, so this takes the one that is most likely to work.
    let pod = pods
        .iter()
        .max_by_key(|it| (target_port(port, it).is_some(), is_serving(it), it.metadata.creation_timestamp))?;
    let Some(number) = target_port(port, pod) else {
        let target = format!("the port named {}, which its pods do not have", port.target_port.as_ref()?);
        return Some(leads_nowhere(view, service, port, pod, &target));
    };
    if is_serving(pod) && !view.lacks_sockets(pod) {
        let target = Port { number, protocol: port.protocol };
        return missed_port(view, &Way { service, port, pod, target }, view.sockets(pod)?, used);
    }
    let is_suspicious = declared_ports(pod).next().is_some() && !pods.iter().any(|pod| declares(pod, number));
    // A connection for every port would be too much for a whole cluster, so there only suspicious ports are tried.
    let is_worth_trying = is_suspicious || view.subject.object().is_some();
    let can_be_tried = is_serving(pod) && port.protocol == Protocol::Tcp && !has_just_restarted(view, pod);
    let is_listening = if is_worth_trying && can_be_tried { view.is_listening(pod, number) } else { None };
    match is_listening {
        Some(false) if view.is_unchanged(pod) => {
            let target = format!("port {number}, on which its pods do not listen");
            Some(leads_nowhere(view, service, port, pod, &target))
        }
        // A program may listen on a port that its container does not declare, so this is only a warning.
        None if is_suspicious && !leads_to_declared_port(service, pod) => {
            let target = format!("port {number}, which its pods do not declare");
            Some(leads_nowhere(view, service, port, pod, &target).into_warning())
        }
        _ => None,
    }
}

/// A port of a Service, with the port of a pod to which it leads.
struct Way<'a> {
    service: &'a Service,
    port: &'a ServicePort,
    pod: &'a Pod,
    target: Port,
}

/// Checks a port against the sockets that the pod really has.
fn missed_port(view: &View<'_>, way: &Way<'_>, sockets: &Sockets, used: Use) -> Option<Finding> {
    let Way { service, port, pod, target } = *way;
    let key = service.key();
    view.spend(&key.namespace, sockets.listeners.len() * service.spec.ports.len());
    let miss = Miss::of(pod, sockets, target)?;
    let has_open_port = service.spec.ports.iter().any(|other| is_open(pod, sockets, other));
    let is_local = matches!(miss, Miss::Local(_));
    // The ports of a headless Service forward nothing, and are often placeholders.
    let may_be_unused = has_open_port || (service.is_headless() && !is_local);
    let cause = format!("its port {} leads to port {target}, but the program in its pods {miss}", port.port);
    let is_spare = may_be_unused && used == Use::Listed;
    if is_spare || !miss.is_settled(view, pod) {
        mention_port(view, &key, &cause, is_spare);
        return None;
    }
    if is_local {
        let way = format!("port {} of {}", port.port, named(&key));
        return Some(only_local(view, pod, target, &miss, &way).affecting(&key));
    }
    let remedy = if has_open_port {
        format!("Make the program also listen on 0.0.0.0:{}, or correct targetPort.", target.number)
    } else {
        miss.remedy("targetPort", target.number)
    };
    let cause = cause + &miss.origin(view, pod, target.number);
    Some(wrong_target(view, service, port, pod, Explanation { why: cause, remedy }))
}

/// Explains a Service whose port misses its pods because it selects another workload than the one with its name.
fn wrong_pods(view: &View<'_>, service: &Service, pod: &Pod) -> Option<Explanation> {
    let key = service.key();
    let selected = view.workloads_with(&key.namespace, &service.spec.selector);
    let mut workloads = view.templates(&key.namespace).into_iter().map(|(workload, _)| workload.key());
    let namesake = workloads.find(|workload| workload.name == key.name && !selected.contains(workload))?;
    let cause = format!(
        "its selector {} matches the pods of {} instead of {}, and those pods do not have the target port",
        near::text(&service.spec.selector),
        named(&view.workload(pod)),
        named(&namesake)
    );
    let remedy =
        format!("If the Service should target {}, fix the selector. Otherwise, fix targetPort.", named(&namesake));
    Some(Explanation { why: cause, remedy })
}

/// Explains a Service that also selects another workload, whose pods do listen on the target port.
fn mixed_pods(view: &View<'_>, service: &Service, port: &ServicePort, pod: &Pod) -> Option<Explanation> {
    let wrong = view.workload(pod);
    let selected = view.selected(&service.metadata.namespace, &service.spec.selector);
    let other = selected.into_iter().find(|other| is_serving(other) && view.workload(other) != wrong)?;
    if !is_open(other, view.sockets(other)?, port) {
        return None;
    }
    let right = named(&view.workload(other));
    let cause = format!(
        "its selector {} matches the pods of {} as well as those of {right}, and only the latter have the target port",
        near::text(&service.spec.selector),
        named(&wrong),
    );
    Some(Explanation {
        why: cause,
        remedy: format!("Narrow the selector, so that it matches only the pods of {right}."),
    })
}

fn leads_nowhere(view: &View<'_>, service: &Service, port: &ServicePort, pod: &Pod, target: &str) -> Finding {
    let mut cause = format!("its port {} leads to {target}", port.port);
    let declared: Vec<String> = declared_ports(pod).map(title).collect();
    if !declared.is_empty() && !target_port(port, pod).is_some_and(|number| declares(pod, number)) {
        cause = format!("{cause}; they declare {}", declared.join(", "));
    }
    let remedy =
        "Set targetPort to the port on which the program listens, or make it listen on 0.0.0.0 and the target port.";
    wrong_target(view, service, port, pod, Explanation::new(cause, remedy))
}

fn wrong_target(view: &View<'_>, service: &Service, port: &ServicePort, pod: &Pod, usual: Explanation) -> Finding {
    let key = service.key();
    let Explanation { why, remedy } =
        wrong_pods(view, service, pod).or_else(|| mixed_pods(view, service, port, pod)).unwrap_or(usual);
    blame::template(view, Finding::error(&key, "TargetPort", why).remedy(remedy).part(port.port).suspect(&key), pod)
}

/// Returns whether a container may be between two crashes, so that a closed port says nothing about the Service.
fn has_just_restarted(view: &View<'_>, pod: &Pod) -> bool {
    pod.status.container_statuses.iter().any(|status| {
        let started = status.state.running.as_ref().and_then(|running| running.started_at);
        status.restart_count.0 > 0 && !view.is_older(started, GRACE)
    })
}

/// Records a port on which a program does not listen, although that is no finding, if the user has named an object. A
/// spare port does no harm. Any other port becomes a finding unless the program opens it in time.
pub(super) fn mention_port(view: &View<'_>, object: &Key, cause: &str, is_spare: bool) {
    if !view.is_named() {
        return;
    }
    let line = format!("{}: {cause}", ObjectRef::from(object).with_namespace());
    if is_spare {
        view.note(None, &line);
    } else {
        view.unsettled.borrow_mut().insert(one_line(&format!("{line}; it may still be starting")));
    }
}

pub(super) const NOT_LISTENING: &str = "NotListening";

/// Reports a program that listens on the right port, but only for its own pod. `way` says what leads to the port.
pub(crate) fn only_local(view: &View<'_>, pod: &Pod, port: Port, miss: &Miss, way: &str) -> Finding {
    let cause =
        format!("{way} leads to port {port}, but the program {miss}, which cannot be reached from outside its pod");
    let finding = blame::of_pod(view, pod, NOT_LISTENING, cause).part(port);
    // A debugger or a port for administrators is on the loopback on purpose.
    finding
        .remedy(format!("If the program should be reachable from outside, make it listen on 0.0.0.0:{}.", port.number))
}

/// Returns whether a pod listens on the port to which a port of a Service leads.
fn is_open(pod: &Pod, sockets: &Sockets, port: &ServicePort) -> bool {
    let target = target_port(port, pod).map(|number| Port { number, protocol: port.protocol });
    target.is_some_and(|target| Miss::of(pod, sockets, target).is_none())
}
