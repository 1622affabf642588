//! Finds processes in `/proc`, signals them by process ID, and writes scripts to run.
//!
//! Signals only go to IDs that a caller found or started, never to names.

pub use rustix::process::Signal;
use rustix::process::{Pid, kill_process, kill_process_group};
use std::collections::BTreeSet;
use std::os::unix::ffi::OsStrExt as _;
use std::path::Path;
use std::process::Command;

/// Writes an executable script.
///
/// Another process writes it: a child that a parallel test forks would inherit the descriptor, and a
/// file that is open for writing cannot be executed.
///
/// # Panics
/// When it cannot be written.
pub fn write_script(path: &Path, script: &str) {
    let write = "printf %s \"$1\" > \"$0\" && chmod 755 \"$0\"";
    let status = Command::new("sh").args(["-c", write]).arg(path).arg(script).status().expect("sh starts");
    assert!(status.success(), "cannot write {}: {status}", path.display());
}

/// Sends a signal to a process; returns whether it exists.
#[must_use]
pub fn signal(pid: u32, signal: Signal) -> bool {
    to_pid(pid).is_some_and(|pid| kill_process(pid, signal).is_ok())
}

/// Sends a signal to the process group of `leader`; returns whether it exists.
#[must_use]
pub fn signal_group(leader: u32, signal: Signal) -> bool {
    to_pid(leader).is_some_and(|pid| kill_process_group(pid, signal).is_ok())
}

/// Returns whether a process exists and is not a zombie.
#[must_use]
pub fn is_running(pid: u32) -> bool {
    stat(pid).is_some_and(|stat| !matches!(stat.state, 'Z' | 'X'))
}

/// Returns the parent of a process, unless that process has ended.
#[must_use]
pub fn parent(pid: u32) -> Option<u32> {
    stat(pid).map(|stat| stat.parent)
}

/// Returns running processes whose arguments (`argv`) satisfy `wanted`, sorted by ID.
#[must_use]
pub fn find_by_args(wanted: impl Fn(&[String]) -> bool) -> Vec<u32> {
    all().into_iter().filter(|pid| is_running(*pid) && wanted(&args(*pid))).collect()
}

/// Returns the arguments of a process; empty if it has ended.
#[must_use]
pub fn args(pid: u32) -> Vec<String> {
    let line = std::fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
    line.split(|byte| *byte == 0)
        .filter(|word| !word.is_empty())
        .map(|word| String::from_utf8_lossy(word).into_owned())
        .collect()
}

/// Returns processes that use a directory (as an argument, working directory or open file), with
/// all their children. This finds the shims and pods of a crashed `steer`, which have nothing else
/// in common.
#[must_use]
pub fn using_dir(dir: &Path) -> Vec<u32> {
    let self_pid = std::process::id();
    let all = all();
    let mut found: BTreeSet<u32> = all.iter().copied().filter(|pid| *pid != self_pid && uses_dir(*pid, dir)).collect();
    loop {
        let before = found.len();
        for pid in &all {
            if *pid != self_pid && stat(*pid).is_some_and(|stat| found.contains(&stat.parent)) {
                found.insert(*pid);
            }
        }
        if found.len() == before {
            return found.into_iter().filter(|pid| is_running(*pid)).collect();
        }
    }
}

/// Kills the processes that use a directory. A router is left to end by itself, which removes its routes from the host.
pub fn kill_all_using(dir: &Path) {
    let is_router = |pid: &u32| std::fs::read(format!("/proc/{pid}/comm")).is_ok_and(|name| name == b"steer-router\n");
    for pid in using_dir(dir).into_iter().filter(|pid| !is_router(pid)) {
        let _sent = signal(pid, Signal::KILL);
    }
}

/// Returns whether a process has the directory as an argument, working directory or open file.
fn uses_dir(pid: u32, dir: &Path) -> bool {
    let needle = dir.as_os_str().as_bytes();
    let line = std::fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
    if needle.is_empty() {
        return false;
    }
    if memchr::memmem::find(&line, needle).is_some() {
        return true;
    }
    let link = |path: &Path| std::fs::read_link(path).is_ok_and(|target| target.starts_with(dir));
    if link(Path::new(&format!("/proc/{pid}/cwd"))) {
        return true;
    }
    let Ok(descriptors) = std::fs::read_dir(format!("/proc/{pid}/fd")) else { return false };
    descriptors.flatten().any(|descriptor| link(&descriptor.path()))
}

/// The relevant fields of `/proc/PID/stat`.
struct Stat {
    state: char,
    parent: u32,
}

fn stat(pid: u32) -> Option<Stat> {
    let text = std::fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    // The name is in parentheses and may contain any character, including parentheses.
    let (_, rest) = text.rsplit_once(')')?;
    let mut fields = rest.split_whitespace();
    Some(Stat { state: fields.next()?.chars().next()?, parent: fields.next()?.parse().ok()? })
}

fn all() -> Vec<u32> {
    let Ok(entries) = std::fs::read_dir("/proc") else { return Vec::new() };
    let mut pids: Vec<u32> = entries.flatten().filter_map(|entry| entry.file_name().to_str()?.parse().ok()).collect();
    pids.sort_unstable();
    pids
}

fn to_pid(pid: u32) -> Option<Pid> {
    // 0 and 1 would mean the own process group and init.
    i32::try_from(pid).ok().filter(|pid| *pid > 1).and_then(Pid::from_raw)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wait::until;
    use std::os::unix::process::CommandExt as _;
    use std::process::{Child, Command, Stdio};
    use std::time::Duration;

    const TIMEOUT: Duration = Duration::from_secs(10);

    fn sleeper(seconds: &str) -> Child {
        Command::new("sleep").arg(seconds).process_group(0).stdin(Stdio::null()).spawn().expect("sleep starts")
    }

    #[test]
    fn a_process_is_found_by_its_arguments_and_killed_by_pid() {
        let mut child = sleeper("98765.25");
        let find = || find_by_args(|words| words.iter().any(|word| word == "98765.25"));
        until(TIMEOUT, "the sleeper is found", || find() == [child.id()], || format!("{:?}", find()));
        assert!(is_running(child.id()));
        assert!(signal(child.id(), Signal::KILL));
        until(TIMEOUT, "a zombie does not count as running", || !is_running(child.id()), String::new);
        assert_eq!(find(), Vec::<u32>::new());
        child.wait().expect("wait");
    }

    #[test]
    fn processes_that_use_a_directory_are_found_with_their_children() {
        let dir = tempfile::tempdir().expect("temporary folder");
        let mut shell = Command::new("sh")
            .args(["-c", "cd / && sleep 98766.25 & wait"])
            .current_dir(dir.path())
            .process_group(0)
            .stdin(Stdio::null())
            .spawn()
            .expect("sh starts");
        until(
            TIMEOUT,
            "both are found",
            || using_dir(dir.path()).len() == 2,
            || format!("{:?}", using_dir(dir.path())),
        );
        let found = using_dir(dir.path());
        assert!(found.contains(&shell.id()) && !found.contains(&std::process::id()), "{found:?}");
        assert!(signal_group(shell.id(), Signal::KILL));
        shell.wait().expect("wait");
        until(TIMEOUT, "both are gone", || using_dir(dir.path()).is_empty(), || format!("{:?}", using_dir(dir.path())));
    }

    #[test]
    fn a_process_is_found_by_an_open_file() {
        let dir = tempfile::tempdir().expect("temporary folder");
        let file = std::fs::File::create(dir.path().join("log")).expect("file");
        let mut child =
            Command::new("sleep").arg("98767.25").stdin(Stdio::null()).stdout(file).spawn().expect("sleep starts");
        until(
            TIMEOUT,
            "it is found",
            || using_dir(dir.path()) == [child.id()],
            || format!("{:?}", using_dir(dir.path())),
        );
        child.kill().expect("kill");
        child.wait().expect("wait");
    }

    #[test]
    fn invalid_pids_are_not_signalled() {
        assert!(!signal(0, Signal::CONT) && !signal(1, Signal::CONT) && !signal(u32::MAX, Signal::CONT));
        assert!(!signal_group(0, Signal::CONT) && !signal_group(1, Signal::CONT));
        assert!(!is_running(u32::MAX));
        assert_eq!(args(u32::MAX), Vec::<String>::new());
    }
}
