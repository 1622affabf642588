//! Reports an `auth-url` at which the gateway will not ask.
//!
//! The gateway asks a Service, or an Ingress that it serves itself. It asks no Ingress of another namespace: any
//! namespace can take a host name that has become free, and would then decide who gets access.

use super::claims::{Claim, Hosts, claim, has_owner};
use crate::controllers::gateway::annotations::AuthUrl;
use crate::controllers::gateway::view::View;
use crate::gateway::{Entry, Filter, Problem, Source, hosts};
use steersman_domain::views::ingress::IngressSpec;

pub(super) fn problem(view: &mut View<'_>, own: &Hosts<'_>, entry: &Entry) -> Option<Problem> {
    let text = entry.filters.iter().find_map(|filter| match filter {
        Filter::ExternalAuth(auth) if auth.target.is_none() => Some(auth.url.as_str()),
        _ => None,
    })?;
    let url = AuthUrl::parse(text)?;
    let host = url.host.trim_end_matches('.').to_ascii_lowercase();
    if host.contains('$') || own.served.iter().any(|served| hosts::certifies(served, &host)) {
        return None;
    }
    let (cause, service) = match claim(view, &host) {
        Claim::Shared => return None,
        Claim::Owned if has_owner(view, &host) => return None,
        Claim::Owned => (format!("no Ingress serves {host}"), None),
        Claim::Taken(owner) => {
            let cause = format!("{host} belongs to Ingress {}/{}", owner.namespace, owner.name);
            (cause, service_behind(view, &owner, &host, url.target))
        }
    };
    let service = service.as_deref().unwrap_or("NAME.NAMESPACE.svc:PORT");
    let message = format!(
        "all requests fail with 500, because auth-url cannot be used: {cause}. The URL must point to a Service, or to \
         an Ingress in this namespace or with the same host. Use the URL of the auth server's Service, \
         http://{service}{}",
        url.target
    );
    Some(Problem::new("AuthUnreachable", message))
}

/// Returns the name and the port of the Service to which an Ingress sends a request.
fn service_behind(view: &mut View<'_>, owner: &Source, host: &str, target: &str) -> Option<String> {
    let spec = view.dynamic::<IngressSpec>(owner)?.spec;
    let paths = spec.rules.iter().filter(|rule| hosts::certifies(&rule.host, host)).flat_map(|rule| &rule.http.paths);
    let longest = paths.filter(|path| target.starts_with(path.path.as_str())).max_by_key(|path| path.path.len())?;
    let backend = longest.backend.service.as_ref()?;
    let to = Source { kind: "Service".into(), namespace: owner.namespace.clone(), name: backend.name.clone() };
    let service = view.service_port(&to, backend.port.name_or_number()).ok()?.target.service;
    Some(format!("{}.{}.svc:{}", service.name, service.namespace, service.port))
}
