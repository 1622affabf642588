//! The counters of a container's cgroups and of its pod's network.

use super::{field, number};
use crate::process::cgroup::pod_groups;
use crate::process::record::{ContainerState, SandboxFile};
use std::fs;
use std::path::Path;
use steersman_domain::ports::Statistic::*;
use steersman_domain::ports::{Statistic, Statistics};

/// A value, its file, the word before it (empty: the file starts with it), and its factor.
type Source = (Statistic, &'static str, &'static str, u64);

const VERSION_2: &[Source] = &[
    (CpuUserNanos, "cpu.stat", "user_usec ", 1000),
    (CpuSystemNanos, "cpu.stat", "system_usec ", 1000),
    (CpuPeriods, "cpu.stat", "nr_periods ", 1),
    (CpuThrottledPeriods, "cpu.stat", "nr_throttled ", 1),
    (CpuThrottledNanos, "cpu.stat", "throttled_usec ", 1000),
    (MemoryUsageBytes, "memory.current", "", 1),
    (MemoryPeakBytes, "memory.peak", "", 1),
    (MemoryRssBytes, "memory.stat", "anon ", 1),
    (MemoryCacheBytes, "memory.stat", "file ", 1),
    (MemoryLimitBytes, "memory.max", "", 1),
    (PageFaults, "memory.stat", "pgfault ", 1),
    (MajorPageFaults, "memory.stat", "pgmajfault ", 1),
    (OomKills, "memory.events", "oom_kill ", 1),
    (Threads, "pids.current", "", 1),
];

const VERSION_1: &[Source] = &[
    (CpuUserNanos, "cpuacct.usage_user", "", 1),
    (CpuSystemNanos, "cpuacct.usage_sys", "", 1),
    (CpuPeriods, "cpu.stat", "nr_periods ", 1),
    (CpuThrottledPeriods, "cpu.stat", "nr_throttled ", 1),
    (CpuThrottledNanos, "cpu.stat", "throttled_time ", 1),
    (CpuQuotaMicros, "cpu.cfs_quota_us", "", 1),
    (CpuPeriodMicros, "cpu.cfs_period_us", "", 1),
    (MemoryUsageBytes, "memory.usage_in_bytes", "", 1),
    (MemoryPeakBytes, "memory.max_usage_in_bytes", "", 1),
    (MemoryRssBytes, "memory.stat", "total_rss ", 1),
    (MemoryCacheBytes, "memory.stat", "total_cache ", 1),
    (MemoryLimitBytes, "memory.limit_in_bytes", "", 1),
    (PageFaults, "memory.stat", "total_pgfault ", 1),
    (MajorPageFaults, "memory.stat", "total_pgmajfault ", 1),
    (OomKills, "memory.oom_control", "oom_kill ", 1),
    (Threads, "pids.current", "", 1),
];

/// Version 1 shows a missing memory limit as a number above this one.
const UNLIMITED: u64 = 1 << 62;

/// The columns of an interface in `/proc/net/dev`.
const NETWORK: [(Statistic, usize); 8] = [
    (ReceivedBytes, 0),
    (ReceivedPackets, 1),
    (ReceiveErrors, 2),
    (ReceiveDrops, 3),
    (SentBytes, 8),
    (SentPackets, 9),
    (SendErrors, 10),
    (SendDrops, 11),
];

/// Returns what the host measures of a running container.
pub(in crate::process) fn statistics(sandbox: &SandboxFile, container: &ContainerState) -> Statistics {
    let mut found = Statistics::new();
    for (pod, unified) in pod_groups(&sandbox.cgroups, sandbox.spec.uid.as_str()) {
        read_group(&pod.join(format!("{}-{}", container.name, container.attempt)), unified, &mut found);
    }
    if sandbox.isolation.is_some() && !sandbox.is_on_host_network() {
        read_network(&fs::read_to_string(format!("/proc/{}/net/dev", container.pid)).unwrap_or_default(), &mut found);
    }
    found
}

fn read_group(group: &Path, unified: bool, found: &mut Statistics) {
    for (statistic, file, word, factor) in if unified { VERSION_2 } else { VERSION_1 } {
        let path = group.join(file);
        let value = if word.is_empty() { number(&path) } else { field(&path, word) };
        found.extend(value.filter(|value| *value < UNLIMITED).map(|value| (*statistic, value.saturating_mul(*factor))));
    }
    // The quota is `max` if there is none.
    let limit = fs::read_to_string(group.join("cpu.max")).unwrap_or_default();
    for (statistic, word) in [CpuQuotaMicros, CpuPeriodMicros].into_iter().zip(limit.split_whitespace()) {
        found.extend(word.parse().ok().map(|value| (statistic, value)));
    }
    if let Ok(members) = fs::read_to_string(group.join("cgroup.procs")) {
        found.insert(Processes, members.lines().count() as u64);
    }
}

fn read_network(devices: &str, found: &mut Statistics) {
    let Some(line) = devices.lines().find_map(|line| line.trim_start().strip_prefix("eth0:")) else { return };
    let columns: Vec<u64> = line.split_whitespace().flat_map(str::parse).collect();
    found.extend(NETWORK.into_iter().filter_map(|(statistic, at)| Some((statistic, *columns.get(at)?))));
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(unified: bool, files: &[(&str, &str)]) -> Statistics {
        let dir = tempfile::tempdir().unwrap();
        files.iter().for_each(|(name, text)| fs::write(dir.path().join(name), text).unwrap());
        let mut found = Statistics::new();
        read_group(dir.path(), unified, &mut found);
        found
    }

    #[test]
    fn both_versions_give_the_same_units() {
        let expected = Statistics::from([
            (CpuThrottledNanos, 7000),
            (CpuQuotaMicros, 50_000),
            (CpuPeriodMicros, 100_000),
            (MemoryCacheBytes, 12),
            (Processes, 2),
        ]);
        let members = ("cgroup.procs", "4\n5\n");
        let new = [
            ("cpu.stat", "throttled_usec 7\n"),
            ("cpu.max", "50000 100000\n"),
            ("memory.stat", "file_mapped 3\nfile 12\n"),
            members,
        ];
        assert_eq!(read(true, &new), expected);
        let old = [
            ("cpu.stat", "throttled_time 7000\n"),
            ("cpu.cfs_quota_us", "50000\n"),
            ("cpu.cfs_period_us", "100000\n"),
            ("memory.stat", "cache 3\ntotal_cache 12\n"),
            members,
        ];
        assert_eq!(read(false, &old), expected);
    }

    #[test]
    fn missing_limits_are_absent() {
        let new = [("cpu.max", "max 100000\n"), ("memory.max", "max\n")];
        assert_eq!(read(true, &new), Statistics::from([(CpuPeriodMicros, 100_000)]));
        let old = [("cpu.cfs_quota_us", "-1\n"), ("memory.limit_in_bytes", "9223372036854771712\n")];
        assert_eq!(read(false, &old), Statistics::new());
    }

    #[test]
    fn only_the_interface_of_the_pod_counts() {
        let mut found = Statistics::new();
        read_network("    lo: 9 9 0 0 0 0 0 0 9 9 0 0\n  eth0: 1 2 3 4 0 0 0 0 5 6 7 8 0 0 0 0\n", &mut found);
        assert!(found.values().copied().eq(1..=8), "{found:?}");
    }
}
