//! Conformance suite for usage metrics.

use crate::ports::{Clock, MachineReading, MetricsSource, PodReading};
use crate::{Str, Uid};
use std::collections::BTreeMap;
use std::time::Duration;

/// Time between two readings.
const READING_INTERVAL: Duration = Duration::from_millis(200);

/// CPU time by pod, container and attempt.
type CpuTimes = BTreeMap<(Uid, Str, u32), u64>;

/// Runs all cases. The given containers must keep running for the whole suite.
///
/// # Panics
/// Panics with an explanation if the source does not conform.
pub async fn conformance(source: &dyn MetricsSource, clock: &dyn Clock, running: &[(Uid, Str)]) {
    let mut before = CpuTimes::new();
    let mut machine_before = None::<MachineReading>;
    for _ in 0..3 {
        let cpu_times = read(&source.usage().await);
        for (pod, container) in running {
            let present = cpu_times.keys().any(|(key, name, _)| (key, name) == (pod, container));
            assert!(present, "no reading for container {container} of pod {pod}, which runs");
        }
        for (key, cpu) in &cpu_times {
            let last = before.get(key).copied().unwrap_or_default();
            assert!(*cpu >= last, "processor time went back from {last} to {cpu} ns: {key:?}");
        }
        let machine = source.machine().await;
        if let (Some(last), Some(now)) = (machine_before, machine) {
            assert!(now.cpu_nanos >= last.cpu_nanos, "the machine's time went back: {last:?}, {now:?}");
        }
        assert!(machine.is_none_or(|machine| machine.memory_bytes > 0), "a machine that uses no memory runs nothing");
        (before, machine_before) = (cpu_times, machine);
        clock.sleep(READING_INTERVAL).await;
    }
}

fn read(readings: &[PodReading]) -> CpuTimes {
    let mut cpu_times = CpuTimes::new();
    for (at, reading) in readings.iter().enumerate() {
        let twice = readings[..at].iter().any(|other| other.pod == reading.pod);
        assert!(!twice, "pod {} is reported twice", reading.pod);
        assert!(!reading.containers.is_empty(), "pod {} has nothing measured: leave it out", reading.pod);
        for container in &reading.containers {
            let key = (reading.pod.clone(), container.name.clone(), container.attempt);
            assert!(!container.name.is_empty(), "a container of pod {} has no name", reading.pod);
            assert_eq!(cpu_times.insert(key, container.cpu_nanos), None, "{} is reported twice", container.name);
        }
    }
    cpu_times
}
