//! The published ports of a project: the lines that name them, and the check that their hosts serve them.

use super::super::ApplyOptions;
use super::ReconcileOptions;
use crate::host::Host;
use crate::project::{Project, ports};
use crate::shell::shell_quote;
use crate::sources::Compose;
use anyhow::bail;
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;
use steersman_compose::{PublishedPort, SERVICE_LABEL, object_name};
use steersman_domain::container_network::LOW_PORT_OFFSET;
use steersman_domain::meta::condition;
use steersman_domain::{Condition, ObjectMeta, Pod, Service, Time};

/// The published ports that get a line each. A range may have thousands.
const MAX_PORT_LINES: usize = 100;
/// The pause between two looks at the reports of the hosts.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The time for which a host may need to take over the port of a container that has just ended.
const HANDOVER_TIME: Duration = Duration::from_secs(2);
/// The longest time between two attempts of a host to open a port that another program had.
const RETRY_TIME: Duration = Duration::from_secs(40);

/// A published port that its host does not serve.
struct Blocked {
    /// The name of the objects of its service.
    service: String,
    cause: String,
    since: Option<Time>,
}

impl Blocked {
    fn of(service: &str, conditions: &[Condition]) -> Option<Self> {
        let pending = condition(conditions, "LoadBalancerPending").filter(|it| it.is_true());
        let report = ports::blocked(conditions).or(pending)?;
        // The message has the form "cause: remedy", and its remedy is for manifests.
        let message = report.message.as_str();
        let cause = message.rsplit_once(": ").map_or(message, |(cause, _)| cause).to_owned();
        Some(Blocked { service: service.to_owned(), cause, since: report.last_transition_time })
    }

    fn describe(&self, compose: &Compose) -> String {
        let written = compose.project.services.iter().find(|(key, _)| object_name(key) == self.service);
        let subject = written.map(|(key, service)| format!("{}: service {key}: ", service.keys.of("ports")));
        format!("{}a port is not published: {}", subject.unwrap_or_default(), self.cause)
    }
}

/// The state of the published ports of the services of the files.
#[derive(Default)]
struct Reports {
    /// The first port that is not served.
    blocked: Option<Blocked>,
    /// The services on whose ports no host has reported yet.
    unreported: BTreeSet<String>,
}

impl Reports {
    async fn read(project: &Project, compose: &Compose) -> anyhow::Result<Self> {
        let mut reports = Reports::default();
        for pod in project.list::<Pod>().await? {
            reports.add(compose, &pod.metadata, &pod.status.conditions, ports::is_pod_unreported(&pod));
        }
        for service in project.list::<Service>().await? {
            reports.add(compose, &service.metadata, &service.status.conditions, ports::is_service_unreported(&service));
        }
        Ok(reports)
    }

    fn add(&mut self, compose: &Compose, metadata: &ObjectMeta, conditions: &[Condition], is_unreported: bool) {
        let Some(service) = metadata.labels.get(SERVICE_LABEL).map(|name| name.as_str()) else { return };
        if metadata.is_deleting() || compose.translation.ports.iter().all(|port| port.service != service) {
            return;
        }
        if self.blocked.is_none() {
            self.blocked = Blocked::of(service, conditions);
        }
        if is_unreported {
            self.unreported.insert(service.to_owned());
        }
    }
}

/// Names the published ports of ready services once their hosts have opened them. `began` is the start of the wait.
pub(crate) async fn confirm(project: &Project, compose: &Compose, began: Time) -> anyhow::Result<()> {
    if compose.translation.ports.is_empty() {
        return Ok(());
    }
    let host = compose.host();
    let start = host.monotonic();
    let mut first_blocked = None;
    let mut has_noted = false;
    loop {
        let Reports { blocked, unreported } = Reports::read(project, compose).await?;
        if let Some(blocked) = blocked {
            // The user may have freed the port since an earlier apply.
            let is_old = blocked.since.is_some_and(|since| since.after(HANDOVER_TIME) < began);
            let waited = host.elapsed(*first_blocked.get_or_insert_with(|| host.monotonic()));
            if waited > if is_old { RETRY_TIME } else { HANDOVER_TIME } {
                bail!("{}: free that port, or publish another one in `ports`", blocked.describe(compose));
            }
            if is_old && !std::mem::replace(&mut has_noted, true) {
                host.note(format!("note: {}: waiting for its host to retry", blocked.describe(compose)));
            }
        } else if unreported.is_empty() || host.elapsed(start) > ports::REPORT_TIME {
            unreported.iter().for_each(|service| ports::note_unreported(host, service));
            announce(compose, ApplyOptions::PLAIN, &ReconcileOptions::default());
            return Ok(());
        }
        host.sleep(POLL_INTERVAL).await;
    }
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
