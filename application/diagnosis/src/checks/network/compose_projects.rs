//! The failed connections that are peculiar to a Compose project. Its services declare no ports, and its networks are
//! labels.

use crate::compose::{ComposeService, field_with};
use crate::facts::addresses::{Address, configured_addresses, evident_addresses, port_in, possible_addresses};
use crate::facts::observed::{Explanation, Observed, container_statuses};
use crate::facts::peers::{LOCALHOST, Peer, peers};
use crate::facts::ports::declares;
use crate::facts::{blame, intended};
use crate::finding::Finding;
use crate::logs::lines::{is_failed_connection, is_failed_lookup};
use crate::messages::mentions;
use crate::view::View;
use std::net::SocketAddr;
use std::time::Duration;
use steersman_domain::compose::{Awaited, DEPENDS_ON, Dependency, NETWORK_LABEL_PREFIX, RestartLimit, items};
use steersman_domain::{ContainerPort, Pod, RestartPolicy};

/// The number of other services among which the server of a port is sought. Each takes a connection.
const MAX_CANDIDATES: usize = 20;
/// The time after the start of a server in which a client may have come too early.
const STARTING_TIME: Duration = Duration::from_secs(120);

/// The words of servers that accept connections before they serve.
const NOT_YET: &[&str] = &["is starting up", "is loading the dataset", "can't connect to", "not yet accepting"];
const ATTEMPTS: &[&str] = &["connecting to", "waiting for"];

fn is_localhost(address: &Address<'_>) -> bool {
    LOCALHOST.contains(&address.host)
}

/// Finds the cause of a failed connection in the file of a pod's project.
pub(crate) fn cause_in_line(view: &View<'_>, pod: &Pod, line: &str) -> Option<Finding> {
    let is_failure = is_failed_connection(line) || is_failed_lookup(line);
    if pod.spec.host_network() || !(is_failure || mentions(line, ATTEMPTS)) {
        return None;
    }
    let own = ComposeService::of(view, &pod.metadata)?;
    if !is_failure {
        // Another network gives no answer at all, so the attempt may be the last line of a client.
        let is_named = |peer: &Peer<'_>| possible_addresses(line).any(|address| peer.service.answers_to(address.host));
        let mut named = peers(view, pod, own, line).into_iter().filter(is_named);
        return named.find_map(|peer| shares_no_network(view, pod, own, peer));
    }
    if let Some(finding) = calls_localhost(view, pod, own, line) {
        return Some(finding);
    }
    let peers = peers(view, pod, own, line);
    if let Some(finding) = peers.iter().find_map(|peer| intended::stopped_server(view, pod, peer.service)) {
        return Some(finding);
    }
    let of_port = peers.iter().find_map(|peer| calls_published_port(view, pod, *peer));
    peers.iter().find_map(|peer| shares_no_network(view, pod, own, *peer)).or(of_port)
}

/// Explains an address that does not answer a pod, if it is that of a service in another network.
pub(super) fn unanswered(view: &View<'_>, pod: &Pod, address: SocketAddr) -> Option<Finding> {
    let own = ComposeService::of(view, &pod.metadata)?;
    let ip = address.ip().to_string();
    let server = view.all::<Pod>(own.namespace()).into_iter().find(|other| other.status.pod_ip == ip.as_str())?;
    let service = ComposeService::of(view, &server.metadata).filter(|other| other.project == own.project)?;
    Some(shares_no_network(view, pod, own, Peer { service, port: Some(address.port()) })?.into_warning())
}

fn declared_ports<'a>(service: ComposeService<'a>) -> impl Iterator<Item = &'a ContainerPort> {
    service.template.spec.containers.iter().flat_map(|container| &container.ports)
}

/// Returns the port of a container that its host publishes under a number.
fn behind_published(service: ComposeService<'_>, number: u16) -> Option<u16> {
    declared_ports(service).find(|port| port.host_port == i32::from(number))?.container_port.try_into().ok()
}

fn is_listening<'a>(view: &View<'a>, service: ComposeService<'a>, port: u16) -> Option<bool> {
    let pod = service.pod(view).filter(|pod| container_statuses(pod).any(|status| status.state.running.is_some()))?;
    match view.sockets(pod) {
        Some(sockets) => Some(sockets.listeners.iter().any(|listener| listener.address.port() == port)),
        None if view.lacks_sockets(pod) => view.is_listening(pod, port),
        None => None,
    }
}

fn serves<'a>(view: &View<'a>, service: ComposeService<'a>, port: u16) -> bool {
    declared_ports(service).any(|declared| declared.container_port == i32::from(port))
        || is_listening(view, service, port) == Some(true)
}

/// Returns the port on localhost at which a line says that the pod was refused.
fn refused_on_localhost(view: &View<'_>, pod: &Pod, line: &str) -> Option<u16> {
    if !mentions(line, &["refused"]) {
        return None;
    }
    let configured = configured_addresses(view, pod);
    let mut local: Vec<u16> = configured.iter().filter(|it| is_localhost(it)).filter_map(|it| it.port).collect();
    // The configured addresses have only names.
    let values =
        pod.spec.containers.iter().flat_map(|it| it.env.iter().map(|variable| &variable.value).chain(&it.args));
    local.extend(values.flat_map(|value| evident_addresses(value)).filter(is_localhost).filter_map(|it| it.port));
    let names_other_host = evident_addresses(line).iter().any(|address| !is_localhost(address));
    match port_in(line) {
        _ if names_other_host => None,
        Some(port) if mentions(line, LOCALHOST) || local.contains(&port) => Some(port),
        None if mentions(line, LOCALHOST) || configured.iter().all(is_localhost) => local.first().copied(),
        _ => None,
    }
}

/// Explains a container that looks on localhost for another service, as it would on the machine of a developer.
fn calls_localhost<'a>(view: &View<'a>, pod: &Pod, own: ComposeService<'a>, line: &str) -> Option<Finding> {
    let port = refused_on_localhost(view, pod, line)?;
    if declares(pod, port) || (pod.is_ready() && view.is_listening(pod, port) == Some(true)) {
        return None;
    }
    let mut addresses = Vec::new();
    for other in own.siblings(view).into_iter().take(MAX_CANDIDATES) {
        let inner = behind_published(other, port).or_else(|| serves(view, other, port).then_some(port));
        addresses.extend(inner.map(|inner| (other, format!("{}:{inner}", other.name()))));
    }
    let has_localhost = |text: &str| mentions(text, LOCALHOST);
    let field = field_with(own, |text| has_localhost(text) && text.contains(&port.to_string()));
    let of_host = if field.is_none() { field_with(own, |text| LOCALHOST.contains(&text)) } else { None };
    let is_port_apart = of_host.is_some();
    let field = field.or(of_host);
    let setting = field.map_or_else(|| "in the program's settings".to_owned(), |field| format!("in {field}"));
    let mut cause = format!("the connection to localhost:{port} is refused, because localhost is the container itself");
    let remedy = match &addresses[..] {
        [] => return None,
        [(server, address)] => {
            cause = format!("{cause}. That port belongs to service {}{}", server.name(), server.cite(view, "ports"));
            match address.split_once(':') {
                Some((name, inner)) if is_port_apart => format!("Use {name} {setting}, with port {inner}."),
                _ => format!("Use {address} instead of localhost:{port} {setting}."),
            }
        }
        several => {
            let addresses = Vec::from_iter(several.iter().map(|(_, address)| address.as_str())).join(" or ");
            format!("If you meant {addresses}, use that instead of localhost:{port} {setting}.")
        }
    };
    Some(blame::of_pod(view, pod, "CallsLocalhost", cause).remedy(remedy))
}

/// Explains a call to the port that a service has on its host, which other containers do not see.
fn calls_published_port<'a>(view: &View<'a>, pod: &Pod, peer: Peer<'a>) -> Option<Finding> {
    let called = peer.port?;
    let inner = behind_published(peer.service, called)?;
    if serves(view, peer.service, called) {
        return None;
    }
    let name = peer.service.name();
    let line = peer.service.cite(view, &format!("ports.{called}"));
    let cause = format!(
        "the program calls {name}:{called}, but {name} publishes that port only on the host{line}, \
         not to other containers"
    );
    let own = ComposeService::of(view, &pod.metadata)?;
    let setting = field_with(own, |text| text.contains(&called.to_string())).map(|field| format!(" in {field}"));
    let finding = blame::of_pod(view, pod, "PortNotFound", cause);
    Some(finding.remedy(format!("Use {name}:{inner}{}.", setting.unwrap_or_default())))
}

/// Returns the networks of a service. A project with one plain network has no labels for it.
fn networks(service: ComposeService<'_>) -> Vec<&str> {
    let labels = service.template.metadata.labels.keys();
    labels.filter_map(|label| label.strip_prefix(NETWORK_LABEL_PREFIX)).collect()
}

/// Returns the key of a network, whose name begins with the project unless the file has chosen one.
fn network_key<'n>(service: ComposeService<'_>, name: &'n str) -> &'n str {
    name.strip_prefix(&format!("{}_", service.project)).unwrap_or(name)
}

fn shares_no_network<'a>(view: &View<'a>, pod: &Pod, own: ComposeService<'a>, peer: Peer<'a>) -> Option<Finding> {
    let server = peer.service;
    let ours = networks(own);
    let theirs = networks(server);
    // A published port is open to all.
    let is_open = declared_ports(server).any(|it| peer.port.is_none_or(|port| it.container_port == i32::from(port)));
    if ours.is_empty() || is_open || ours.iter().any(|network| theirs.contains(network)) {
        return None;
    }
    let missing = network_key(server, theirs.first()?);
    let keys = |names: &[&str]| Vec::from_iter(names.iter().map(|name| network_key(own, name))).join(", ");
    let cause = format!(
        "{client} and {name} do not share a network: {client} is on {}, and {name} on {}{}",
        keys(&ours),
        keys(&theirs),
        server.cite(view, "networks"),
        client = own.name(),
        name = server.name(),
    );
    let remedy = format!(
        "If they should be able to connect, list {missing} next to {} in `networks` of {}.",
        keys(&ours),
        own.name()
    );
    let finding = blame::of_pod(view, pod, "ConnectionDenied", cause).suspect(&server.workload());
    Some(finding.remedy(remedy).part(server.name()))
}

/// Explains a container that has given up before another service was ready, and that nothing starts again.
fn started_too_early<'a>(
    view: &View<'a>,
    container: Observed<'_>,
    own: ComposeService<'a>,
    line: &str,
) -> Option<Explanation> {
    let pod = container.pod;
    let end = container.status.state.terminated.as_ref()?;
    let restarts = container.status.restart_count.0.unsigned_abs();
    let is_final = pod.spec.restart_policy == RestartPolicy::Never
        || RestartLimit::of(pod).is_some_and(|limit| !limit.allows(end.exit_code.0, restarts));
    if !is_final || !(is_failed_connection(line) || is_failed_lookup(line) || mentions(line, NOT_YET)) {
        return None;
    }
    let awaited: Vec<Dependency<'_>> =
        items(&pod.metadata, DEPENDS_ON).into_iter().filter_map(Dependency::parse).collect();
    let awaited_of =
        |it: ComposeService<'_>| awaited.iter().find(|other| other.name == it.object_name()).map(|it| it.awaited);
    let has_check = |it: ComposeService<'_>| it.template.spec.containers.iter().any(|it| it.readiness_probe.is_some());
    let was_starting = |peer: &Peer<'a>| {
        let running =
            peer.service.pod(view).and_then(|pod| container_statuses(pod).find_map(|it| it.state.running.as_ref()));
        let limit = running.and_then(|running| running.started_at).map(|start| start.after(STARTING_TIME));
        // A server that does not listen even now has another fault, or the port is wrong.
        let has_come_up = peer.port.is_none_or(|port| is_listening(view, peer.service, port) != Some(false));
        (awaited_of(peer.service).is_none_or(|it| it == Awaited::Started) || !has_check(peer.service))
            && end.finished_at <= limit
            && limit.is_some()
            && has_come_up
    };
    let server = peers(view, pod, own, line).into_iter().find(was_starting)?.service;
    let name = server.name();
    let wait = match awaited_of(server) {
        Some(Awaited::Started) => format!("`depends_on` waits only until {name} has started, not until it is ready"),
        Some(_) => format!("{name} has no healthcheck for `depends_on` to wait for"),
        None => format!("the container started at the same time as {name}, without waiting for it"),
    };
    let check = if has_check(server) {
        String::new()
    } else {
        format!(", and give {name} a healthcheck{}", server.cite(view, ""))
    };
    let remedy = format!(
        "Write `depends_on: {{{name}: {{condition: service_healthy}}}}`{check}. To start the container again now, run \
         `{}`.",
        own.command("start")
    );
    Some(Explanation { why: format!("{wait}, and this container does not restart after a failure"), remedy })
}

/// Explains a refusal on localhost for which no service of the project is known.
fn only_localhost<'a>(view: &View<'a>, pod: &Pod, own: ComposeService<'a>, line: &str) -> Option<Explanation> {
    let port = refused_on_localhost(view, pod, line)?;
    if pod.spec.host_network() || declares(pod, port) {
        return None;
    }
    let field = field_with(own, |text| mentions(text, LOCALHOST))?;
    let remedy = format!(
        "To reach another service, use its name in {field}. To reach a program on the host, use \
         host.docker.internal, and add host.docker.internal:host-gateway to `extra_hosts`."
    );
    Some(Explanation { why: "localhost is the container itself".to_owned(), remedy })
}

/// Explains the telling line of a container by the file of its project.
pub(crate) fn explain(view: &View<'_>, container: Observed<'_>, line: &str) -> Option<Explanation> {
    let own = ComposeService::of(view, &container.pod.metadata)?;
    only_localhost(view, container.pod, own, line).or_else(|| started_too_early(view, container, own, line))
}
