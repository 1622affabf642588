//! The host names that an Ingress may use.
//!
//! All Ingresses share the same listeners. So that one namespace cannot take over the requests of another, a host name
//! belongs to the namespace that has first used that name, or a wildcard that covers it.

use crate::controllers::gateway::view::View;
use crate::gateway::{Entry, Filter, Problem, Source, source_of};
use crate::releases::PREVIEW_OF;
use crate::snapshot::Snapshot;
use imbl::OrdSet;
use std::collections::BTreeSet;
use steersman_domain::views::ingress::IngressSpec;
use steersman_domain::{Key, Namespace, ObjectMeta, Secret, Str};

/// On an Ingress: the other namespaces that may use its hostnames, or `*` for all.
const SHARED_WITH: &str = "steersman.io/share-hosts-with";

/// The length of the list of owned host names. It is an annotation of the entry's Secret, and these may take 256 KiB.
const MAX_OWNED_BYTES: usize = 255 * 1024;

/// The right of the reconciled Ingress to a host name.
pub(super) enum Claim {
    /// The host name belongs to the namespace of the Ingress.
    Owned,
    /// The Ingress may add rules for the host name, but no certificate.
    Shared,
    /// The host name belongs to this Ingress of another namespace.
    Taken(Source),
}

/// The host names of an Ingress that no other namespace withholds from it.
pub(super) struct Hosts<'a> {
    /// The host names whose rules are served. The empty name stands for rules without a host.
    pub(super) served: BTreeSet<&'a str>,
    /// The host names that belong to the namespace of the Ingress.
    pub(super) owned: Vec<Str>,
    /// True if some host names were left out, because the entry has no room to record their owner.
    pub(super) are_too_many: bool,
}

/// An Ingress whose entry says that it owns a host name.
struct Owner<'a> {
    source: Source,
    meta: &'a ObjectMeta,
}

/// Claims the host names in the rules and in `spec.tls` of an Ingress, and adds a problem for each name that is taken.
pub(super) fn claim_hosts<'a>(view: &mut View<'_>, spec: &'a IngressSpec, entry: &mut Entry) -> Hosts<'a> {
    let mut served: BTreeSet<&str> = spec.rules.iter().map(|rule| rule.host.as_str()).collect();
    if served.is_empty() && spec.default_backend.is_some() {
        served.insert("");
    }
    let mut secured: BTreeSet<&str> = spec.tls.iter().flat_map(|tls| &tls.hosts).map(Str::as_str).collect();
    secured.retain(|host| !host.is_empty() && !host.starts_with('*'));

    let mut owned = Vec::new();
    let mut owned_bytes = 0;
    for host in &served | &secured {
        match claim(view, host) {
            Claim::Owned => {
                owned_bytes += host.len() + 1;
                if owned_bytes <= MAX_OWNED_BYTES {
                    owned.push(host.into());
                } else {
                    served.remove(host);
                }
            }
            // The Ingress asks for TLS, but only the owner of the host name can add a certificate, and may have none.
            // The redirect to HTTPS must not depend on that certificate.
            Claim::Shared if secured.contains(host) => force_redirect_to_tls(entry),
            Claim::Shared => {}
            Claim::Taken(owner) => {
                entry.problems.push(host_conflict(host, &owner));
                served.remove(host);
            }
        }
    }
    Hosts { served, owned, are_too_many: owned_bytes > MAX_OWNED_BYTES }
}

/// Returns the right of the reconciled Ingress to a host name.
pub(super) fn claim(view: &mut View<'_>, host: &str) -> Claim {
    if host.is_empty() {
        return Claim::Shared;
    }
    let snapshot = view.snapshot;
    let namespace = view.source.namespace.clone();
    let entries = owning_entries(view, host);

    // The keys of the entries are sorted by namespace. If the first and the last entry are of this namespace, then all
    // are, and a host name with many Ingresses needs no further lookups.
    let ends = [entries.get_min(), entries.get_max()].into_iter().flatten();
    if ends.filter_map(|key| source_of_entry(snapshot, key)).all(|source| source.namespace == namespace) {
        return Claim::Owned;
    }

    // If two namespaces begin to use a host name at the same time, both own it for a moment. The oldest Ingress
    // decides.
    let mut owners: Vec<Owner<'_>> = entries.iter().filter_map(|key| owner_of_entry(snapshot, key)).collect();
    // A preview gives way to its own project. For example, the preview `api` must not keep `api.shop.example`.
    let mut rivals: BTreeSet<Str> = owners.iter().map(|owner| owner.source.namespace.clone()).collect();
    rivals.insert(namespace.clone());
    owners.retain(|owner| previewed_by(snapshot, &owner.source.namespace).is_none_or(|it| !rivals.contains(it)));
    let Some(oldest) = owners.iter().min_by_key(|owner| (owner.meta.creation_timestamp, &owner.source)) else {
        return Claim::Owned;
    };
    if oldest.source.namespace == namespace {
        return Claim::Owned;
    }

    let mut is_shared = false;
    for owner in owners.iter().filter(|owner| owner.source.namespace == oldest.source.namespace) {
        view.follow(&owner.source.kind, &owner.source.namespace, &owner.source.name);
        is_shared |= shares_hosts_with(owner.meta, &namespace);
    }
    if is_shared { Claim::Shared } else { Claim::Taken(oldest.source.clone()) }
}

/// Returns whether an Ingress owns a host name. Unlike a claim, this also follows the Ingresses of the own namespace.
pub(super) fn has_owner(view: &mut View<'_>, host: &str) -> bool {
    view.topics.insert(format!("owners/{host}").into());
    if let Some((_, domain)) = host.split_once('.') {
        view.topics.insert(format!("owners/*.{domain}").into());
    }
    !owning_entries(view, host).is_empty()
}

/// Returns the keys of the Secrets whose entries own a host name. If none does, those that own its wildcard count.
fn owning_entries(view: &mut View<'_>, host: &str) -> OrdSet<Key> {
    let entries = view.linked(format!("hosts/{host}"));
    if entries.is_empty()
        && let Some((_, domain)) = host.split_once('.')
    {
        return view.linked(format!("hosts/*.{domain}"));
    }
    entries
}

/// Returns the namespace of the project that a preview's namespace belongs to.
fn previewed_by<'a>(snapshot: &'a Snapshot, namespace: &str) -> Option<&'a Str> {
    snapshot.get::<Namespace>("", namespace)?.metadata.labels.get(PREVIEW_OF)
}

fn source_of_entry(snapshot: &Snapshot, secret: &Key) -> Option<Source> {
    source_of(snapshot.get::<Secret>(&secret.namespace, &secret.name)?)
}

fn owner_of_entry<'a>(snapshot: &'a Snapshot, secret: &Key) -> Option<Owner<'a>> {
    let source = source_of_entry(snapshot, secret)?;
    let meta = snapshot.object(&source.key())?.meta();
    Some(Owner { source, meta })
}

fn shares_hosts_with(owner: &ObjectMeta, namespace: &str) -> bool {
    let Some(names) = owner.annotations.get(SHARED_WITH) else { return false };
    names.split(',').map(str::trim).any(|name| name == "*" || name == namespace)
}

fn force_redirect_to_tls(entry: &mut Entry) {
    for filter in &mut entry.filters {
        if let Filter::RequireTls(always) = filter {
            *always = true;
        }
    }
}

fn host_conflict(host: &str, owner: &Source) -> Problem {
    let Source { namespace, name, .. } = owner;
    let remedy = format!("use another host, or add this namespace to that Ingress's annotation {SHARED_WITH}");
    Problem::new("HostConflict", format!("host {host} belongs to Ingress {namespace}/{name}: {remedy}"))
}
