//! The published ports of a project: the lines that name them, and the check that their hosts serve them.

use super::super::ApplyOptions;
use super::ReconcileOptions;
use crate::errors::Result;
use crate::host::Host;
use crate::project::published::{self, Publisher};
use crate::project::{Project, ports};
use crate::shell::shell_quote;
use crate::sources::Compose;
use std::collections::BTreeSet;
use std::net::SocketAddr;
use steersman_compose::{PublishedPort, object_name};
use steersman_domain::container_network::LOW_PORT_OFFSET;
use steersman_domain::{Kind, Time};

/// The published ports that get a line each. A range may have thousands.
const MAX_PORT_LINES: usize = 100;

/// Names the published ports of ready services once their hosts have opened them. `began` is the start of the wait.
pub(crate) async fn confirm(project: &Project, compose: &Compose, began: Time) -> Result<()> {
    let publishing: BTreeSet<&str> = compose.translation.ports.iter().map(|port| port.service.as_str()).collect();
    let mut publishers = Vec::new();
    for (key, service) in &compose.project.services {
        let name = object_name(key);
        if !publishing.contains(name.as_str()) {
            continue;
        }
        for kind in [Kind::Pod, Kind::Service] {
            let mut publisher = Publisher::of_service(project, kind, &name, key);
            publisher.place = Some(service.keys.of("ports").to_string());
            publishers.push(publisher);
        }
    }
    published::confirm(&project.api, &publishers, began).await?;
    announce(compose, ApplyOptions::PLAIN, &ReconcileOptions::default());
    Ok(())
}

/// Names the published ports.
pub(super) fn announce(compose: &Compose, options: ApplyOptions, intent: &ReconcileOptions) {
    let host = compose.host();
    let namespace = &compose.translation.namespace;
    let ports = compose.translation.ports.iter().filter(|port| intent.selects(Some(&port.service)));
    let mut lines = ports.map(|port| port_line(host, port, compose.options.node.is_some(), namespace));
    lines.by_ref().take(MAX_PORT_LINES).for_each(|line| options.print(host, &line));
    if let further @ 1.. = lines.count() {
        options.print(host, &format!("{further} more ports are published"));
    }
}

fn port_line(host: &Host, port: &PublishedPort, is_local: bool, namespace: &str) -> String {
    let PublishedPort { service, target, protocol, .. } = port;
    let place = match (port.host_ip, port.host_port) {
        (_, None) => format!("a node port: see `steer get services -n {}`", shell_quote(namespace)),
        (Some(address), Some(number)) => SocketAddr::new(address, number).to_string(),
        (None, Some(number)) if is_local => format!("localhost:{number}"),
        (None, Some(number)) => format!("port {number} of its host"),
    };
    let line = format!("service/{service}: port {target}/{protocol} is published at {place}");
    match port.host_port {
        Some(number @ ..ports::FIRST_UNPRIVILEGED_PORT) if !host.workspace.is_root() => {
            format!("{line}, or at port {} if the cluster runs without root", number + LOW_PORT_OFFSET)
        }
        Some(_) | None => line,
    }
}
