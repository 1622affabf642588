//! The resources that the host has left. Sources: proc(5), statvfs(3), and the kernel's
//! `accounting/psi`, `cgroup-v1/memory` and `cgroup-v2`.

use crate::tree_size;
use std::fs;
use std::path::Path;
use std::time::Duration;
use steersman_domain::ports::{Headroom, Supply};

/// Measures the host. Pods write to the file system of `directory`.
pub(super) fn measure(directory: &Path) -> Headroom {
    let mut headroom = of_kernel(|path| fs::read_to_string(path).ok());
    let room = tree_size::room(directory);
    headroom.disk = room.bytes;
    headroom.inodes = room.inodes;
    headroom
}

/// Returns the number after a prefix at the start of a line.
fn field(text: &str, prefix: &str) -> Option<u64> {
    text.lines().find_map(|line| line.strip_prefix(prefix)?.split_whitespace().next()?.parse().ok())
}

fn of_kernel(read: impl Fn(&str) -> Option<String>) -> Headroom {
    let number = |path: &str| field(&read(path)?, "");
    let host = || {
        let text = read("/proc/meminfo")?;
        Some(Supply::new(field(&text, "MemTotal:")? * 1024, field(&text, "MemAvailable:")? * 1024))
    };
    // Inside a container, the root cgroup has the limit of that container.
    let group = |dir: &str, limit: &str, usage: &str, prefix: &str| {
        let limit = number(&format!("{dir}/{limit}")).filter(|limit| *limit < 1 << 62)?;
        let stat = read(&format!("{dir}/memory.stat"))?;
        let caches =
            field(&stat, &format!("{prefix}inactive_file "))? + field(&stat, &format!("{prefix}active_file "))?;
        Some(Supply::new(limit, (limit + caches).saturating_sub(number(&format!("{dir}/{usage}"))?)))
    };
    let supplies = [
        host(),
        group("/sys/fs/cgroup", "memory.max", "memory.current", ""),
        group("/sys/fs/cgroup/memory", "memory.limit_in_bytes", "memory.usage_in_bytes", "total_"),
    ];
    let pids = || {
        let limit = number("/proc/sys/kernel/pid_max")?.min(number("/proc/sys/kernel/threads-max")?);
        let tasks = field(read("/proc/loadavg")?.split_once('/')?.1, "")?;
        Some(Supply::new(limit, limit.saturating_sub(tasks)))
    };
    let stall = || field(read("/proc/pressure/memory")?.split_once("full ")?.1.split_once("total=")?.1, "");
    let mut headroom = Headroom::default();
    headroom.memory = supplies.into_iter().flatten().min_by_key(|supply| supply.available);
    headroom.pids = pids();
    headroom.memory_stall = stall().map(Duration::from_micros);
    headroom
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOST: [(&str, &str); 5] = [
        ("/proc/meminfo", "MemTotal:    1000 kB\nMemFree:  5 kB\nMemAvailable:     300 kB\n"),
        ("/proc/sys/kernel/pid_max", "32768\n"),
        ("/proc/sys/kernel/threads-max", "2000\n"),
        ("/proc/loadavg", "0.10 0.20 0.30 2/150 4711\n"),
        ("/proc/pressure/memory", "some avg10=0.00 total=900\nfull avg10=0.00 avg60=0.18 total=700\n"),
    ];

    fn with_files(more: &[(&str, &str)]) -> Headroom {
        of_kernel(|path| HOST.iter().chain(more).find(|(name, _)| *name == path).map(|(_, text)| (*text).to_owned()))
    }

    #[test]
    fn the_files_of_the_kernel_are_read() {
        let headroom = with_files(&[("/sys/fs/cgroup/memory.max", "max\n")]);
        assert_eq!(headroom.memory, Some(Supply::new(1_024_000, 307_200)));
        assert_eq!(headroom.pids, Some(Supply::new(2000, 1850)));
        assert_eq!(headroom.memory_stall, Some(Duration::from_micros(700)));
        assert_eq!(of_kernel(|_| None), Headroom::default());
    }

    #[test]
    fn the_limit_of_a_container_counts() {
        let group = [
            ("/sys/fs/cgroup/memory.max", "5000\n"),
            ("/sys/fs/cgroup/memory.current", "4900\n"),
            ("/sys/fs/cgroup/memory.stat", "anon 4000\ninactive_file 30\nactive_file 4\n"),
        ];
        assert_eq!(with_files(&group).memory, Some(Supply::new(5000, 134)));
    }

    #[test]
    fn this_host_is_measured() {
        let headroom = measure(&std::env::temp_dir());
        for supply in [headroom.memory, headroom.disk, headroom.pids] {
            assert!(supply.is_some_and(|supply| supply.capacity > 0 && supply.available > 0), "{headroom:?}");
        }
    }
}
