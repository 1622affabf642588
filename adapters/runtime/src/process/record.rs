//! The files in which agent and shim store their state. Each is replaced atomically, so that a
//! crash leaves either the old or the new version.

use super::cgroup::Cgroups;
use super::shim_version::ShimVersion;
use super::stored_formats::{self, ShimFlags, StoredSandbox};
use crate::layout;
use rustix::process::{Pid, Signal, kill_process};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::fs;
use std::io;
use std::net::Ipv4Addr;
use std::path::Path;
use std::time::{SystemTime, UNIX_EPOCH};
use steersman_domain::container_network::NO_HOST_LOOPBACK;
use steersman_domain::ports::{ContainerRecord, ExitCause, ExitRecord, SandboxSpec};
use steersman_domain::{Str, Time};
use steersman_files::{Durability, Replacement};

/// `sandbox.json`: the pod, written before each of its shims starts.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(from = "StoredSandbox", into = "StoredSandbox")]
pub(super) struct SandboxFile {
    pub(super) spec: SandboxSpec,
    pub(super) ip: Ipv4Addr,
    pub(super) cgroups: Cgroups,
    pub(super) log_max_bytes: u64,
    pub(super) log_max_files: u32,
    /// True if the pod has terminated, so that its address may now belong to another pod.
    pub(super) released: bool,
    /// Set if the pod's containers run in images.
    pub(super) isolation: Option<Isolation>,
    /// The version of the pod's shim. An old record gives only a lower bound, so read it through
    /// [`Self::shim_version_with`].
    pub(super) shim_version: ShimVersion,
}

/// The node's settings for a pod whose containers run in images.
#[derive(Clone, Debug)]
pub(super) struct Isolation {
    /// The Service proxy cannot bind lower ports, and serves them at other numbers.
    pub(super) lowest_service_port: u16,
}

impl SandboxFile {
    /// Returns the version of the pod's shim, given the containers that the shim has started.
    pub(super) fn shim_version_with(&self, containers: &[ContainerState]) -> ShimVersion {
        containers.iter().map(|container| container.shim_flags.min_shim_version()).fold(self.shim_version, Ord::max)
    }

    /// Returns whether the pod has the address of its node.
    pub(super) fn is_on_host_network(&self) -> bool {
        self.isolation.is_some() && self.spec.options.host_network.is_some()
    }

    /// Returns whether the loopback of the host is closed to the pod. A process pod may have the annotation too, but it
    /// runs on that loopback.
    pub(super) fn is_confined(&self) -> bool {
        self.spec.annotations.contains_key(NO_HOST_LOOPBACK) && self.isolation.is_some() && !self.is_on_host_network()
    }
}

/// `shim.json`: identifies a process uniquely, even after a reboot.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ProcessId {
    pub(super) pid: u32,
    /// Clock ticks after boot, from `/proc/PID/stat`.
    pub(super) start_time: u64,
    pub(super) boot_id: String,
}

impl ProcessId {
    /// Identifies a running process.
    pub(super) fn of(pid: u32) -> io::Result<Self> {
        Ok(ProcessId { pid, start_time: ProcessStat::read(pid)?.start_time, boot_id: boot_id()? })
    }

    /// Returns whether it was started since the last boot.
    pub(super) fn is_of_this_boot(&self) -> bool {
        boot_id().is_ok_and(|now| now == self.boot_id)
    }

    /// Returns whether this exact process is still running. A zombie is not.
    pub(super) fn is_alive(&self) -> bool {
        self.is_of_this_boot()
            && ProcessStat::read(self.pid)
                .is_ok_and(|stat| stat.start_time == self.start_time && !matches!(stat.state, b'Z' | b'X'))
    }

    /// Returns whether a signal has stopped this process. A debugger's stop is another state.
    pub(super) fn is_stopped(&self) -> bool {
        self.is_alive() && ProcessStat::read(self.pid).is_ok_and(|stat| stat.state == b'T')
    }

    /// Sends a signal to this exact process, unless it has ended.
    pub(super) fn signal(&self, signal: Signal) {
        if self.is_alive()
            && let Some(pid) = Pid::from_raw(self.pid.cast_signed())
        {
            let _ended = kill_process(pid, signal);
        }
    }
}

fn boot_id() -> io::Result<String> {
    Ok(fs::read_to_string("/proc/sys/kernel/random/boot_id")?.trim().to_owned())
}

/// The relevant fields of `/proc/PID/stat`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ProcessStat {
    pub(super) state: u8,
    pub(super) parent: u32,
    pub(super) session: u32,
    /// The CPU time of all threads, in clock ticks.
    pub(super) cpu_time: u64,
    pub(super) start_time: u64,
}

impl ProcessStat {
    /// Reads the fields of a running process.
    pub(super) fn read(pid: u32) -> io::Result<Self> {
        let text = fs::read(format!("/proc/{pid}/stat"))?;
        Self::parse(&text)
            .ok_or_else(|| io::Error::new(io::ErrorKind::InvalidData, "unexpected format of /proc/PID/stat"))
    }

    /// The program name may contain any characters, so fields are counted from the last
    /// parenthesis.
    fn parse(text: &[u8]) -> Option<Self> {
        let after = text.iter().rposition(|b| *b == b')')? + 1;
        let fields: Vec<&str> = std::str::from_utf8(&text[after..]).ok()?.split_ascii_whitespace().collect();
        Some(ProcessStat {
            state: *fields.first()?.as_bytes().first()?,
            parent: fields.get(1)?.parse().ok()?,
            session: fields.get(3)?.parse().ok()?,
            cpu_time: fields.get(11)?.parse::<u64>().ok()? + fields.get(12)?.parse::<u64>().ok()?,
            start_time: fields.get(19)?.parse().ok()?,
        })
    }
}

/// `container.json`, and the response of the shim: one attempt of a container.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ContainerState {
    pub(super) name: Str,
    pub(super) attempt: u32,
    pub(super) id: Str,
    pub(super) pid: u32,
    /// Start time of the process in clock ticks after boot. Distinguishes it from a later one with
    /// the same ID.
    pub(super) start_time: u64,
    pub(super) started_at_micros: i64,
    /// Index of the container in the order of first starts.
    pub(super) order: u32,
    #[serde(flatten)]
    pub(super) shim_flags: ShimFlags,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) exit: Option<ExitRecord>,
}

impl ContainerState {
    /// Converts to the type of the runtime port.
    pub(super) fn to_record(&self) -> ContainerRecord {
        ContainerRecord {
            name: self.name.clone(),
            attempt: self.attempt,
            id: self.id.clone(),
            pid: self.exit.is_none().then_some(self.pid),
            started_at: Time::from_micros(self.started_at_micros),
            exit: self.exit.clone(),
        }
    }
}

/// Loads the latest attempt of every container of a pod, in order of first start.
pub(super) fn load_containers(pod: &Path) -> Vec<ContainerState> {
    let mut found: Vec<ContainerState> = fs::read_dir(pod.join(layout::CONTAINERS))
        .into_iter()
        .flatten()
        .flatten()
        .filter_map(|entry| {
            let name = entry.file_name().into_string().ok()?;
            layout::attempts(pod, &name).into_iter().rev().find_map(|attempt| load_container(pod, &name, attempt))
        })
        .collect();
    found.sort_by(|a, b| (a.order, &a.name).cmp(&(b.order, &b.name)));
    found
}

/// Loads one attempt of a container, or `None` if it never ran.
pub(super) fn load_container(pod: &Path, name: &str, attempt: u32) -> Option<ContainerState> {
    let dir = layout::attempt_dir(pod, name, attempt);
    let mut state: ContainerState = read_json(&dir.join(layout::CONTAINER)).ok()??;
    state.exit = read_json(&dir.join(layout::EXIT)).ok().flatten().map(stored_formats::with_exit_cause);
    Some(state)
}

/// Writes an exit record for a container whose shim was lost.
pub(super) fn record_lost(pod: &Path, state: &mut ContainerState, reason: &str) -> io::Result<()> {
    let record = ExitRecord {
        exit_code: 137,
        signal: 9,
        oom_killed: false,
        started_at_micros: state.started_at_micros,
        finished_at_micros: now_micros(),
        message: format!("the exit status of the container is unknown: {reason}").into(),
        cause: ExitCause::Lost,
    };
    let dir = layout::attempt_dir(pod, &state.name, state.attempt);
    write_json(&dir.join(layout::EXIT), &record, true)?;
    state.exit = Some(record);
    Ok(())
}

/// `volume.json`: the location of a volume's content.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum VolumeFile {
    /// In the volume's own directory. `files`: only the runtime writes to it. `limit_bytes`:
    /// maximum size on disk; 0 means no limit.
    #[serde(rename = "Own")]
    Managed {
        files: bool,
        #[serde(default)]
        limit_bytes: u64,
        /// Size of a tmpfs that the shim must mount there, since the agent may not.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pending_memory: Option<u64>,
    },
    /// At another path of the host.
    Host { path: std::path::PathBuf },
}

/// Returns the time in microseconds since the Unix epoch.
pub(super) fn now_micros() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since.as_micros()).unwrap_or(i64::MAX)
}

/// Reads a JSON file, or returns `None` if it does not exist.
pub(super) fn read_json<T: DeserializeOwned>(path: &Path) -> io::Result<Option<T>> {
    match fs::read(path) {
        Ok(bytes) => serde_json::from_slice(&bytes).map(Some).map_err(io::Error::from),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

/// Replaces a JSON file atomically. With `durable`, the file and its directory are flushed to disk
/// before this returns.
pub(super) fn write_json<T: Serialize>(path: &Path, value: &T, durable: bool) -> io::Result<()> {
    let bytes = serde_json::to_vec(value).map_err(io::Error::from)?;
    let durability = if durable { Durability::Full } else { Durability::Unsynced };
    let temporary = path.with_extension("json.tmp");
    Replacement::new(path, durability).temporary(temporary).with_default_permissions().write(&bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reused_pid_is_detected() {
        let me = ProcessId::of(std::process::id()).unwrap();
        assert!(me.is_alive());
        assert!(!ProcessId { start_time: me.start_time + 1, ..me.clone() }.is_alive());
        assert!(!ProcessId { boot_id: "another boot".into(), ..me }.is_alive());
    }

    #[test]
    fn a_program_name_with_parentheses_does_not_shift_the_fields() {
        let text = b"42 (a) b) S 7 42 43 0 -1 4194560 1 0 0 0 5 3 0 0 20 0 1 0 987 1 2 3";
        let stat = ProcessStat::parse(text).unwrap();
        assert_eq!(stat, ProcessStat { state: b'S', parent: 7, session: 43, cpu_time: 8, start_time: 987 });
        assert_eq!(ProcessStat::parse(b"42 (a"), None);
    }

    #[test]
    fn a_json_file_is_replaced_in_one_step() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("x.json");
        assert_eq!(read_json::<u32>(&path).unwrap(), None);
        write_json(&path, &1_u32, true).unwrap();
        write_json(&path, &2_u32, false).unwrap();
        assert_eq!(read_json::<u32>(&path).unwrap(), Some(2));
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
    }
}
