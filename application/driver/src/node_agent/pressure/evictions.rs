//! Protects the host from its pods: measures what it has left, and evicts pods when that is too little
//! or when they exceed their storage limits. `steersman_application::eviction` decides. Nothing here
//! waits for the API.

use crate::node_agent::core::{Core, PodView};
use crate::node_agent::images;
use crate::node_agent::pod_logs::PodLogs;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use steersman_application::eviction::{
    EvictionSettings, Pressure, PressureMonitor, Shortage, Signal, choose_victim, exceeded_limit, has_storage_limit,
    volume_message,
};
use steersman_application::pod::Observation;
use steersman_domain::Uid;
use steersman_domain::ports::{Runtime, TreeSize};
use tokio::sync::watch;

/// Interval between measurements of a host. Each reads a few counters of the kernel.
const HOST_INTERVAL: Duration = Duration::from_secs(1);
/// Reading the directories of pods takes at most one part in this many of the time.
const SCAN_DIVISOR: u32 = 10;
/// Maximum wait for the end of an evicted pod, as in the kubelet.
const CLEANUP_TIMEOUT: Duration = Duration::from_secs(30);
const CLEANUP_INTERVAL: Duration = Duration::from_millis(250);

struct Evictor {
    core: Arc<Core>,
    logs: Arc<PodLogs>,
    pressure: watch::Sender<Pressure>,
    monitor: PressureMonitor,
    has_reserved_memory: bool,
    /// Earliest time of the next check of storage limits.
    limits_due: Duration,
    /// Earliest time of the next search for disk space, after one that found none.
    disk_due: Duration,
}

/// Runs until it is dropped.
pub(super) async fn run(
    core: Arc<Core>,
    pressure: watch::Sender<Pressure>,
    settings: EvictionSettings,
    logs: Arc<PodLogs>,
) {
    let mut evictor = Evictor {
        has_reserved_memory: settings.system_reserved.memory_bytes > 0,
        monitor: PressureMonitor::new(settings),
        limits_due: Duration::ZERO,
        disk_due: Duration::ZERO,
        core: core.clone(),
        logs,
        pressure,
    };
    // Without a host, only the usage of pods changes anything.
    let interval = if core.headroom().await.is_some() { HOST_INTERVAL } else { core.config.usage_interval };
    loop {
        if !evictor.evict_one().await {
            core.clock.sleep(interval).await;
        }
    }
}

impl Evictor {
    /// Evicts the most urgent pod, if there is one, and waits for its end.
    async fn evict_one(&mut self) -> bool {
        for shortage in self.measure().await {
            let is_evicted = match shortage.signal {
                Signal::Disk | Signal::Inodes => self.relieve_disk(shortage.signal).await,
                _ => self.relieve(&shortage).await,
            };
            if is_evicted {
                return true;
            }
        }
        let started = self.core.clock.monotonic();
        if started >= self.limits_due {
            self.enforce_limits().await;
            self.limits_due = self.next_scan(started);
        }
        false
    }

    fn next_scan(&self, started: Duration) -> Duration {
        let took = self.core.clock.monotonic().saturating_sub(started);
        started + self.core.config.usage_interval.max(took * SCAN_DIVISOR)
    }

    /// Returns the current shortages, and publishes the conditions.
    async fn measure(&mut self) -> Vec<Shortage> {
        let headroom = self.core.headroom().await;
        let allocatable = self.core.config.allocatable().memory_bytes.unsigned_abs();
        // Without a reservation, pods may use whatever their host has.
        let is_bounded = allocatable > 0 && (self.has_reserved_memory || headroom.is_none());
        let used: u64 = if is_bounded { self.memory_usage().await.values().sum() } else { 0 };
        let now = self.core.clock.monotonic();
        let shortages = self.monitor.observe(&headroom.unwrap_or_default(), used.saturating_sub(allocatable), now);
        let pressure = self.monitor.pressure(now);
        self.pressure.send_if_modified(|known| std::mem::replace(known, pressure) != pressure);
        shortages
    }

    /// Returns the working set of each pod, also of one without a running container.
    async fn memory_usage(&self) -> BTreeMap<Uid, u64> {
        let mut usage: BTreeMap<Uid, u64> = BTreeMap::new();
        for runtime in self.core.runtimes.values() {
            for reading in runtime.usage().await {
                usage.insert(reading.pod, reading.containers.iter().filter_map(|c| c.memory_bytes).sum());
            }
        }
        for (view, runtime) in self.pods() {
            let uid = &view.pod.metadata.uid;
            if let Some(whole) = runtime.memory_usage(uid).await {
                // The cgroup of a pod that an earlier release has started may lack some of its containers.
                let used = usage.entry(uid.clone()).or_default();
                *used = whole.max(*used);
            }
        }
        usage
    }

    /// Returns the pods that have a sandbox, with their runtimes.
    fn pods(&self) -> Vec<(PodView, &dyn Runtime)> {
        let views = self.core.registry.views().into_iter();
        views.filter_map(|view| self.core.runtimes.get(view.handler?).map(|runtime| (view, &**runtime))).collect()
    }

    /// Removes the logs of deleted pods, unused images and the logs of ended pods, and evicts a pod if that is not enough.
    async fn relieve_disk(&mut self, signal: Signal) -> bool {
        let started = self.core.clock.monotonic();
        if started < self.disk_due {
            return false;
        }
        self.delete_kept_logs(signal).await;
        for store in self.core.runtimes.values().filter_map(|runtime| runtime.images()) {
            images::collect(&*store).await;
        }
        // Other pods keep their exit records until their status is written.
        let has_ended = |view: &PodView| view.pod.is_terminal() || is_evicted(view) && view.status.phase.is_terminal();
        if self.shortage_of(signal).await.is_some() {
            for (view, runtime) in self.pods().into_iter().filter(|(view, _)| has_ended(view)) {
                if let Err(error) = runtime.remove_sandbox(&view.pod.metadata.uid).await {
                    tracing::warn!(pod = %view.pod.metadata.name, %error, "failed to remove a terminated pod's files");
                }
            }
            // The runtimes have kept the logs of those pods.
            self.delete_kept_logs(signal).await;
        }
        let Some(shortage) = self.shortage_of(signal).await else { return false };
        let is_relieved = self.relieve(&shortage).await;
        if !is_relieved {
            self.disk_due = self.next_scan(started);
        }
        is_relieved
    }

    async fn delete_kept_logs(&mut self, signal: Signal) {
        while self.shortage_of(signal).await.is_some() && self.logs.give_way().await {}
    }

    async fn shortage_of(&mut self, signal: Signal) -> Option<Shortage> {
        self.measure().await.into_iter().find(|shortage| shortage.signal == signal)
    }

    /// Evicts the first pod of the ranking, and waits for its end. Returns false if there is none.
    async fn relieve(&self, shortage: &Shortage) -> bool {
        let memory = self.memory_usage().await;
        let mut pods = self.pods();
        pods.retain(|(view, _)| is_running(view));
        let mut usage = Vec::new();
        for (view, runtime) in &pods {
            let uid = &view.pod.metadata.uid;
            let on_disk = async |part: fn(TreeSize) -> u64| Some(part(runtime.disk_usage(uid).await?.total()));
            let used = match shortage.signal {
                Signal::Disk => on_disk(|size| size.bytes).await,
                Signal::Inodes => on_disk(|size| size.inodes).await,
                Signal::Pids => runtime.task_count(uid).await,
                _ => memory.get(uid).copied(),
            };
            usage.extend(used.map(|used| (&*view.pod, used)));
        }
        let Some((victim, message)) = choose_victim(shortage, &usage) else { return false };
        let uid = &victim.metadata.uid;
        self.evict(uid, message);
        if let Some((_, runtime)) = pods.iter().find(|(view, _)| view.pod.metadata.uid == *uid) {
            self.wait_for_release(*runtime, uid).await;
        }
        true
    }

    /// Waits until a pod has freed its resources. Before that, a measurement would evict the next one.
    async fn wait_for_release(&self, runtime: &dyn Runtime, pod: &Uid) {
        let deadline = self.core.clock.monotonic() + CLEANUP_TIMEOUT;
        while self.core.clock.monotonic() < deadline {
            self.core.clock.sleep(CLEANUP_INTERVAL).await;
            let sandboxes = runtime.sandboxes().await;
            if sandboxes.is_ok_and(|all| all.iter().all(|sandbox| sandbox.released || sandbox.spec.uid != *pod)) {
                return;
            }
        }
    }

    async fn enforce_limits(&self) {
        for (view, runtime) in self.pods().into_iter().filter(|(view, _)| is_running(view)) {
            let uid = &view.pod.metadata.uid;
            if has_storage_limit(&view.pod)
                && let Some(message) = runtime.disk_usage(uid).await.and_then(|usage| exceeded_limit(&view.pod, &usage))
            {
                self.evict(uid, message);
            }
        }
        for runtime in self.core.runtimes.values() {
            for full in runtime.full_volumes().await {
                if let Some(view) = self.core.registry.view(&full.pod).filter(is_running) {
                    self.evict(&full.pod, volume_message(&view.pod, &full.volume));
                }
            }
        }
    }

    fn evict(&self, pod: &Uid, message: String) {
        if let (Some(view), Some(inbox)) = (self.core.registry.view(pod), self.core.registry.inbox(pod)) {
            let meta = &view.pod.metadata;
            tracing::warn!(namespace = %meta.namespace, pod = %meta.name, "evicting a pod: {}", message.trim_end());
            inbox.push(Observation::Evicted { message: message.into() });
        }
    }
}

fn is_evicted(view: &PodView) -> bool {
    view.status.reason == "Evicted"
}

fn is_running(view: &PodView) -> bool {
    !view.status.phase.is_terminal() && !is_evicted(view)
}
