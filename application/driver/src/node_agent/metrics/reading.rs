//! One reading of the node and its pods, for a page.

use super::{Metrics, usage};
use crate::node_agent::core::PodView;
use crate::node_agent::volumes::ClaimReading;
use std::collections::BTreeMap;
use steersman_domain::ports::{ContainerReading, MachineReading, MetricsSource, Statistic, Statistics};
use steersman_domain::usage::NodeUsage;
use steersman_domain::{ContainerStatus, Key, Time};

/// The usage of a node at one time.
pub(super) struct Reading {
    pub(super) at: Time,
    pub(super) machine: Option<MachineReading>,
    /// The last completed window, which has the rates of CPU usage.
    pub(super) window: Option<NodeUsage>,
    pub(super) pods: Vec<MeasuredPod>,
    pub(super) claims: BTreeMap<Key, ClaimReading>,
}

pub(super) struct MeasuredPod {
    pub(super) view: PodView,
    /// The working set of the whole pod, if its runtime measures that.
    pub(super) memory_bytes: Option<u64>,
    pub(super) containers: Vec<MeasuredContainer>,
}

pub(super) struct MeasuredContainer {
    pub(super) usage: ContainerReading,
    pub(super) status: ContainerStatus,
    pub(super) statistics: Statistics,
}

impl MeasuredPod {
    pub(super) fn cpu_nanos(&self) -> u64 {
        self.containers.iter().map(|container| container.usage.cpu_nanos).sum()
    }

    pub(super) fn working_set(&self) -> Option<u64> {
        let of_containers: Option<u64> = self.containers.iter().map(|container| container.usage.memory_bytes).sum();
        of_containers.max(self.memory_bytes)
    }

    /// Returns the sum of a value, if all containers have it.
    pub(super) fn total(&self, statistic: Statistic) -> Option<u64> {
        self.containers.iter().map(|container| container.get(statistic)).sum()
    }

    /// Returns a counter of the network, which all containers share.
    pub(super) fn network(&self, statistic: Statistic) -> Option<u64> {
        self.containers.iter().find_map(|container| container.get(statistic))
    }
}

impl MeasuredContainer {
    pub(super) fn get(&self, statistic: Statistic) -> Option<u64> {
        self.statistics.get(&statistic).copied()
    }

    pub(super) fn started_at(&self) -> Option<Time> {
        self.status.state.running.as_ref()?.started_at
    }
}

pub(super) async fn read(metrics: &Metrics, claims: BTreeMap<Key, ClaimReading>, with_statistics: bool) -> Reading {
    let core = &metrics.core;
    let (readings, machine) = usage::read(metrics).await;
    let at = core.clock.now();
    let mut pods = Vec::new();
    for reading in readings {
        let Some(view) = core.registry.view(&reading.pod) else { continue };
        let runtime = view.handler.and_then(|handler| core.runtimes.get(handler));
        let source = metrics.source.as_deref().or(runtime.map(|runtime| &**runtime as &dyn MetricsSource));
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
            Some(runtime) if metrics.source.is_none() => runtime.memory_usage(&reading.pod).await,
            _ => None,
        };
        pods.push(MeasuredPod { view, memory_bytes, containers });
    }
    let window = metrics.last_usage.lock().clone();
    Reading { at, machine, window, pods, claims }
}
