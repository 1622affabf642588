//! Checks the listeners of a Gateway or a ListenerSet, and loads their certificates.

use super::certificates::order_at;
use super::frontend;
use super::view::{Parsed, View};
use crate::gateway::limits::{Budget, MAX_BYTES};
use crate::gateway::{Listener, Order, Problem, Protocol, ServiceRef, Source};
use std::sync::Arc;
use steersman_domain::views::gateway_api::{ClientValidation, GatewaySpec, ListenerSpec, Reference};

/// The room for certificates in an entry. The rest is for the other fields of the listeners, of which the Gateway API
/// allows 64.
const MAX_CERTIFICATE_BYTES: usize = MAX_BYTES - 32 * 1024;

/// A listener with its problems.
pub(super) struct Checked {
    pub(super) listener: Listener,
    /// Set if another listener has the same port, and either the same host name or an incompatible protocol.
    pub(super) conflict: Option<Problem>,
    /// The reason why the listener is not accepted. A conflict is such a reason.
    pub(super) rejection: Option<Problem>,
    /// The problem of an invalid reference to a certificate, an authority or a kind of routes.
    pub(super) unresolved: Option<Problem>,
    /// The certificates to order by ACME.
    pub(super) orders: Vec<Order>,
}

impl Checked {
    /// Returns the reason why the listener does not serve. An accepted listener may still lack its certificate.
    pub(super) fn obstacle(&self) -> Option<Problem> {
        if self.rejection.is_some() {
            self.rejection.clone()
        } else if self.terminates_tls() && self.listener.certificates.is_empty() {
            Some(Problem::new("Invalid", "the listener has no usable certificate"))
        } else {
            None
        }
    }

    fn terminates_tls(&self) -> bool {
        matches!(self.listener.protocol, Protocol::Https | Protocol::Terminate)
    }
}

/// The objects among which a listener is checked.
pub(super) struct ListenerContext<'a> {
    pub(super) gateway: &'a Parsed<'a, GatewaySpec>,
    /// The object that has the listener: the Gateway, or one of its ListenerSets.
    pub(super) owner: &'a Parsed<'a, GatewaySpec>,
    /// The listeners that take precedence over those of a set: the listeners of older sets and of the Gateway.
    pub(super) senior: Vec<&'a ListenerSpec>,
}

impl ListenerContext<'_> {
    /// Returns the first conflict of a listener with a senior listener, or with another listener of its owner.
    fn conflict(&self, spec: &ListenerSpec) -> Option<Problem> {
        let siblings = self.owner.spec.listeners.iter().filter(|other| other.name != spec.name);
        self.senior.iter().copied().chain(siblings).find_map(|rival| conflict_between(spec, rival))
    }

    /// Returns whether the owner serves a host name on port 443, and no senior listener does.
    fn owns_secure_host(&self, host: &str) -> bool {
        self.owner.spec.listeners.iter().any(|listener| is_secure_host(listener, host))
            && !self.senior.iter().any(|listener| is_secure_host(listener, host))
    }
}

fn is_secure_host(listener: &ListenerSpec, host: &str) -> bool {
    listener.hostname.as_str() == Some(host) && listener.port.as_number() == Some(443_u16)
}

/// Returns the protocol of a listener, if the gateway supports it.
fn protocol(spec: &ListenerSpec) -> Option<Protocol> {
    match spec.protocol.as_str() {
        "HTTP" => Some(Protocol::Http),
        "HTTPS" => Some(Protocol::Https),
        "TLS" if spec.tls.mode == "Passthrough" => Some(Protocol::Passthrough),
        "TLS" => Some(Protocol::Terminate),
        _ => None,
    }
}

/// Returns the kinds of routes that the protocol of a listener can serve.
fn possible_kinds(spec: &ListenerSpec) -> &'static [&'static str] {
    match protocol(spec) {
        Some(Protocol::Http | Protocol::Https) => &["HTTPRoute", "GRPCRoute"],
        Some(Protocol::Terminate | Protocol::Passthrough) => &["TLSRoute"],
        None => &[],
    }
}

/// Returns the kinds of routes that a listener serves: the possible ones, narrowed by `allowedRoutes.kinds`.
pub(super) fn served_kinds(spec: &ListenerSpec) -> Vec<&'static str> {
    let allowed = &spec.allowed_routes.kinds;
    let mut kinds = possible_kinds(spec).to_vec();
    if !allowed.is_empty() {
        kinds.retain(|kind| allowed.iter().any(|item| names_kind(item, kind)));
    }
    kinds
}

/// Returns whether `allowedRoutes.kinds` has a kind that the protocol of the listener cannot serve.
fn allows_impossible_kind(spec: &ListenerSpec) -> bool {
    let possible = possible_kinds(spec);
    spec.allowed_routes.kinds.iter().any(|item| !possible.iter().any(|kind| names_kind(item, kind)))
}

fn names_kind(item: &Reference, kind: &str) -> bool {
    item.has_kind(kind) && item.is_in_gateway_group()
}

/// Returns the problem of a listener that cannot share its port with a rival. Listeners can share a port if they have
/// different host names, and if either both use TLS or neither does.
fn conflict_between(spec: &ListenerSpec, rival: &ListenerSpec) -> Option<Problem> {
    // A rival with an unsupported protocol is rejected, so it occupies no port.
    let rival_is_plain = protocol(rival)? == Protocol::Http;
    if rival.port != spec.port {
        return None;
    }
    let is_compatible = protocol(spec).is_some_and(|own| (own == Protocol::Http) == rival_is_plain);
    let reason = if !is_compatible {
        "ProtocolConflict"
    } else if rival.hostname == spec.hostname {
        "HostnameConflict"
    } else {
        return None;
    };
    Some(Problem::new(reason, format!("listener {} also uses port {}", rival.name.text(), rival.port)))
}

impl View<'_> {
    /// Checks the listeners of the owner, and returns them in the order of its spec.
    ///
    /// Each listener gets a copy of its certificates, and of the Gateway's certificate for backends. Once the entry has
    /// no room for them, the further listeners with certificates are rejected.
    pub(super) fn check_listeners(&mut self, around: &ListenerContext<'_>) -> Vec<Checked> {
        let identity = self.identity_of(around.gateway).unwrap_or_default();
        let mut budget = Budget::new(MAX_CERTIFICATE_BYTES);
        let mut listeners = Vec::new();
        for spec in &around.owner.spec.listeners {
            let mut checked = self.check_listener(around, spec, &mut budget);
            budget.charge(&identity);
            if budget.is_exceeded() && (checked.terminates_tls() || identity.is_some()) {
                let message = "the listeners' certificates are too large for one object: move some to a ListenerSet";
                checked.rejection.get_or_insert(Problem::new("TooManyCertificates", message));
            }
            listeners.push(checked);
        }
        listeners
    }

    fn check_listener(&mut self, around: &ListenerContext<'_>, spec: &ListenerSpec, budget: &mut Budget) -> Checked {
        let gateway = around.gateway;
        let listener = Listener {
            id: format!("{}/{}", around.owner.source, spec.name.text()).into(),
            at: ServiceRef {
                namespace: gateway.source.namespace.clone(),
                name: frontend::service_name(&gateway.source),
                port: spec.port.as_number().unwrap_or_default(),
            },
            host: spec.hostname.text().into(),
            protocol: protocol(spec).unwrap_or_default(),
            ..Listener::default()
        };
        let conflict = around.conflict(spec);
        let rejection = conflict.clone();
        let mut checked = Checked { listener, conflict, rejection, unresolved: None, orders: Vec::new() };
        if checked.rejection.is_none() && protocol(spec).is_none() {
            checked.rejection = Some(Problem::new("UnsupportedProtocol", "the protocol must be HTTP, HTTPS or TLS"));
        }
        if allows_impossible_kind(spec) {
            let message = "allowedRoutes lists a kind that this protocol cannot serve";
            checked.unresolved = Some(Problem::new("InvalidRouteKinds", message));
        }
        if checked.terminates_tls() && !budget.is_exceeded() {
            self.add_certificates(around, &spec.tls.certificate_refs, &mut checked, budget);
            if let Some(validation) = gateway.spec.client_validation(&spec.port) {
                self.add_client_validation(&gateway.source, validation, &mut checked);
                budget.charge(&checked.listener.client_authorities);
            }
        }
        checked
    }

    fn add_certificates(
        &mut self,
        around: &ListenerContext<'_>,
        references: &[Reference],
        checked: &mut Checked,
        budget: &mut Budget,
    ) {
        const REASON: &str = "InvalidCertificateRef";
        let owner = around.owner;
        let listener = &mut checked.listener;
        // Only an accepted listener on port 443 orders certificates. On any other port, a set could name a host of its
        // Gateway without causing a conflict, and would get a certificate for that host.
        let may_order = listener.at.port == 443 && checked.rejection.is_none();
        let mut last_problem = None;
        for reference in references {
            let loaded = match self.load_reference(&owner.source, reference, REASON) {
                Ok(loaded) => loaded,
                Err(problem) => {
                    last_problem = Some(problem);
                    continue;
                }
            };
            if !budget.admits(&loaded.pair) {
                return;
            }
            let secret = Source::of_reference(reference, "Secret", &owner.source.namespace);
            if may_order && secret.namespace == owner.source.namespace {
                let wanted = order_at(&listener.at, &secret.name, vec![listener.host.clone()]);
                let order = self.order_if_due(owner.meta, wanted, &loaded, |_, host| around.owns_secure_host(host));
                checked.orders.extend(order);
            }
            if let Some(message) = loaded.problem {
                last_problem = Some(Problem::new(REASON, message));
            }
            listener.certificates.extend(loaded.pair);
        }

        if listener.certificates.is_empty()
            && let Some(pair) = self.local_certificate(&listener.host)
        {
            // A name below `localhost` works without a Secret, so the invalid references are not reported.
            listener.certificates.push(pair);
        } else if last_problem.is_some() {
            checked.unresolved = last_problem;
        }
    }

    fn add_client_validation(&mut self, gateway: &Source, validation: &ClientValidation, checked: &mut Checked) {
        let authorities = self.load_authorities(gateway, &validation.ca_certificate_refs, "InvalidCACertificateKind");
        if authorities.problem.is_some() {
            checked.unresolved = authorities.problem;
        }
        if authorities.pem.is_empty() {
            checked.rejection.get_or_insert(Problem::new(
                "NoValidCACertificate",
                "no CA certificate for client validation is valid",
            ));
        } else if validation.is_optional() {
            // With an empty list of authorities, the listener asks clients for a certificate but admits all of them.
            checked.listener.client_authorities = Some(Arc::from(""));
        } else {
            checked.listener.client_authorities = Some(Arc::from(authorities.pem));
        }
    }
}
