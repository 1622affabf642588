//! The merged entries, with indexes for requests. A change costs in proportion to its entry.

use super::entry::{Entry, HostCertificate, Listener, Order, Protocol, ServiceRef, Source};
use super::rule::{Filter, Match, PathMatch, Rule};
use super::{hosts, path};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use steersman_domain::Str;

/// An entry, with data of the table's user that outlives changes of it.
#[derive(Debug)]
pub struct Route<T> {
    /// The entry.
    pub entry: Entry,
    /// The data.
    pub data: Arc<T>,
}

/// One alternative of a rule.
#[derive(Debug)]
pub struct Found<T> {
    /// The entry of the rule.
    pub route: Arc<Route<T>>,
    rule: usize,
    alternative: usize,
}

impl<T> Clone for Found<T> {
    fn clone(&self) -> Self {
        Found { route: self.route.clone(), ..*self }
    }
}

impl<T> Found<T> {
    /// Returns the rule.
    pub fn rule(&self) -> &Rule {
        &self.route.entry.rules[self.rule]
    }

    /// Returns the conditions.
    pub fn matched(&self) -> &Match {
        &self.rule().matches[self.alternative]
    }

    /// Returns the order among those of one path, as the Gateway API defines it.
    fn rank(&self) -> impl Ord {
        let Match { path, method, headers, query } = self.matched();
        let length = if let PathMatch::Pattern(_, length) = path { *length } else { 0 };
        let specific = (matches!(path, PathMatch::Exact(_)), length, method.is_some(), headers.len(), query.len());
        let Entry { created, source, .. } = &self.route.entry;
        (self.rule().is_default, Reverse(specific), *created, source, self.rule, self.alternative)
    }

    fn accepts(&self, request: &Query<'_>) -> bool {
        let Match { method, headers, query, .. } = self.matched();
        self.rule().canary.is_none()
            && method.as_ref().is_none_or(|method| method == request.method)
            && headers.iter().all(|condition| condition.holds(request.header))
            && query.iter().all(|condition| condition.holds(|name| parameter(request.query, name)))
    }
}

/// Returns the first value of a parameter.
fn parameter<'a>(query: &'a str, name: &str) -> Option<std::borrow::Cow<'a, [u8]>> {
    let (_, value) = form_urlencoded::parse(query.as_bytes()).find(|(found, _)| found == name)?;
    Some(value.into_owned().into_bytes().into())
}

/// The parts of a request that select its rule.
#[derive(Clone, Copy)]
#[allow(missing_debug_implementations, reason = "it has a closure")]
pub struct Query<'a> {
    /// The host name in lower case, without a port.
    pub host: &'a str,
    /// The [canonical](path::canonical) path.
    pub path: &'a [u8],
    /// The method.
    pub method: &'a str,
    /// The query, without its question mark.
    pub query: &'a str,
    /// Returns the first value of a header.
    pub header: &'a dyn Fn(&str) -> Option<&'a [u8]>,
}

/// Alternatives, sorted by their paths and ranks.
type Sorted<T> = Vec<(Box<[u8]>, Found<T>)>;

/// The rules of one host name on one listener.
#[derive(Debug)]
struct Host<T> {
    by_path: Sorted<T>,
    by_pattern: Sorted<T>,
}

impl<T> Host<T> {
    /// Returns the list for an alternative, with its key.
    fn place(&mut self, found: &Found<T>) -> (&mut Sorted<T>, Box<[u8]>) {
        match &found.matched().path {
            PathMatch::Exact(exact) => (&mut self.by_path, path::canonical(exact).into()),
            PathMatch::Prefix(prefix) => (&mut self.by_path, path::canonical(prefix.trim_end_matches('/')).into()),
            PathMatch::Pattern(..) => (&mut self.by_pattern, Box::default()),
        }
    }

    fn at<'a>(&'a self, path: &'a [u8]) -> impl Iterator<Item = &'a Found<T>> {
        let rest = &self.by_path[self.by_path.partition_point(|(key, _)| **key < *path)..];
        rest.iter().take_while(move |(key, _)| **key == *path).map(|(_, found)| found)
    }

    /// Returns the rule for a request, and its canary.
    fn find(&self, request: &Query<'_>) -> Option<(Found<T>, Option<Found<T>>)> {
        let path = request.path;
        let is_exact = |found: &Found<T>| matches!(found.matched().path, PathMatch::Exact(_));
        let mut ends = [path.len()].into_iter().chain((0..path.len()).rev().filter(|at| path[*at] == b'/'));
        let by_path = ends.find_map(|end| {
            let applies = |found: &&Found<T>| (end == path.len() || !is_exact(found)) && found.accepts(request);
            self.at(&path[..end]).find(applies).map(|found| (found, end))
        });
        let patterns = || self.by_pattern.iter().map(|(_, found)| found);
        let wins = |found: &&Found<T>| match &found.matched().path {
            PathMatch::Pattern(pattern, length) => {
                by_path.is_none_or(|(other, end)| !is_exact(other) && end < *length)
                    && found.accepts(request)
                    && pattern.0.is_match(path)
            }
            PathMatch::Exact(_) | PathMatch::Prefix(_) => false,
        };
        let (found, end) = patterns().find(wins).map(|found| (found, 0)).or(by_path)?;
        let lends = |other: &&Found<T>| {
            other.rule().canary.is_some()
                && !matches!(other.route.entry.filters[..], [Filter::Fail(..)])
                && other.matched().path == found.matched().path
                && other.route.entry.source.namespace == found.route.entry.source.namespace
        };
        Some((found.clone(), self.at(&path[..end]).chain(patterns()).find(lends).cloned()))
    }
}

/// The routing table of a host.
#[derive(Debug)]
pub struct Table<T> {
    /// The entries by the name of their Secret.
    routes: BTreeMap<Str, Arc<Route<T>>>,
    listeners: BTreeMap<ServiceRef, Vec<Arc<Listener>>>,
    /// The rules by listener and host name.
    rules: BTreeMap<Str, BTreeMap<Str, Host<T>>>,
    /// The Ingresses with a certificate, by host name.
    certificates: BTreeMap<Str, BTreeMap<Source, (i64, HostCertificate)>>,
    /// The names of the entries with pending orders.
    ordering: BTreeSet<Str>,
}

impl<T> Default for Table<T> {
    fn default() -> Self {
        let listeners = [(80, Protocol::Http), (443, Protocol::Https)].map(|(port, protocol)| {
            let at = ServiceRef::of_ingresses(port);
            (at.clone(), vec![Arc::new(Listener { id: Listener::INGRESS.into(), at, protocol, ..Listener::default() })])
        });
        Table {
            routes: BTreeMap::new(),
            listeners: listeners.into(),
            rules: BTreeMap::new(),
            certificates: BTreeMap::new(),
            ordering: BTreeSet::new(),
        }
    }
}

/// Returns each alternative of an entry with its listener and host name.
fn alternatives<T>(route: &Arc<Route<T>>) -> Vec<(&Str, &str, Found<T>)> {
    let mut all = Vec::new();
    for attachment in &route.entry.attachments {
        for (index, rule) in route.entry.rules.iter().enumerate() {
            for host in rule.host.iter().chain(&attachment.hosts) {
                let found = |alternative| Found { route: route.clone(), rule: index, alternative };
                all.extend((0..rule.matches.len()).map(|at| (&attachment.listener, hosts::key(host), found(at))));
            }
        }
    }
    all
}

impl<T: Default> Table<T> {
    /// Replaces or removes the entry of a Secret.
    pub fn set(&mut self, secret: &Str, entry: Option<Entry>) {
        let before = self.routes.remove(secret);
        before.iter().for_each(|route| self.remove(route));
        self.ordering.remove(secret);
        let Some(entry) = entry else { return };
        self.ordering.extend((!entry.orders.is_empty()).then(|| secret.clone()));
        let route = Arc::new(Route { entry, data: before.map(|route| route.data.clone()).unwrap_or_default() });
        for (listener, host, found) in alternatives(&route) {
            let hosts = self.rules.entry(listener.clone()).or_default();
            let host = hosts.entry(host.into()).or_insert(Host { by_path: Vec::new(), by_pattern: Vec::new() });
            let (list, key) = host.place(&found);
            let at = list.partition_point(|(path, other)| (path, other.rank()) < (&key, found.rank()));
            list.insert(at, (key, found));
        }
        let Entry { source, created, listeners, certificates, .. } = &route.entry;
        for listener in listeners {
            let all = self.listeners.entry(listener.at.clone()).or_default();
            all.push(listener.clone());
            all.sort_by_key(|listener| {
                (listener.host.starts_with('*') || listener.host.is_empty(), Reverse(listener.host.len()))
            });
        }
        for certificate in certificates {
            for host in &certificate.hosts {
                let own = HostCertificate { hosts: Vec::new(), pair: certificate.pair.clone(), ..*certificate };
                self.certificates.entry(hosts::key(host).into()).or_default().insert(source.clone(), (*created, own));
            }
        }
        self.routes.insert(secret.clone(), route);
    }

    fn remove(&mut self, route: &Arc<Route<T>>) {
        for (listener, name, found) in alternatives(route) {
            shrink(&mut self.rules, listener, |hosts| {
                shrink(hosts, name, |host| {
                    let (list, key) = host.place(&found);
                    let at = list.binary_search_by(|(path, other)| (path, other.rank()).cmp(&(&key, found.rank())));
                    at.into_iter().for_each(|at| drop(list.remove(at)));
                    host.by_path.is_empty() && host.by_pattern.is_empty()
                });
                hosts.is_empty()
            });
        }
        for listener in &route.entry.listeners {
            shrink(&mut self.listeners, &listener.at, |all| {
                all.retain(|other| !Arc::ptr_eq(other, listener));
                all.is_empty()
            });
        }
        for host in route.entry.certificates.iter().flat_map(|certificate| &certificate.hosts) {
            shrink(&mut self.certificates, hosts::key(host), |all| {
                all.remove(&route.entry.source);
                all.is_empty()
            });
        }
    }
}

/// Changes a value, and removes it if `change` returns true.
fn shrink<K, Q, V>(map: &mut BTreeMap<K, V>, key: &Q, change: impl FnOnce(&mut V) -> bool)
where
    K: Ord + std::borrow::Borrow<Q>,
    Q: Ord + ?Sized,
{
    if map.get_mut(key).is_some_and(change) {
        map.remove(key);
    }
}

impl<T> Table<T> {
    /// Returns all entries, by the name of their Secret.
    pub fn routes(&self) -> &BTreeMap<Str, Arc<Route<T>>> {
        &self.routes
    }

    /// Returns the listeners of each port, the most specific first.
    pub fn listeners(&self) -> &BTreeMap<ServiceRef, Vec<Arc<Listener>>> {
        &self.listeners
    }

    /// Returns the listener for a host name on a port.
    pub fn listener(&self, at: &ServiceRef, host: &str) -> Option<&Arc<Listener>> {
        self.listeners.get(at)?.iter().find(|listener| hosts::covers(&listener.host, host))
    }

    /// Returns the rule for a request, and its canary.
    pub fn find(&self, listener: &Listener, request: &Query<'_>) -> Option<(Found<T>, Option<Found<T>>)> {
        let all = self.rules.get(&listener.id)?;
        if listener.id == Listener::INGRESS {
            // The other paths of a host name must not lead to the Ingress of another namespace.
            return hosts::keys(request.host, 1).find_map(|host| all.get(host))?.find(request);
        }
        hosts::keys(request.host, usize::MAX).find_map(|host| all.get(host)?.find(request))
    }

    /// Returns whether an Ingress asks for TLS for a request to a rule: one of its namespace, or the owner of its host.
    pub fn asks_for_tls(&self, host: &str, found: &Found<T>) -> bool {
        let own = found.rule().host.as_deref().filter(|own| !own.is_empty()).map(hosts::key);
        hosts::keys(host, 1).any(|key| {
            let mut all = self.certificates.get(key).into_iter().flatten();
            all.any(|(source, (_, certificate))| {
                certificate.is_declared && (Some(key) == own || source.namespace == found.route.entry.source.namespace)
            })
        })
    }

    /// Returns the response to a challenge of ACME, if an order for the host is pending at the port.
    pub fn key_authorization(&self, at: &ServiceRef, host: &str, token: &str) -> Option<String> {
        let is_for = |order: &Order| order.at == *at && order.hosts.iter().any(|own| own == host);
        let mut ordering = self.ordering.iter().filter_map(|secret| self.routes.get(secret));
        let route = ordering.find(|route| route.entry.orders.iter().any(is_for))?;
        let account = self.routes.get(&Source::of_account(&route.entry.source.namespace).entry_key().name)?;
        Some(format!("{token}.{}", account.entry.thumbprint.as_ref()?))
    }

    /// Returns the certificate that Ingresses have for a host name: a usable and declared one if possible.
    pub fn certificate(&self, host: &str) -> Option<&HostCertificate> {
        let all = hosts::keys(host, 1).find_map(|host| self.certificates.get(host))?;
        let best = all.values().min_by_key(|(created, one)| (one.pair.is_none(), !one.is_declared, *created));
        best.map(|(_, certificate)| certificate)
    }
}
