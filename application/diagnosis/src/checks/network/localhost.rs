//! Programs that look on localhost for a server that runs in another pod, as they would on a developer's machine.

use crate::compose::{ComposeService, field_with};
use crate::facts::addresses::{Address, configured_addresses, evident_addresses, port_in};
use crate::facts::blame;
use crate::facts::observed::Explanation;
use crate::facts::peers::{LOCALHOST, behind_published, serves};
use crate::facts::ports::declares;
use crate::finding::{Finding, named};
use crate::labels::has_labels;
use crate::messages::mentions;
use crate::view::View;
use steersman_domain::{Pod, Resource as _, Service};

/// The number of other Compose services among which the server of a port is sought. Each takes a connection.
const MAX_CANDIDATES: usize = 20;

/// A server that offers the port which the program tried on localhost.
struct Server {
    /// The words for it in a finding, such as `service/db`.
    title: String,
    host: String,
    port: u16,
}

fn is_localhost(address: &Address<'_>) -> bool {
    LOCALHOST.contains(&address.host)
}

/// Returns the port on localhost that refused a connection, unless that port is the pod's own.
fn refused_port(view: &View<'_>, pod: &Pod, line: &str) -> Option<u16> {
    // With several containers, the server may be one of them that has not started yet.
    let is_alone = pod.spec.containers.len() == 1 && !pod.spec.host_network();
    if !is_alone || !mentions(line, &["refused"]) || !evident_addresses(line).iter().all(is_localhost) {
        return None;
    }
    let configured = configured_addresses(view, pod);
    // The configured addresses include only hostnames.
    let values =
        pod.spec.containers.iter().flat_map(|it| it.env.iter().map(|variable| &variable.value).chain(&it.args));
    let addresses = configured.iter().copied().chain(values.flat_map(|value| evident_addresses(value)));
    let local = Vec::from_iter(addresses.filter(is_localhost).filter_map(|address| address.port));
    let port = match port_in(line) {
        Some(port) if mentions(line, LOCALHOST) || local.contains(&port) => port,
        None if mentions(line, LOCALHOST) || configured.iter().all(is_localhost) => *local.first()?,
        _ => return None,
    };
    (!declares(pod, port)).then_some(port)
}

/// Returns the other services of a pod's Compose project that offer a port, or else the Services of its namespace.
fn servers(view: &View<'_>, pod: &Pod, port: u16) -> Vec<Server> {
    let mut servers = Vec::new();
    if let Some(own) = ComposeService::of(view, &pod.metadata) {
        for other in own.siblings(view).into_iter().take(MAX_CANDIDATES) {
            if let Some(port) = behind_published(other, port).or_else(|| serves(view, other, port).then_some(port)) {
                let title = format!("service {}{}", other.name(), other.cite(view, "ports"));
                servers.push(Server { title, host: other.name().to_owned(), port });
            }
        }
        return servers;
    }
    for service in view.all::<Service>(&pod.metadata.namespace) {
        let has_port = service.spec.ports.iter().any(|offered| offered.port == i32::from(port));
        if has_port && !has_labels(&pod.metadata.labels, &service.spec.selector) {
            servers.push(Server { title: named(&service.key()), host: service.metadata.name.to_string(), port });
        }
    }
    // Many Services share ports such as 80.
    if servers.len() == 1 { servers } else { Vec::new() }
}

/// Returns the field in which a Compose service mentions localhost, preferably together with the port.
fn setting_of(view: &View<'_>, pod: &Pod, port: u16) -> Option<String> {
    let own = ComposeService::of(view, &pod.metadata)?;
    field_with(own, |text| mentions(text, LOCALHOST) && text.contains(&port.to_string()))
        .or_else(|| field_with(own, |text| LOCALHOST.contains(&text)))
}

/// Reports a refused connection to localhost if another server offers that port.
pub(crate) fn calls_localhost(view: &View<'_>, pod: &Pod, line: &str) -> Option<Finding> {
    let port = refused_port(view, pod, line)?;
    let servers = servers(view, pod, port);
    if servers.is_empty() || (pod.is_ready() && view.is_listening(pod, port) == Some(true)) {
        return None;
    }
    let owners = Vec::from_iter(servers.iter().map(|server| server.title.as_str())).join(" or ");
    let cause = format!(
        "the connection to localhost:{port} is refused, because localhost is the container itself. That port belongs \
         to {owners}"
    );
    let addresses = Vec::from_iter(servers.iter().map(|it| format!("{}:{}", it.host, it.port))).join(" or ");
    let setting = setting_of(view, pod, port).unwrap_or_else(|| "the program's settings".to_owned());
    let remedy = format!("Use {addresses} instead of localhost:{port} in {setting}.");
    Some(blame::of_pod(view, pod, "CallsLocalhost", cause).remedy(remedy))
}

/// Explains a refused connection to localhost in a Compose project, if no service is known to offer that port.
pub(crate) fn explain(view: &View<'_>, pod: &Pod, line: &str) -> Option<Explanation> {
    let field = setting_of(view, pod, refused_port(view, pod, line)?)?;
    let remedy = format!(
        "To reach another service, use its name in {field}. To reach a program on the host, use \
         host.docker.internal, and add host.docker.internal:host-gateway to `extra_hosts`."
    );
    Some(Explanation::new("localhost is the container itself", remedy))
}
