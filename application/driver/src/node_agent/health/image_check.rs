//! Health checks as Docker runs them, for pods with `steersman.io/health-check`.

use super::ports::wait_until_one_opens;
use crate::node_agent::core::{Context, EventRecord, RETRY_INTERVAL};
use crate::supervision::catch_async;
use std::sync::Arc;
use std::time::Duration;
use steersman_application::image_sharing::sent::names_on_node;
use steersman_application::pod::tcp_ports;
use steersman_domain::compose::CheckTimings;
use steersman_domain::ports::{ImageDetails, ImageError, ImageStore, Runtime};
use steersman_domain::{Container, Pod};

/// Shortest delay between the early checks of a container.
const MIN_EARLY_DELAY: Duration = Duration::from_millis(100);
/// Age of a container until which the failures of its early checks are expected, and get no Event.
pub(super) const QUIET_START: Duration = Duration::from_secs(10);

/// The pace of the checks of a container that has not been healthy yet. Docker's usual period of 30 seconds would keep
/// all that depends on the container waiting.
///
/// Checks come early only once the container listens on one of its ports. The images of PostgreSQL, MySQL and MongoDB
/// create their databases with a temporary server that is closed to the network, but passes the usual checks.
pub(super) struct EarlyChecks {
    runtime: Arc<dyn Runtime>,
    /// The declared and the exposed ports. Empty once one of them has opened.
    closed_ports: Vec<u16>,
}

impl EarlyChecks {
    pub(super) fn new(runtime: Arc<dyn Runtime>, container: &Container, exposed_ports: &[u16]) -> Self {
        let mut closed_ports = tcp_ports(container);
        for port in exposed_ports {
            if !closed_ports.contains(port) {
                closed_ports.push(*port);
            }
        }
        EarlyChecks { runtime, closed_ports }
    }

    /// Waits until the container listens, but no longer than `limit`.
    pub(super) async fn wait_for_listener(&mut self, context: &Context, limit: Duration) {
        if self.closed_ports.is_empty() {
            return;
        }
        let is_open = tokio::select! {
            biased;
            _exists = wait_until_one_opens(context, &*self.runtime, &self.closed_ports) => true,
            () = context.core.clock.sleep(limit) => false,
        };
        if is_open {
            self.closed_ports.clear();
        }
    }

    /// Waits after a failed check of a container of this age. The delay adds at most a quarter to a start.
    pub(super) async fn wait_after_failure(&mut self, context: &Context, age: Duration, period: Duration) {
        if self.closed_ports.is_empty() {
            context.core.clock.sleep((age / 4).max(MIN_EARLY_DELAY).min(period)).await;
        } else {
            self.wait_for_listener(context, period).await;
        }
    }
}

/// Returns the details of a container's image, with the timings of its pod. It returns only once the image
/// could be inspected, so that no container counts as ready without its check.
pub(super) async fn health_of_image(context: &Context, runtime: &dyn Runtime, container: &Container) -> ImageDetails {
    let Some(store) = runtime.images() else { return ImageDetails::default() };
    let mut health = loop {
        let problem = match catch_async(Box::pin(inspect(&*store, &context.pod, container))).await {
            Ok(Ok(health)) => break health,
            Ok(Err(error)) => error.to_string(),
            Err(panic) => format!("the image store panicked: {panic}"),
        };
        let message = format!("failed to read the image's health check: {problem}");
        context.record_event(EventRecord::warning("Unhealthy", &container.name, message));
        context.core.clock.sleep(RETRY_INTERVAL).await;
    };
    if let (Some(probe), Some(timings)) = (&mut health.check, CheckTimings::of(&context.pod)) {
        probe.period_seconds = timings.period_seconds.unwrap_or(probe.period_seconds);
        probe.timeout_seconds = timings.timeout_seconds.unwrap_or(probe.timeout_seconds);
        probe.failure_threshold = timings.failure_threshold.unwrap_or(probe.failure_threshold);
    }
    health
}

async fn inspect(store: &dyn ImageStore, pod: &Pod, container: &Container) -> Result<ImageDetails, ImageError> {
    for name in names_on_node(pod, container) {
        if let Some(image) = store.find(&name).await? {
            return store.details(&image).await;
        }
    }
    // The name may have been removed from the node while the container ran.
    Ok(ImageDetails::default())
}
