//! Tracks the pods of the node: adopts running ones, follows the watch, starts a worker for each,
//! and routes runtime events to the workers.

use super::core::{Core, EventRecord, Inbox, PodView, SharedStatus};
use super::features::{Features, PodState};
use super::worker::{Worker, discard_kept_files};
use crate::spawner::SpawnHandle;
use crate::supervision::Supervisor;
use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use steersman_application::backups::health::NEWER_THAN_BACKUP;
use steersman_application::client::ApiError;
use steersman_application::pod::{Observation, PodRuntimeState, has_containers};
use steersman_domain::ports::{Change, Runtime, RuntimeEvent, RuntimeEvents, SandboxRecord};
use steersman_domain::{Backoff, Pod, REVISION_HASH, Revision, Str, Uid};
use tokio::sync::Semaphore;

/// The longest turn of an agent to start its pods.
const MAX_TURN: Duration = Duration::from_millis(500);

/// Delay before a retry if the API or a runtime is unreachable.
/// It grows only for the removal of orphaned sandboxes.
const RETRY: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(60));

/// A restored store continues about a billion revisions ahead, so a gap of half that between two lists means a restore.
const RESTORE_GAP: u64 = 500_000_000;
/// The name in the report of a call that hangs. No pod of the node starts until these calls have returned.
const RUNTIME: &str = "a runtime";

/// Existing sandboxes by pod.
type SandboxesByPod = BTreeMap<Uid, (&'static str, SandboxRecord)>;

/// Runs the task. Never returns.
pub(super) async fn run(
    features: &Arc<Features>,
    supervisor: &Supervisor,
    start_turns: Option<&Semaphore>,
) -> Infallible {
    let core = &features.core;
    // Subscribe before listing the sandboxes, so that no exit is missed.
    let mut subscriptions = Vec::with_capacity(core.runtimes.len());
    for runtime in core.runtimes.values() {
        subscriptions.push((Arc::clone(runtime), supervisor.watch_call(RUNTIME, runtime.events()).await));
    }
    let sandboxes = list_sandboxes(core, supervisor).await;
    let _registration = features.storage.start_drivers().await;
    let turn = match start_turns {
        Some(turns) => turns.acquire().await.ok(),
        None => None,
    };
    let (mut revision, orphans) = adopt_pods(features, sandboxes).await;
    let _orphans = core.spawner.spawn("agent-leftovers", Box::pin(remove_orphans(Arc::clone(features), orphans)));
    let _routes: Vec<SpawnHandle> =
        subscriptions.into_iter().map(|(runtime, events)| spawn_route(core, supervisor, runtime, events)).collect();
    if let Some(_turn) = turn {
        wait_for_first_statuses(core).await;
    }
    loop {
        if let Ok(mut stream) = core.client.watch(&core.pod_selection(), revision).await {
            while let Ok(changes) = stream.next().await {
                changes.into_iter().for_each(|change| apply_change(features, change));
            }
        }
        // The watch failed or expired: list again to find missed changes.
        core.clock.sleep(RETRY.first).await;
        revision = relist(features, revision).await;
    }
}

/// Waits until the workers have begun and their statuses are written, but for at most [`MAX_TURN`].
async fn wait_for_first_statuses(core: &Core) {
    if core.registry.active_count() == 0 {
        return;
    }
    core.clock.sleep(Duration::from_millis(1)).await;
    tokio::select! {
        biased;
        () = core.writes.flushed() => {}
        () = core.clock.sleep(MAX_TURN) => {}
    }
}

/// Routes runtime events until dropped.
pub(super) async fn route_runtime_events(core: &Arc<Core>, supervisor: &Supervisor) -> Vec<SpawnHandle> {
    let mut routes = Vec::with_capacity(core.runtimes.len());
    for runtime in core.runtimes.values() {
        let events = runtime.events().await;
        routes.push(spawn_route(core, supervisor, Arc::clone(runtime), events));
    }
    report_missed_exits(core, supervisor).await;
    routes
}

fn spawn_route(
    core: &Arc<Core>,
    supervisor: &Supervisor,
    runtime: Arc<dyn Runtime>,
    events: Box<dyn RuntimeEvents>,
) -> SpawnHandle {
    core.spawner.spawn("agent-runtime-events", Box::pin(route(Arc::clone(core), supervisor.clone(), runtime, events)))
}

/// Routes each event to its pod worker. If the stream ends, it is reopened, and missed events are
/// recovered from the runtime's state.
async fn route(core: Arc<Core>, supervisor: Supervisor, runtime: Arc<dyn Runtime>, mut events: Box<dyn RuntimeEvents>) {
    loop {
        match events.next().await {
            Some(RuntimeEvent::Exited { pod, container }) => {
                if let Some(inbox) = core.registry.inbox(&pod) {
                    inbox.push(Observation::Exited { record: container });
                }
            }
            Some(RuntimeEvent::SandboxLost { pod, message }) => {
                if let Some(inbox) = core.registry.inbox(&pod) {
                    inbox.push(Observation::SandboxLost { message });
                }
            }
            Some(RuntimeEvent::Warned { pod, container, reason, message }) => {
                if let Some(view) = core.registry.view(&pod) {
                    core.record_event(&view.pod, EventRecord::warning(reason, &container, message));
                }
            }
            None => {
                core.clock.sleep(RETRY.first).await;
                events = runtime.events().await;
                report_missed_exits(&core, &supervisor).await;
            }
        }
    }
}

/// Reports exits that the workers may have missed; repeated reports have no effect.
async fn report_missed_exits(core: &Core, supervisor: &Supervisor) {
    for (uid, (_, record)) in list_sandboxes(core, supervisor).await {
        let Some(inbox) = core.registry.inbox(&uid) else { continue };
        for container in record.containers.into_iter().filter(|c| c.exit.is_some()) {
            inbox.push(Observation::Exited { record: container });
        }
    }
}

/// Lists all sandboxes. Retries until every runtime responds, because pods must not start twice.
async fn list_sandboxes(core: &Core, supervisor: &Supervisor) -> SandboxesByPod {
    let mut all = SandboxesByPod::new();
    for (handler, runtime) in &core.runtimes {
        let records = loop {
            match supervisor.watch_call(RUNTIME, runtime.sandboxes()).await {
                Ok(records) => break records,
                Err(error) => {
                    tracing::warn!(handler, %error, "failed to list a runtime's sandboxes");
                    core.clock.sleep(RETRY.first).await;
                }
            }
        };
        all.extend(records.into_iter().map(|r| (r.spec.uid.clone(), (*handler, r))));
    }
    all
}

async fn list(core: &Core) -> (Vec<Arc<Pod>>, Revision) {
    loop {
        match core.client.list(&core.pod_selection()).await {
            Ok(page) => {
                let pods = page.items.iter().filter_map(|s| s.typed::<Pod>().cloned()).collect();
                return (pods, page.revision);
            }
            Err(error) => {
                log_unreachable(core, &error);
                core.clock.sleep(RETRY.first).await;
            }
        }
    }
}

fn log_unreachable(core: &Core, error: &ApiError) {
    tracing::warn!(node = %core.config.node_name, %error, "failed to list the node's pods");
}

/// Starts a worker for every pod of the node and adopts its sandbox. Returns the orphaned
/// sandboxes.
async fn adopt_pods(features: &Arc<Features>, mut sandboxes: SandboxesByPod) -> (Revision, SandboxesByPod) {
    let core = &features.core;
    let (pods, revision) = list(core).await;
    for pod in pods {
        let sandbox = sandboxes.remove(&pod.metadata.uid);
        let sandbox = sandbox.as_ref().map(|(handler, record)| (*handler, record));
        // The last agent may have ended between creating the sandbox and connecting it.
        let is_attached = sandbox.is_some_and(|(_, record)| !record.containers.is_empty());
        let state = PodRuntimeState::restore(&pod, sandbox, core.clock.now());
        spawn_worker(features, &pod, state, is_attached);
    }
    (revision, sandboxes)
}

/// Removes the sandboxes of deleted pods until none is left. Their processes would otherwise run
/// unnoticed. The CSI volumes of a deleted pod are released once it has no sandbox, and its kept files are removed.
async fn remove_orphans(features: Arc<Features>, mut orphans: SandboxesByPod) {
    let core = &features.core;
    let mut backoff = RETRY.first;
    loop {
        let mut remaining = SandboxesByPod::new();
        for (uid, (handler, record)) in orphans {
            tracing::info!(pod = %record.spec.name, "removing the sandbox of a deleted pod");
            if let Some(runtime) = core.runtimes.get(handler)
                && let Err(error) = runtime.remove_sandbox(&uid).await
            {
                tracing::warn!(pod = %record.spec.name, %error, "failed to remove a deleted pod's sandbox, retrying");
                remaining.insert(uid, (handler, record));
            }
        }
        orphans = remaining;
        features.storage.release_mounts(|pod| core.registry.inbox(pod).is_none() && !orphans.contains_key(pod));
        if orphans.is_empty() {
            break;
        }
        core.clock.sleep(backoff).await;
        backoff = RETRY.after(backoff);
    }
    for runtime in core.runtimes.values() {
        for pod in runtime.pods_with_kept_files().await {
            if core.registry.inbox(&pod).is_none() && !core.registry.has_terminated(&pod) {
                discard_kept_files(core, &pod).await;
            }
        }
    }
}

/// Lists again after a gap in the watch.
async fn relist(features: &Arc<Features>, last_listed: Revision) -> Revision {
    let core = &features.core;
    let (pods, revision) = list(core).await;
    if revision.0.saturating_sub(last_listed.0) > RESTORE_GAP {
        report_lost_versions(core, &pods);
    }
    let present: BTreeSet<Uid> = pods.iter().map(|p| p.metadata.uid.clone()).collect();
    for (inbox, _) in core.registry.all() {
        if !present.contains(inbox.uid()) {
            inbox.push(Observation::Gone);
        }
    }
    core.registry.retain_terminated(&present);
    pods.iter().for_each(|pod| upsert_pod(features, pod));
    revision
}

/// Reports the running pods whose version a restore of the cluster has removed. If they came from a release, older code
/// is about to start on data that the release may have migrated.
fn report_lost_versions(core: &Core, restored: &[Arc<Pod>]) {
    let known: BTreeSet<&Str> = restored.iter().filter_map(|pod| template_hash(pod)).collect();
    for (_, pod) in core.registry.all().iter().filter(|(_, pod)| pod.is_active()) {
        if template_hash(pod).is_some_and(|hash| !known.contains(hash)) {
            let created = pod.metadata.creation_timestamp.unwrap_or_default();
            let message = format!("pod {} on node {}, created at {created}", pod.metadata.name, core.config.node_name);
            core.record_event(pod, EventRecord::warning(NEWER_THAN_BACKUP, "", message));
        }
    }
}

/// Returns the label that identifies the version of a pod's workload.
fn template_hash(pod: &Pod) -> Option<&Str> {
    let labels = &pod.metadata.labels;
    labels.get("pod-template-hash").or_else(|| labels.get(REVISION_HASH))
}

fn apply_change(features: &Arc<Features>, change: Change) {
    let core = &features.core;
    match change {
        Change::Put { before, after } => {
            // A pod that was deleted and recreated between two lists is a different pod.
            let replaced = before.as_ref().and_then(|b| b.typed::<Pod>()).map(|b| b.metadata.uid.clone());
            let Some(pod) = after.typed::<Pod>() else { return };
            if let Some(old) = replaced.filter(|old| *old != pod.metadata.uid) {
                core.registry.mark_deleted(&old);
            }
            upsert_pod(features, pod);
        }
        Change::Delete { before, .. } => {
            if let Some(pod) = before.typed::<Pod>() {
                core.registry.mark_deleted(&pod.metadata.uid);
            }
        }
    }
}

fn upsert_pod(features: &Arc<Features>, pod: &Arc<Pod>) {
    let core = &features.core;
    let uid = &pod.metadata.uid;
    if let Some(inbox) = core.registry.inbox(uid) {
        inbox.update_pod(pod);
    } else if !core.registry.has_terminated(uid) {
        let mut state = PodRuntimeState::restore(pod, None, core.clock.now());
        state.rejected = rejection_reason(core, pod);
        spawn_worker(features, pod, state, false);
    }
}

/// Returns why a new pod is not admitted. The node ledger enforces the same limit; this covers pods
/// that bypass it.
fn rejection_reason(core: &Core, pod: &Pod) -> Option<(steersman_domain::Str, steersman_domain::Str)> {
    if pod.is_terminal() || pod.metadata.is_deleting() {
        return None;
    }
    if !has_containers(pod) {
        return Some(("InvalidPod".into(), "the pod has no containers".into()));
    }
    let capacity = usize::try_from(core.config.allocatable().pods).unwrap_or(0);
    let used = core.registry.active_count();
    (used >= capacity).then(|| {
        let message =
            format!("Node didn't have enough resource: pods, requested: 1, used: {used}, capacity: {capacity}");
        ("OutOfpods".into(), message.into())
    })
}

fn spawn_worker(features: &Arc<Features>, pod: &Arc<Pod>, state: PodRuntimeState, is_attached: bool) {
    let core = &features.core;
    let inbox = Arc::new(Inbox::new(pod.metadata.uid.clone()));
    let view = PodView {
        pod: Arc::clone(pod),
        status: SharedStatus::Stored(Arc::clone(pod)),
        handler: state.sandbox.handler(),
    };
    let worker =
        Worker::new(Arc::clone(features), Arc::clone(&inbox), Arc::clone(pod), state, PodState::new(is_attached));
    core.registry.insert(inbox, view, || core.spawner.spawn("agent-pod", Box::pin(Box::new(worker).run())));
}
