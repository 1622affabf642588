//! The sites of a project: the hostnames and paths that its Ingresses and HTTPRoutes serve now, or would serve after
//! a release.

use super::http_routes;
use super::target::Target;
use crate::controllers::gateway::dry_run;
use crate::gateway::visit::{self, Visit};
use crate::gateway::{Entry, Filter, PathMatch, Query, Rule, ServiceRef, Table, hosts, path};
use crate::network::policy::container_ports;
use crate::snapshot::Snapshot;
use std::collections::BTreeSet;
use std::net::SocketAddrV4;
use std::sync::Arc;
use steersman_domain::dynamic::builtin::INGRESS;
use steersman_domain::views::ingress::{CHECK_PATH, is_check_path};
use steersman_domain::{IntOrString, Key, Kind, Object, Pod, Protocol, Secret, Service, Str, Time};

/// The size of the entries in one visit, which has to fit into a frame of a node's stream. Above it, a visit gets only
/// the rules for its own hostname.
const MAX_VISIT_BYTES: usize = 128 * 1024;

/// A hostname and a path that lead to a Service.
#[derive(Clone, Debug)]
pub(super) struct Site {
    /// The hostname as the rule has it, which may be a wildcard or empty.
    pub(super) rule_host: Str,
    /// A hostname that a visitor could request.
    pub(super) host: Str,
    pub(super) path: Str,
    /// The Ingress or HTTPRoute.
    pub(super) route: Key,
    pub(super) service: ServiceRef,
    pub(super) is_secure: bool,
    pub(super) is_http2: bool,
    /// True if the user chose the path.
    pub(super) is_chosen: bool,
}

impl Site {
    pub(super) fn url(&self) -> String {
        format!("{}://{}{}", if self.is_secure { "https" } else { "http" }, self.host, self.path)
    }

    pub(super) fn has_ingress(&self) -> bool {
        INGRESS.contains(&self.route)
    }

    pub(super) fn service_key(&self) -> Key {
        Key::new(Kind::Service, &self.service.namespace, &self.service.name)
    }
}

/// The routes of a namespace in one state.
#[derive(Debug)]
pub(super) struct Routing {
    /// The entries of the project's Ingresses and HTTPRoutes.
    pub(super) entries: Vec<Entry>,
    /// One site for each hostname and Service.
    pub(super) sites: Vec<Site>,
    /// The entries of all Ingresses in the namespace.
    ingresses: Table<()>,
    /// The hostnames for which any of them declares a certificate. Ingresses that split a hostname by path share it.
    secured_hosts: BTreeSet<Str>,
    /// The entries of all HTTPRoutes in the namespace. Their Gateways have other addresses or ports than Ingresses.
    http_routes: Table<()>,
    secure_route_hosts: BTreeSet<Str>,
    /// The state from which they were compiled.
    snapshot: Snapshot,
}

impl Routing {
    /// Returns the routes as they are.
    pub(super) fn live(target: &Target, namespace: &str, snapshot: &Snapshot, now: Time) -> Self {
        let own = target.objects().map(Object::key).chain(target.removed().iter().cloned());
        Routing::compile(&own.collect(), namespace, snapshot.clone(), now)
    }

    /// Returns the routes as the release will leave them.
    pub(super) fn planned(target: &Target, namespace: &str, snapshot: &Snapshot, now: Time) -> Self {
        Routing::compile(&target.objects().map(Object::key).collect(), namespace, target.applied_to(snapshot), now)
    }

    fn compile(own: &BTreeSet<Key>, namespace: &str, snapshot: Snapshot, now: Time) -> Self {
        let mut ingresses = Table::default();
        let mut entries = Vec::new();
        let mut secured_hosts = BTreeSet::new();
        for key in snapshot.dynamic_in(&INGRESS, namespace).map(Object::key) {
            let entry = if own.contains(&key) { dry_run(&snapshot, &key, now) } else { published(&key, &snapshot) };
            if own.contains(&key) {
                entries.extend(entry.clone());
            }
            let declared = entry.iter().flat_map(|entry| &entry.certificates).filter(|it| it.is_declared);
            secured_hosts.extend(declared.flat_map(|it| &it.hosts).filter(|name| !name.is_empty()).cloned());
            ingresses.set(&key.name, entry);
        }
        let routes = http_routes::compile(namespace, &snapshot, now);
        entries.extend(routes.entries.iter().filter(|entry| own.contains(&entry.source.key())).cloned());
        let mut http_routes = Table::default();
        for entry in routes.entries {
            http_routes.set(&entry.source.name.clone(), Some(entry));
        }
        let mut routing = Routing {
            entries,
            sites: Vec::new(),
            ingresses,
            secured_hosts,
            http_routes,
            secure_route_hosts: routes.secure_hosts,
            snapshot,
        };
        let mut seen = BTreeSet::new();
        let sites = routing.entries.iter().flat_map(|entry| routing.sites_of(entry));
        routing.sites = sites.filter(|site| seen.insert((site.host.clone(), site.service.clone()))).collect();
        routing
    }

    fn check_path(&self, entry: &Entry) -> Option<&Str> {
        self.snapshot.object(&entry.source.key())?.meta().annotations.get(CHECK_PATH)
    }

    /// Returns a route whose check path is malformed or reaches none of its Services, with that path.
    pub(super) fn unusable_check_path(&self) -> Option<(&Entry, &Str)> {
        let mut chosen = self.entries.iter().filter_map(|entry| Some((entry, self.check_path(entry)?)));
        chosen.find(|(entry, _)| !self.sites_of(entry).iter().any(|site| site.is_chosen))
    }

    /// Returns a site for each rule of an entry, with the paths that the user chose first.
    fn sites_of(&self, entry: &Entry) -> Vec<Site> {
        let chosen = self.check_path(entry).filter(|path| is_check_path(path));
        let route = entry.source.key();
        let mut sites = Vec::new();
        for rule in entry.rules.iter().filter(|rule| rule.canary.is_none()) {
            let host = rule.host.clone().unwrap_or_default();
            let with_chosen_path = chosen.and_then(|path| self.find(&route, &host, path));
            sites.extend(with_chosen_path.map(|site| Site { is_chosen: true, ..site }));
            sites.extend(example_path(rule).and_then(|path| self.find(&route, &host, path)));
        }
        sites.retain(|site| site.route == route);
        sites.sort_by_key(|site| (!site.is_chosen, site.path.len()));
        sites
    }

    /// Returns where the routes of the same kind as `like` send a request, if it reaches a Service. `rule_host` may be a
    /// wildcard or empty.
    pub(super) fn find(&self, like: &Key, rule_host: &str, target: &str) -> Option<Site> {
        let (entry, rule) = self.rule_for(like, rule_host, target)?;
        let backend = rule.backends.first()?.target.as_ref().ok()?;
        // The gateway relays the TLS of such an Ingress, and never sees a request.
        if !entry.listeners.is_empty() {
            return None;
        }
        let is_secure = if INGRESS.contains(like) {
            entry.filters.contains(&Filter::RequireTls(true))
                || self.secured_hosts.iter().any(|name| hosts::covers(name, rule_host))
        } else {
            rule.host.as_ref().is_some_and(|host| self.secure_route_hosts.contains(host))
        };
        Some(Site {
            rule_host: rule_host.into(),
            host: example_host(rule_host),
            path: target.into(),
            route: entry.source.key(),
            service: backend.service.clone(),
            is_secure,
            is_http2: backend.is_http2,
            is_chosen: false,
        })
    }

    /// Returns whether any rule matches a site's request, even one that only redirects it.
    pub(super) fn serves(&self, site: &Site) -> bool {
        self.rule_for(&site.route, &site.rule_host, &site.path).is_some()
    }

    fn rule_for(&self, like: &Key, rule_host: &str, target: &str) -> Option<(&Entry, &Rule)> {
        let table = if INGRESS.contains(like) { &self.ingresses } else { &self.http_routes };
        let host = example_host(rule_host);
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let query = Query { host: &host, path: &path::canonical(path), method: "GET", query, header: &|_| None };
        let listener = table.listener(&ServiceRef::of_ingresses(80), &host)?;
        let found = table.find(listener, &query).ok()??.found;
        let index = found.route.entry.rules.element_offset(found.rule())?;
        let route = table.routes().get(&found.route.entry.source.key().name)?;
        Some((&route.entry, route.entry.rules.get(index)?))
    }

    pub(super) fn service(&self, site: &Site) -> Option<&Arc<Service>> {
        self.snapshot.get(&site.service.namespace, &site.service.name)
    }

    /// Returns the request for a site that goes to one pod. Returns `None` if the pod lacks the named target port.
    pub(super) fn visit(&self, site: &Site, pod: &Pod) -> Option<Visit> {
        let port = target_port(self.service(site)?, site.service.port, pod)?;
        let alike = self.entries.iter().filter(|entry| INGRESS.contains(&entry.source.key()) == site.has_ingress());
        let mut entries = Vec::from_iter(alike.map(visit::encode_entry));
        if entries.iter().map(String::len).sum::<usize>() > MAX_VISIT_BYTES {
            let mut own = self.entries.iter().find(|entry| entry.source.key() == site.route)?.clone();
            own.rules.retain(|rule| rule.host.as_ref() == Some(&site.rule_host));
            entries = vec![visit::encode_entry(&own)];
        }
        Some(Visit {
            host: site.host.clone(),
            path: site.path.clone(),
            is_secure: site.is_secure,
            entries,
            service: site.service.clone(),
            pod: pod.metadata.uid.clone(),
            address: SocketAddrV4::new(pod.status.pod_ip.parse().ok()?, port),
        })
    }
}

fn published(ingress: &Key, snapshot: &Snapshot) -> Option<Entry> {
    let source = crate::gateway::Source {
        kind: INGRESS.kind.clone(),
        namespace: ingress.namespace.as_str().into(),
        name: ingress.name.as_str().into(),
    };
    let key = source.entry_key();
    Entry::decode(snapshot.get::<Secret>(&key.namespace, &key.name)?).ok()
}

/// Returns a hostname that the host of a rule covers.
fn example_host(rule_host: &str) -> Str {
    match rule_host.strip_prefix('*') {
        Some(domain) => format!("www{domain}").into(),
        None if rule_host.is_empty() => "localhost".into(),
        None => rule_host.into(),
    }
}

/// Returns a path that a rule probably matches. For the pattern `/api(/|$)(.*)`, that is `/api`.
fn example_path(rule: &Rule) -> Option<&str> {
    let condition = &rule.matches.first()?.path;
    let written = condition.as_written();
    match condition {
        _ if condition.is_for_challenges() => None,
        PathMatch::Exact(_) | PathMatch::Prefix(_) => Some(written),
        PathMatch::Pattern(..) => written.trim_start_matches('^').split(|it| "\\.+*?()|[]{}^$".contains(it)).next(),
    }
}

fn target_port(service: &Service, port: u16, pod: &Pod) -> Option<u16> {
    let port = service.spec.ports.iter().find(|it| it.port == i32::from(port) && it.protocol == Protocol::Tcp)?;
    let number = match &port.target_port {
        Some(IntOrString::Int(number @ 1..)) => *number,
        Some(IntOrString::Text(name)) if !name.is_empty() => {
            container_ports(pod).find(|declared| declared.name == *name)?.container_port
        }
        _ => port.port,
    };
    number.try_into().ok()
}
