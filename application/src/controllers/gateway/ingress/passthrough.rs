//! The annotation `ssl-passthrough`, with which the pods of an Ingress terminate TLS themselves.

use crate::controllers::gateway::annotations::{self, Settings};
use crate::gateway::{Attachment, Entry, Filter, Listener, Protocol, ServiceRef};
use std::collections::BTreeSet;
use std::sync::Arc;
use steersman_domain::Str;

const ANNOTATION: &str = "ssl-passthrough";
/// The host names of one Ingress that are relayed. Each is a listener, which every handshake on port 443 looks at.
const MAX_HOSTS: usize = 32;

/// The reason why the connections for an Ingress are not relayed.
#[derive(Debug, thiserror::Error)]
enum Obstacle {
    #[error(
        "passthrough connections would bypass the Ingress's allowlist, authentication or rate limits: remove either \
         those settings or ssl-passthrough"
    )]
    Restricted,
    #[error("each host must have a rule for the path /, must not be a wildcard, and must belong to this namespace")]
    UnfitHost,
    #[error("it has more than {MAX_HOSTS} hosts: split the Ingress")]
    TooManyHosts,
}

/// Adds a listener on port 443 for each host name, which relays its connections to the backend of the path `/`.
pub(super) fn add_listeners(settings: &Settings, owned: &[Str], entry: &mut Entry) {
    if entry.rules.is_empty() || matches!(entry.filters[..], [Filter::Fail(..)]) {
        return;
    }
    let hosts = match relayed_hosts(settings, owned, entry) {
        Ok(hosts) => hosts,
        Err(obstacle) => return annotations::reject(ANNOTATION, obstacle.to_string(), entry),
    };
    let id = Str::from(entry.source.to_string());
    for host in hosts {
        let at = ServiceRef::of_ingresses(443);
        let listener = Listener { id: id.clone(), at, host, protocol: Protocol::Passthrough, ..Listener::default() };
        entry.listeners.push(Arc::new(listener));
    }
    entry.attachments.push(Attachment { listener: id, hosts: Vec::new() });
}

fn relayed_hosts(settings: &Settings, owned: &[Str], entry: &Entry) -> Result<BTreeSet<Str>, Obstacle> {
    if settings.options.rate_limits.is_some() || entry.filters.iter().any(restricts_access) {
        return Err(Obstacle::Restricted);
    }
    let hosts: BTreeSet<Str> = entry.rules.iter().filter_map(|rule| rule.host.clone()).collect();
    if hosts.len() > MAX_HOSTS {
        return Err(Obstacle::TooManyHosts);
    }
    for host in &hosts {
        let mut rules = entry.rules.iter().filter(|rule| rule.host.as_ref() == Some(host));
        let has_root = rules.any(|rule| rule.matches[0].path.as_written() == "/" && !rule.backends.is_empty());
        // A listener for a wildcard would also take the names below it that other namespaces own.
        if !has_root || host.starts_with('*') || !owned.contains(host) {
            return Err(Obstacle::UnfitHost);
        }
    }
    Ok(hosts)
}

fn restricts_access(filter: &Filter) -> bool {
    matches!(filter, Filter::Clients(..) | Filter::BasicAuth(..) | Filter::ExternalAuth(_))
}
