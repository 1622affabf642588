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
