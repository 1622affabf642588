//! Checks the disks of a node. While one has failed, the node and its pods are not ready, and no pod starts.
//! `steersman_application::disk_health` decides.

use super::shared::Shared;
use std::sync::Arc;
use steersman_application::disk_health::{CHECK_TIMEOUT, CheckResult, DiskHealth};
use steersman_domain::ports::DiskCheck;

/// Number of sleeps that make up the timeout of a check.
const TIMEOUT_STEPS: u32 = 30;

/// Runs until it is dropped.
pub(super) async fn run(shared: Arc<Shared>, disks: Vec<Arc<dyn DiskCheck>>) {
    let mut health = DiskHealth::default();
    loop {
        shared.clock.sleep(health.delay()).await;
        let result = check_all(&shared, &disks, &mut health).await;
        health.observe(result);
        publish(&shared, &health);
        if health.failure().is_none() {
            remove_leftovers(&shared).await;
        }
    }
}

/// Checks the disks in turn. A check that hangs is reported at once, and then awaited: it occupies a thread, and so
/// would each further one.
async fn check_all(shared: &Shared, disks: &[Arc<dyn DiskCheck>], health: &mut DiskHealth) -> CheckResult {
    for disk in disks {
        let directory = disk.directory().display().to_string();
        let mut check = disk.check();
        let in_time = tokio::select! {
            biased;
            checked = &mut check => Some(checked),
            () = wait_for_timeout(shared) => None,
        };
        match in_time {
            Some(Ok(())) => {}
            Some(Err(error)) => {
                return CheckResult::Failed(format!("its disk fails: cannot write to {directory}: {error}").into());
            }
            None => {
                let seconds = CHECK_TIMEOUT.as_secs();
                let message = format!("its disk hangs: a write to {directory} has not ended within {seconds}s");
                let hangs = CheckResult::Hangs(message.into());
                health.observe(hangs.clone());
                publish(shared, health);
                let _too_late = check.await;
                return hangs;
            }
        }
    }
    CheckResult::Passed
}

/// Waits for [`CHECK_TIMEOUT`] in steps. A pause of the whole process or machine then counts as one step only.
async fn wait_for_timeout(shared: &Shared) {
    for _ in 0..TIMEOUT_STEPS {
        shared.clock.sleep(CHECK_TIMEOUT / TIMEOUT_STEPS).await;
    }
}

/// Tells the other tasks of a change.
fn publish(shared: &Shared, health: &DiskHealth) {
    if shared.disk_state.failure().as_ref() == health.failure() {
        return;
    }
    shared.disk_state.set_failure(health.failure().cloned());
    for (inbox, _) in shared.registry.all() {
        inbox.wake();
    }
    let node = &shared.config.node_name;
    match health.failure() {
        Some(failure) => tracing::error!(%node, "the node is not ready: {failure}"),
        None => tracing::warn!(%node, "the disk of the node works again"),
    }
}

async fn remove_leftovers(shared: &Shared) {
    for (runtime, pod) in shared.disk_state.take_leftovers() {
        if let Err(error) = runtime.remove_sandbox(&pod).await {
            tracing::warn!(%pod, %error, "cannot remove the files of a deleted pod, retrying");
            shared.disk_state.remove_later(runtime, pod);
        }
    }
}
