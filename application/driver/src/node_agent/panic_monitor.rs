//! Detects panics in the tasks of an agent. Otherwise the other tasks would continue, and a missing
//! pod worker or heartbeat would go unnoticed. The whole agent ends instead, and its owner starts a
//! new one, which adopts the running pods.

use crate::supervision::Supervisor;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use steersman_domain::ports::{SpawnHandle, Spawner, Task};
use tokio::sync::Notify;

/// Signals that a task has panicked.
#[derive(Debug, Default)]
pub(super) struct PanicMonitor {
    panicked: AtomicBool,
    notify: Notify,
}

impl PanicMonitor {
    /// Waits until a task panics.
    pub(super) async fn panicked(&self) {
        let mut notified = std::pin::pin!(self.notify.notified());
        loop {
            notified.as_mut().enable();
            if self.panicked.load(Ordering::Acquire) {
                return;
            }
            notified.as_mut().await;
            notified.set(self.notify.notified());
        }
    }
}

/// Held by a task, and dropped when it panics.
struct PanicGuard(Arc<PanicMonitor>);

impl Drop for PanicGuard {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.0.panicked.store(true, Ordering::Release);
            self.0.notify.notify_waiters();
        }
    }
}

/// A spawner whose tasks are monitored for panics, and for blocking their thread.
pub(super) struct MonitoredSpawner {
    pub(super) spawner: Arc<dyn Spawner>,
    pub(super) panic_monitor: Arc<PanicMonitor>,
    pub(super) supervisor: Supervisor,
}

impl Spawner for MonitoredSpawner {
    fn spawn(&self, name: &'static str, task: Task) -> SpawnHandle {
        let guard = PanicGuard(self.panic_monitor.clone());
        let task = self.supervisor.watch_polls(name, task);
        let monitored = async move {
            let _guard = guard;
            task.await;
        };
        self.spawner.spawn(name, Box::pin(monitored))
    }
}
