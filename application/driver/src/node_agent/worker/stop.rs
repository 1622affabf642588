//! Stops containers.

use super::effects::ContainerTarget;
use crate::node_agent::core::{Context, EventRecord, guarded};
use crate::node_agent::health::{HookTarget, run_hook};
use std::time::Duration;
use steersman_application::pod::Observation;
use steersman_domain::ports::{ContainerRecord, RuntimeError};
use steersman_domain::{Str, Time};
use tokio::sync::watch;

/// Minimum grace period of a container after its preStop hook has used it up, as in Kubernetes.
const MIN_GRACE_PERIOD: Duration = Duration::from_secs(2);

/// Runs the preStop hook, then stops the container before the deadline, which may be shortened
/// meanwhile.
pub(super) async fn stop(
    context: Context,
    ContainerTarget { runtime, ip, container, attempt }: ContainerTarget,
    reason: String,
    mut deadline: watch::Receiver<Time>,
) {
    let uid = &context.pod.metadata.uid;
    let name = &container.name;
    context.record_event(EventRecord::normal("Killing", name, reason));
    let hook = container.lifecycle.as_ref().and_then(|l| l.pre_stop.as_ref());
    let mut min_grace = Duration::ZERO;
    let remaining = deadline.borrow().since(context.now());
    if let Some(hook) = hook.filter(|_| remaining > Duration::ZERO) {
        min_grace = MIN_GRACE_PERIOD;
        let target = HookTarget { pod: uid, ip, container: &container };
        let outcome = tokio::select! {
            biased;
            outcome = run_hook(hook, &target, &*runtime, &*context.core.clock, remaining) => outcome,
            () = wait_for_deadline(&context, deadline.clone()) => Err("it did not exit within the grace period".to_owned()),
        };
        if let Err(error) = outcome {
            context.record_event(EventRecord::warning(
                "FailedPreStopHook",
                name,
                format!("PreStopHook failed: {error}"),
            ));
        }
    }
    let result = loop {
        let grace = deadline.borrow_and_update().since(context.now()).max(min_grace);
        tokio::select! {
            biased;
            result = guarded(runtime.stop_container(uid, name, grace)) => break result,
            // A shorter grace period: the next stop request moves the runtime's deadline forward.
            Ok(()) = deadline.changed() => min_grace = Duration::ZERO,
        }
    };
    let container = name.clone();
    context.inbox.push(match result {
        Ok(exit) => Observation::Exited {
            record: ContainerRecord {
                name: container,
                attempt,
                id: Str::default(),
                pid: None,
                started_at: Time::from_micros(exit.started_at_micros),
                exit: Some(exit),
            },
        },
        Err(RuntimeError::NotFound(_)) => Observation::Vanished { container, attempt },
        Err(error) => {
            tracing::warn!(pod = %context.pod.metadata.name, %container, %error, "failed to stop a container");
            Observation::StopFailed { container, attempt }
        }
    });
}

/// Waits until the deadline has passed, even if it is moved.
async fn wait_for_deadline(context: &Context, mut deadline: watch::Receiver<Time>) {
    loop {
        let remaining = deadline.borrow_and_update().since(context.now());
        if remaining == Duration::ZERO {
            return;
        }
        tokio::select! {
            biased;
            () = context.core.clock.sleep(remaining) => return,
            Ok(()) = deadline.changed() => {}
        }
    }
}
