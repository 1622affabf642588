//! URLs that lead to a port which a pod or a Service publishes on the hosts, and not to the gateway.

use crate::client::Api;
use hyper::Uri;
use std::net::IpAddr;
use steersman_application::network::trace::Step;
use steersman_diagnosis::{Collection, Diagnosis, Finding, ObjectRef, Reader as _, Severity, Subject, examine};
use steersman_domain::{Key, Kind, Object, Protocol};
use steersman_projects::diagnosis::ApiReader;

/// The way of a request through a published port.
pub(super) struct Published {
    pub(super) steps: Vec<Step>,
    pub(super) diagnosis: Diagnosis,
}

/// Returns the way and the findings of the pod or the Service that has the port of a URL, if the user can see one.
pub(super) async fn follow(api: &Api, url: &str) -> Option<Published> {
    let url: Uri = url.parse().ok()?;
    let port = url.port_u16().unwrap_or(if url.scheme_str() == Some("https") { 443 } else { 80 });
    let address = url.host()?.trim_matches(['[', ']']).parse().ok();
    let reader = ApiReader::new(api, api);
    for kind in [Kind::Pod, Kind::Service] {
        let everywhere = Collection::of(&Key::new(kind, "", ""));
        let objects = match reader.list(&everywhere).await {
            Ok(objects) => objects,
            Err(_) => reader.list(&everywhere.within(&api.namespace)).await.unwrap_or_default(),
        };
        let Some(object) = objects.into_iter().find(|object| publishes(object, address, port.into())) else { continue };
        let key = object.key();
        let message = format!("{} in {} publishes port {port}", ObjectRef::from(&key), key.namespace);
        let mut steps = vec![Step { works: true, reason: "PublishedPort".into(), message }];
        let diagnosis = examine(&reader, &Subject::Object(object), reader.now).await;
        if let Some(finding) = diagnosis.findings.iter().find(|finding| is_obstacle(finding, port)) {
            let message = format!("{}: {}", finding.title(), finding.cause);
            steps.push(Step { works: false, reason: finding.reason.clone(), message });
        }
        return Some(Published { steps, diagnosis });
    }
    None
}

/// Returns whether a finding keeps requests from a published port. A port without a program may be only a warning.
fn is_obstacle(finding: &Finding, port: u16) -> bool {
    // A manifest calls it a hostPort, and a Compose file a published port.
    let is_of_port = finding.cause.to_lowercase().contains(&format!("port {port} leads to "));
    finding.severity == Severity::Error || (finding.reason == "NotListening" && is_of_port)
}

/// Returns whether an object has a TCP port on the hosts. `address` is the host of the URL, unless that is a name.
fn publishes(object: &Object, address: Option<IpAddr>, number: i32) -> bool {
    match object {
        Object::Pod(pod) => {
            let is_on_host = address.is_none_or(|ip| ip.is_loopback() || pod.status.host_ip.parse() == Ok(ip));
            let mut ports = pod.spec.containers.iter().flat_map(|container| &container.ports);
            let has_port = ports.any(|port| port.host_port == number && port.protocol == Protocol::Tcp);
            has_port && is_on_host && !pod.is_terminal() && !pod.spec.node_name.is_empty()
        }
        Object::Service(service) => {
            let mut ports = service.spec.ports.iter().filter(|port| port.protocol == Protocol::Tcp);
            ports.any(|port| port.node_port == number || (service.is_load_balancer() && port.port == number))
        }
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use steersman_diagnosis::server_not_live;

    #[test]
    fn a_warning_is_an_obstacle_only_for_its_own_port() {
        let mut finding = server_not_live("a", "");
        finding.severity = Severity::Warning;
        finding.reason = "NotListening".into();
        for way in ["its hostPort", "its published port"] {
            finding.cause = format!("{way} 8080 leads to port 80, but its program is not listening on any port");
            assert!(is_obstacle(&finding, 8080) && !is_obstacle(&finding, 80), "{way}");
        }
    }
}
