//! The processes of a container: sends them signals, and without a cgroup finds them by parent and by
//! session.

use crate::process::cgroup::Group;
use crate::process::record::ProcessStat;
use rustix::process::{Pid, Signal};
use std::collections::{BTreeMap, BTreeSet};

/// Returns all running processes by ID.
pub(super) fn all() -> BTreeMap<u32, ProcessStat> {
    std::fs::read_dir("/proc")
        .into_iter()
        .flatten()
        .flatten()
        .filter_map(|entry| {
            let pid = entry.file_name().to_str()?.parse().ok()?;
            Some((pid, ProcessStat::read(pid).ok()?))
        })
        .collect()
}

/// Returns the processes that belong to `main`: itself, its session, and all descendants of both.
///
/// With `with_orphans`, children of `reaper`, which adopts orphans, except those in `others`: the
/// first processes of other containers, whose sessions are excluded, too. Zombies do not count.
pub(super) fn members(
    all: &BTreeMap<u32, ProcessStat>,
    main: u32,
    reaper: u32,
    others: &BTreeSet<u32>,
    with_orphans: bool,
) -> BTreeSet<u32> {
    let mut found = BTreeSet::new();
    for (pid, stat) in all {
        let orphan = stat.parent == reaper && with_orphans && !others.contains(pid) && !others.contains(&stat.session);
        if *pid == main || stat.session == main || orphan {
            found.insert(*pid);
        }
    }
    loop {
        let before = found.len();
        for (pid, stat) in all {
            if found.contains(&stat.parent) && !others.contains(pid) {
                found.insert(*pid);
            }
        }
        if found.len() == before {
            break;
        }
    }
    found.retain(|pid| *pid > 1 && *pid != reaper && all.get(pid).is_some_and(|s| !matches!(s.state, b'Z' | b'X')));
    found
}

/// Sends SIGTERM to the remaining processes of a container, unless that was done before. Returns
/// whether any are left.
pub(super) fn terminate(group: &Group, main: u32, others: &BTreeSet<u32>, term_sent: bool) -> bool {
    let members = if group.tracks_processes() {
        group.members()
    } else {
        members(&all(), main, std::process::id(), others, others.is_empty()).into_iter().collect()
    };
    for pid in members.iter().filter(|_| !term_sent) {
        signal(*pid, Signal::TERM);
    }
    !members.is_empty()
}

/// Kills all processes of a container. Returns whether any were left.
pub(super) fn kill(group: &Group, main: u32, others: &BTreeSet<u32>) -> bool {
    if group.tracks_processes() {
        if group.is_empty() {
            return false;
        }
        group.kill();
        return !group.is_empty();
    }
    let members = members(&all(), main, std::process::id(), others, others.is_empty());
    for pid in &members {
        signal(*pid, Signal::KILL);
    }
    !members.is_empty()
}

/// Sends a signal to a process, which may have ended already.
pub(super) fn signal(pid: u32, signal: Signal) {
    if let Some(pid) = Pid::from_raw(pid.cast_signed()) {
        let _gone = rustix::process::kill_process(pid, signal);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn process(parent: u32, session: u32) -> ProcessStat {
        ProcessStat { state: b'S', parent, session, cpu_time: 0, start_time: 0 }
    }

    #[test]
    fn members_are_the_session_and_its_descendants() {
        // 10 is the shim, 20 and 30 are containers, 22 left the session of 20, and 23 is an orphan
        // of unknown origin.
        let all = BTreeMap::from([
            (10, process(1, 10)),
            (20, process(10, 20)),
            (21, process(20, 20)),
            (22, process(21, 22)),
            (23, process(10, 23)),
            (24, process(10, 20)),
            (30, process(10, 30)),
            (31, process(10, 30)),
        ]);
        let others = BTreeSet::from([30]);
        assert_eq!(members(&all, 20, 10, &others, false), BTreeSet::from([20, 21, 22, 24]));
        assert_eq!(members(&all, 20, 10, &others, true), BTreeSet::from([20, 21, 22, 23, 24]));
    }

    #[test]
    fn all_includes_this_process() {
        assert!(all().contains_key(&std::process::id()));
    }
}
