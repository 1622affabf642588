//! The certificates of an Ingress.

use super::claims::{Claim, Hosts, claim};
use crate::controllers::gateway::certificates::{Loaded, order_at};
use crate::controllers::gateway::settings::DEFAULT_CERTIFICATE;
use crate::controllers::gateway::view::{Parsed, View};
use crate::gateway::limits::{Budget, MAX_BYTES};
use crate::gateway::{ENTRY_NAMESPACE, Entry, HostCertificate, Problem, SETTINGS, ServiceRef};
use std::collections::{BTreeMap, BTreeSet};
use steersman_domain::views::ingress::{IngressSpec, IngressTls};
use steersman_domain::{ObjectMeta, Str};

/// Adds the certificates for the host names that an Ingress owns, and for its rules without a host.
///
/// Many items of `spec.tls` can name one large Secret, and each gets a copy. No certificate is added once they are
/// past the size of an entry, which is then disabled.
pub(super) fn add_certificates(
    view: &mut View<'_>,
    ingress: &Parsed<'_, IngressSpec>,
    claimed: &Hosts<'_>,
    entry: &mut Entry,
) {
    let mut remaining: BTreeSet<Str> = claimed.owned.iter().cloned().collect();
    if claimed.served.contains("") {
        remaining.insert(Str::default());
    }
    let mut budget = Budget::new(MAX_BYTES);
    let mut secrets: BTreeMap<&str, Loaded> = BTreeMap::new();
    for (index, hosts) in take_declared(&ingress.spec.tls, &mut remaining) {
        if budget.is_exceeded() {
            break;
        }
        let tls = &ingress.spec.tls[index];
        let loaded = secrets.entry(tls.secret_name.as_str()).or_insert_with(|| load(view, ingress.meta, tls));
        add_declared(view, ingress.meta, tls, loaded, hosts, entry, &mut budget);
    }
    // Names below `localhost` get a certificate even if `spec.tls` does not list them.
    for host in remaining {
        if !budget.is_exceeded()
            && let Some(pair) = view.local_certificate(&host)
        {
            push(HostCertificate { hosts: vec![host], pair: Some(pair), is_declared: false }, entry, &mut budget);
        }
    }
}

/// Records the host names that ask for TLS, without a certificate, so that their HTTP is redirected.
pub(super) fn declare_hosts(spec: &IngressSpec, entry: &mut Entry) {
    let mut relayed = entry.listeners.iter().map(|listener| listener.host.clone()).collect();
    let hosts = take_declared(&spec.tls, &mut relayed).into_values().flatten().collect();
    entry.certificates.push(HostCertificate { hosts, pair: None, is_declared: true });
}

fn push(certificate: HostCertificate, entry: &mut Entry, budget: &mut Budget) {
    budget.charge(&certificate);
    entry.certificates.push(certificate);
}

/// Takes the host names to which an item of `spec.tls` applies, and returns them by the position of the first such item.
/// An item applies to its names, to the names directly below its wildcards, or to all names if it lists none.
fn take_declared(items: &[IngressTls], hosts: &mut BTreeSet<Str>) -> BTreeMap<usize, Vec<Str>> {
    // Both lists can have tens of thousands of names, so each name is looked up in an index.
    let mut first_items: BTreeMap<&str, usize> = BTreeMap::new();
    for (index, tls) in items.iter().enumerate() {
        for name in &tls.hosts {
            first_items.entry(name.as_str()).or_insert(index);
        }
    }
    let for_all = items.iter().position(|tls| tls.hosts.is_empty());

    let mut declared: BTreeMap<usize, Vec<Str>> = BTreeMap::new();
    for host in std::mem::take(hosts) {
        let by_name = first_items.get(host.as_str()).copied();
        let wildcard = host.split_once('.').map(|(_, domain)| format!("*.{domain}"));
        let by_wildcard = wildcard.and_then(|wildcard| first_items.get(wildcard.as_str()).copied());
        match [by_name, by_wildcard, for_all].into_iter().flatten().min() {
            Some(index) => declared.entry(index).or_default().push(host),
            None => _ = hosts.insert(host),
        }
    }
    declared
}

/// Loads the certificate of an item of `spec.tls`. An item without a Secret stands for the default certificate.
fn load(view: &mut View<'_>, ingress: &ObjectMeta, tls: &IngressTls) -> Loaded {
    if tls.secret_name.is_empty() {
        view.default_certificate().unwrap_or_default()
    } else {
        view.load_certificate(&ingress.namespace, &tls.secret_name)
    }
}

/// Adds the certificate in a Secret for some host names, and orders it by ACME if that is due.
fn add_declared(
    view: &mut View<'_>,
    ingress: &ObjectMeta,
    tls: &IngressTls,
    loaded: &Loaded,
    hosts: Vec<Str>,
    entry: &mut Entry,
    budget: &mut Budget,
) {
    let secret = tls.secret_name.as_str();
    // Hosts get the default certificate from the entry of the settings.
    let pair = if secret.is_empty() { None } else { loaded.pair.clone() };
    if !secret.is_empty() {
        let mut wanted = order_at(&ServiceRef::of_ingresses(80), secret, hosts.clone());
        wanted.hosts.extend(tls.hosts.iter().filter(|name| name.starts_with('*')).cloned());
        entry.orders.extend(view.order_if_due(ingress, wanted, loaded, is_owned));
    }

    // Without a usable Secret, names below `localhost` get their certificates from the cluster's authority.
    let mut hosts_of_secret = Vec::new();
    for host in hosts {
        if pair.is_none()
            && !budget.is_exceeded()
            && let Some(pair) = view.local_certificate(&host)
        {
            push(HostCertificate { hosts: vec![host], pair: Some(pair), is_declared: true }, entry, budget);
        } else {
            hosts_of_secret.push(host);
        }
    }
    if hosts_of_secret.is_empty() {
        return;
    }

    let problem = if secret.is_empty() {
        problem_of_default(loaded, &hosts_of_secret)
    } else {
        problem(secret, loaded, &hosts_of_secret)
    };
    if let Some(message) = problem {
        entry.problems.push(Problem::new("InvalidCertificate", message));
    }
    push(HostCertificate { hosts: hosts_of_secret, pair, is_declared: true }, entry, budget);
}

fn is_owned(view: &mut View<'_>, host: &str) -> bool {
    matches!(claim(view, host), Claim::Owned)
}

/// Returns the reason why clients of these host names will not accept the certificate in a Secret.
fn problem(secret: &str, loaded: &Loaded, hosts: &[Str]) -> Option<String> {
    if loaded.problem.is_some() {
        return loaded.problem.clone();
    }
    let host = loaded.first_uncovered(hosts)?;
    Some(format!("the certificate in Secret {secret} is not valid for {host}"))
}

/// Returns the reason why the default certificate cannot serve these host names, which have no Secret of their own.
fn problem_of_default(default: &Loaded, hosts: &[Str]) -> Option<String> {
    let cause = if default.problem.is_some() {
        format!("the default certificate is invalid: see the Events of ConfigMap {ENTRY_NAMESPACE}/{SETTINGS}")
    } else if default.pair.is_none() {
        format!("ConfigMap {ENTRY_NAMESPACE}/{SETTINGS} does not set {DEFAULT_CERTIFICATE}")
    } else {
        format!("the default certificate is not valid for {}", default.first_uncovered(hosts)?)
    };
    Some(format!("an item of spec.tls has no secretName, and {cause}"))
}
