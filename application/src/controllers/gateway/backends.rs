//! Resolves references to the Services that receive requests.

use super::view::View;
use crate::gateway::{Problem, ServiceRef, Source, Target};
use steersman_domain::views::Verbatim;
use steersman_domain::views::gateway_api::Reference;
use steersman_domain::{IntOrString, Protocol, Service, ServicePort, Str};

/// The ports of a Service that a message lists. Each wrong reference has such a message.
const MAX_LISTED_PORTS: usize = 20;

/// On a Service: the other namespaces whose Ingresses may reach it through an ExternalName Service, or `*` for all.
/// Without this opt-in, any namespace could publish any Service.
const SHARED_WITH: &str = "steersman.io/share-with";

/// A port of a Service that a reference has selected.
pub(super) struct ResolvedPort {
    /// The port as a backend, without settings for TLS.
    pub(super) target: Target,
    name: Str,
}

impl View<'_> {
    /// Finds a TCP port of a Service by its number or its name.
    pub(super) fn service_port(&mut self, to: &Source, wanted: &Verbatim) -> Result<ResolvedPort, Problem> {
        let Some(service) = self.get::<Service>(&to.namespace, &to.name) else {
            return Err(not_found(to, "does not exist"));
        };
        if service.external_name().is_some() {
            return Err(not_found(to, "is of type ExternalName, which the gateway does not connect to"));
        }
        let Some(port) = tcp_ports(service).find(|port| is_selected(port, wanted)) else {
            let mut known: Vec<String> = tcp_ports(service).take(MAX_LISTED_PORTS).map(describe).collect();
            if tcp_ports(service).nth(MAX_LISTED_PORTS).is_some() {
                known.push("and more".into());
            }
            return Err(not_found(to, &format!("has no TCP port {wanted}, only: {}", known.join(", "))));
        };
        let number = port.port.try_into().unwrap_or_default();
        let target = Target {
            service: ServiceRef { namespace: to.namespace.clone(), name: to.name.clone(), port: number },
            is_http2: matches!(port.app_protocol.as_deref(), Some("kubernetes.io/h2c" | "h2c" | "grpc")),
            tls: None,
        };
        Ok(ResolvedPort { target, name: port.name.clone() })
    }

    /// Resolves a backend of an Ingress. A Service of the type ExternalName stands for the Service that it names.
    pub(super) fn ingress_backend(&mut self, to: &Source, wanted: &Verbatim) -> Result<Target, Problem> {
        let alias = self.get::<Service>(&to.namespace, &to.name);
        let Some((alias, name)) = alias.zip(alias.and_then(|alias| alias.external_name())) else {
            return Ok(self.service_port(to, wanted)?.target);
        };
        let Some(named) = service_of_name(&name) else {
            let cause = format!(
                "has the externalName {name}, but the gateway connects only to Services: specify one as \
                 NAME.NAMESPACE.svc.cluster.local, or use a Service without a selector and an EndpointSlice"
            );
            return Err(not_found(to, &cause));
        };
        let service = self.get::<Service>(&named.namespace, &named.name);
        if named.namespace != to.namespace && !service.is_some_and(|service| is_shared_with(service, &to.namespace)) {
            let message = format!(
                "service {}/{} points to {}/{}, which is not shared with this namespace: add the namespace to that \
                 Service's annotation {SHARED_WITH}",
                to.namespace, to.name, named.namespace, named.name
            );
            return Err(Problem::new("RefNotPermitted", message));
        }
        // The ports of such a Service are optional.
        let port = match tcp_ports(alias).find(|port| is_selected(port, wanted)) {
            Some(ServicePort { target_port: Some(IntOrString::Int(number @ 1..)), .. }) => Verbatim::new(*number),
            Some(port) => Verbatim::new(port.port),
            None => wanted.clone(),
        };
        Ok(self.service_port(&named, &port)?.target)
    }

    /// Resolves a backend of a route, with the BackendTLSPolicy of its port.
    pub(super) fn route_backend(&mut self, route: &Source, reference: &Reference) -> Result<Target, Problem> {
        let to = Source::of_reference(reference, "Service", &route.namespace);
        if to.kind != "Service" || !reference.is_in_core_group() {
            return Err(Problem::new(
                "InvalidKind",
                format!("the backend {to} is not a Service in the core API group"),
            ));
        }
        self.check_grant(route, &to)?;
        let port = self.service_port(&to, &reference.port)?;
        let tls = self.backend_tls(&to, &port.name)?;
        Ok(Target { tls, ..port.target })
    }
}

/// Returns the Service of a host name that begins with `NAME.NAMESPACE.svc`.
pub(super) fn service_of_name(host: &str) -> Option<Source> {
    let labels: Vec<&str> = host.trim_end_matches('.').split('.').collect();
    let [name, namespace, "svc", ..] = labels[..] else { return None };
    Some(Source { kind: "Service".into(), namespace: namespace.into(), name: name.into() })
}

fn is_shared_with(service: &Service, namespace: &str) -> bool {
    let Some(names) = service.metadata.annotations.get(SHARED_WITH) else { return false };
    names.split(',').map(str::trim).any(|name| name == "*" || name == namespace)
}

fn tcp_ports(service: &Service) -> impl Iterator<Item = &ServicePort> {
    service.spec.ports.iter().filter(|port| port.protocol == Protocol::Tcp)
}

fn is_selected(port: &ServicePort, wanted: &Verbatim) -> bool {
    wanted.as_number() == Some(port.port) || wanted.as_str() == Some(port.name.as_str())
}

/// Returns the number of a port, followed by its name if it has one.
fn describe(port: &ServicePort) -> String {
    format!("{} {}", port.port, port.name).trim_end().to_owned()
}

fn not_found(service: &Source, cause: &str) -> Problem {
    Problem::new("BackendNotFound", format!("service {}/{} {cause}", service.namespace, service.name))
}
