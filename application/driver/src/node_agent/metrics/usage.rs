//! Usage of the node's pods. Runtimes report cumulative counters per container, and two readings
//! form a window.

use super::Metrics;
use std::collections::BTreeMap;
use std::time::Duration;
use steersman_domain::ports::{MachineReading, MetricsSource, PodReading};
use steersman_domain::usage::{ContainerUsage, MachineUsage, NodeUsage, PodUsage};
use steersman_domain::{MicroTime, Str, Uid};

/// Minimum window: cgroup clocks have a resolution of 10 ms.
const MIN_WINDOW: Duration = Duration::from_millis(500);

/// A metrics source without metrics.
#[derive(Clone, Copy, Debug, Default)]
pub struct Unmeasured;

#[async_trait::async_trait]
impl MetricsSource for Unmeasured {
    async fn usage(&self) -> Vec<PodReading> {
        Vec::new()
    }
}

/// The previous reading.
#[derive(Default)]
pub(crate) struct Sampler {
    /// Time of the reading, by the monotonic clock.
    at: Option<Duration>,
    /// Attempt and cpu time in nanoseconds, by pod and container.
    cpu: BTreeMap<(Uid, Str), (u32, u64)>,
    machine: Option<MachineReading>,
}

impl Sampler {
    /// Takes a reading. Returns the usage since the previous one, for containers that have run
    /// throughout.
    pub(crate) async fn sample(&mut self, metrics: &Metrics) -> Option<NodeUsage> {
        let core = &metrics.core;
        let now = core.clock.monotonic();
        let window = self.at.map(|at| now.saturating_sub(at));
        if window.is_some_and(|window| window < MIN_WINDOW) {
            return None;
        }
        let (readings, machine) = read(metrics).await;
        let machine_before = std::mem::replace(&mut self.machine, machine);
        let before = std::mem::take(&mut self.cpu);
        self.at = Some(now);
        let mut pods = Vec::new();
        for reading in readings {
            let Some(view) = core.registry.view(&reading.pod) else { continue };
            let mut containers = Vec::new();
            for container in reading.containers {
                let key = (reading.pod.clone(), container.name.clone());
                let previous = before.get(&key).filter(|(attempt, _)| *attempt == container.attempt);
                if let (Some((_, cpu)), Some(window)) = (previous, window) {
                    containers.push(ContainerUsage {
                        name: container.name,
                        // A decreasing counter counts as no usage.
                        cpu_nano_cores: per_second(container.cpu_nanos.saturating_sub(*cpu), window),
                        cpu_nanos: container.cpu_nanos,
                        memory_bytes: container.memory_bytes,
                    });
                }
                self.cpu.insert(key, (container.attempt, container.cpu_nanos));
            }
            if !containers.is_empty() {
                let meta = &view.pod.metadata;
                let namespace = meta.namespace.clone();
                let name = meta.name.clone();
                let uid = reading.pod;
                pods.push(PodUsage { namespace, name, uid, containers });
            }
        }
        let window = window?;
        let machine = machine.zip(machine_before).map(|(now, before)| MachineUsage {
            cpu_nano_cores: per_second(now.cpu_nanos.saturating_sub(before.cpu_nanos), window),
            cpu_nanos: now.cpu_nanos,
            memory_bytes: now.memory_bytes,
        });
        let window_ms = u64::try_from(window.as_millis()).unwrap_or(u64::MAX);
        let usage = Some(NodeUsage { at: MicroTime(core.clock.now()), window_ms, machine, pods });
        metrics.last_usage.lock().clone_from(&usage);
        usage
    }
}

/// Reads the cumulative usage of pods and machine from the configured source.
pub(super) async fn read(metrics: &Metrics) -> (Vec<PodReading>, Option<MachineReading>) {
    if let Some(source) = &metrics.source {
        return (source.usage().await, source.machine().await);
    }
    let mut readings = Vec::new();
    let mut machine = None;
    for runtime in metrics.core.runtimes.values() {
        readings.extend(runtime.usage().await);
        machine = machine.or(runtime.machine().await);
    }
    (readings, machine)
}

/// Converts cpu nanoseconds within a window to billionths of a core.
fn per_second(nanos: u64, window: Duration) -> u64 {
    let rate = u128::from(nanos) * 1_000_000_000 / window.as_nanos().max(1);
    u64::try_from(rate).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn converts_cpu_time_to_nanocores() {
        assert_eq!(per_second(5_000_000_000, Duration::from_secs(10)), 500_000_000);
        assert_eq!(per_second(0, Duration::from_secs(10)), 0);
        assert_eq!(per_second(u64::MAX, Duration::from_nanos(1)), u64::MAX);
    }
}
