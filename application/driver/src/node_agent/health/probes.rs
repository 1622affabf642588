//! Probes: checks a container periodically and reports changes of its health to the worker. Source
//! of the rules: Kubernetes "Liveness, Readiness, and Startup Probes", and the kubelet's `prober`.

use super::action::probe_action;
use super::image_check::{EarlyChecks, QUIET_START, health_of_image};
use crate::node_agent::core::{Context, EventRecord};
use crate::supervision::{Panic, catch_async};
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;
use steersman_application::controllers::fnv64;
use steersman_application::pod::Observation;
use steersman_domain::compose::HEALTH_CHECK;
use steersman_domain::ports::HealthMonitor;
use steersman_domain::ports::{HealthAction, HealthCheck, Runtime, Unhealthy};
use steersman_domain::{Container, Probe, ProbeKind, Shared as Sub, Time, Uid};

/// Maximum number of times that pauses make one probe start over. Without a limit, rounds that follow each other faster
/// than the probe's timeout would hide a container that hangs.
const MAX_INTERRUPTIONS: u32 = 5;

/// Parameters of a probe task.
pub(crate) struct ProbeTask {
    pub(crate) runtime: Arc<dyn Runtime>,
    pub(crate) monitor: Arc<dyn HealthMonitor>,
    pub(crate) ip: Ipv4Addr,
    pub(crate) container: Sub<Container>,
    pub(crate) attempt: u32,
    pub(crate) kind: ProbeKind,
    pub(crate) started_at: Time,
    /// True if the container started under an earlier agent, possibly like all others of the node.
    pub(crate) adopted: bool,
    /// The last result that the worker knows.
    pub(crate) healthy: Option<bool>,
}

/// Runs a probe of a container, or else the health check of its image. Without either, the container is healthy.
pub(crate) async fn run_probes(context: Context, task: ProbeTask) {
    let mut probe = task.container.probe(task.kind).cloned();
    let mut early = None;
    if task.kind == ProbeKind::Readiness && context.pod.metadata.annotations.contains_key(HEALTH_CHECK) {
        let of_image = Box::pin(health_of_image(&context, &*task.runtime, &task.container)).await;
        if task.healthy != Some(true) {
            early = Some(EarlyChecks::new(Arc::clone(&task.runtime), &task.container, &of_image.ports));
        }
        probe = probe.or(of_image.check.map(Sub::new));
    }
    let Some(probe) = probe else {
        let container = task.container.name.clone();
        return context.inbox.push(Observation::Health {
            container,
            attempt: task.attempt,
            probe: task.kind,
            well: true,
        });
    };
    repeat(&context, task, &probe, early).await;
}

/// Runs until further results are irrelevant: a startup probe ends with its first result, a
/// liveness probe when the container must restart.
async fn repeat(context: &Context, task: ProbeTask, probe: &Probe, mut early: Option<EarlyChecks>) {
    let ProbeTask { monitor, ip, container, attempt, kind, started_at, adopted, mut healthy, .. } = task;
    let clock = Arc::clone(&context.core.clock);
    let action = probe_action(&container, probe);
    let check = |action: &HealthAction| HealthCheck {
        pod: context.pod.metadata.uid.clone(),
        container: container.name.clone(),
        ip,
        action: action.clone(),
        timeout: probe.timeout(),
    };
    // Limited to the initial delay, in case the clock was set back since the start.
    let delay = started_at.after(probe.initial_delay()).since(clock.now()).min(probe.initial_delay());
    if !delay.is_zero() {
        clock.sleep(delay).await;
    }
    if adopted {
        // A restarted agent adopts all containers of its node at once. The offset spreads their
        // probes over time.
        clock.sleep(initial_offset(probe.period(), &context.pod.metadata.uid, &container.name, kind)).await;
    }
    if let Some(early) = &mut early {
        let age = clock.now().since(started_at);
        Box::pin(early.wait_for_listener(context, probe.period().saturating_sub(age))).await;
    }
    let mut successes = 0_u32;
    let mut failures = 0_u32;
    loop {
        let began = clock.monotonic();
        let age = clock.now().since(started_at);
        let outcome = match &action {
            Ok(action) => run_between_pauses(context, &*monitor, &check(action)).await,
            Err(reason) => Ok(Err(Unhealthy(reason.clone()))),
        };
        match outcome {
            Ok(Ok(())) => (successes, failures) = (successes.saturating_add(1), 0),
            // As in the kubelet, an error of the prober says nothing about the container.
            Err(panic) => {
                tracing::error!(pod = %context.pod.metadata.name, %panic, "a health monitor panicked");
                let message = format!("{} probe has no result: the health monitor panicked: {panic}", kind.name());
                context.record_event(EventRecord::warning("Unhealthy", &container.name, message));
            }
            Ok(Err(error)) => {
                (successes, failures) = (0, failures.saturating_add(1));
                if early.is_none() || age >= QUIET_START {
                    let message = format!("{} probe failed: {error}", kind.name());
                    context.record_event(EventRecord::warning("Unhealthy", &container.name, message));
                }
            }
        }
        let current = match (successes >= probe.successes(), failures >= probe.failures()) {
            (true, _) => Some(true),
            (_, true) => Some(false),
            (false, false) => healthy,
        };
        if current != healthy
            && let Some(is_healthy) = current
        {
            healthy = current;
            let container = container.name.clone();
            context.inbox.push(Observation::Health { container, attempt, probe: kind, well: is_healthy });
        }
        match (kind, current) {
            (ProbeKind::Startup, Some(_)) | (ProbeKind::Liveness, Some(false)) => return,
            (ProbeKind::Startup | ProbeKind::Liveness | ProbeKind::Readiness, _) => {}
        }
        if healthy == Some(true) {
            early = None;
        }
        match &mut early {
            Some(early) => Box::pin(early.wait_after_failure(context, age, probe.period())).await,
            None => clock.sleep((began + probe.period()).saturating_sub(clock.monotonic())).await,
        }
    }
}

/// Returns the offset of the first probe of an adopted container within a period. It is constant
/// for each probe.
fn initial_offset(period: Duration, pod: &Uid, container: &str, kind: ProbeKind) -> Duration {
    let number = fnv64(&[pod.as_str(), container, kind.name()]);
    period / 1000 * u32::try_from(number % 1000).unwrap_or(0)
}

/// Runs a probe while its pod is not paused. A pause says nothing about the health of a container, so a probe that it
/// interrupts is repeated.
async fn run_between_pauses(
    context: &Context,
    monitor: &dyn HealthMonitor,
    check: &HealthCheck,
) -> Result<Result<(), Unhealthy>, Panic> {
    let pauses = &context.core.pauses;
    let mut interruptions = 0;
    loop {
        pauses.wait_until_resumed(&context.pod).await;
        tokio::select! {
            biased;
            outcome = run_probe(monitor, check, &*context.core.clock) => return outcome,
            () = pauses.wait_until_paused(&context.pod), if interruptions < MAX_INTERRUPTIONS => interruptions += 1,
        }
    }
}

/// Runs a probe once, within its timeout.
async fn run_probe(
    monitor: &dyn HealthMonitor,
    check: &HealthCheck,
    clock: &dyn steersman_domain::ports::Clock,
) -> Result<Result<(), Unhealthy>, Panic> {
    tokio::select! {
        biased;
        outcome = catch_async(monitor.check(check)) => outcome,
        // The port must return by then.
        () = clock.sleep(check.timeout.saturating_add(Duration::from_millis(100))) => {
            Ok(Err(Unhealthy(format!("no response within {} s", check.timeout.as_secs()))))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn probes_of_adopted_containers_are_spread_over_their_period() {
        let period = Duration::from_secs(10);
        let part = |n: u32| initial_offset(period, &Uid::from(n.to_string().as_str()), "c", ProbeKind::Readiness);
        let mut seconds = [0; 10];
        (0..1000).for_each(|n| seconds[usize::try_from(part(n).as_secs()).expect("small")] += 1);
        assert!(seconds.iter().all(|count| (50..150).contains(count)), "{seconds:?}");
        assert_eq!(part(7), part(7));
        assert_ne!(part(7), initial_offset(period, &"7".into(), "c", ProbeKind::Liveness));
    }
}
