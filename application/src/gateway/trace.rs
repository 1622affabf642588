//! Follows a request from its listener to its pods, and names the step that fails.

use super::entry::{Entry, Listener, Protocol, ServiceRef, Source};
use super::rule::{Filter, PathMatch, Rule};
use super::table::{Query, Table};
use super::{BROWSER_PORT, ENTRY_NAMESPACE, LISTENING, path, source_of};
use crate::network::connection::ready_endpoints;
use crate::snapshot::Snapshot;
use serde::{Deserialize, Serialize};
use std::net::IpAddr;
use steersman_domain::container_network::LOW_PORT_OFFSET;
use steersman_domain::meta::condition;
use steersman_domain::{Secret, Service};

/// The subject of a trace.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Subject {
    /// All rules of an object.
    Object(Source),
    /// A GET request without headers.
    Url {
        /// True for `https`.
        is_secure: bool,
        /// The host name, in lower case.
        host: String,
        /// The port.
        port: u16,
        /// The path and the query.
        target: String,
    },
}

/// One step of a request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Step {
    /// False if requests fail here.
    pub works: bool,
    /// The part or the cause in CamelCase.
    pub reason: String,
    /// The explanation.
    pub message: String,
}

/// The steps of a request.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Trace {
    /// The object whose rule applies.
    pub source: Option<Source>,
    /// The steps, in the order of the request.
    pub steps: Vec<Step>,
    /// The URLs of the rules, as clients on the host write them.
    pub urls: Vec<String>,
    /// The addresses of the hosts that serve them.
    pub addresses: Vec<String>,
}

struct Tracer<'a> {
    snapshot: &'a Snapshot,
    table: Table<()>,
    trace: Trace,
}

/// Explains a request. The snapshot needs the entries, and the Services and EndpointSlices.
pub fn trace(snapshot: &Snapshot, subject: &Subject) -> Trace {
    let mut tracer = Tracer { snapshot, table: Table::default(), trace: Trace::default() };
    for secret in snapshot.in_namespace::<Secret>(ENTRY_NAMESPACE).filter(|secret| source_of(secret).is_some()) {
        tracer.table.set(&secret.metadata.name, Entry::decode(secret).ok());
    }
    match subject {
        Subject::Object(source) => tracer.object(source),
        Subject::Url { is_secure, host, port, target } => tracer.url(*is_secure, host, *port, target),
    }
    tracer.trace
}

/// Returns the ports of a Service that a host has reported as bound on 127.0.0.1.
fn listening(service: &Service) -> Option<Vec<u16>> {
    let report = condition(&service.status.conditions, "PortsBound")?.message.strip_prefix(LISTENING)?;
    report.split(';').next()?.split(", ").map(|port| port.parse().ok()).collect()
}

impl Tracer<'_> {
    fn step(&mut self, works: bool, reason: &str, message: String) {
        let step = Step { works, reason: reason.into(), message };
        if !self.trace.steps.contains(&step) {
            self.trace.steps.push(step);
        }
    }

    fn object(&mut self, source: &Source) {
        let Some(route) = self.table.routes().get(&source.entry_key().name).cloned() else { return };
        let entry = &route.entry;
        self.trace.source = Some(source.clone());
        for attachment in &entry.attachments {
            let all = self.table.listeners().values().flatten();
            let listeners: Vec<_> = all.filter(|listener| listener.id == attachment.listener).cloned().collect();
            if listeners.is_empty() {
                let message = format!("listener {} is not programmed: see its conditions", attachment.listener);
                self.step(false, "ListenerNotProgrammed", message);
            }
            for listener in listeners {
                self.explain_port(&listener);
                let hosts = entry.rules.iter().flat_map(|rule| rule.host.iter().chain(&attachment.hosts));
                hosts.for_each(|host| self.add_url(entry, &listener, host));
            }
        }
        self.problems(entry);
        entry.rules.iter().for_each(|rule| self.rule(entry, rule));
    }

    fn add_url(&mut self, entry: &Entry, listener: &Listener, host: &str) {
        // Names below `localhost` have a certificate without asking for one, but browsers distrust it.
        let is_forced = entry.filters.iter().any(|filter| matches!(filter, Filter::RequireTls(true)));
        let is_secure = self.table.certificate(host).is_some_and(|certificate| certificate.is_declared || is_forced);
        let is_ingress = listener.id == Listener::INGRESS;
        let (scheme, default) = match listener.protocol {
            Protocol::Http if !is_ingress || !is_secure => ("http", 80),
            Protocol::Https if !is_ingress || is_secure => ("https", 443),
            _ => return,
        };
        let host = if host.is_empty() { "localhost" } else { host };
        let Some(port) = self.port_on_hosts(&listener.at, host) else { return };
        let url = if port == default { format!("{scheme}://{host}") } else { format!("{scheme}://{host}:{port}") };
        if !self.trace.urls.contains(&url) {
            self.trace.urls.push(url);
        }
    }

    fn url(&mut self, is_secure: bool, host: &str, port: u16, target: &str) {
        let (raw, query) = target.split_once('?').unwrap_or((target, ""));
        let path = path::canonical(raw);
        let request = Query { host, path: &path, method: "GET", query, header: &|_| None };
        let low =
            if port == BROWSER_PORT { Some(80) } else { port.checked_sub(LOW_PORT_OFFSET).filter(|low| *low < 1024) };
        let ports = self.table.listeners().keys().filter(|at| at.port == port || Some(at.port) == low);
        let served = ports.filter(|at| self.service(at).is_some()).filter_map(|at| self.table.listener(at, host));
        let candidates = served.filter(|listener| (listener.protocol != Protocol::Http) == is_secure);
        let candidates = candidates.map(|listener| (listener.clone(), self.table.find(listener, &request)));
        let is_published = |at| self.service(at).is_some_and(|service| !service.ingress_addresses().is_empty());
        let best = candidates.collect::<Vec<_>>();
        let best = best.iter().max_by_key(|(listener, found)| (found.is_some(), is_published(&listener.at))).cloned();
        let Some((listener, found)) = best else {
            let scheme = if is_secure { "HTTPS" } else { "HTTP" };
            return self.step(
                false,
                "NoListener",
                format!("no Ingress or Gateway serves {scheme} for {host} on port {port}"),
            );
        };
        self.explain_port(&listener);
        let is_closed = self.service(&listener.at).and_then(listening).is_some_and(|ports| !ports.contains(&port));
        if is_closed
            && self.is_local(host)
            && let Some(open) = self.port_on_hosts(&listener.at, host)
        {
            let scheme = if is_secure { "https" } else { "http" };
            self.step(false, "OtherPort", format!("nothing listens on port {port}: use {scheme}://{host}:{open}"));
        }
        let Some((found, _)) = found else {
            let message = format!("no rule of listener {} matches host {host} and path {raw}: 404", listener.id);
            return self.step(false, "NoRule", message);
        };
        let entry = &found.route.entry;
        self.trace.source = Some(entry.source.clone());
        let certificate = self.table.certificate(host).filter(|_| listener.id == Listener::INGRESS).cloned();
        if is_secure && listener.id == Listener::INGRESS && certificate.as_ref().is_none_or(|it| it.pair.is_none()) {
            self.step(false, "NoCertificate", format!("no Ingress has a certificate for {host}: see spec.tls"));
        }
        let is_declared = self.table.asks_for_tls(host, &found);
        let redirects = |filter: &Filter| matches!(filter, Filter::RequireTls(always) if *always || is_declared);
        if !is_secure && entry.filters.iter().any(redirects) {
            self.step(true, "Redirect", "the client is redirected to HTTPS".into());
        }
        self.problems(entry);
        self.rule(entry, found.rule());
    }

    fn service(&self, at: &ServiceRef) -> Option<&Service> {
        self.snapshot.get::<Service>(&at.namespace, &at.name).map(|service| &**service)
    }

    /// Returns whether clients of a host name are on the host of the gateway.
    fn is_local(&self, host: &str) -> bool {
        let is_loopback = |address: &String| address.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback());
        host == "localhost" || host.ends_with(".localhost") || self.trace.addresses.iter().all(is_loopback)
    }

    /// Returns the number that clients of a host name use for the port of a listener, or `None` if it is not bound.
    fn port_on_hosts(&self, at: &ServiceRef, host: &str) -> Option<u16> {
        let Some(service) = self.service(at) else { return Some(at.port) };
        let moved = if at.port < 1024 { at.port + LOW_PORT_OFFSET } else { at.port };
        let Some(listening) = listening(service) else {
            let report = condition(&service.status.conditions, "PortsBound");
            return Some(if report.is_some_and(|it| it.reason == "PortRemapped") { moved } else { at.port });
        };
        let for_browsers = if at.port == 80 && self.is_local(host) { BROWSER_PORT } else { moved };
        [at.port, for_browsers, moved].into_iter().find(|port| listening.contains(port))
    }

    fn explain_port(&mut self, listener: &Listener) {
        let at = &listener.at;
        let Some(service) = self.service(at).cloned() else {
            return self.step(false, "NoService", format!("service {at} does not exist yet"));
        };
        self.trace.addresses = service.ingress_addresses().iter().map(ToString::to_string).collect();
        let conditions = &service.status.conditions;
        let unbound = condition(conditions, "PortsBound").filter(|bound| !bound.is_true());
        let is_remapped = unbound.is_some_and(|bound| bound.reason == "PortRemapped");
        match condition(conditions, "LoadBalancerPending").or(unbound) {
            Some(obstacle) => {
                let ip = &service.spec.cluster_ip;
                let message = format!("service {}/{} ({ip}): {}", at.namespace, at.name, obstacle.message);
                self.step(is_remapped, &obstacle.reason, message);
            }
            None => {
                let addresses = &self.trace.addresses;
                let addresses =
                    if addresses.is_empty() { service.spec.cluster_ip.to_string() } else { addresses.join(", ") };
                self.step(true, "Listener", format!("port {} of {addresses}", at.port));
            }
        }
        if let Some(ports) = listening(&service) {
            let ports: Vec<String> = ports.iter().map(u16::to_string).collect();
            self.step(true, "Listening", format!("{LISTENING}{}", ports.join(", ")));
        }
    }

    fn problems(&mut self, entry: &Entry) {
        for problem in &entry.problems {
            self.step(problem.reason == "AnnotationIgnored", &problem.reason, problem.message.clone());
        }
    }

    fn rule(&mut self, entry: &Entry, rule: &Rule) {
        let paths = rule.matches.iter().map(|alternative| match &alternative.path {
            PathMatch::Exact(path) => format!("the path {path}"),
            PathMatch::Prefix(path) => format!("paths below {path}"),
            PathMatch::Pattern(pattern, _) => format!("paths like {}", pattern.0),
        });
        let host = rule.host.iter().filter(|host| !host.is_empty()).map(|host| format!(" of {host}"));
        let paths = paths.collect::<Vec<_>>().join(" and ") + &host.collect::<String>();
        self.step(true, "Rule", format!("{} serves {paths}", entry.source));
        for filter in entry.filters.iter().chain(&rule.filters) {
            match filter {
                Filter::Fail(status, reason) => return self.step(false, "Disabled", format!("{reason}: {status}")),
                Filter::Redirect(_) | Filter::RedirectTo(..) => {
                    return self.step(true, "Redirect", "it redirects".into());
                }
                Filter::Clients(..) => self.step(true, "Access", "other clients than the admitted ones get 403".into()),
                Filter::BasicAuth(..) => self.step(true, "Access", "clients without a password get 401".into()),
                Filter::ExternalAuth(auth) => {
                    self.step(true, "Access", format!("{} decides on each request", auth.url))
                }
                _ => {}
            }
        }
        if rule.backends.iter().all(|backend| backend.weight == 0) {
            self.step(false, "NoBackend", "the rule has no backend with a weight: 500".into());
        }
        for backend in rule.backends.iter().filter(|backend| backend.weight > 0) {
            match backend
                .target
                .as_ref()
                .map(|target| (&target.service, ready_endpoints(self.snapshot, &target.service)))
            {
                Ok((service, Ok(pods))) => self.step(true, "Backend", format!("service {service} leads to {pods}")),
                Ok((_, Err(finding))) => self.step(false, finding.reason, format!("{}: 503", finding.message)),
                // A problem of the entry has the reason.
                Err(_) => {}
            }
        }
    }
}
