//! Sites that the gateway answers with 404 itself, because their requests match no rule.

use crate::compose::ComposeService;
use crate::finding::{Finding, ObjectRef, listed};
use crate::history;
use crate::traffic::{LASTING, RouteTraffic, Unmatched, UnmatchedReason};
use crate::view::View;
use std::collections::BTreeSet;
use std::time::Duration;
use steersman_domain::dynamic::builtin::INGRESS;
use steersman_domain::views::gateway_api::{MatchSpec, Method, RouteSpec};
use steersman_domain::views::ingress::IngressSpec;
use steersman_domain::views::spec_of;
use steersman_domain::{Key, Kind, Object, Time};

const NO_PATHS: &str = "NoPaths";
/// Fewer requests may be one visit of a browser, with its icon and its manifest.
const MIN_REQUESTS: u64 = 5;
/// Requests have ended after this pause.
const PAUSE: Duration = Duration::from_secs(120);
/// An older route that a gateway has never used is an idle site after a reboot, and no mistake.
const NEW_ROUTE: Duration = Duration::from_secs(24 * 3600);
/// The number of paths that a sentence names.
const MAX_PATHS: usize = 3;

/// Returns a warning for an Ingress that can serve no request.
pub(super) fn without_paths(view: &View<'_>, key: &Key, spec: &IngressSpec) -> Option<Finding> {
    if spec.default_backend.is_some() || spec.rules.iter().any(|rule| !rule.http.paths.is_empty()) {
        return None;
    }
    if holds_certificate_of_another(view, key, spec) {
        return None;
    }
    let finding =
        Finding::warning(key, NO_PATHS, "the Ingress has no paths and no default backend, so it serves nothing");
    Some(finding.remedy("Give its rules `http.paths`, or set `defaultBackend`.").suspect(key))
}

/// Returns whether another Ingress has the paths for a host whose certificate this one declares.
fn holds_certificate_of_another(view: &View<'_>, key: &Key, spec: &IngressSpec) -> bool {
    let hosts = BTreeSet::from_iter(spec.tls.iter().flat_map(|tls| &tls.hosts));
    if hosts.is_empty() {
        return false;
    }
    let others = view.dynamic(&INGRESS, &key.namespace).into_iter();
    let mut rules = others.flat_map(|other| spec_of::<IngressSpec>(other).rules);
    rules.any(|rule| !rule.http.paths.is_empty() && hosts.contains(&rule.host))
}

/// Adds the hosts of a route whose requests go on matching no rule.
pub(super) fn add_unmatched(view: &View<'_>, traffic: &RouteTraffic, findings: &mut Vec<Finding>) {
    let key = traffic.route.key();
    for site in &traffic.unmatched {
        let route = view.peek(&key);
        let is_lasting = site.requests >= MIN_REQUESTS && site.last.since(site.first) >= LASTING;
        if !is_lasting {
            if view.is_named() && site.requests > 1 && !view.is_older(Some(site.last), PAUSE) {
                view.note(None, &format!("{}: {}", ObjectRef::from(&key).with_namespace(), symptom(site)));
            }
            continue;
        }
        if !view.is_named() && (is_idle(view, site, route) || (route.is_none() && is_retired(view, &key, site))) {
            continue;
        }
        view.spend(&key.namespace, findings.len());
        if let Some(known) = findings.iter_mut().find(|finding| explains(finding, &key, site)) {
            *known = known.clone().evidence(symptom(site));
            continue;
        }
        let finding = requests_unmatched(view, &key, route, site);
        findings.push(match view.subject.object() {
            Some(subject) => finding.affecting(&subject.key()),
            None => finding,
        });
    }
}

/// Returns whether a site is too quiet to judge. The gateway itself ends the report of a lost host, whose requests may
/// no longer reach it: the ports close after the last Ingress.
fn is_idle(view: &View<'_>, site: &Unmatched, route: Option<&Object>) -> bool {
    let is_old = view.is_older(route.and_then(|route| route.meta().creation_timestamp), NEW_ROUTE);
    site.state != UnmatchedReason::Lost
        && (view.is_older(Some(site.last), PAUSE) || (site.state == UnmatchedReason::Unused && is_old))
}

/// Returns whether the application has gone with its route, as after `steer compose down`.
fn is_retired(view: &View<'_>, route: &Key, site: &Unmatched) -> bool {
    let services = Key::new(Kind::Service, &route.namespace, "");
    let since = Time::from_secs(site.first.secs() - PAUSE.as_secs().cast_signed());
    view.peek_all(&services).is_empty()
        || history::changed(view, &services, since).iter().any(|service| is_gone(view, service))
}

/// Returns whether an object was deleted, or is being deleted.
fn is_gone(view: &View<'_>, key: &Key) -> bool {
    view.peek(key).is_none_or(|object| object.meta().is_deleting())
}

/// Returns whether a finding says why a route no longer serves a host.
fn explains(finding: &Finding, route: &Key, site: &Unmatched) -> bool {
    let route = ObjectRef::from(route);
    let is_own = finding.object == route && matches!(finding.reason.as_str(), NO_PATHS | "HostConflict");
    let is_of_parent = finding.object.kind == "Gateway" && finding.affected.contains(&route);
    site.state == UnmatchedReason::Lost && (is_own || is_of_parent)
}

fn symptom(site: &Unmatched) -> String {
    let host = if site.host.is_empty() { String::new() } else { format!(" for {}", site.host) };
    let example = if site.path.is_empty() { String::new() } else { format!(", such as {}", site.path) };
    format!("{} requests{host} did not match any rule{example}", site.requests)
}

fn requests_unmatched(view: &View<'_>, key: &Key, route: Option<&Object>, site: &Unmatched) -> Finding {
    let is_service = ComposeService::of_ingress(view, key).is_some();
    let (reason, remedy) = if site.state == UnmatchedReason::Lost {
        let (reason, remedy) = match (view.missing(key, "").is_some(), is_service) {
            (true, true) => (
                "the service no longer has a host",
                "Put `x-steersman.host` back, unless you meant to remove the site.",
            ),
            (true, false) => ("it was deleted", "Apply its manifest again, unless you meant to remove the site."),
            (false, true) => {
                ("the service now has another host", "Fix `x-steersman.host`, unless you meant to move the site.")
            }
            (false, false) => (
                "the route no longer serves that host",
                "Add that host to the route again, unless you meant to move the site.",
            ),
        };
        (reason.to_owned(), remedy)
    } else {
        let paths = route.map(|route| paths_of(route, &site.host)).unwrap_or_default();
        (offered(&paths), "If those requests are for this site, fix the path or its type.")
    };
    Finding::error(key, "RequestsUnmatched", format!("{}; {reason}", symptom(site)))
        .warning_if(site.state != UnmatchedReason::Broken)
        .remedy(remedy)
        .part(&site.host)
        .began(Some(site.first))
        .suspect(key)
}

fn offered(paths: &BTreeSet<String>) -> String {
    let shown = listed(paths.iter(), MAX_PATHS);
    match paths.len() {
        0 => "its rules match other requests".to_owned(),
        1 => format!("the route only serves the path {shown}"),
        _ => format!("the route only serves the paths {shown}"),
    }
}

/// Returns the paths that an Ingress or an HTTPRoute has for a host, each with the conditions that narrow it.
fn paths_of(route: &Object, host: &str) -> BTreeSet<String> {
    if route.key().kind_names().kind != INGRESS.kind {
        let rules = spec_of::<RouteSpec>(route).rules;
        return rules.iter().flat_map(|rule| &rule.matches).filter_map(path_of_match).collect();
    }
    let rules = spec_of::<IngressSpec>(route).rules.into_iter().filter(|rule| rule.host == host);
    let paths = rules.flat_map(|rule| rule.http.paths);
    paths.map(|it| if it.path_type == "Exact" { format!("{} (Exact)", it.path) } else { it.path.to_string() }).collect()
}

fn path_of_match(spec: &MatchSpec) -> Option<String> {
    let path = spec.path.value.as_ref()?;
    let mut conditions = Vec::new();
    if matches!(spec.path.kind.as_str(), "Exact" | "RegularExpression") {
        conditions.push(spec.path.kind.to_string());
    }
    if let Method::Http(method) = &spec.method {
        conditions.push(method.to_string());
    }
    conditions.extend(spec.headers.iter().map(|header| format!("header {}", header.name)));
    conditions.extend(spec.query_params.iter().map(|parameter| format!("parameter {}", parameter.name)));
    Some(if conditions.is_empty() { path.to_string() } else { format!("{path} ({})", conditions.join(", ")) })
}
