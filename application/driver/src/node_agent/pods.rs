//! Tracks the pods of the node: adopts running ones, follows the watch, starts a worker for each,
//! and routes runtime events to the workers.

use super::csi::{CsiNode, registration};
use super::effects::discard_kept_files;
use super::events::EventRecord;
use super::inbox::Inbox;
use super::registry::PodView;
use super::shared::Shared;
use super::shared_status::SharedStatus;
use super::worker::Worker;
use crate::spawner::SpawnHandle;
use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use steersman_application::client::{ApiError, Selection};
use steersman_application::pod::{Observation, PodRuntimeState, has_containers};
use steersman_domain::ports::{Change, Runtime, RuntimeEvent, RuntimeEvents, SandboxRecord, Scope};
use steersman_domain::selector::{FieldRequirement, FieldSelector};
use steersman_domain::{Backoff, Kind, Pod, Revision, Uid};
use tokio::sync::Semaphore;

/// The longest turn of an agent to start its pods.
const MAX_TURN: Duration = Duration::from_millis(500);

/// Delay before a retry if the API or a runtime is unreachable.
/// It grows only for the removal of orphaned sandboxes.
const RETRY: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(60));

/// The name in the report of a call that hangs. No pod of the node starts until these calls have returned.
const RUNTIME: &str = "a runtime";

/// Existing sandboxes by pod.
type SandboxesByPod = BTreeMap<Uid, (&'static str, SandboxRecord)>;

/// Runs the task. Never returns.
pub(super) async fn run(shared: Arc<Shared>, start_turns: Option<&Semaphore>) -> Infallible {
    // Subscribe before listing the sandboxes, so that no exit is missed.
    let mut subscriptions = Vec::with_capacity(shared.runtimes.len());
    for runtime in shared.runtimes.values() {
        subscriptions.push((Arc::clone(runtime), shared.supervisor.watch_call(RUNTIME, runtime.events()).await));
    }
    let sandboxes = list_sandboxes(&shared).await;
    let _registration = start_drivers(&shared).await;
    let turn = match start_turns {
        Some(turns) => turns.acquire().await.ok(),
        None => None,
    };
    let (mut revision, orphans) = adopt_pods(&shared, sandboxes).await;
    let _orphans = shared.spawner.spawn("agent-leftovers", Box::pin(remove_orphans(Arc::clone(&shared), orphans)));
    let _routes: Vec<SpawnHandle> =
        subscriptions.into_iter().map(|(runtime, events)| spawn_route(&shared, runtime, events)).collect();
    if let Some(_turn) = turn {
        wait_for_first_statuses(&shared).await;
    }
    loop {
        if let Ok(mut stream) = shared.client.watch(&selection(&shared), revision).await {
            while let Ok(changes) = stream.next().await {
                changes.into_iter().for_each(|change| apply_change(&shared, change));
            }
        }
        // The watch failed or expired: list again to find missed changes.
        shared.clock.sleep(RETRY.first).await;
        revision = relist(&shared).await;
    }
}

/// Waits until the workers have begun and their statuses are written, but for at most [`MAX_TURN`].
async fn wait_for_first_statuses(shared: &Shared) {
    if shared.registry.active_count() == 0 {
        return;
    }
    shared.clock.sleep(Duration::from_millis(1)).await;
    tokio::select! {
        biased;
        () = shared.writes.flushed() => {}
        () = shared.clock.sleep(MAX_TURN) => {}
    }
}

/// Adopts the volumes of CSI drivers, and starts to register the drivers. In the other order, the node would report
/// that it uses none of the volumes.
async fn start_drivers(shared: &Arc<Shared>) -> Option<SpawnHandle> {
    let node = CsiNode::of(shared)?;
    node.adopt().await;
    Some(shared.spawner.spawn("agent-csi", Box::pin(registration::run(node))))
}

/// Routes runtime events until dropped.
pub(super) async fn route_runtime_events(shared: &Arc<Shared>) -> Vec<SpawnHandle> {
    let mut routes = Vec::with_capacity(shared.runtimes.len());
    for runtime in shared.runtimes.values() {
        let events = runtime.events().await;
        routes.push(spawn_route(shared, Arc::clone(runtime), events));
    }
    report_missed_exits(shared).await;
    routes
}

fn spawn_route(shared: &Arc<Shared>, runtime: Arc<dyn Runtime>, events: Box<dyn RuntimeEvents>) -> SpawnHandle {
    shared.spawner.spawn("agent-runtime-events", Box::pin(route(Arc::clone(shared), runtime, events)))
}

/// Routes each event to its pod worker. If the stream ends, it is reopened, and missed events are
/// recovered from the runtime's state.
async fn route(shared: Arc<Shared>, runtime: Arc<dyn Runtime>, mut events: Box<dyn RuntimeEvents>) {
    loop {
        match events.next().await {
            Some(RuntimeEvent::Exited { pod, container }) => {
                if let Some(inbox) = shared.registry.inbox(&pod) {
                    inbox.push(Observation::Exited { record: container });
                }
            }
            Some(RuntimeEvent::SandboxLost { pod, message }) => {
                if let Some(inbox) = shared.registry.inbox(&pod) {
                    inbox.push(Observation::SandboxLost { message });
                }
            }
            Some(RuntimeEvent::Warned { pod, container, reason, message }) => {
                if let Some(view) = shared.registry.view(&pod) {
                    shared.record_event(&view.pod, EventRecord::warning(reason, &container, message));
                }
            }
            None => {
                shared.clock.sleep(RETRY.first).await;
                events = runtime.events().await;
                report_missed_exits(&shared).await;
            }
        }
    }
}

/// Reports exits that the workers may have missed; repeated reports have no effect.
async fn report_missed_exits(shared: &Shared) {
    for (uid, (_, record)) in list_sandboxes(shared).await {
        let Some(inbox) = shared.registry.inbox(&uid) else { continue };
        for container in record.containers.into_iter().filter(|c| c.exit.is_some()) {
            inbox.push(Observation::Exited { record: container });
        }
    }
}

/// Lists all sandboxes. Retries until every runtime responds, because pods must not start twice.
async fn list_sandboxes(shared: &Shared) -> SandboxesByPod {
    let mut all = SandboxesByPod::new();
    for (handler, runtime) in &shared.runtimes {
        let records = loop {
            match shared.supervisor.watch_call(RUNTIME, runtime.sandboxes()).await {
                Ok(records) => break records,
                Err(error) => {
                    tracing::warn!(handler, %error, "listing the sandboxes of a runtime failed");
                    shared.clock.sleep(RETRY.first).await;
                }
            }
        };
        all.extend(records.into_iter().map(|r| (r.spec.uid.clone(), (*handler, r))));
    }
    all
}

fn selection(shared: &Shared) -> Selection {
    let bound = FieldRequirement { path: "spec.nodeName".into(), value: shared.config.node_name.clone(), equal: true };
    Selection { scope: Scope::kind(Kind::Pod), fields: FieldSelector(vec![bound]), ..Selection::default() }
}

async fn list(shared: &Shared) -> (Vec<Arc<Pod>>, Revision) {
    loop {
        match shared.client.list(&selection(shared)).await {
            Ok(page) => {
                let pods = page.items.iter().filter_map(|s| s.typed::<Pod>().cloned()).collect();
                return (pods, page.revision);
            }
            Err(error) => {
                log_unreachable(shared, &error);
                shared.clock.sleep(RETRY.first).await;
            }
        }
    }
}

fn log_unreachable(shared: &Shared, error: &ApiError) {
    tracing::warn!(node = %shared.config.node_name, %error, "listing the pods of the node failed");
}

/// Starts a worker for every pod of the node and adopts its sandbox. Returns the orphaned
/// sandboxes.
async fn adopt_pods(shared: &Arc<Shared>, mut sandboxes: SandboxesByPod) -> (Revision, SandboxesByPod) {
    let (pods, revision) = list(shared).await;
    for pod in pods {
        let sandbox = sandboxes.remove(&pod.metadata.uid);
        let sandbox = sandbox.as_ref().map(|(handler, record)| (*handler, record));
        // The last agent may have ended between creating the sandbox and connecting it.
        let is_attached = sandbox.is_some_and(|(_, record)| !record.containers.is_empty());
        let state = PodRuntimeState::restore(&pod, sandbox, shared.clock.now());
        spawn_worker(shared, &pod, state, is_attached);
    }
    (revision, sandboxes)
}

/// Removes the sandboxes of deleted pods until none is left. Their processes would otherwise run
/// unnoticed. The CSI volumes of a deleted pod are released once it has no sandbox, and its kept files are removed.
async fn remove_orphans(shared: Arc<Shared>, mut orphans: SandboxesByPod) {
    let mut backoff = RETRY.first;
    loop {
        let mut remaining = SandboxesByPod::new();
        for (uid, (handler, record)) in orphans {
            tracing::info!(pod = %record.spec.name, "removing the sandbox of a deleted pod");
            if let Some(runtime) = shared.runtimes.get(handler)
                && let Err(error) = runtime.remove_sandbox(&uid).await
            {
                tracing::warn!(pod = %record.spec.name, %error, "removing the sandbox of a deleted pod failed, \
                    retrying");
                remaining.insert(uid, (handler, record));
            }
        }
        orphans = remaining;
        if let Some(csi) = shared.csi.get() {
            csi.release(|pod| shared.registry.inbox(pod).is_none() && !orphans.contains_key(pod));
        }
        if orphans.is_empty() {
            break;
        }
        shared.clock.sleep(backoff).await;
        backoff = RETRY.after(backoff);
    }
    for runtime in shared.runtimes.values() {
        for pod in runtime.pods_with_kept_files().await {
            if shared.registry.inbox(&pod).is_none() && !shared.registry.has_terminated(&pod) {
                discard_kept_files(&shared, &pod).await;
            }
        }
    }
}

/// Lists again after a gap in the watch.
async fn relist(shared: &Arc<Shared>) -> Revision {
    let (pods, revision) = list(shared).await;
    let present: BTreeSet<Uid> = pods.iter().map(|p| p.metadata.uid.clone()).collect();
    for (inbox, _) in shared.registry.all() {
        if !present.contains(inbox.uid()) {
            inbox.push(Observation::Gone);
        }
    }
    shared.registry.retain_terminated(&present);
    pods.iter().for_each(|pod| upsert_pod(shared, pod));
    revision
}

fn apply_change(shared: &Arc<Shared>, change: Change) {
    match change {
        Change::Put { before, after } => {
            // A pod that was deleted and recreated between two lists is a different pod.
            let replaced = before.as_ref().and_then(|b| b.typed::<Pod>()).map(|b| b.metadata.uid.clone());
            let Some(pod) = after.typed::<Pod>() else { return };
            if let Some(old) = replaced.filter(|old| *old != pod.metadata.uid) {
                shared.registry.mark_deleted(&old);
            }
            upsert_pod(shared, pod);
        }
        Change::Delete { before, .. } => {
            if let Some(pod) = before.typed::<Pod>() {
                shared.registry.mark_deleted(&pod.metadata.uid);
            }
        }
    }
}

fn upsert_pod(shared: &Arc<Shared>, pod: &Arc<Pod>) {
    let uid = &pod.metadata.uid;
    if let Some(inbox) = shared.registry.inbox(uid) {
        inbox.update_pod(pod);
    } else if !shared.registry.has_terminated(uid) {
        let mut state = PodRuntimeState::restore(pod, None, shared.clock.now());
        state.rejected = rejection_reason(shared, pod);
        spawn_worker(shared, pod, state, false);
    }
}

/// Returns why a new pod is not admitted. The node ledger enforces the same limit; this covers pods
/// that bypass it.
fn rejection_reason(shared: &Shared, pod: &Pod) -> Option<(steersman_domain::Str, steersman_domain::Str)> {
    if pod.is_terminal() || pod.metadata.is_deleting() {
        return None;
    }
    if !has_containers(pod) {
        return Some(("InvalidPod".into(), "the pod has no containers".into()));
    }
    let capacity = usize::try_from(shared.config.allocatable().pods).unwrap_or(0);
    let used = shared.registry.active_count();
    (used >= capacity).then(|| {
        let message =
            format!("Node didn't have enough resource: pods, requested: 1, used: {used}, capacity: {capacity}");
        ("OutOfpods".into(), message.into())
    })
}

fn spawn_worker(shared: &Arc<Shared>, pod: &Arc<Pod>, state: PodRuntimeState, is_attached: bool) {
    let inbox = Arc::new(Inbox::new(pod.metadata.uid.clone(), is_attached));
    let view = PodView {
        pod: Arc::clone(pod),
        status: SharedStatus::Stored(Arc::clone(pod)),
        handler: state.sandbox.handler(),
    };
    let worker = Worker::new(Arc::clone(shared), Arc::clone(&inbox), Arc::clone(pod), state);
    shared.registry.insert(inbox, view, || shared.spawner.spawn("agent-pod", Box::pin(Box::new(worker).run())));
}
