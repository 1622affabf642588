//! Lifecycle hooks: a command in the container, an HTTP request to the pod, or a pause.

use super::action::http_action;
use crate::node_agent::core::guarded;
use crate::supervision::catch_async;
use std::net::Ipv4Addr;
use std::time::Duration;
use steersman_domain::ports::{Clock, HealthCheck, Runtime};
use steersman_domain::{Container, LifecycleHandler, Uid};

/// The container of a hook.
pub(crate) struct HookTarget<'a> {
    pub(crate) pod: &'a Uid,
    pub(crate) ip: Ipv4Addr,
    pub(crate) container: &'a Container,
}

/// Runs a hook. The error is the message for the event.
pub(crate) async fn run_hook(
    hook: &LifecycleHandler,
    target: &HookTarget<'_>,
    runtime: &dyn Runtime,
    clock: &dyn Clock,
    timeout: Duration,
) -> Result<(), String> {
    let HookTarget { pod, ip, container } = *target;
    if let Some(exec) = &hook.exec {
        let command: Vec<String> = exec.command.iter().map(ToString::to_string).collect();
        let result = guarded(runtime.exec(pod, &container.name, &command, timeout)).await.map_err(|e| e.to_string())?;
        return match result.exit_code {
            0 => Ok(()),
            code => Err(format!(
                "command '{}' exited with {code}: {}",
                command.join(" "),
                String::from_utf8_lossy(&result.output).trim()
            )),
        };
    }
    if let Some(get) = &hook.http_get {
        let action = http_action(container, get)?;
        let check = HealthCheck { pod: pod.clone(), container: container.name.clone(), ip, action, timeout };
        let result = catch_async(runtime.check(&check)).await.map_err(|panic| {
            tracing::error!(%panic, "a runtime panicked");
            format!("the runtime panicked: {panic}")
        })?;
        return result.map_err(|error| error.to_string());
    }
    if let Some(sleep) = &hook.sleep {
        clock.sleep(Duration::from_secs(u64::try_from(sleep.seconds).unwrap_or(0)).min(timeout)).await;
        return Ok(());
    }
    Err("unsupported hook action: use exec, httpGet or sleep".to_owned())
}
