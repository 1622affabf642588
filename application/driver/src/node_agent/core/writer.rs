//! Writes the statuses and events of all pods of a node in one task: the whole queue goes into one
//! request. A final status is retried until the API has accepted it or the object is gone.

use super::events::EventWrite;
use super::shared_status::SharedStatus;
use super::write_queue::{PendingStatus, WriteQueue};
use std::sync::Arc;
use std::time::Duration;
use steersman_application::client::{ApiError, Client, DeleteOptions, Part, Write, WriteOptions};
use steersman_application::pod::{Observation, merge};
use steersman_domain::ports::Clock;
use steersman_domain::{Backoff, Object, Pod, PodStatus, Resource, Stored};

/// Initial and maximum delay if the API is unreachable; doubled after each failure.
const RETRY: Backoff = Backoff::new(Duration::from_millis(200), Duration::from_secs(5));

/// Result of a status write.
enum WriteResult {
    Written,
    /// The object was deleted or replaced by another of the same name.
    Gone,
    /// Retry after a delay.
    Retry(Box<PendingStatus>),
    /// Another client wrote concurrently: retry at once, based on its version.
    Rebased(Box<PendingStatus>),
}

/// Runs the writer task.
pub(crate) async fn run(queue: Arc<WriteQueue>, client: Arc<dyn Client>, clock: Arc<dyn Clock>) {
    let mut wait = RETRY.first;
    loop {
        let Some((statuses, events)) = queue.take() else {
            queue.wait().await;
            continue;
        };
        let retries = write(&queue, &*client, statuses, events).await;
        if retries.is_empty() {
            wait = RETRY.first;
            continue;
        }
        retries.into_iter().for_each(|pending| queue.requeue(pending));
        clock.sleep(wait).await;
        wait = RETRY.after(wait);
    }
}

fn options() -> WriteOptions {
    WriteOptions { field_manager: "node-agent".into(), ..WriteOptions::default() }
}

/// Writes one batch. Returns the statuses to retry after a delay.
async fn write(
    queue: &WriteQueue,
    client: &dyn Client,
    statuses: Vec<PendingStatus>,
    events: Vec<EventWrite>,
) -> Vec<PendingStatus> {
    let (changed, unchanged): (Vec<PendingStatus>, Vec<PendingStatus>) =
        statuses.into_iter().partition(|p| *p.status != p.base.status);
    let mut writes: Vec<Write> = changed.iter().map(status_write).collect();
    writes.extend(events.iter().map(|event| match event {
        EventWrite::New(_) => Write::Create(event.object()),
        EventWrite::Repeated(_) => Write::Update(event.object(), Part::Main),
    }));
    let mut results = if writes.is_empty() { Vec::new() } else { client.write(writes, &options()).await };
    let event_results = results.split_off(changed.len().min(results.len()));
    recreate_events(client, &events, event_results).await;

    let mut retries = Vec::new();
    let mut deletes = Vec::new();
    let mut results = results.into_iter();
    for mut pending in changed {
        let result = results.next().unwrap_or_else(|| Err(ApiError::Unavailable("no response from the server".into())));
        match handle_response(client, &mut pending, result).await {
            WriteResult::Written => deletes.push(pending),
            WriteResult::Gone => notify_reported(&pending),
            WriteResult::Retry(pending) => retries.push(*pending),
            WriteResult::Rebased(pending) => queue.requeue(*pending),
        }
    }
    deletes.extend(unchanged);
    retries.extend(finish(client, deletes).await);
    retries
}

fn status_write(pending: &PendingStatus) -> Write {
    let Pod { metadata, spec, extra, .. } = &*pending.base;
    let status = PodStatus::clone(&pending.status);
    let pod = Pod { metadata: metadata.clone(), spec: spec.clone(), status, extra: extra.clone() };
    Write::Update(Object::Pod(Arc::new(pod)), Part::Status)
}

fn notify_reported(pending: &PendingStatus) {
    if pending.report.is_some() {
        pending.inbox.push(Observation::Reported);
    }
}

/// Interprets the response to a status write.
async fn handle_response(
    client: &dyn Client,
    pending: &mut PendingStatus,
    result: Result<Arc<Stored>, ApiError>,
) -> WriteResult {
    match result {
        Ok(stored) => {
            if let Some(pod) = stored.typed::<Pod>() {
                pending.inbox.update_pod(pod);
                pending.base = Arc::clone(pod);
            }
            WriteResult::Written
        }
        Err(ApiError::NotFound(_)) => WriteResult::Gone,
        Err(ApiError::Conflict { .. }) => match client.get(&pending.base.key()).await {
            Ok(stored) => match stored.typed::<Pod>().filter(|pod| pod.metadata.uid == pending.base.metadata.uid) {
                Some(pod) => {
                    let mut next = pending.clone();
                    next.base = Arc::clone(pod);
                    next.status = SharedStatus::new(pod, merge(&pod.status, &pending.status));
                    WriteResult::Rebased(Box::new(next))
                }
                None => WriteResult::Gone,
            },
            Err(ApiError::NotFound(_)) => WriteResult::Gone,
            Err(_) => WriteResult::Retry(Box::new(pending.clone())),
        },
        Err(
            error @ (ApiError::Invalid { .. }
            | ApiError::BadRequest(_)
            | ApiError::NotSupported(_)
            | ApiError::MultipleDisruptionBudgets),
        ) => {
            // A retry would not help.
            tracing::warn!(pod = %pending.base.metadata.name, %error, "the API rejected a pod status");
            WriteResult::Written
        }
        Err(
            ApiError::AlreadyExists(_)
            | ApiError::Forbidden { .. }
            | ApiError::QuotaExceeded { .. }
            | ApiError::NamespaceTerminating(_)
            | ApiError::ResourceVersionTooLarge(_)
            | ApiError::Expired(_)
            | ApiError::TooManyRequests { .. }
            | ApiError::EvictionRefused { .. }
            | ApiError::Unavailable(_)
            | ApiError::Late(_)
            | ApiError::Unauthorized(_),
        ) => WriteResult::Retry(Box::new(pending.clone())),
    }
}

/// Deletes the objects of terminated pods, and notifies the waiting workers.
async fn finish(client: &dyn Client, written: Vec<PendingStatus>) -> Vec<PendingStatus> {
    let (deletes, others): (Vec<PendingStatus>, Vec<PendingStatus>) =
        written.into_iter().partition(|pending| pending.report == Some(true));
    others.iter().for_each(notify_reported);
    if deletes.is_empty() {
        return Vec::new();
    }
    let write = |pending: &PendingStatus| {
        let options = DeleteOptions {
            grace_period_seconds: Some(0),
            uid: Some(pending.base.metadata.uid.clone()),
            ..DeleteOptions::default()
        };
        Write::Delete(pending.base.key(), options)
    };
    let results = client.write(deletes.iter().map(write).collect(), &options()).await;
    let mut retries = Vec::new();
    let mut results = results.into_iter();
    for pending in deletes {
        match results.next() {
            Some(Ok(_) | Err(ApiError::NotFound(_))) => notify_reported(&pending),
            // Either another client wrote concurrently, or another object has the name now.
            Some(Err(ApiError::Conflict { .. })) if is_gone(client, &pending).await => notify_reported(&pending),
            Some(Err(error)) => {
                tracing::debug!(pod = %pending.base.metadata.name, %error, "deleting a terminated pod failed, retrying");
                retries.push(pending);
            }
            None => retries.push(pending),
        }
    }
    retries
}

/// Returns whether the object of a status is known to be gone.
async fn is_gone(client: &dyn Client, pending: &PendingStatus) -> bool {
    match client.get(&pending.base.key()).await {
        Ok(stored) => stored.object.meta().uid != pending.base.metadata.uid,
        Err(error) => matches!(error, ApiError::NotFound(_)),
    }
}

/// Recreates the objects of counted events that have expired.
async fn recreate_events(client: &dyn Client, events: &[EventWrite], results: Vec<Result<Arc<Stored>, ApiError>>) {
    let expired = events.iter().zip(&results).filter(|(event, result)| {
        matches!(event, EventWrite::Repeated(_)) && matches!(result, Err(ApiError::NotFound(_)))
    });
    let writes: Vec<Write> = expired.map(|(event, _)| Write::Create(event.object())).collect();
    if !writes.is_empty() {
        let recreated = client.write(writes, &options()).await;
        tracing::debug!(events = recreated.len(), "recreated expired events");
    }
}
