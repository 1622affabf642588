//! Waits for the ports of a pod, and connects to them.

use super::Inner;
use super::pod::Pod;
use crate::{pod_sockets, port_stream};
use std::sync::atomic::Ordering;
use std::time::Duration;
use steersman_domain::ports::{PodStream, RuntimeError};

/// Bounds of the interval between connection attempts. If the shim sees the pod's calls, a
/// listening pod is noticed at once.
const MIN_POLL_INTERVAL: Duration = Duration::from_millis(1);
const MAX_POLL_INTERVAL: Duration = Duration::from_millis(100);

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
        let mut delay = MIN_POLL_INTERVAL;
        loop {
            // Registered before the attempt, so that no call between the attempt and the wait is
            // missed.
            let listening = pod.listening.notified();
            tokio::pin!(listening);
            listening.as_mut().enable();
            if pod_sockets::connect((pod.sandbox.ip, *port).into()).await.is_ok() {
                break;
            }
            tokio::select! {
                biased;
                () = listening => {
                    // The event arrives before the kernel performs the call.
                    delay = MIN_POLL_INTERVAL;
                    tokio::time::sleep(MIN_POLL_INTERVAL).await;
                }
                () = tokio::time::sleep(delay) => delay = (delay * 2).min(MAX_POLL_INTERVAL),
            }
        }
    }
}
