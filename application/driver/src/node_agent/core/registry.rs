//! The pods of the node and their workers.

use super::inbox::Inbox;
use super::shared_status::SharedStatus;
use crate::spawner::SpawnHandle;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use steersman_application::pod::Observation;
use steersman_domain::ledger::Resources;
use steersman_domain::{Key, Pod, PodPhase, Uid};
use tokio::sync::Notify;

/// State of a pod for log readers.
#[derive(Clone, Debug)]
pub(crate) struct PodView {
    pub(crate) pod: Arc<Pod>,
    pub(crate) status: SharedStatus,
    /// Runtime of the sandbox, if there is one.
    pub(crate) handler: Option<&'static str>,
}

impl PodView {
    /// Returns 1 if the pod has not completed, and 0 otherwise.
    fn active_count(&self) -> usize {
        usize::from(!self.status.phase.is_terminal())
    }

    pub(crate) fn has_running_container(&self) -> bool {
        let mut containers = self.status.init_container_statuses.iter().chain(&self.status.container_statuses);
        containers.any(|container| container.state.running.is_some())
    }
}

struct Entry {
    inbox: Arc<Inbox>,
    view: PodView,
    /// Aborts the worker when the agent ends.
    worker: SpawnHandle,
    /// True if the deletion of the object was observed.
    is_gone: bool,
    /// The claims that no other pod may use while this one has not completed.
    reserved_claims: BTreeSet<Key>,
}

impl Entry {
    fn uses(&self, claim: &Key) -> bool {
        let pod = &self.view.pod;
        pod.metadata.namespace == claim.namespace && pod.claims().any(|(_, name)| name == claim.name)
    }

    /// Returns whether the pod has reserved a claim, or runs with it since before the start of this agent.
    fn holds(&self, claim: &Key) -> bool {
        match self.view.status.phase {
            PodPhase::Running => self.uses(claim),
            phase => !phase.is_terminal() && self.reserved_claims.contains(claim),
        }
    }
}

#[derive(Default)]
struct Pods {
    entries: BTreeMap<Uid, Entry>,
    /// Pods that have terminated here while their objects still exist, for example because of
    /// finalizers.
    terminated: BTreeSet<Uid>,
    /// The number of entries that have not completed. A node can keep thousands of completed job pods.
    active: usize,
}

/// The pods of the node and their workers.
#[derive(Default)]
pub(crate) struct Registry {
    pods: Mutex<Pods>,
    changed: Notify,
}

impl Registry {
    /// Returns the inbox of a pod worker.
    pub(crate) fn inbox(&self, uid: &Uid) -> Option<Arc<Inbox>> {
        self.pods.lock().entries.get(uid).map(|e| Arc::clone(&e.inbox))
    }

    /// Returns all inboxes with the pods as last seen by their workers, ordered by uid.
    pub(crate) fn all(&self) -> Vec<(Arc<Inbox>, Arc<Pod>)> {
        self.pods.lock().entries.values().map(|e| (Arc::clone(&e.inbox), Arc::clone(&e.view.pod))).collect()
    }

    /// Returns the states of all pods, ordered by uid.
    pub(crate) fn views(&self) -> Vec<PodView> {
        self.pods.lock().entries.values().map(|e| e.view.clone()).collect()
    }

    /// Returns whether a pod has terminated here.
    pub(crate) fn has_terminated(&self, uid: &Uid) -> bool {
        self.pods.lock().terminated.contains(uid)
    }

    /// Returns the number of pods that have not completed.
    pub(crate) fn active_count(&self) -> usize {
        self.pods.lock().active
    }

    /// Adds a pod and starts its worker, unless it has one. The worker cannot end before it is
    /// added.
    pub(crate) fn insert(&self, inbox: Arc<Inbox>, view: PodView, start: impl FnOnce() -> SpawnHandle) {
        let mut pods = self.pods.lock();
        let uid = inbox.uid().clone();
        if !pods.entries.contains_key(&uid) {
            pods.active += view.active_count();
            let entry = Entry { inbox, view, worker: start(), is_gone: false, reserved_claims: BTreeSet::new() };
            pods.entries.insert(uid, entry);
        }
    }

    /// Updates the state for log readers.
    pub(crate) fn set_view(&self, uid: &Uid, view: PodView) {
        let mut pods = self.pods.lock();
        let Pods { entries, active, .. } = &mut *pods;
        if let Some(entry) = entries.get_mut(uid) {
            *active = *active + view.active_count() - entry.view.active_count();
            entry.view = view;
        }
        drop(pods);
        self.changed.notify_waiters();
    }

    /// Gives a pod other resources if `check` accepts the requests of all others. It holds the lock,
    /// so that two pods cannot get the same resources.
    pub(crate) fn allocate<E>(&self, pod: &Arc<Pod>, check: impl FnOnce(&Resources) -> Result<(), E>) -> Result<(), E> {
        let mut pods = self.pods.lock();
        let mut others = Resources::default();
        for (_, entry) in
            pods.entries.iter().filter(|(uid, e)| **uid != pod.metadata.uid && !e.view.status.phase.is_terminal())
        {
            others.add(&entry.view.pod.requests());
        }
        check(&others)?;
        if let Some(entry) = pods.entries.get_mut(&pod.metadata.uid) {
            entry.view.pod = Arc::clone(pod);
        }
        Ok(())
    }

    /// Reserves a claim for one pod. Returns false if only another pod holds it.
    pub(crate) fn reserve_claim(&self, uid: &Uid, claim: &Key) -> bool {
        let mut pods = self.pods.lock();
        let is_held = pods.entries.values().any(|entry| entry.holds(claim));
        let Some(own) = pods.entries.get_mut(uid).filter(|own| !is_held || own.holds(claim)) else { return false };
        own.reserved_claims.insert(claim.clone());
        true
    }

    /// Returns the state of a pod for log readers.
    pub(crate) fn view(&self, uid: &Uid) -> Option<PodView> {
        self.pods.lock().entries.get(uid).map(|e| e.view.clone())
    }

    /// Returns whether no container is known to run.
    pub(crate) fn is_idle(&self) -> bool {
        !self.pods.lock().entries.values().any(|entry| entry.view.has_running_container())
    }

    /// Returns a future that ends with the next change of a pod after this call.
    pub(crate) fn changed(&self) -> impl Future<Output = ()> {
        self.changed.notified()
    }

    /// Removes a pod whose worker is done. The worker calls it last.
    pub(crate) fn remove(&self, uid: &Uid, object_gone: bool) {
        let mut pods = self.pods.lock();
        let entry = pods.entries.remove(uid);
        pods.active -= entry.as_ref().map_or(0, |entry| entry.view.active_count());
        // The delete event may have arrived too late for the worker.
        let delete_queued = entry.as_ref().is_some_and(|e| e.inbox.take().observations.contains(&Observation::Gone));
        if !object_gone && !delete_queued {
            pods.terminated.insert(uid.clone());
        }
        drop(pods);
        if let Some(entry) = entry {
            // This runs in the worker itself, so it must not be aborted.
            entry.worker.detach();
        }
        self.changed.notify_waiters();
    }

    /// Reports the deletion of a pod to its worker. Holds the lock, so that a worker that is about
    /// to end is informed too.
    pub(crate) fn mark_deleted(&self, uid: &Uid) {
        let mut pods = self.pods.lock();
        pods.terminated.remove(uid);
        if let Some(entry) = pods.entries.get_mut(uid) {
            entry.is_gone = true;
            entry.inbox.push(Observation::Gone);
        }
    }

    /// Drops terminated pods whose objects no longer exist.
    pub(crate) fn retain_terminated(&self, present: &BTreeSet<Uid>) {
        self.pods.lock().terminated.retain(|uid| present.contains(uid));
    }

    /// Waits until no deleted pod uses a claim: after a deletion without grace period, it may still
    /// be stopping. Cancel-safe.
    pub(crate) async fn wait_for_unused_claim(&self, claim: &Key) {
        loop {
            let changed = self.changed.notified();
            if !self.pods.lock().entries.values().any(|e| e.is_gone && e.uses(claim)) {
                return;
            }
            changed.await;
        }
    }

    /// Waits until the object of a pod meets a condition, or the pod no longer belongs to this
    /// node. Cancel-safe.
    pub(crate) async fn wait_until(&self, uid: &Uid, predicate: impl Fn(&Pod) -> bool) {
        loop {
            let changed = self.changed.notified();
            if self.pods.lock().entries.get(uid).is_none_or(|e| predicate(&e.view.pod)) {
                return;
            }
            changed.await;
        }
    }

    /// Waits until all workers have ended. Cancel-safe.
    pub(crate) async fn wait_until_empty(&self) {
        loop {
            let changed = self.changed.notified();
            if self.pods.lock().entries.is_empty() {
                return;
            }
            changed.await;
        }
    }

    /// Aborts all workers.
    pub(crate) fn clear(&self) {
        let entries = std::mem::take(&mut self.pods.lock().entries);
        // Dropped outside the lock: an executor may run a worker's destructors immediately.
        drop(entries);
    }
}
