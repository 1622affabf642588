//! Converts HTTPRoutes into entries like those of Ingresses, so that both get the same site checks.
//!
//! A visit has no Gateway. Each hostname therefore gets the rules of one listener, preferably an HTTPS one, because
//! the plain listener often only redirects to it.

use crate::controllers::gateway::{PlannedRoute, dry_run_route};
use crate::gateway::{Attachment, Entry, Listener, Rule, kind_of};
use crate::snapshot::Snapshot;
use std::collections::{BTreeMap, BTreeSet};
use steersman_domain::{Str, Time};

/// The HTTPRoutes of a namespace that the built-in gateway serves.
pub(super) struct HttpRoutes {
    pub(super) entries: Vec<Entry>,
    /// The hostnames whose listener uses HTTPS.
    pub(super) secure_hosts: BTreeSet<Str>,
}

pub(super) fn compile(namespace: &str, snapshot: &Snapshot, now: Time) -> HttpRoutes {
    let kind = kind_of("HTTPRoute");
    let routes = snapshot.dynamic_in(&kind, namespace).filter_map(|route| dry_run_route(snapshot, &route.key(), now));
    let routes: Vec<PlannedRoute> = routes.collect();

    let mut listeners: BTreeMap<Str, Str> = BTreeMap::new();
    let mut secure_hosts = BTreeSet::new();
    for route in &routes {
        for Attachment { listener, hosts } in &route.entry.attachments {
            for host in hosts {
                let is_first_secure = route.secure_listeners.contains(listener) && secure_hosts.insert(host.clone());
                if is_first_secure || !listeners.contains_key(host) {
                    listeners.insert(host.clone(), listener.clone());
                }
            }
        }
    }
    let entries = routes.into_iter().map(|route| like_ingress(route.entry, &listeners));
    HttpRoutes { entries: entries.filter(|entry| !entry.rules.is_empty()).collect(), secure_hosts }
}

/// Gives an entry a copy of its rules for each hostname that it serves on that hostname's chosen listener.
fn like_ingress(entry: Entry, listeners: &BTreeMap<Str, Str>) -> Entry {
    let mut rules = Vec::new();
    for Attachment { listener, hosts } in &entry.attachments {
        for host in hosts.iter().filter(|host| listeners.get(*host) == Some(listener)) {
            rules.extend(entry.rules.iter().map(|rule| with_main_backend(rule, host)));
        }
    }
    Entry { attachments: vec![Attachment { listener: Listener::INGRESS.into(), hosts: Vec::new() }], rules, ..entry }
}

/// A visit is for one pod, so it must not be sent to another backend by chance.
fn with_main_backend(rule: &Rule, host: &Str) -> Rule {
    let main = rule.backends.iter().rev().filter(|backend| backend.weight > 0).max_by_key(|backend| backend.weight);
    Rule { host: Some(host.clone()), backends: Vec::from_iter(main.cloned()), ..rule.clone() }
}
