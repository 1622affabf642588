//! The sites whose requests match no rule. The gateway answers those with 404 itself, so no route counts them.
//!
//! Only the host names of the table have a record, so clients cannot make it grow. A request with a rule does not touch
//! these records: it sets a bit in the [`MatchedHosts`] of its route, and a sweep collects the bits every few seconds.

mod site;
#[cfg(test)]
mod tests;

use crate::gateway::RouteState;
use site::{Misses, Site, UnmatchedReason};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Instant;
use steersman_application::gateway::{Entry, Listener, Route, Source};
use steersman_domain::Str;

/// The sites that are kept without a route. The table does not limit them, since each edit can drop other host names.
const MAX_RETIRED: usize = 10_000;
/// The sites in one report, and those of one namespace. A node may push only 10,000 series.
const MAX_REPORTED: usize = 500;
const MAX_REPORTED_OF_NAMESPACE: usize = 20;

/// A bit for each host name whose requests a route has matched since the last sweep. Two names may share a bit, and the
/// requests of one then vouch for both.
#[derive(Debug, Default)]
pub(crate) struct MatchedHosts(AtomicU64);

fn bit_of(host: &str) -> u64 {
    let hash = host.bytes().fold(0_u64, |hash, byte| hash.wrapping_mul(33).wrapping_add(byte.into()));
    1 << (hash % 61)
}

impl MatchedHosts {
    pub(crate) fn mark(&self, host: &str) {
        let bit = bit_of(host);
        // Without a write, the threads keep sharing the cache line.
        if self.0.load(Relaxed) & bit == 0 {
            self.0.fetch_or(bit, Relaxed);
        }
    }
}

/// A host name on a listener.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Place<'a> {
    listener: &'a Str,
    host: &'a Str,
}

/// Returns the key of a host name. That of `*.example.com` is `.example.com`, which is the end of the names below it.
fn key_of(host: &str) -> &str {
    host.trim_start_matches('*')
}

/// Returns the places at which an entry has rules.
fn places(entry: &Entry) -> BTreeSet<Place<'_>> {
    let mut places = BTreeSet::new();
    if entry.rules.is_empty() {
        return places;
    }
    for attachment in &entry.attachments {
        let hosts = entry.rules.iter().filter_map(|rule| rule.host.as_ref()).chain(&attachment.hosts);
        places.extend(hosts.map(|host| Place { listener: &attachment.listener, host }));
    }
    places
}

/// The rules of one version of an entry, in a form that can be compared.
#[derive(Default)]
struct Rules<'a> {
    places: BTreeSet<Place<'a>>,
    /// The conditions as JSON, by the host name of their rule. The rules of a route have no host name of their own.
    conditions: BTreeMap<Option<&'a Str>, BTreeSet<String>>,
}

impl<'a> Rules<'a> {
    fn of(entry: &'a Entry) -> Self {
        let mut rules = Rules { places: places(entry), ..Rules::default() };
        // Canaries and the rules for the challenges of ACME come and go in a healthy site.
        for rule in entry.rules.iter().filter(|rule| rule.canary.is_none()) {
            let matches = rule.matches.iter().filter(|it| !it.path.is_for_challenges());
            let conditions = rules.conditions.entry(rule.host.as_ref()).or_default();
            conditions.extend(matches.filter_map(|it| serde_json::to_string(it).ok()));
        }
        rules
    }

    fn at(&self, place: Place<'a>) -> &BTreeSet<String> {
        static NONE: BTreeSet<String> = BTreeSet::new();
        if !self.places.contains(&place) {
            return &NONE;
        }
        self.conditions.get(&Some(place.host)).or_else(|| self.conditions.get(&None)).unwrap_or(&NONE)
    }
}

/// A site whose latest requests have matched no rule.
pub(crate) struct Report {
    pub(crate) route: Source,
    pub(crate) listener: Str,
    pub(crate) host: Str,
    pub(crate) reason: UnmatchedReason,
    pub(crate) misses: Misses,
}

#[derive(Debug, Default)]
pub(crate) struct Sites {
    /// The sites by the ID of their listener, and by the key of their host name.
    by_listener: BTreeMap<Str, BTreeMap<Str, Site>>,
    /// The number of sites without a route.
    retired: usize,
}

impl Sites {
    /// Follows the change of an entry. The caller holds the table's lock for writing, so no request matches meanwhile.
    pub(crate) fn replace(&mut self, old: Option<&Route<RouteState>>, new: Option<&Route<RouteState>>, now: Instant) {
        let Some(route) = old.or(new) else { return };
        self.collect_matches(route, now);
        let source = &route.entry.source;
        let [before, after] = [old, new].map(|route| route.map(|route| Rules::of(&route.entry)).unwrap_or_default());
        for &place in before.places.union(&after.places) {
            let sites = self.by_listener.entry(place.listener.clone()).or_default();
            let site = sites.entry(key_of(place.host).into()).or_insert_with(|| Site::new(place.host));
            if after.places.contains(&place) {
                site.routes.insert(source.clone());
            } else {
                site.routes.remove(source);
            }
            if before.at(place) != after.at(place) {
                site.note_change(source, !before.at(place).is_subset(after.at(place)), now);
            }
            if !site.routes.is_empty() {
                continue;
            }
            if site.expire(now) && self.retired < MAX_RETIRED {
                self.retired += 1;
            } else {
                sites.remove(key_of(place.host));
            }
        }
    }

    fn collect_matches(&mut self, route: &Route<RouteState>, now: Instant) {
        let bits = route.data.matched_hosts.0.swap(0, Relaxed);
        if bits == 0 {
            return;
        }
        for Place { listener, host } in places(&route.entry) {
            let is_wildcard = host.is_empty() || host.starts_with('*');
            if (is_wildcard || bits & bit_of(host) != 0)
                && let Some(site) = self.by_listener.get_mut(listener).and_then(|sites| sites.get_mut(key_of(host)))
            {
                site.note_match(now);
            }
        }
    }

    /// Notes the requests that have matched since the last sweep, and drops all that is too old.
    pub(crate) fn sweep(&mut self, routes: &BTreeMap<Str, Arc<Route<RouteState>>>, now: Instant) {
        for route in routes.values() {
            self.collect_matches(route, now);
        }
        self.by_listener.retain(|_, sites| {
            sites.retain(|_, site| site.expire(now));
            !sites.is_empty()
        });
        let all = self.by_listener.values().flat_map(BTreeMap::values);
        self.retired = all.filter(|site| site.routes.is_empty()).count();
    }

    /// Notes a request without a rule, or without a path if its handshake is refused. It counts only for the most
    /// specific site, whose routes could have asked for it, so no tenant learns the paths of another one.
    pub(crate) fn note_miss(&mut self, listener: &Listener, host: &str, path: Option<&str>, now: Instant) {
        let Some(sites) = self.by_listener.get_mut(&listener.id) else { return };
        // The wildcard of an Ingress stands for one label.
        let levels = if listener.id == Listener::INGRESS { 1 } else { usize::MAX };
        let wildcards = host.match_indices('.').map(|(at, _)| &host[at..]).take(levels);
        let key = [host].into_iter().chain(wildcards).chain([""]).find(|key| sites.contains_key(*key));
        if let Some(site) = key.and_then(|key| sites.get_mut(key)) {
            site.note_miss(path, now);
        }
    }

    pub(crate) fn reports(&self, now: Instant) -> Vec<Report> {
        let mut reports = Vec::new();
        let mut by_namespace: BTreeMap<&Str, usize> = BTreeMap::new();
        for (listener, sites) in &self.by_listener {
            for site in sites.values() {
                let (Some(misses), Some(route)) = (&site.misses, &site.suspect) else { continue };
                let Some(reason) = site.unmatched_reason(now) else { continue };
                let of_namespace = by_namespace.entry(&route.namespace).or_default();
                if *of_namespace < MAX_REPORTED_OF_NAMESPACE && reports.len() < MAX_REPORTED {
                    *of_namespace += 1;
                    reports.push(Report {
                        route: route.clone(),
                        listener: listener.clone(),
                        host: site.host.clone(),
                        reason,
                        misses: misses.clone(),
                    });
                }
            }
        }
        reports
    }
}
