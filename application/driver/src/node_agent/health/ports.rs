//! Declared ports of containers. In Kubernetes they are informational. Here, a container without a
//! readiness probe becomes ready when it listens on them, which spares its clients failed
//! connections. The wait has a time limit, because a declared port may never be served.

use crate::node_agent::core::{Context, EventRecord, RETRY_INTERVAL, guarded};
use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;
use steersman_application::pod::{Observation, closed_port_message, tcp_ports};
use steersman_domain::compose::HEALTH_CHECK;
use steersman_domain::ports::{Runtime, RuntimeError};
use steersman_domain::{Container, Shared as Sub, Time};

/// Time from the start of a container until a closed port is reported.
const REPORT_CLOSED_AFTER: Duration = Duration::from_secs(5);
/// Time from the start of a container until it counts as ready even if its ports are closed.
const MAX_PORT_WAIT: Duration = Duration::from_secs(30);
/// Maximum number of ports that are tried at the same time. A Compose file may publish a range of thousands.
const MAX_TRIED_PORTS: usize = 16;
/// The runtime whose containers open their ports when the pod's annotations say so, however late.
const SIMULATED: &str = "simulated";

/// Waits until the declared ports accept connections, one after the other. Reports a port that does
/// not.
pub(crate) async fn wait_for_ports(
    context: Context,
    runtime: Arc<dyn Runtime>,
    container: Sub<Container>,
    attempt: u32,
    started_at: Time,
) {
    let clock = &context.core.clock;
    let name = &container.name;
    let age = clock.now().since(started_at).min(MAX_PORT_WAIT);
    let started = clock.monotonic().saturating_sub(age);
    let ports = tcp_ports(&container);
    // Compose files also publish ports that are rarely served, such as that of a debugger.
    let is_one_enough = context.pod.metadata.annotations.contains_key(HEALTH_CHECK);
    for alternatives in ports.chunks(if is_one_enough { ports.len().max(1) } else { 1 }) {
        let port = alternatives[0];
        let mut reported = false;
        let open = wait_until_one_opens(&context, &*runtime, alternatives);
        tokio::pin!(open);
        loop {
            let until = started + if reported { MAX_PORT_WAIT } else { REPORT_CLOSED_AFTER };
            tokio::select! {
                biased;
                exists = &mut open => match exists {
                    true => break,
                    // The sandbox is gone, which is reported separately.
                    false => return,
                },
                () = clock.sleep(until.saturating_sub(clock.monotonic())), if runtime.handler() != SIMULATED => {
                    let problem = closed_port_message(port);
                    if reported {
                        let message = format!("{problem}: container {name} is considered ready anyway");
                        context.record_event(EventRecord::warning("Unhealthy", name, message));
                        return context.inbox.push(Observation::PortsOpen { container: name.clone(), attempt });
                    }
                    reported = true;
                    context.record_event(EventRecord::warning("Unhealthy", name, problem));
                    context.inbox.push(Observation::PortClosed { container: name.clone(), attempt, port });
                }
            }
        }
    }
    context.inbox.push(Observation::PortsOpen { container: name.clone(), attempt });
}

/// Resolves when one of the ports accepts connections; `false`: the pod no longer exists.
pub(super) async fn wait_until_one_opens(context: &Context, runtime: &dyn Runtime, ports: &[u16]) -> bool {
    let mut waits = Vec::new();
    for &port in &ports[..ports.len().min(MAX_TRIED_PORTS)] {
        waits.push(Box::pin(wait_until_open(context, runtime, port)));
    }
    poll_fn(|task| waits.iter_mut().map(|wait| wait.as_mut().poll(task)).find(Poll::is_ready).unwrap_or(Poll::Pending))
        .await
}

/// Resolves when a port accepts connections; `false`: the pod no longer exists.
async fn wait_until_open(context: &Context, runtime: &dyn Runtime, port: u16) -> bool {
    loop {
        match guarded(runtime.ports_open(&context.pod.metadata.uid, &[port])).await {
            Ok(()) => return true,
            Err(RuntimeError::NotFound(_)) => return false,
            Err(RuntimeError::Refused(_) | RuntimeError::CannotRun { .. } | RuntimeError::Unavailable(_)) => {
                context.core.clock.sleep(RETRY_INTERVAL).await;
            }
        }
    }
}
