//! The merged entries, with indexes for requests. The cost of a change depends only on the size of the changed entry.

mod host;

use super::allowance::{Allowance, TooCostly};
use super::entry::{Entry, HostCertificate, KeyPair, Listener, Protocol, ServiceRef, Source};
use super::hosts;
use host::Host;
pub use host::{Choice, Found, Query, Route};
use std::borrow::Borrow;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use steersman_domain::Str;

/// The routing table of a host.
#[derive(Debug)]
pub struct Table<T> {
    /// The entries by the name of their Secret.
    routes: BTreeMap<Str, Arc<Route<T>>>,
    listeners: BTreeMap<ServiceRef, Vec<Arc<Listener>>>,
    /// The rules by listener and host name.
    rules: BTreeMap<Str, BTreeMap<Str, Host<T>>>,
    /// The certificates of Ingresses, by host name and Ingress.
    certificates: BTreeMap<Str, BTreeMap<Source, Offer>>,
    /// The names of the entries with pending orders.
    ordering: BTreeSet<Str>,
}

/// The certificate that one Ingress has for a host name.
#[derive(Debug)]
struct Offer {
    /// The creation of the Ingress, in seconds.
    created: i64,
    certificate: HostCertificate,
}

impl Offer {
    /// Returns the rank among the offers for one host name; the lowest rank wins. A usable certificate comes first,
    /// then one that `spec.tls` declares, then that of the oldest Ingress.
    fn rank(&self) -> impl Ord + use<> {
        (self.certificate.pair.is_none(), !self.certificate.is_declared, self.created)
    }
}

impl<T> Default for Table<T> {
    fn default() -> Self {
        let mut listeners = BTreeMap::new();
        for (port, protocol) in [(80, Protocol::Http), (443, Protocol::Https)] {
            let at = ServiceRef::of_ingresses(port);
            let listener = Listener { id: Listener::INGRESS.into(), at: at.clone(), protocol, ..Listener::default() };
            listeners.insert(at, vec![Arc::new(listener)]);
        }
        Table {
            routes: BTreeMap::new(),
            listeners,
            rules: BTreeMap::new(),
            certificates: BTreeMap::new(),
            ordering: BTreeSet::new(),
        }
    }
}

/// An alternative of a rule, with one of the places in the table at which it is served.
struct Placement<'a, T> {
    listener: &'a Str,
    host_key: &'a str,
    found: Found<T>,
}

/// Returns each alternative of an entry, once for each of its listeners and host names.
fn placements<T>(route: &Arc<Route<T>>) -> Vec<Placement<'_, T>> {
    let mut placements = Vec::new();
    for attachment in &route.entry.attachments {
        for (index, rule) in route.entry.rules.iter().enumerate() {
            for host in rule.host.iter().chain(&attachment.hosts) {
                for alternative in 0..rule.matches.len() {
                    let found = Found::new(route.clone(), index, alternative);
                    placements.push(Placement { listener: &attachment.listener, host_key: hosts::key(host), found });
                }
            }
        }
    }
    placements
}

impl<T: Default> Table<T> {
    /// Replaces or removes the entry of a Secret.
    pub fn set(&mut self, secret: &Str, entry: Option<Entry>) {
        let old = self.routes.remove(secret);
        if let Some(old) = &old {
            self.remove_from_indexes(old);
        }
        self.ordering.remove(secret);

        let Some(entry) = entry else { return };
        if !entry.orders.is_empty() {
            self.ordering.insert(secret.clone());
        }
        let data = old.map(|old| old.data.clone()).unwrap_or_default();
        let route = Arc::new(Route { entry, data });
        self.add_to_indexes(&route);
        self.routes.insert(secret.clone(), route);
    }

    fn add_to_indexes(&mut self, route: &Arc<Route<T>>) {
        for Placement { listener, host_key, found } in placements(route) {
            let hosts = self.rules.entry(listener.clone()).or_default();
            hosts.entry(host_key.into()).or_default().insert(found);
        }
        let entry = &route.entry;
        for listener in &entry.listeners {
            let of_port = self.listeners.entry(listener.at.clone()).or_default();
            of_port.push(listener.clone());
            // Exact host names come before wildcards, and longer wildcards before shorter ones.
            of_port.sort_by_key(|listener| {
                let is_wildcard = listener.host.starts_with('*') || listener.host.is_empty();
                (is_wildcard, Reverse(listener.host.len()))
            });
        }
        for certificate in &entry.certificates {
            for host in &certificate.hosts {
                let certificate = HostCertificate { hosts: Vec::new(), pair: certificate.pair.clone(), ..*certificate };
                let offers = self.certificates.entry(hosts::key(host).into()).or_default();
                offers.insert(entry.source.clone(), Offer { created: entry.created, certificate });
            }
        }
    }

    fn remove_from_indexes(&mut self, route: &Arc<Route<T>>) {
        for Placement { listener, host_key, found } in placements(route) {
            shrink(&mut self.rules, listener, |hosts| {
                shrink(hosts, host_key, |host| {
                    host.remove(found);
                    host.is_empty()
                });
                hosts.is_empty()
            });
        }
        for listener in &route.entry.listeners {
            shrink(&mut self.listeners, &listener.at, |of_port| {
                of_port.retain(|other| !Arc::ptr_eq(other, listener));
                of_port.is_empty()
            });
        }
        for host in route.entry.certificates.iter().flat_map(|certificate| &certificate.hosts) {
            shrink(&mut self.certificates, hosts::key(host), |offers| {
                offers.remove(&route.entry.source);
                offers.is_empty()
            });
        }
    }
}

/// Changes the collection at a key of a map. `change` returns whether the collection is empty afterwards, and an empty
/// collection is removed from the map.
fn shrink<K, Q, V>(map: &mut BTreeMap<K, V>, key: &Q, change: impl FnOnce(&mut V) -> bool)
where
    K: Ord + Borrow<Q>,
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
    ///
    /// # Errors
    /// When the search takes more than the allowance of a request.
    pub fn find(&self, listener: &Listener, request: &Query<'_>) -> Result<Option<Choice<T>>, TooCostly> {
        let Some(by_host) = self.rules.get(&listener.id) else { return Ok(None) };
        let mut allowance = Allowance::default();
        if listener.id == Listener::INGRESS {
            // Only the most specific host name counts, even if it has no rule for the path. A wildcard or a rule
            // without a host may belong to another namespace, which must not get the requests for this host name.
            let Some(host) = hosts::keys(request.host, 1).find_map(|key| by_host.get(key)) else { return Ok(None) };
            return host.find(request, &mut allowance);
        }
        for host in hosts::keys(request.host, usize::MAX).filter_map(|key| by_host.get(key)) {
            if let Some(choice) = host.find(request, &mut allowance)? {
                return Ok(Some(choice));
            }
        }
        Ok(None)
    }

    /// Returns whether an Ingress asks for TLS for a request to a rule. An Ingress counts if it is in the namespace of
    /// the rule, or if it owns the very host name of the rule.
    pub fn asks_for_tls(&self, host: &str, found: &Found<T>) -> bool {
        let key_of_rule = found.rule().host.as_deref().filter(|host| !host.is_empty()).map(hosts::key);
        for key in hosts::keys(host, 1) {
            let Some(offers) = self.certificates.get(key) else { continue };
            for (ingress, offer) in offers {
                let counts = Some(key) == key_of_rule || ingress.namespace == found.route.entry.source.namespace;
                if counts && offer.certificate.is_declared {
                    return true;
                }
            }
        }
        false
    }

    /// Returns the response to a challenge of ACME, if an order for the host is pending at the port.
    pub fn key_authorization(&self, at: &ServiceRef, host: &str, token: &str) -> Option<String> {
        let mut ordering = self.ordering.iter().filter_map(|secret| self.routes.get(secret));
        let route = ordering.find(|route| has_order(&route.entry, at, host))?;
        let account_key = Source::of_account(&route.entry.source.namespace).entry_key();
        let thumbprint = self.routes.get(&account_key.name)?.entry.thumbprint.as_ref()?;
        Some(format!("{token}.{thumbprint}"))
    }

    /// Returns the certificate that Ingresses have for a host name: a usable and declared one if possible.
    pub fn certificate(&self, host: &str) -> Option<&HostCertificate> {
        let offers = hosts::keys(host, 1).find_map(|key| self.certificates.get(key))?;
        let best = offers.values().min_by_key(|offer| offer.rank())?;
        Some(&best.certificate)
    }

    /// Returns the certificate with which Ingresses answer a handshake for a host name. The default certificate stands
    /// in for a missing one, and comes before those of the rules without a host, which any namespace can have.
    pub fn key_pair(&self, host: &str) -> Option<&Arc<KeyPair>> {
        let offered = self.certificate(host).and_then(|certificate| certificate.pair.as_ref());
        let is_named = hosts::keys(host, 1).any(|key| !key.is_empty() && self.certificates.contains_key(key));
        if is_named && offered.is_some() {
            return offered;
        }
        let default = self.certificates.get("").and_then(|offers| offers.get(&Source::of_settings()));
        default.and_then(|offer| offer.certificate.pair.as_ref()).or(offered)
    }
}

fn has_order(entry: &Entry, at: &ServiceRef, host: &str) -> bool {
    entry.orders.iter().any(|order| order.at == *at && order.hosts.iter().any(|ordered| ordered == host))
}
