//! Waits for the ports of a pod, and connects to them.

use super::Inner;
use super::pod::Pod;
use std::sync::atomic::Ordering;
use std::time::Duration;
use steersman_domain::Backoff;
use steersman_domain::ports::{PodStream, RuntimeError};
use steersman_network::{pod_sockets, port_stream};
use tokio::sync::Notify;

/// Bounds of the interval between connection attempts. If the shim sees the pod's calls, a
/// listening pod is noticed at once.
const POLL: Backoff = Backoff::new(Duration::from_millis(1), Duration::from_millis(100));

/// Opens a stream to a port of the pod.
pub(super) async fn connect(inner: &Inner, pod: &Pod, port: u16) -> Result<PodStream, RuntimeError> {
    if pod.released.load(Ordering::Acquire) {
        return Err(RuntimeError::NotFound(format!("the address of pod {}", pod.uid())));
    }
    // A pod whose binds are not rewritten may itself listen on all addresses.
    let can_trace_pods = inner.privileges.can_trace_others() || !rustix::process::geteuid().is_root();
    if inner.images.is_none() && can_trace_pods && inner.rewriting().await.is_ok() {
        port_stream::refuse_host_port(port)?;
    }
    port_stream::connect(pod.sandbox.ip, port).await
}

/// Returns when every port accepts connections. Has no timeout.
pub(super) async fn ports_open(pod: &Pod, ports: &[u16]) {
    for port in ports {
        let address = (pod.sandbox.ip, *port).into();
        poll_until(&pod.listening, || async move { pod_sockets::connect(address).await.is_ok() }).await;
    }
}

/// Repeats an attempt until it succeeds, at growing intervals and whenever the pod calls `listen`.
async fn poll_until<F: Future<Output = bool>>(listening: &Notify, attempt: impl Fn() -> F) {
    let mut delay = POLL.first;
    loop {
        // Registered before the attempt, so that no call between the attempt and the wait is missed.
        let called = listening.notified();
        tokio::pin!(called);
        called.as_mut().enable();
        if attempt().await {
            return;
        }
        tokio::select! {
            biased;
            () = called => {
                // The event arrives before the kernel performs the call.
                delay = POLL.first;
                tokio::time::sleep(POLL.first).await;
            }
            () = tokio::time::sleep(delay) => delay = POLL.after(delay),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::time::{Instant, sleep_until};

    #[tokio::test(start_paused = true)]
    async fn a_call_of_listen_is_noticed_before_the_next_poll() {
        // By then the interval is at its longest.
        for millis in [1000, 1030, 1060] {
            let listening = Notify::new();
            let opens = Instant::now() + Duration::from_millis(millis);
            let call = async {
                sleep_until(opens).await;
                listening.notify_waiters();
            };
            tokio::join!(poll_until(&listening, || async { Instant::now() >= opens }), call);
            assert_eq!(opens.elapsed(), POLL.first);
        }
    }
}
