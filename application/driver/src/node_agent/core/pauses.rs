//! The volumes whose pods are paused for a round. The probes of these pods wait, and no container starts in them.

use super::pod_files::PodFiles;
use std::sync::Arc;
use steersman_domain::Pod;
use tokio::sync::{Mutex, OwnedMutexGuard, watch};

#[derive(Default)]
struct State {
    /// The volumes of the current pause.
    held: Vec<PodFiles>,
    /// The pod of each container that a runtime is starting.
    starting: Vec<Arc<Pod>>,
}

impl State {
    fn holds(&self, pod: &Pod) -> bool {
        self.held.iter().any(|volume| volume.are_used_by(pod))
    }
}

/// The pauses of a node. There is one at a time, since two rounds may share a pod, and would share the disk.
#[derive(Default)]
pub(crate) struct Pauses {
    state: watch::Sender<State>,
    turn: Arc<Mutex<()>>,
}

impl Pauses {
    /// Waits for the end of other pauses, and then holds the probes and starts of the pods with these volumes.
    pub(crate) async fn hold(self: &Arc<Self>, volumes: Vec<PodFiles>) -> Hold {
        let turn = Arc::clone(&self.turn).lock_owned().await;
        self.state.send_modify(|state| state.held = volumes);
        Hold { pauses: Arc::clone(self), _turn: turn }
    }

    /// Waits until a container may start in a pod. A pause that begins later waits for the permit to be dropped.
    pub(crate) async fn permit_start(&self, pod: &Arc<Pod>) -> StartPermit<'_> {
        loop {
            let mut is_permitted = false;
            // No task waits for a start to begin, so none is woken.
            self.state.send_if_modified(|state| {
                is_permitted = !state.holds(pod);
                if is_permitted {
                    state.starting.push(Arc::clone(pod));
                }
                false
            });
            if is_permitted {
                return StartPermit { pauses: self, pod: Arc::clone(pod) };
            }
            self.wait_until_resumed(pod).await;
        }
    }

    /// Waits until a pod is held. Cancel safe.
    pub(crate) async fn wait_until_paused(&self, pod: &Pod) {
        self.wait_until(|state| state.holds(pod)).await;
    }

    /// Waits until a pod is not held. Cancel safe.
    pub(crate) async fn wait_until_resumed(&self, pod: &Pod) {
        self.wait_until(|state| !state.holds(pod)).await;
    }

    async fn wait_until(&self, condition: impl Fn(&State) -> bool) {
        let mut changes = self.state.subscribe();
        loop {
            let is_met = condition(&changes.borrow_and_update());
            if is_met || changes.changed().await.is_err() {
                return;
            }
        }
    }
}

/// Holds probes and starts until it is dropped.
pub(crate) struct Hold {
    pauses: Arc<Pauses>,
    _turn: OwnedMutexGuard<()>,
}

impl Hold {
    /// Waits for the starts that had their permit before the hold.
    pub(crate) async fn wait_for_starts(&self) {
        self.pauses.wait_until(|state| !state.starting.iter().any(|pod| state.holds(pod))).await;
    }
}

impl Drop for Hold {
    fn drop(&mut self) {
        self.pauses.state.send_modify(|state| state.held.clear());
    }
}

/// The permission to start one container.
pub(crate) struct StartPermit<'a> {
    pauses: &'a Pauses,
    pod: Arc<Pod>,
}

impl Drop for StartPermit<'_> {
    fn drop(&mut self) {
        self.pauses.state.send_if_modified(|state| {
            if let Some(index) = state.starting.iter().position(|pod| Arc::ptr_eq(pod, &self.pod)) {
                state.starting.swap_remove(index);
            }
            state.holds(&self.pod)
        });
    }
}
