//! The listeners of a Gateway or a ListenerSet: which are valid, and which routes they admit.

use super::certificates::order_at;
use super::view::{Parsed, View, referent, text};
use crate::gateway::{GATEWAY_GROUP, Listener, Order, Problem, Protocol, ServiceRef, hosts};
use crate::snapshot::links::items;
use serde_json::Value;
use std::sync::Arc;
use steersman_domain::selector::Selector;
use steersman_domain::{Namespace, Str};

/// A listener with its problems.
pub(super) struct Checked {
    pub(super) listener: Listener,
    pub(super) conflict: Option<Problem>,
    /// The reason why it is not accepted, which may be the conflict.
    pub(super) rejection: Option<Problem>,
    pub(super) unresolved: Option<Problem>,
    pub(super) orders: Vec<Order>,
}

impl Checked {
    /// Returns the reason why it does not serve.
    pub(super) fn obstacle(&self) -> Option<Problem> {
        let needs_certificate = matches!(self.listener.protocol, Protocol::Https | Protocol::Terminate);
        let invalid = || Problem::new("Invalid", "the listener has no usable certificate");
        self.rejection.clone().or_else(|| (needs_certificate && self.listener.certificates.is_empty()).then(invalid))
    }
}

fn protocol(spec: &Value) -> Option<Protocol> {
    match text(&spec["protocol"]) {
        "HTTP" => Some(Protocol::Http),
        "HTTPS" => Some(Protocol::Https),
        "TLS" if spec["tls"]["mode"] == "Passthrough" => Some(Protocol::Passthrough),
        "TLS" => Some(Protocol::Terminate),
        _ => None,
    }
}

/// Returns the kinds of routes that a listener serves, and whether it names others.
pub(super) fn kinds(spec: &Value) -> (Vec<&'static str>, bool) {
    let possible: &[&str] = match protocol(spec) {
        Some(Protocol::Http | Protocol::Https) => &["HTTPRoute", "GRPCRoute"],
        Some(Protocol::Terminate | Protocol::Passthrough) => &["TLSRoute"],
        None => &[],
    };
    let named = items(&spec["allowedRoutes"]["kinds"]);
    let is =
        |item: &Value, kind: &str| item["kind"] == kind && item["group"].as_str().is_none_or(|it| it == GATEWAY_GROUP);
    let served = possible.iter().copied().filter(|kind| named.is_empty() || named.iter().any(|item| is(item, kind)));
    (served.collect(), named.iter().any(|item| !possible.iter().any(|kind| is(item, kind))))
}

/// Returns the conflict of a listener with one of its rivals.
fn conflict<'a>(spec: &Value, rivals: impl Iterator<Item = &'a Value>) -> Option<Problem> {
    let is_plain = |spec| protocol(spec).map(|protocol| protocol == Protocol::Http);
    rivals.filter(|rival| protocol(rival).is_some() && rival["port"] == spec["port"]).find_map(|rival| {
        let reason = match is_plain(rival) == is_plain(spec) {
            true => (rival["hostname"] == spec["hostname"]).then_some("HostnameConflict")?,
            false => "ProtocolConflict",
        };
        Some(Problem::new(reason, format!("listener {} has port {} too", text(&rival["name"]), rival["port"])))
    })
}

/// Returns the validation of clients on a port of a Gateway.
pub(super) fn client_validation<'a>(gateway: &'a Parsed<'_>, port: &Value) -> &'a Value {
    let frontend = &gateway.spec["tls"]["frontend"];
    let own = items(&frontend["perPort"]).iter().find(|item| item["port"] == *port);
    &own.map_or(&frontend["default"], |item| &item["tls"])["validation"]
}

impl View<'_> {
    /// Returns whether a rule with `from` and `selector` admits a namespace.
    pub(super) fn admits(&mut self, rule: &Value, default: &str, own: &str, namespace: &str) -> bool {
        match rule["from"].as_str().unwrap_or(default) {
            "All" => true,
            "Same" => own == namespace,
            "Selector" => {
                let labels = serde_json::from_value(rule["selector"].clone()).ok();
                let selector = labels.and_then(|labels| Selector::from_labels(&labels).ok());
                let namespace = self.get::<Namespace>("", namespace);
                selector.zip(namespace).is_some_and(|(selector, it)| selector.matches(&it.metadata.labels))
            }
            _ => false,
        }
    }

    /// Returns the listeners of a parent to which a route attaches, each with the host names that both have.
    pub(super) fn attach(
        &mut self,
        route: &Parsed<'_>,
        reference: &Value,
        parent: &Parsed<'_>,
    ) -> Result<Vec<(Str, Vec<Str>)>, Problem> {
        let has =
            |listener: &Value, own: &str, field: &str| reference[field].is_null() || listener[own] == reference[field];
        let mut listeners: Vec<&Value> = items(&parent.spec["listeners"]).iter().collect();
        let mut keep = |reason: &str, lack: &str, is_kept: &mut dyn FnMut(&Value) -> bool| {
            listeners.retain(|listener| is_kept(listener));
            let none = || Problem::new(reason, format!("{} has no listener {lack}", parent.source));
            if listeners.is_empty() { Err(none()) } else { Ok(()) }
        };
        keep("NoMatchingParent", "with this name and port", &mut |it| {
            has(it, "name", "sectionName") && has(it, "port", "port")
        })?;
        keep("NotAllowedByListeners", "that admits this kind and namespace", &mut |it| {
            let rule = &it["allowedRoutes"]["namespaces"];
            kinds(it).0.contains(&&*route.source.kind)
                && self.admits(rule, "Same", &parent.source.namespace, &route.source.namespace)
        })?;
        let common = |listener: &Value| -> Vec<Str> {
            let own = text(&listener["hostname"]);
            let mut all: Vec<Str> = match items(&route.spec["hostnames"]) {
                [] => vec![own.into()],
                named => named.iter().filter_map(|host| hosts::intersection(own, text(host))).map(Str::from).collect(),
            };
            all.sort();
            all.dedup();
            all
        };
        keep("NoMatchingListenerHostname", "for these host names", &mut |it| !common(it).is_empty())?;
        Ok(listeners.into_iter().map(|listener| (text(&listener["name"]).into(), common(listener))).collect())
    }

    /// Checks a listener of `owner`, which is `gateway` or one of its sets. `earlier` are the listeners of older owners.
    pub(super) fn check(
        &mut self,
        gateway: &Parsed<'_>,
        owner: &Parsed<'_>,
        spec: &Value,
        earlier: &[&Value],
    ) -> Checked {
        let port = spec["port"].as_u64().and_then(|port| port.try_into().ok()).unwrap_or_default();
        let name = super::frontend::name_for(&gateway.source);
        let listener = Listener {
            id: format!("{}/{}", owner.source, text(&spec["name"])).into(),
            at: ServiceRef { namespace: gateway.source.namespace.clone(), name, port },
            host: text(&spec["hostname"]).into(),
            protocol: protocol(spec).unwrap_or_default(),
            ..Listener::default()
        };
        let siblings = items(&owner.spec["listeners"]).iter().filter(|other| other["name"] != spec["name"]);
        let conflict = conflict(spec, earlier.iter().copied().chain(siblings));
        let unsupported = || Problem::new("UnsupportedProtocol", "the protocol must be HTTP, HTTPS or TLS");
        let rejection = conflict.clone().or_else(|| protocol(spec).is_none().then(unsupported));
        let invalid_kinds =
            || Problem::new("InvalidRouteKinds", "allowedRoutes has a kind that this protocol cannot serve");
        let unresolved = kinds(spec).1.then(invalid_kinds);
        let mut checked = Checked { listener, conflict, rejection, unresolved, orders: Vec::new() };
        if matches!(checked.listener.protocol, Protocol::Https | Protocol::Terminate) {
            self.add_certificates(owner, &spec["tls"], earlier, &mut checked);
            self.add_client_validation(gateway, client_validation(gateway, &spec["port"]), &mut checked);
        }
        checked
    }

    fn add_certificates(&mut self, owner: &Parsed<'_>, tls: &Value, earlier: &[&Value], checked: &mut Checked) {
        let Checked { listener, unresolved, .. } = checked;
        let mut problem = None;
        for reference in items(&tls["certificateRefs"]) {
            let loaded = match self.load_reference(&owner.source, reference, "InvalidCertificateRef") {
                Ok(loaded) => loaded,
                Err(invalid) => {
                    problem = Some(invalid);
                    continue;
                }
            };
            let secret = referent(reference, "Secret", &owner.source.namespace);
            // On another port, a set could claim a host name of its Gateway without a conflict.
            if listener.at.port == 443 && checked.rejection.is_none() && secret.namespace == owner.source.namespace {
                let order = order_at(&listener.at, &secret.name, vec![listener.host.clone()]);
                let is_own = |_: &mut Self, host: &str| {
                    let has = |listener: &Value| listener["hostname"] == host && listener["port"] == 443;
                    items(&owner.spec["listeners"]).iter().any(has) && !earlier.iter().copied().any(has)
                };
                checked.orders.extend(self.order(owner.meta, order, &loaded, is_own));
            }
            problem = loaded.problem.map(|message| Problem::new("InvalidCertificateRef", message)).or(problem);
            listener.certificates.extend(loaded.pair);
        }
        if listener.certificates.is_empty() {
            listener.certificates.extend(self.local_certificate(&listener.host));
            problem = problem.filter(|_| listener.certificates.is_empty());
        }
        *unresolved = problem.or(unresolved.take());
    }

    fn add_client_validation(&mut self, gateway: &Parsed<'_>, validation: &Value, checked: &mut Checked) {
        if validation.is_null() {
            return;
        }
        let references = items(&validation["caCertificateRefs"]);
        let (authorities, problem) = self.load_authorities(&gateway.source, references, "InvalidCACertificateKind");
        checked.unresolved = problem.or(checked.unresolved.take());
        if authorities.is_empty() {
            checked.rejection.get_or_insert(Problem::new("NoValidCACertificate", "no authority for clients is valid"));
        } else {
            let is_required = validation["mode"] != "AllowInsecureFallback";
            checked.listener.client_authorities = Some(Arc::from(if is_required { &*authorities } else { "" }));
        }
    }
}
