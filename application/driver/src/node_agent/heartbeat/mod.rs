//! The task that registers the node, and keeps its status and its lease up to date. It collects the conditions of all
//! features.

mod devices;
mod objects;
mod parts;

use super::features::Features;
use super::fence::Renewal;
use super::functions::{self, FunctionNames};
use super::metrics::Sampler;
use crate::supervision::{Supervisor, within};
use objects::{desired_node, differs, renewed_lease};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use steersman_application::backups::health::KEPT_ASIDE;
use steersman_application::client::{ApiError, Part, WriteOptions};
pub use steersman_application::controllers::nodes::node_lifecycle::LEASE_NAMESPACE;
use steersman_application::controllers::nodes::node_lifecycle::RENEWALS_PER_LEASE;
use steersman_application::disk_health;
use steersman_domain::usage::{NodeUsage, USAGE};
use steersman_domain::{Condition, Key, Kind, Lease, Map, Node, Object, Resource, Revision};

/// Delay before a failed registration or renewal is retried.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Delay before a retry if the node's function labels conflicted with another write. Jobs are waiting for the labels.
const LABEL_RETRY_INTERVAL: Duration = Duration::from_millis(10);

/// Maximum wait for the status of a runtime. A heartbeat that waited longer could lose the node, and with it the
/// pods of the other runtimes.
const RUNTIME_TIMEOUT: Duration = Duration::from_secs(10);

/// Default lease duration, as in Kubernetes.
const DEFAULT_LEASE_DURATION: Duration = Duration::from_secs(40);

/// Returns the lease duration from the server's last response.
fn lease_duration(lease: Option<&Lease>) -> Duration {
    let seconds = lease.and_then(|lease| lease.spec.lease_duration_seconds).and_then(|secs| u64::try_from(secs).ok());
    seconds.filter(|secs| *secs > 0).map_or(DEFAULT_LEASE_DURATION, Duration::from_secs)
}

/// State of the task between iterations.
#[derive(Default)]
struct NodeTaskState {
    lease: Option<Arc<Lease>>,
    /// Time of the last status write, by the monotonic clock.
    status_at: Option<Duration>,
    /// The input of the last check that found nothing to write.
    unchanged: Option<StatusInput>,
    /// The worker types that the current heartbeat advertises.
    functions: FunctionNames,
    sampler: Sampler,
}

/// The changing input of the node's status.
struct StatusInput {
    revision: Revision,
    conditions: Vec<Condition>,
    handlers: Vec<&'static str>,
    offered: Map<i64>,
}

/// Registers the node, then renews its lease and status. Never returns.
pub(super) async fn run(features: Arc<Features>, supervisor: Supervisor) {
    let core = &features.core;
    let mut state = NodeTaskState::default();
    let mut pressure = features.pressure.shortages.subscribe();
    let mut disk_failure = features.pressure.disks.subscribe();
    loop {
        let wanted = features.functions.wanted();
        if wanted != state.functions {
            state.functions = wanted;
            state.unchanged = None;
        }
        let limit = lease_duration(state.lease.as_deref()) / RENEWALS_PER_LEASE;
        let result = {
            let mut work = pin!(heartbeat(&features, &supervisor, &mut state));
            let in_time = tokio::select! {
                biased;
                result = &mut work => Some(result),
                () = core.clock.sleep(limit) => None,
            };
            match in_time {
                Some(result) => result,
                None => {
                    // A connection to a hanging server can stay open for long, and the node would
                    // be marked unreachable. Switching cancels pending requests.
                    core.client.leave_server().await;
                    work.await
                }
            }
        };
        let wait = match result {
            Ok(()) => {
                let renewal = lease_duration(state.lease.as_deref()) / RENEWALS_PER_LEASE;
                renewal.min(core.config.lease_interval).min(core.config.usage_interval)
            }
            Err(error) => {
                let node = &core.config.node_name;
                match error {
                    // Controllers write a new node at the same time.
                    ApiError::Conflict { .. } => tracing::debug!(%node, %error, "the node has changed: retrying"),
                    _ => tracing::warn!(%node, %error, "updating the node status or lease failed"),
                }
                // The cached lease may be outdated and cause the error.
                state.lease = None;
                if matches!(error, ApiError::Conflict { .. }) && features.functions.is_outdated() {
                    LABEL_RETRY_INTERVAL
                } else {
                    RETRY_INTERVAL.min(core.config.lease_interval)
                }
            }
        };
        // The taint must be in place before the replacement of an evicted pod is scheduled.
        tokio::select! {
            biased;
            _ = pressure.changed() => {}
            _ = disk_failure.changed() => {}
            () = features.functions.changed_from(&state.functions) => {}
            () = core.clock.sleep(wait) => {}
        }
    }
}

async fn heartbeat(features: &Features, supervisor: &Supervisor, state: &mut NodeTaskState) -> Result<(), ApiError> {
    let core = &features.core;
    let node = sync_node(features, supervisor, state).await?;
    features.functions.confirm(state.functions.clone());
    features.storage.confirm_authorities(&node);
    // The node must not be lost for want of metrics.
    let limit = lease_duration(state.lease.as_deref()) / RENEWALS_PER_LEASE / 2;
    let usage = within(&*core.clock, limit, "MetricsSource", state.sampler.sample(&features.metrics)).await.flatten();
    let sent_at = core.clock.monotonic();
    let lease = renew_lease(features, state.lease.as_ref(), &node, usage).await?;
    let duration = lease_duration(Some(&lease));
    state.lease = Some(lease);
    features.fence.record_renewal(Renewal { sent_at, duration }, &core.registry, &core.runtimes).await;
    Ok(())
}

fn options() -> WriteOptions {
    WriteOptions { field_manager: "node-agent".into(), ..WriteOptions::default() }
}

fn typed<T: Resource>(object: &Object) -> Result<Arc<T>, ApiError> {
    let found = T::from_object(object).cloned();
    found.ok_or_else(|| ApiError::Unavailable(format!("unexpected response from the server: not a {}", T::KIND)))
}

async fn sync_node(
    features: &Features,
    supervisor: &Supervisor,
    state: &mut NodeTaskState,
) -> Result<Arc<Node>, ApiError> {
    let core = &features.core;
    let key = Key::cluster(Kind::Node, &core.config.node_name);
    let existing = match core.client.get(&key).await {
        Ok(stored) => Some((typed::<Node>(&stored.object)?, stored.revision)),
        Err(ApiError::NotFound(_)) => None,
        Err(error) => return Err(error),
    };
    let (existing, revision) = existing.unzip();
    let mut conditions = Vec::from(features.pressure.shortages.borrow().conditions());
    conditions.extend(features.traffic.conditions());
    conditions.extend(features.pressure.disks.failure().as_ref().map(disk_health::node_condition));
    let kept_aside = features.storage.kept_aside();
    let has_kept_aside = kept_aside.is_some();
    conditions.extend(kept_aside);
    let mut handlers = Vec::new();
    let mut offered = Map::new();
    for (handler, runtime) in &core.runtimes {
        let status = async { (runtime.conditions().await, runtime.is_available().await, runtime.devices().await) };
        // A runtime without a status gets no new pods.
        if let Some((reported, is_available, amounts)) = within(&*core.clock, RUNTIME_TIMEOUT, "Runtime", status).await
        {
            conditions.extend(reported);
            handlers.extend(is_available.then_some(*handler));
            for (name, amount) in amounts {
                offered.insert(name, amount);
            }
        }
    }
    conditions.extend(supervisor.conditions());
    parts::combine(&mut conditions, existing.as_deref());
    let elapsed = core.clock.monotonic();
    let due = state.status_at.is_none_or(|at| elapsed.saturating_sub(at) >= core.config.status_interval);
    if let (false, Some(node), Some(last)) = (due, &existing, &state.unchanged)
        && revision == Some(last.revision)
        && last.conditions == conditions
        && last.handlers == handlers
        && last.offered == offered
    {
        return Ok(Arc::clone(node));
    }
    let now = core.clock.now();
    let directories = features.storage.root();
    let mut node = desired_node(&core.config, &handlers, &conditions, directories, existing.as_deref(), now);
    devices::publish(&mut node, &offered);
    functions::set_labels(&mut node, &state.functions);
    node.status.conditions.retain(|condition| has_kept_aside || condition.kind != KEPT_ASIDE);
    let stored = match &existing {
        None => core.client.create(Object::Node(Arc::new(node.clone())), &options()).await?.object.clone(),
        Some(old)
            if old.metadata.labels != node.metadata.labels || old.metadata.annotations != node.metadata.annotations =>
        {
            core.client.update(Object::Node(Arc::new(node.clone())), Part::Main, &options()).await?.object.clone()
        }
        Some(old) => Object::Node(Arc::clone(old)),
    };
    let stored = typed::<Node>(&stored)?;
    if !due && !differs(&stored.status, &node.status) {
        state.unchanged = revision.map(|revision| StatusInput { revision, conditions, handlers, offered });
        return Ok(stored);
    }
    node.metadata = stored.metadata.clone();
    node.spec = stored.spec.clone();
    let written = core.client.update(Object::Node(Arc::new(node)), Part::Status, &options()).await?;
    state.status_at = Some(elapsed);
    typed(&written.object)
}

async fn renew_lease(
    features: &Features,
    cached: Option<&Arc<Lease>>,
    node: &Node,
    usage: Option<NodeUsage>,
) -> Result<Arc<Lease>, ApiError> {
    let core = &features.core;
    let key = Key::new(Kind::Lease, LEASE_NAMESPACE, &core.config.node_name);
    let existing = match cached {
        Some(lease) => Some(Arc::clone(lease)),
        None => match core.client.get(&key).await {
            Ok(stored) => Some(typed::<Lease>(&stored.object)?),
            Err(ApiError::NotFound(_)) => None,
            Err(error) => return Err(error),
        },
    };
    let mut lease = renewed_lease(&core.config, existing.as_deref(), Some(node), core.clock.now());
    if let Some(text) = usage.and_then(|usage| serde_json::to_string(&usage).ok()) {
        lease.metadata.annotations.insert(USAGE, text.into());
    }
    features.fence.add_receipts(&mut lease);
    let object = Object::Lease(Arc::new(lease));
    let written = match existing {
        Some(_) => core.client.update(object, Part::Main, &options()).await?,
        None => core.client.create(object, &options()).await?,
    };
    typed(&written.object)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lease_duration_comes_from_the_server() {
        let mut lease = Lease::default();
        let seconds = |lease: &Lease| lease_duration(Some(lease)).as_secs();
        assert_eq!((lease_duration(None), seconds(&lease)), (DEFAULT_LEASE_DURATION, 40));
        lease.spec.lease_duration_seconds = Some(3);
        assert_eq!(seconds(&lease), 3);
        lease.spec.lease_duration_seconds = Some(-3);
        assert_eq!(seconds(&lease), 40);
    }
}
