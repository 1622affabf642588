//! Health checks as Docker runs them, for pods with `steersman.io/health-check`.

use super::context::{Context, RETRY_INTERVAL};
use super::events::EventRecord;
use crate::supervision::catch_async;
use std::time::Duration;
use steersman_application::pod::image_reference;
use steersman_domain::compose::CheckTimings;
use steersman_domain::ports::{ImageError, ImageStore, Runtime};
use steersman_domain::{Container, Probe};

/// Shortest delay between the early checks of a container.
const MIN_EARLY_DELAY: Duration = Duration::from_millis(100);
/// Age of a container until which the failures of its early checks are expected, and get no Event.
pub(super) const QUIET_START: Duration = Duration::from_secs(10);

/// Returns the delay after a failed check of a container that has not been healthy yet. Docker's usual period of 30
/// seconds would keep all that depends on the container waiting. This delay adds at most a quarter to a start.
pub(super) fn early_delay(age: Duration, period: Duration) -> Duration {
    (age / 4).max(MIN_EARLY_DELAY).min(period)
}

/// Returns the health check of a container's image with the timings of its pod, or `None` if the image has none. It
/// returns only once the image could be inspected, so that no container counts as ready without its check.
pub(super) async fn probe_of_image(context: &Context, runtime: &dyn Runtime, container: &Container) -> Option<Probe> {
    let timings = CheckTimings::of(&context.pod)?;
    let store = runtime.images()?;
    let mut probe = loop {
        let problem = match catch_async(Box::pin(inspect(&*store, container))).await {
            Ok(Ok(probe)) => break probe?,
            Ok(Err(error)) => error.to_string(),
            Err(panic) => format!("the image store panicked: {panic}"),
        };
        let message = format!("cannot read the health check of the image: {problem}");
        context.record_event(EventRecord::warning("Unhealthy", &container.name, message));
        context.shared.clock.sleep(RETRY_INTERVAL).await;
    };
    probe.period_seconds = timings.period_seconds.unwrap_or(probe.period_seconds);
    probe.timeout_seconds = timings.timeout_seconds.unwrap_or(probe.timeout_seconds);
    probe.failure_threshold = timings.failure_threshold.unwrap_or(probe.failure_threshold);
    Some(probe)
}

async fn inspect(store: &dyn ImageStore, container: &Container) -> Result<Option<Probe>, ImageError> {
    let Ok(reference) = image_reference(container) else { return Ok(None) };
    // The name may have been removed from the node while the container ran.
    let Some(image) = store.find(&reference).await? else { return Ok(None) };
    store.health_check(&image).await
}
