//! Follows a request from its listener to its pods, and names the step that fails.
//!
//! This file finds the listener and the rule. `ports` explains how clients reach the listener, and `rule` what the rule
//! does with their requests. All of that is derived from the objects. The [`Passage`] of a request leads on to the ways
//! from each node, and their trials.

mod certificates;
mod ports;
mod rule;

use crate::gateway::{
    Choice, ENTRY_NAMESPACE, Entry, Filter, Found, Listener, Protocol, Query, ServiceRef, Source, Table, TooCostly,
    path, source_of, visit,
};
use crate::network::connection::{Page, Passage};
use crate::snapshot::Snapshot;
pub use certificates::CERTIFICATE_OPTIONAL;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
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
    passage: Passage,
}

/// A listener that could receive a request, with its rule for that request.
struct Candidate {
    listener: Arc<Listener>,
    choice: Result<Option<Choice<()>>, TooCostly>,
    /// True if the Service of the listener has addresses on the hosts.
    is_published: bool,
}

/// Explains a request. The snapshot needs the entries, and the Services and EndpointSlices.
pub fn trace(snapshot: &Snapshot, subject: &Subject) -> Trace {
    subject.follow(snapshot).0
}

/// Explains all Ingresses in a namespace. This is much faster than a [`trace`] for each.
pub fn trace_ingresses(snapshot: &Snapshot, namespace: &str) -> Vec<Trace> {
    let mut tracer = Tracer::new(snapshot);
    let sources = snapshot.in_namespace::<Secret>(ENTRY_NAMESPACE).filter_map(|secret| source_of(secret));
    let mut traces = Vec::new();
    for source in sources.filter(|source| source.kind == "Ingress" && source.namespace == namespace) {
        tracer.explain_object(&source);
        tracer.passage = Passage::default();
        traces.push(std::mem::take(&mut tracer.trace));
    }
    traces
}

impl Subject {
    /// Returns the result of [`trace`], and for a URL what its request passes.
    pub fn follow(&self, snapshot: &Snapshot) -> (Trace, Passage) {
        let mut tracer = Tracer::new(snapshot);
        match self {
            Subject::Object(source) => tracer.explain_object(source),
            Subject::Url { is_secure, host, port, target } => tracer.explain_url(*is_secure, host, *port, target),
        }
        (tracer.trace, tracer.passage)
    }
}

impl<'a> Tracer<'a> {
    fn new(snapshot: &'a Snapshot) -> Self {
        let mut table = Table::default();
        for secret in snapshot.in_namespace::<Secret>(ENTRY_NAMESPACE) {
            if source_of(secret).is_some() {
                table.set(&secret.metadata.name, Entry::decode(secret).ok());
            }
        }
        Tracer { snapshot, table, trace: Trace::default(), passage: Passage::default() }
    }

    /// Adds a step, unless an earlier rule or listener has added the same one.
    fn step(&mut self, works: bool, reason: &str, message: String) {
        self.passage.has_failed |= !works;
        let step = Step { works, reason: reason.into(), message };
        if !self.trace.steps.contains(&step) {
            self.trace.steps.push(step);
        }
    }

    fn service(&self, at: &ServiceRef) -> Option<&'a Service> {
        self.snapshot.get::<Service>(&at.namespace, &at.name).map(Arc::as_ref)
    }

    fn explain_object(&mut self, source: &Source) {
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
                self.explain_port(&listener.at);
                for host in entry.rules.iter().flat_map(|rule| rule.host.iter().chain(&attachment.hosts)) {
                    self.add_url(entry, &listener, host);
                }
            }
        }
        self.explain_problems(entry);
        self.explain_certificate_fallback(entry);
        for rule in &entry.rules {
            self.explain_rule(entry, rule);
        }
    }

    /// Adds the URL of a host name on a listener, if clients should use that listener.
    fn add_url(&mut self, entry: &Entry, listener: &Listener, host: &str) {
        let (scheme, default_port) = match listener.protocol {
            Protocol::Http => ("http", 80),
            Protocol::Https => ("https", 443),
            Protocol::Terminate | Protocol::Passthrough => return,
        };
        // An Ingress is served by two listeners, and only the preferred one is shown.
        let is_secure = listener.protocol == Protocol::Https;
        if listener.id == Listener::INGRESS && is_secure != self.prefers_https(entry, host) {
            return;
        }
        let host = if host.is_empty() { "localhost" } else { host };
        let Some(port) = self.port_for_clients(&listener.at, host) else { return };
        let url = if port == default_port { format!("{scheme}://{host}") } else { format!("{scheme}://{host}:{port}") };
        if !self.trace.urls.contains(&url) {
            self.trace.urls.push(url);
        }
    }

    /// Returns whether clients of an Ingress should use HTTPS. A certificate alone is not enough: names below
    /// `localhost` get a certificate without asking for one, and browsers do not trust its authority.
    fn prefers_https(&self, entry: &Entry, host: &str) -> bool {
        let Some(certificate) = self.table.certificate(host) else { return false };
        certificate.is_declared || entry.filters.contains(&Filter::RequireTls(true))
    }

    fn explain_url(&mut self, is_secure: bool, host: &str, port: u16, target: &str) {
        let (raw_path, query) = target.split_once('?').unwrap_or((target, ""));
        let path = path::canonical(raw_path);
        let request = Query { host, path: &path, method: "GET", query, header: &|_| None };
        let Some(Candidate { listener, choice, .. }) = self.best_candidate(is_secure, port, &request) else {
            let scheme = if is_secure { "HTTPS" } else { "HTTP" };
            let message = format!("no Ingress or Gateway serves {scheme} for {host} on port {port}");
            self.step(false, "NoListener", message);
            return;
        };

        self.explain_port(&listener.at);
        self.record_entrance(&listener.at, port);
        if let Some(open) = self.substitute_for_closed_port(&listener.at, host, port) {
            let scheme = if is_secure { "https" } else { "http" };
            self.step(false, "OtherPort", format!("nothing listens on port {port}: use {scheme}://{host}:{open}"));
        }
        let Choice { found, canary } = match choice {
            Ok(Some(choice)) => choice,
            Ok(None) => {
                let id = &listener.id;
                let message = format!(
                    "no rule of listener {id} matches host {host} and path {raw_path}, so the request gets 404"
                );
                self.step(false, "NoRule", message);
                return;
            }
            Err(error) => {
                let message = format!(
                    "{error}, so the request gets 500. Give {host} fewer or simpler regular expressions and conditions"
                );
                self.step(false, "RulesTooCostly", message);
                return;
            }
        };

        let entry = &found.route.entry;
        self.trace.source = Some(entry.source.clone());
        let has_certificate = self.table.key_pair(host).is_some();
        if is_secure && listener.id == Listener::INGRESS && !has_certificate {
            self.step(false, "NoCertificate", format!("no Ingress has a certificate for {host}: see spec.tls"));
        }
        let is_redirected = !is_secure && self.redirects_to_https(host, &found);
        if is_redirected {
            self.step(true, "Redirect", "the client is redirected to HTTPS".into());
        }
        self.explain_problems_of(entry, found.rule(), is_secure || is_redirected);
        self.explain_rule(entry, found.rule());
        if let Some(canary) = canary {
            self.explain_canary(canary.rule());
        }
        // A visit bypasses access rules, so on a protected site it may request only the home page, as a release does.
        let is_protected = self.trace.steps.iter().any(|step| step.reason == "Access");
        if listener.id == Listener::INGRESS && (raw_path == "/" || !is_protected) {
            let entry = visit::encode_entry(entry);
            let is_secure = is_secure || is_redirected;
            self.passage.page = Some(Page { host: host.into(), path: raw_path.into(), is_secure, entry });
        }
    }

    /// Returns the listener that most likely receives a request. Several Services may have the port of a URL, so a
    /// listener with a rule for the request is preferred, and then a listener whose Service has addresses on the hosts.
    fn best_candidate(&self, is_secure: bool, port: u16, request: &Query<'_>) -> Option<Candidate> {
        let mut candidates = Vec::new();
        for at in self.table.listeners().keys() {
            if ports::may_stand_for(port, at.port)
                && let Some(service) = self.service(at)
                && let Some(listener) = self.table.listener(at, request.host)
                && (listener.protocol != Protocol::Http) == is_secure
            {
                candidates.push(Candidate {
                    listener: listener.clone(),
                    choice: self.table.find(listener, request),
                    is_published: !service.ingress_addresses().is_empty(),
                });
            }
        }
        candidates.into_iter().max_by_key(|candidate| (!matches!(candidate.choice, Ok(None)), candidate.is_published))
    }

    fn redirects_to_https(&self, host: &str, found: &Found<()>) -> bool {
        let filters = &found.route.entry.filters;
        filters.contains(&Filter::RequireTls(true))
            || (filters.contains(&Filter::RequireTls(false)) && self.table.asks_for_tls(host, found))
    }
}
