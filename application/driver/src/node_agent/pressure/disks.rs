//! Checks the disks of a node. While one has failed, the node and its pods are not ready, and no pod starts.
//! `steersman_application::disk_health` decides.

use crate::node_agent::core::Core;
use crate::spawner::SpawnHandle;
use parking_lot::Mutex;
use std::sync::Arc;
use steersman_application::disk_health::{CHECK_TIMEOUT, CheckResult, DiskHealth};
use steersman_domain::ports::{DiskCheck, Runtime};
use steersman_domain::{Str, Uid};
use tokio::sync::watch;

/// Number of sleeps that make up the timeout of a check.
const TIMEOUT_STEPS: u32 = 30;

/// The sandbox of a pod that is gone.
type Leftover = (Arc<dyn Runtime>, Uid);

pub(crate) struct DiskMonitor {
    core: Arc<Core>,
    failure: watch::Sender<Option<Str>>,
    /// Sandboxes whose files the failed disk could not remove. No pod starts meanwhile, which limits their number.
    leftovers: Mutex<Vec<Leftover>>,
}

impl DiskMonitor {
    pub(super) fn new(core: Arc<Core>) -> Self {
        DiskMonitor { core, failure: watch::Sender::default(), leftovers: Mutex::default() }
    }

    /// Starts the checks, unless no runtime has a disk.
    pub(crate) fn start(self: &Arc<Self>) -> Option<SpawnHandle> {
        let disks: Vec<_> = self.core.runtimes.values().flat_map(|runtime| runtime.disks()).collect();
        (!disks.is_empty()).then(|| self.core.spawner.spawn("agent-disks", Box::pin(Arc::clone(self).run(disks))))
    }

    /// Returns the description of the failure, or `None` if the disks work.
    pub(crate) fn failure(&self) -> Option<Str> {
        self.failure.borrow().clone()
    }

    pub(crate) fn subscribe(&self) -> watch::Receiver<Option<Str>> {
        self.failure.subscribe()
    }

    /// Leaves the removal of a sandbox without running containers until the disk works again.
    pub(crate) fn remove_later(&self, runtime: Arc<dyn Runtime>, pod: Uid) {
        self.leftovers.lock().push((runtime, pod));
    }

    /// Runs until it is dropped.
    async fn run(self: Arc<Self>, disks: Vec<Arc<dyn DiskCheck>>) {
        let mut health = DiskHealth::default();
        loop {
            self.core.clock.sleep(health.delay()).await;
            let result = self.check_all(&disks, &mut health).await;
            health.observe(result);
            self.publish(&health);
            if health.failure().is_none() {
                self.remove_leftovers().await;
            }
        }
    }

    /// Checks the disks in turn. A check that hangs is reported at once, and then awaited: it occupies a thread, and so
    /// would each further one.
    async fn check_all(&self, disks: &[Arc<dyn DiskCheck>], health: &mut DiskHealth) -> CheckResult {
        for disk in disks {
            let directory = disk.directory().display().to_string();
            let mut check = disk.check();
            let in_time = tokio::select! {
                biased;
                checked = &mut check => Some(checked),
                () = self.wait_for_timeout() => None,
            };
            match in_time {
                Some(Ok(())) => {}
                Some(Err(error)) => {
                    return CheckResult::Failed(
                        format!("its disk is failing: cannot write to {directory}: {error}").into(),
                    );
                }
                None => {
                    let seconds = CHECK_TIMEOUT.as_secs();
                    let message =
                        format!("its disk is not responding: a write to {directory} did not finish within {seconds}s");
                    let hangs = CheckResult::Hangs(message.into());
                    health.observe(hangs.clone());
                    self.publish(health);
                    let _too_late = check.await;
                    return hangs;
                }
            }
        }
        CheckResult::Passed
    }

    /// Waits for [`CHECK_TIMEOUT`] in steps. A pause of the whole process or machine then counts as one step only.
    async fn wait_for_timeout(&self) {
        for _ in 0..TIMEOUT_STEPS {
            self.core.clock.sleep(CHECK_TIMEOUT / TIMEOUT_STEPS).await;
        }
    }

    /// Tells the other tasks of a change.
    fn publish(&self, health: &DiskHealth) {
        if self.failure().as_ref() == health.failure() {
            return;
        }
        self.failure.send_replace(health.failure().cloned());
        for (inbox, _) in self.core.registry.all() {
            inbox.wake();
        }
        let node = &self.core.config.node_name;
        match health.failure() {
            Some(failure) => tracing::error!(%node, "the node is not ready: {failure}"),
            None => tracing::warn!(%node, "the node's disk is working again"),
        }
    }

    async fn remove_leftovers(&self) {
        let leftovers = std::mem::take(&mut *self.leftovers.lock());
        for (runtime, pod) in leftovers {
            if let Err(error) = runtime.remove_sandbox(&pod).await {
                tracing::warn!(%pod, %error, "failed to remove a deleted pod's files, retrying");
                self.remove_later(runtime, pod);
            }
        }
    }
}
