//! Notices shims that do not respond. Such a shim relays neither the output nor the exits of its containers.
//!
//! A shim is never killed, since its containers would end with it, and it may only be waiting for one that starts slowly. A
//! stopped shim is continued, and any other is reported in a condition of the node.

use super::pod::Pod;
use super::{Inner, devices};
use crate::process::record::ProcessId;
use crate::process::wire::{HANDSHAKE_VERSION, Request};
use rustix::process::Signal;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;
use steersman_domain::ports::RuntimeError;
use steersman_domain::{Condition, Node, Time};

/// Interval between checks. It is also the longest wait of a caller that has other pods to serve.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// The open checks at which a shim is reported: the one that has asked it, and those of half a minute. Checks are counted
/// instead of time, because none happens while the machine is suspended.
const REPORT_AT: u32 = 7;

/// Checks all shims, and the devices of their containers, until the runtime is dropped.
pub(super) async fn run(runtime: Weak<Inner>) {
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        let Some(inner) = runtime.upgrade() else { return };
        for pod in inner.unreleased_pods() {
            devices::stop_unplugged(&inner, &pod);
            check(&inner, pod);
        }
    }
}

fn check(inner: &Arc<Inner>, pod: Arc<Pod>) {
    let open = pod.open_checks.fetch_add(1, Ordering::Relaxed) + 1;
    if open == 1 {
        tokio::spawn(ask(inner.clone(), pod));
        return;
    }
    pod.continue_stopped_shim();
    if open == REPORT_AT {
        tracing::error!("{}", pod.silence());
    }
}

/// Waits until the shim responds or ends. The shims of all releases know this request.
async fn ask(inner: Arc<Inner>, pod: Arc<Pod>) {
    let was_connected = pod.is_connected();
    let has_responded = pod.request(&inner, Request::Hello { version: HANDSHAKE_VERSION }).await.is_ok();
    let was_slow = pod.open_checks.swap(0, Ordering::Relaxed) > 1;
    if has_responded && was_slow {
        // The renewals of that time were not sent, and the next one might come too late.
        let _repeated_by_the_heartbeat = pod.renew_lease(&inner).await;
    } else if !has_responded && !was_connected && !pod.has_shim() && pod.has_running_containers() {
        // A shim that was too slow for its adoption has no connection whose end would be noticed.
        pod.connection_closed(&inner).await;
    }
}

impl Inner {
    /// Returns a condition for each shim that has not responded for long.
    pub(super) fn silent_shims(&self) -> Vec<Condition> {
        let mut conditions = Vec::new();
        for pod in self.unreleased_pods() {
            if pod.open_checks.load(Ordering::Relaxed) >= REPORT_AT {
                conditions.push(Condition::new(Node::PART_DOWN, true, "ShimHangs", pod.silence(), Time::default()));
            }
        }
        conditions
    }

    pub(super) fn unreleased_pods(&self) -> Vec<Arc<Pod>> {
        self.pods.lock().values().filter(|pod| !pod.released.load(Ordering::Acquire)).cloned().collect()
    }
}

impl Pod {
    /// Continues the shim if a signal has stopped it.
    pub(super) fn continue_stopped_shim(&self) {
        if let Some(shim) = self.shim().filter(ProcessId::is_stopped) {
            let spec = &self.sandbox.spec;
            tracing::warn!("pod {}/{}: its shim was stopped by a signal: sending SIGCONT", spec.namespace, spec.name);
            shim.signal(Signal::CONT);
        }
    }

    /// Runs a call of the shim for a caller that serves all pods, such as the node's heartbeat. Fails if the shim is slow.
    pub(super) async fn unless_silent<T>(
        &self,
        call: impl Future<Output = Result<T, RuntimeError>>,
    ) -> Result<T, RuntimeError> {
        let is_known_to_be_slow = self.open_checks.load(Ordering::Relaxed) > 1;
        if !is_known_to_be_slow && let Ok(result) = tokio::time::timeout(CHECK_INTERVAL, call).await {
            return result;
        }
        Err(RuntimeError::Unavailable(format!("pod {}: its shim is not responding", self.uid())))
    }

    fn silence(&self) -> String {
        let spec = &self.sandbox.spec;
        let remedy = self.shim().map(|shim| format!(" (`kill -9 {}` on its host restarts the pod)", shim.pid));
        format!("the shim of pod {}/{} is not responding{}", spec.namespace, spec.name, remedy.unwrap_or_default())
    }
}
