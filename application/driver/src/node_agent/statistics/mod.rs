//! The pages of a node for monitoring. Each request takes a new reading, which `series` and
//! `summary` present under the kubelet's names. What the runtimes do not measure is left out.

mod disks;
mod series;
mod summary;

use super::claim_directories::usage::ClaimReading;
use super::registry::PodView;
use super::shared::Shared;
use super::usage;
use crate::api::logs::{NodePage, PageContent};
pub(super) use disks::DiskScan;
use serde_json::json;
use std::collections::BTreeMap;
use std::sync::{Arc, PoisonError};
use steersman_domain::Pod;
use steersman_domain::meter::MetricsSnapshot;
use steersman_domain::ports::{
    ContainerReading, Headroom, MachineReading, Meter, MetricsSource, Statistic, Statistics,
};
use steersman_domain::usage::NodeUsage;
use steersman_domain::{ContainerStatus, Key, Time};

/// The usage of a node at one time.
struct Reading {
    at: Time,
    machine: Option<MachineReading>,
    /// The last completed window, which has the rates of CPU usage.
    window: Option<NodeUsage>,
    pods: Vec<MeasuredPod>,
    claims: BTreeMap<Key, ClaimReading>,
}

struct MeasuredPod {
    view: PodView,
    /// The working set of the whole pod, if its runtime measures that.
    memory_bytes: Option<u64>,
    containers: Vec<MeasuredContainer>,
}

struct MeasuredContainer {
    usage: ContainerReading,
    status: ContainerStatus,
    statistics: Statistics,
}

impl MeasuredPod {
    fn cpu_nanos(&self) -> u64 {
        self.containers.iter().map(|container| container.usage.cpu_nanos).sum()
    }

    fn working_set(&self) -> Option<u64> {
        let of_containers: Option<u64> = self.containers.iter().map(|container| container.usage.memory_bytes).sum();
        of_containers.max(self.memory_bytes)
    }

    /// Returns the sum of a value, if all containers have it.
    fn total(&self, statistic: Statistic) -> Option<u64> {
        self.containers.iter().map(|container| container.get(statistic)).sum()
    }

    /// Returns a counter of the network, which all containers share.
    fn network(&self, statistic: Statistic) -> Option<u64> {
        self.containers.iter().find_map(|container| container.get(statistic))
    }
}

impl MeasuredContainer {
    fn get(&self, statistic: Statistic) -> Option<u64> {
        self.statistics.get(&statistic).copied()
    }

    fn started_at(&self) -> Option<Time> {
        self.status.state.running.as_ref()?.started_at
    }
}

/// Returns a page of the node. `process` has the metrics of the agent's process.
pub(super) async fn page(shared: &Arc<Shared>, process: Option<&dyn Meter>, page: NodePage) -> PageContent {
    let mut metrics = MetricsSnapshot::default();
    match page {
        NodePage::Agent => {
            process.into_iter().for_each(|process| process.read(&mut metrics));
            series::agent(shared, &mut metrics);
            for (claim, reading) in claim_readings(shared) {
                series::claim(&claim, &reading.usage, &mut metrics);
            }
        }
        NodePage::Cadvisor => series::cadvisor(&shared.config, &read(shared, true).await, &mut metrics),
        NodePage::Resource => series::resource(&read(shared, false).await, &mut metrics),
        NodePage::Pods => {
            let views =
                shared.registry.all().into_iter().filter_map(|(_, pod)| shared.registry.view(&pod.metadata.uid));
            let pods: Vec<Pod> =
                views.map(|view| Pod { status: (*view.status).clone(), ..Pod::clone(&view.pod) }).collect();
            return PageContent::Json(json!({"kind": "PodList", "apiVersion": "v1", "metadata": {}, "items": pods}));
        }
        NodePage::Summary => {
            let disks = disks::latest(shared).await;
            let summary = summary::summary(&shared.config, &read(shared, true).await, &headroom(shared).await, &disks);
            return PageContent::Json(summary);
        }
    }
    PageContent::Metrics(metrics)
}

async fn headroom(shared: &Shared) -> Headroom {
    for runtime in shared.runtimes.values() {
        if let Some(headroom) = runtime.headroom().await {
            return headroom;
        }
    }
    Headroom::default()
}

async fn read(shared: &Shared, with_statistics: bool) -> Reading {
    let (readings, machine) = usage::read(shared).await;
    let at = shared.clock.now();
    let mut pods = Vec::new();
    for reading in readings {
        let Some(view) = shared.registry.view(&reading.pod) else { continue };
        let runtime = view.handler.and_then(|handler| shared.runtimes.get(handler));
        let source = shared.metrics.as_deref().or(runtime.map(|runtime| &**runtime as &dyn MetricsSource));
        let mut containers = Vec::new();
        for usage in reading.containers {
            // The ID and the start time of a container are known once its status says that it runs.
            let Some(status) = view.status.container(&usage.name).filter(|s| s.state.running.is_some()) else {
                continue;
            };
            let statistics = match source {
                Some(source) if with_statistics => source.statistics(&reading.pod, &usage.name).await,
                _ => Statistics::new(),
            };
            containers.push(MeasuredContainer { usage, status, statistics });
        }
        if containers.is_empty() {
            continue;
        }
        let memory_bytes = match runtime {
            Some(runtime) if shared.metrics.is_none() => runtime.memory_usage(&reading.pod).await,
            _ => None,
        };
        pods.push(MeasuredPod { view, memory_bytes, containers });
    }
    let window = shared.last_usage.lock().unwrap_or_else(PoisonError::into_inner).clone();
    Reading { at, machine, window, pods, claims: claim_readings(shared) }
}

/// Returns the last measurement of each claim, by its key.
fn claim_readings(shared: &Shared) -> BTreeMap<Key, ClaimReading> {
    let mut readings = shared.directories.as_ref().map(|directories| directories.readings.all()).unwrap_or_default();
    readings.extend(shared.csi.get().map(|csi| csi.readings()).unwrap_or_default());
    readings
}
