//! The processes of a container, as `ps` would list them from inside it.

use crate::process::accounts::user_name;
use crate::process::record::ProcessStat;
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Read as _;
use steersman_domain::container_action::Process;

/// Together, these two limits keep the list within one frame of the shim's protocol.
const MAX_PROCESSES: usize = 2000;
const MAX_COMMAND_BYTES: u64 = 256;
/// The unit of CPU times in `/proc`, on every architecture that Steersman supports.
const TICKS_PER_SECOND: u64 = 100;

/// Describes processes, given their IDs on the host. Any that have exited meanwhile are left out.
pub(super) fn describe(mut pids: Vec<u32>, passwd: &str) -> Vec<Process> {
    pids.sort_unstable();
    let found: BTreeMap<u32, Process> =
        pids.into_iter().take(MAX_PROCESSES).filter_map(|pid| Some((pid, read(pid, passwd)?))).collect();
    let mut processes = Vec::from_iter(found.values().cloned());
    for process in &mut processes {
        process.parent = found.get(&process.parent).map_or(0, |parent| parent.id);
    }
    processes.sort_by_key(|process| process.id);
    processes
}

/// Reads one process. Its `parent` is still an ID on the host.
fn read(pid: u32, passwd: &str) -> Option<Process> {
    let stat = ProcessStat::read(pid).ok()?;
    let status = fs::read(format!("/proc/{pid}/status")).ok()?;
    let status = String::from_utf8_lossy(&status);
    let uid = numbers(&status, "Uid:").nth(1)?;
    let mut line = Vec::new();
    File::open(format!("/proc/{pid}/cmdline")).ok()?.take(MAX_COMMAND_BYTES).read_to_end(&mut line).ok()?;

    let mut process = Process::default();
    process.user = user_name(uid, passwd).map_or_else(|| uid.to_string(), |name| name.chars().take(32).collect());
    process.id = numbers(&status, "NSpid:").last().unwrap_or(pid);
    process.parent = stat.parent;
    process.cpu_seconds = stat.cpu_time / TICKS_PER_SECOND;
    String::from_utf8_lossy(&line).replace(char::is_control, " ").trim_end().clone_into(&mut process.command);
    Some(process)
}

fn numbers<'a>(status: &'a str, field: &str) -> impl Iterator<Item = u32> + use<'a> {
    let line = status.lines().find_map(|line| line.strip_prefix(field)).unwrap_or_default();
    line.split_ascii_whitespace().filter_map(|number| number.parse().ok())
}
