//! The wait between the removal of a pod from its Services and `preStop`.

use super::TrafficDrain;
use crate::node_agent::core::{Context, EventRecord};
use std::sync::Arc;
use std::time::Duration;
use steersman_application::pod::Observation;

/// On a pod: how many seconds to wait for all of its connections to drain.
const DRAIN_SECONDS: &str = "steersman.io/drain-seconds";

/// Longest wait for requests in flight. A watch or an event stream never ends, and a Service with
/// one pod is down meanwhile.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);

/// A longer wait is explained by an Event.
const REPORT_AFTER: Duration = Duration::from_secs(1);

/// Removes the pod from all proxies, and waits for its requests in flight, for `limit` at most.
pub(crate) async fn drain(context: Context, traffic: Arc<dyn TrafficDrain>, limit: Duration) {
    let clock = &context.core.clock;
    let uid = &context.pod.metadata.uid;
    let requested = requested_wait(&context);
    let timeout = requested.unwrap_or(REQUEST_TIMEOUT).min(limit);
    let (drained, awaited) = match requested {
        Some(_) => (traffic.drain(uid, timeout), "open connections"),
        None => (traffic.drain_requests(uid, timeout), "requests in flight"),
    };
    let overdue = async {
        clock.sleep(REPORT_AFTER).await;
        if timeout > REPORT_AFTER {
            let message = format!(
                "Waiting up to {:.0}s for {awaited} before the containers are stopped; to change this timeout, set \
                 the annotation {DRAIN_SECONDS}",
                timeout.as_secs_f64()
            );
            context.record_event(EventRecord::normal("Draining", "", message));
        }
        clock.sleep(timeout).await;
    };
    tokio::select! {
        biased;
        () = drained => {}
        // The port must have returned a second ago. This guards against an implementation that hangs.
        () = overdue => {}
    }
    context.inbox.push(Observation::Drained);
}

/// Returns the wait that the pod asks for. An invalid one is reported and has no effect.
fn requested_wait(context: &Context) -> Option<Duration> {
    let text = context.pod.metadata.annotations.get(DRAIN_SECONDS)?;
    let seconds = text.parse().ok();
    if seconds.is_none() {
        let message = format!("the annotation {DRAIN_SECONDS} is {text:?}: set a whole number of seconds, such as 60");
        context.record_event(EventRecord::warning("InvalidDrainSeconds", "", message));
    }
    seconds.map(Duration::from_secs)
}
