//! The memory that a server spends on the past: earlier revisions, Events, and the Raft log.

use std::path::Path;
use std::time::Duration;
use steersman_application::controllers::Reconciler;
use steersman_application::controllers::cluster::housekeeping::{EVENT_TTL, Housekeeping};
use steersman_driver::housekeeping::MAX_HISTORY_BYTES;

/// The default size of the history is the memory divided by this. Decoded objects, their cached JSON, the Events and
/// the Raft log take several times that size, and twice as much while a follower loads a snapshot.
const MEMORY_DIVISOR: u64 = 32;

/// The smallest size. With less, watchers would fall behind the history after every large object.
const MIN_SIZE: u64 = 1 << 20;

/// One Event is kept for this many bytes of the size, which is about the length of its JSON.
const BYTES_PER_EVENT: u64 = 1 << 10;

/// The settings and the machine from which the limits follow.
#[derive(Clone, Copy, Debug)]
pub(crate) struct HistoryLimits {
    /// The configured size in bytes of JSON.
    pub(crate) size: Option<u64>,
    /// The memory of the server. `None` in a simulation, which must not depend on its machine.
    pub(crate) memory: Option<u64>,
    pub(crate) event_ttl: Duration,
}

impl Default for HistoryLimits {
    fn default() -> Self {
        HistoryLimits { size: None, memory: None, event_ttl: EVENT_TTL }
    }
}

impl HistoryLimits {
    /// Returns the configured size, or else the share of the memory.
    fn budget(&self) -> Option<u64> {
        let share = self.memory.map(|memory| memory / MEMORY_DIVISOR);
        self.size.or(share).map(|bytes| bytes.max(MIN_SIZE))
    }

    /// Returns the limit of the history in bytes of JSON.
    pub(crate) fn bytes(&self) -> u64 {
        let budget = self.budget().unwrap_or(MAX_HISTORY_BYTES);
        // Every snapshot contains the history, so a large machine gets no more unless it is asked for.
        if self.size.is_some() { budget } else { budget.min(MAX_HISTORY_BYTES) }
    }

    fn events(&self) -> usize {
        self.budget().and_then(|bytes| usize::try_from(bytes / BYTES_PER_EVENT).ok()).unwrap_or(usize::MAX)
    }

    /// Returns the controller that deletes Events.
    pub(crate) fn housekeeping(&self) -> Box<dyn Reconciler> {
        Housekeeping::new(self.event_ttl).max_events(self.events()).in_portions()
    }

    /// Returns the limits of Raft. Those of the log shrink with a history below the usual size.
    #[cfg(feature = "raft")]
    pub(crate) fn raft_timing(&self) -> steersman_raft::Timing {
        let usual = steersman_raft::Timing::default();
        let scaled = |bytes: u64| bytes * self.bytes().min(MAX_HISTORY_BYTES) / MAX_HISTORY_BYTES;
        steersman_raft::Timing {
            snapshot_after_bytes: scaled(usual.snapshot_after_bytes),
            log_bytes_to_keep: scaled(usual.log_bytes_to_keep),
            log_cache_bytes: usize::try_from(scaled(usual.log_cache_bytes as u64)).unwrap_or(usual.log_cache_bytes),
            ..usual
        }
    }
}

/// Returns the memory that this process may use: that of the host, or the lowest limit of its cgroups.
pub(crate) fn available_memory() -> Option<u64> {
    memory_in(|path| std::fs::read_to_string(path).ok())
}

fn memory_in(read: impl Fn(&Path) -> Option<String>) -> Option<u64> {
    let meminfo = read(Path::new("/proc/meminfo"))?;
    let total = meminfo.lines().find_map(|line| line.strip_prefix("MemTotal:")?.strip_suffix("kB"))?;
    let mut memory = total.trim().parse::<u64>().ok()? * 1024;
    for line in read(Path::new("/proc/self/cgroup")).unwrap_or_default().lines() {
        let mut fields = line.splitn(3, ':').skip(1);
        let (mount, files) = match fields.next() {
            Some("") => ("/sys/fs/cgroup", &["memory.max", "memory.high"][..]),
            Some("memory") => ("/sys/fs/cgroup/memory", &["memory.limit_in_bytes"][..]),
            Some(_) | None => continue,
        };
        // In a container, the mount may show only the last of these groups, as its root.
        for group in Path::new(fields.next().unwrap_or_default().trim_start_matches('/')).ancestors() {
            let texts = files.iter().filter_map(|file| read(&Path::new(mount).join(group).join(file)));
            memory = texts.filter_map(|text| text.trim().parse().ok()).fold(memory, u64::min);
        }
    }
    Some(memory)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    fn limits(size: Option<u64>, memory: Option<u64>) -> HistoryLimits {
        HistoryLimits { size, memory, ..HistoryLimits::default() }
    }

    #[test]
    fn limits_follow_the_memory_unless_a_size_is_set() {
        let cases = [
            (None, Some(512 * MIB), 16 * MIB, 16_384),
            (None, Some(16_384 * MIB), 128 * MIB, 524_288),
            (None, Some(MIB), MIB, 1024),
            (None, None, 128 * MIB, usize::MAX),
            (Some(2 * MIB), Some(16_384 * MIB), 2 * MIB, 2048),
            (Some(256 * MIB), Some(512 * MIB), 256 * MIB, 262_144),
        ];
        for (size, memory, bytes, events) in cases {
            let limits = limits(size, memory);
            assert_eq!((limits.bytes(), limits.events()), (bytes, events), "{limits:?}");
        }
    }

    #[cfg(feature = "raft")]
    #[test]
    fn the_raft_log_shrinks_with_the_history_but_does_not_grow() {
        let small = limits(None, Some(512 * MIB)).raft_timing();
        assert_eq!((small.log_cache_bytes, small.log_bytes_to_keep), (2 << 20, 4 * MIB));
        assert_eq!(small.snapshot_after_bytes, 8 * MIB);
        assert_eq!(limits(Some(u64::MAX), None).raft_timing(), steersman_raft::Timing::default());
    }

    fn memory_with(files: &[(&str, &str)]) -> Option<u64> {
        let host = [("/proc/meminfo", "MemTotal:        4096 kB\nMemFree:  5 kB\n")];
        memory_in(|path| {
            let found = files.iter().chain(&host).find(|(name, _)| Path::new(name) == path);
            found.map(|(_, text)| (*text).to_owned())
        })
    }

    #[test]
    fn the_memory_is_the_lowest_limit_above_the_process() {
        assert_eq!(memory_with(&[]), Some(4 * MIB));
        let service = [
            ("/proc/self/cgroup", "0::/system.slice/steer.service\n"),
            ("/sys/fs/cgroup/system.slice/steer.service/memory.max", "max\n"),
            ("/sys/fs/cgroup/system.slice/memory.max", "2000\n"),
            ("/sys/fs/cgroup/user.slice/memory.max", "1000\n"),
        ];
        assert_eq!(memory_with(&service), Some(2000));
        let container = [
            ("/proc/self/cgroup", "5:cpu:/other\n4:memory:/docker/abc\n"),
            ("/sys/fs/cgroup/memory/memory.limit_in_bytes", "3000\n"),
        ];
        assert_eq!(memory_with(&container), Some(3000));
        assert_eq!(memory_in(|_| None), None);
    }
}
