//! The extension that replaces the labels by which Traefik finds a service.

use crate::model::Project;
use std::collections::BTreeMap;

/// Returns the key `x-steersman` that gives a service the first host name of its labels.
pub(super) fn extension(labels: &BTreeMap<String, String>) -> Option<String> {
    let host = values(labels, "traefik.http.routers.", ".rule").find_map(|rule| host_of(rule))?;
    let port =
        values(labels, "traefik.http.services.", ".loadbalancer.server.port").find_map(|port| port.parse::<u16>().ok());
    Some(match port {
        Some(port) => format!("x-steersman: {{host: {host}, port: {port}}}"),
        None => format!("x-steersman: {{host: {host}}}"),
    })
}

/// The middlewares that never turn a client away.
const HARMLESS_MIDDLEWARES: [&str; 10] = [
    "addprefix",
    "compress",
    "headers",
    "redirectregex",
    "redirectscheme",
    "replacepath",
    "replacepathregex",
    "retry",
    "stripprefix",
    "stripprefixregex",
];

/// Returns a label that may restrict access to a service, such as one that asks for a password.
pub(super) fn restriction<'a>(project: &Project, labels: &'a BTreeMap<String, String>) -> Option<&'a str> {
    let mut routers = labels.iter().filter(|(key, _)| key.starts_with("traefik.http.routers."));
    let (key, _) = routers.find(|(key, value)| match key.rsplit_once('.') {
        Some((_, "middlewares")) => value.split(',').any(|name| !is_harmless(project, name.trim())),
        // TLS options can require client certificates.
        _ => key.ends_with(".tls.options"),
    })?;
    Some(key)
}

/// Returns whether the project defines a middleware, and only with harmless settings.
fn is_harmless(project: &Project, middleware: &str) -> bool {
    let prefix = format!("traefik.http.middlewares.{}.", middleware.trim_end_matches("@docker"));
    let keys = project.services.values().flat_map(|service| service.labels.keys());
    let mut types = keys.filter_map(|key| key.strip_prefix(&prefix)?.split('.').next()).peekable();
    middleware.is_empty()
        || types.peek().is_some() && types.all(|name| HARMLESS_MIDDLEWARES.contains(&name.to_lowercase().as_str()))
}

/// Returns the values of the labels whose keys have this prefix and suffix.
fn values<'a>(labels: &'a BTreeMap<String, String>, start: &str, end: &str) -> impl Iterator<Item = &'a String> {
    labels.iter().filter(move |(key, _)| key.starts_with(start) && key.ends_with(end)).map(|(_, value)| value)
}

/// Returns the name in a rule such as ``Host(`shop.example`) && PathPrefix(`/api`)``.
fn host_of(rule: &str) -> Option<&str> {
    let (_, rest) = rule.split_once("Host(")?;
    let host = rest.trim_start().split(['`', '"']).nth(1)?;
    steersman_domain::compose::is_host_name(host).then_some(host)
}

/// Returns the reason why Docker's socket cannot be mounted, with the keys that make a proxy unnecessary.
pub(super) fn without_socket(project: &Project) -> String {
    let mut keys = Vec::new();
    for (name, service) in &project.services {
        keys.extend(extension(&service.labels).map(|key| format!("{name} `{key}`")));
    }
    let keys =
        if keys.is_empty() { "each web service `x-steersman: {host: NAME}`".to_owned() } else { keys.join(", ") };
    format!(
        "there is no Docker engine, so there is no Docker socket: remove this service or give it a profile. Instead of \
         a proxy that reads labels, give {keys}"
    )
}
