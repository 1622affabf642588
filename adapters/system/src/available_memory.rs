//! The memory of this process.

use std::path::Path;

/// Returns the memory that this process may use: that of the host, or the lowest limit of its cgroups.
pub fn available_memory() -> Option<u64> {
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
