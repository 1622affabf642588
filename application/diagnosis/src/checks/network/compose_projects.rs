//! The failed connections that are peculiar to a Compose project. Its services declare no ports, and its networks are
//! labels.

use super::network_policies::is_closed_by_project;
use crate::compose::{ComposeService, field_with};
use crate::facts::addresses::possible_addresses;
use crate::facts::observed::{Explanation, Observed, container_statuses};
use crate::facts::peers::{Peer, behind_published, declared_ports, is_listening, peers, serves};
use crate::facts::{blame, intended};
use crate::finding::Finding;
use crate::logs::lines::{is_failed_connection, is_failed_lookup};
use crate::messages::mentions;
use crate::view::View;
use std::net::SocketAddr;
use std::time::Duration;
use steersman_domain::compose::{Awaited, DEPENDS_ON, Dependency, NETWORK_LABEL_PREFIX, RestartLimit, items};
use steersman_domain::{Pod, RestartPolicy, Time};

/// The time after the start of a server in which a client may have come too early.
const STARTING_TIME: Duration = Duration::from_secs(120);

/// The words of servers that accept connections before they serve.
const NOT_YET: &[&str] = &["is starting up", "is loading the dataset", "can't connect to", "not yet accepting"];
const ATTEMPTS: &[&str] = &["connecting to", "waiting for"];

/// Finds the cause of a failed connection in the file of a pod's project.
pub(crate) fn cause_in_line(view: &View<'_>, pod: &Pod, line: &str) -> Option<Finding> {
    let is_failure = is_failed_connection(line) || is_failed_lookup(line);
    if pod.spec.host_network() || !(is_failure || mentions(line, ATTEMPTS)) {
        return None;
    }
    let own = ComposeService::of(view, &pod.metadata)?;
    if !is_failure {
        // Another network gives no answer at all, so the attempt may be the last line of a client.
        let mut named = peers(view, pod, own, line);
        named.retain(|peer| possible_addresses(line).any(|address| peer.service.answers_to(address.host)));
        return named.into_iter().find_map(|peer| shares_no_network(view, pod, own, peer));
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
    // A published port is open to all. A site's port is also declared, but only the gateway can use it.
    let is_open = declared_ports(server).any(|it| peer.port.is_none_or(|port| it.container_port == i32::from(port)))
        && !server.pod(view).is_some_and(|target| is_closed_by_project(view, pod, target, peer.port));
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

fn has_healthcheck(service: ComposeService<'_>) -> bool {
    service.template.spec.containers.iter().any(|container| container.readiness_probe.is_some())
}

/// Returns the state of a service that a pod waits for, if the pod depends on that service.
fn awaited_state(pod: &Pod, server: ComposeService<'_>) -> Option<Awaited> {
    let mut dependencies = items(&pod.metadata, DEPENDS_ON).into_iter().filter_map(Dependency::parse);
    Some(dependencies.find(|dependency| dependency.name == server.object_name())?.awaited)
}

/// Returns whether a client that did not wait for a server to be ready ended while that server was starting.
fn was_starting<'a>(view: &View<'a>, client: &Pod, peer: Peer<'a>, end: Option<Time>) -> bool {
    let server = peer.service;
    let has_waited = awaited_state(client, server).is_some_and(|it| it != Awaited::Started) && has_healthcheck(server);
    let run = server.pod(view).and_then(|pod| container_statuses(pod).find_map(|it| it.state.running.as_ref()));
    // A server that still does not listen has another fault, or the port is wrong.
    !has_waited
        && run.and_then(|run| run.started_at).is_some_and(|start| end <= Some(start.after(STARTING_TIME)))
        && peer.port.is_none_or(|port| is_listening(view, server, port) != Some(false))
}

/// Explains a container that gave up before another service was ready, and that nothing starts again.
pub(crate) fn started_too_early(view: &View<'_>, container: Observed<'_>, line: &str) -> Option<Explanation> {
    let pod = container.pod;
    let end = container.status.state.terminated.as_ref()?;
    let restarts = container.status.restart_count.0.unsigned_abs();
    let is_final = pod.spec.restart_policy == RestartPolicy::Never
        || RestartLimit::of(pod).is_some_and(|limit| !limit.allows(end.exit_code.0, restarts));
    if !is_final || !(is_failed_connection(line) || is_failed_lookup(line) || mentions(line, NOT_YET)) {
        return None;
    }
    let own = ComposeService::of(view, &pod.metadata)?;
    let server =
        peers(view, pod, own, line).into_iter().find(|it| was_starting(view, pod, *it, end.finished_at))?.service;
    let name = server.name();
    let wait = match awaited_state(pod, server) {
        Some(Awaited::Started) => format!("`depends_on` waits only until {name} has started, not until it is ready"),
        Some(_) => format!("{name} has no healthcheck for `depends_on` to wait for"),
        None => format!("the container started at the same time as {name}, without waiting for it"),
    };
    let check = if has_healthcheck(server) {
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
