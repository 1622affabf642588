//! Port for runtimes, which run pod containers on a node. The same port covers functions, processes and OCI containers.

#![cfg_attr(feature = "testing", allow(missing_debug_implementations, reason = "mocks have nothing to display"))]

use super::{
    ContainerSpec, DiskCheck, DiskUsage, Headroom, HealthMonitor, ImageStore, MetricsSource, PodStream, ResizeSpec,
    SandboxSpec, StreamRequest, VolumeContent,
};
use crate::inspection::{Inspection, Query};
use crate::{Condition, Map, NfsVolumeSource, Str, Time, Uid};
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

/// The condition that a runtime uses to report whether it has found all its [devices](Runtime::devices).
pub const DEVICES_CONDITION: &str = "Devices";

/// A volume that exceeds its size limit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FullVolume {
    /// UID of the pod.
    pub pod: Uid,
    /// Name of the volume.
    pub volume: Str,
    /// Bytes used on disk.
    pub used_bytes: u64,
}

/// Exit state of a container.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct ExitRecord {
    /// The exit code, or 128 + n if the container was killed by signal n.
    pub exit_code: i32,
    /// The signal that killed the container, or 0 if there was none.
    pub signal: i32,
    /// Whether the kernel killed the container for exceeding its memory limit.
    pub oom_killed: bool,
    /// Start time in microseconds since 1970.
    pub started_at_micros: i64,
    /// End time in microseconds since 1970.
    pub finished_at_micros: i64,
    /// The container's termination message, or an error from the runtime itself, such as a lost exit record.
    pub message: Str,
    /// Why the container ended.
    #[serde(default)]
    pub cause: ExitCause,
}

/// Why a container ended. An agent that did not witness the exit needs this to tell a crash from an interruption.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum ExitCause {
    /// The program exited or crashed.
    #[default]
    Program,
    /// The runtime was asked to stop the container.
    Stopped,
    /// The container disappeared, for example in a power cut, so its real exit code is unknown.
    Lost,
}

/// State of a container in the runtime.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ContainerRecord {
    /// Name of the container.
    pub name: Str,
    /// The container's attempt number within its pod, starting at 0.
    pub attempt: u32,
    /// Container ID, shown in `containerID` after `handler://`.
    pub id: Str,
    /// Process ID, if there is one.
    pub pid: Option<u32>,
    /// Start time.
    pub started_at: Time,
    /// Exit state; `None` while it runs.
    pub exit: Option<ExitRecord>,
}

/// State of a sandbox in the runtime, which agents use to adopt pods after a restart.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SandboxRecord {
    /// Specification of the sandbox.
    pub spec: SandboxSpec,
    /// IP address of the pod.
    pub ip: Ipv4Addr,
    /// Whether the address has been released. If so, the pod has terminated, and only its records and logs remain.
    pub released: bool,
    /// Each container's latest attempt, in the order that the containers first started.
    pub containers: Vec<ContainerRecord>,
}

/// An event from a runtime.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RuntimeEvent {
    /// A container exited. Every subscription receives this once per attempt.
    Exited {
        /// UID of the pod.
        pod: Uid,
        /// Final state of the container.
        container: ContainerRecord,
    },
    /// The sandbox is lost, for example because its shim was killed. Its containers are gone or
    /// unknown.
    SandboxLost {
        /// UID of the pod.
        pod: Uid,
        /// Description of the failure.
        message: String,
    },
    /// A warning about a running container.
    Warned {
        /// UID of the pod.
        pod: Uid,
        /// Name of the container.
        container: Str,
        /// Reason, as in Events.
        reason: &'static str,
        /// Text of the warning.
        message: String,
    },
}

/// Selects which log lines to read.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogQuery {
    /// UID of the pod.
    pub pod: Uid,
    /// Name of the container.
    pub container: Str,
    /// The attempt number, or `None` for the latest attempt.
    pub attempt: Option<u32>,
    /// If true, keeps streaming new lines until the container exits.
    pub follow: bool,
    /// The number of lines to read from the end of the log.
    pub tail: Option<u64>,
    /// Only includes lines from this time onwards.
    pub since: Option<Time>,
    /// If true, each line starts with its time (RFC 3339 with nanoseconds).
    pub timestamps: bool,
    /// Maximum bytes to read.
    pub limit_bytes: Option<u64>,
}

/// An error from a runtime operation.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RuntimeError {
    /// The runtime cannot run the pod with one of the requested settings. The message identifies the setting and
    /// suggests a fix.
    #[error("{0}")]
    Refused(String),
    /// The program cannot start: it does not exist, is not executable, or its directory is missing.
    #[error("{message}")]
    CannotRun {
        /// A one-word reason.
        reason: &'static str,
        /// Description of the error.
        message: String,
        /// The exit code that a shell would report.
        exit_code: i32,
    },
    /// The pod or container does not exist in the runtime.
    #[error("{0} not found in the runtime")]
    NotFound(String),
    /// A temporary error.
    #[error("{0}")]
    Unavailable(String),
}

/// A subscription to a runtime's events, starting from when it was created.
#[cfg_attr(feature = "testing", mockall::automock)]
#[async_trait::async_trait]
pub trait RuntimeEvents: Send {
    /// Returns the next event, or `None` once the runtime has shut down. This method is cancel safe.
    async fn next(&mut self) -> Option<RuntimeEvent>;
}

/// A stream of log text.
#[cfg_attr(feature = "testing", mockall::automock)]
#[async_trait::async_trait]
pub trait LogStream: Send {
    /// Returns the next chunk, made of whole lines where possible, or `None` at the end of the log. When following, the
    /// log does not end while the container is running.
    async fn next(&mut self) -> Result<Option<bytes::Bytes>, RuntimeError>;
}

/// Result of a command that ran inside a container.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExecOutput {
    /// Exit code of the command.
    pub exit_code: i32,
    /// First 10 kB of standard output and standard error.
    pub output: Vec<u8>,
}

/// Runs pods on a node.
///
/// Every call is idempotent for a given pod UID, container name and attempt, so an agent can retry after a lost
/// response. If you drop a future, its outcome is unknown; call `sandboxes` to get the actual state. Containers outlive
/// the agent if the runtime supports it. If it doesn't, `sandboxes` no longer lists them. Health checks and metrics are
/// part of the runtime because they depend on how containers run.
#[async_trait::async_trait]
pub trait Runtime: HealthMonitor + MetricsSource {
    /// Returns the handler name for runtime classes. A runtime that takes the name of a built-in one must also enforce
    /// [`ContainerSpec::restrictions`], or pass them on to the runtime that it wraps.
    fn handler(&self) -> &'static str;

    /// Returns node conditions about the runtime, such as missing mechanisms and their
    /// consequences.
    async fn conditions(&self) -> Vec<Condition>;

    /// Creates a pod's sandbox, including its address, directories and limits, and returns the address.
    async fn run_sandbox(&self, spec: &SandboxSpec) -> Result<Ipv4Addr, RuntimeError>;

    /// Returns the image store, if this runtime runs containers from images. The agent then passes each container's
    /// image in [`ContainerSpec::resolved_image`]. Defaults to `None`.
    fn images(&self) -> Option<Arc<dyn ImageStore>> {
        None
    }

    /// Returns the directories that the runtime cannot work without, which the agent checks regularly. Empty by
    /// default.
    fn disks(&self) -> Vec<Arc<dyn DiskCheck>> {
        Vec::new()
    }

    /// Returns whether the node offers this runtime to new pods. If not, the runtime's conditions say why. Defaults to
    /// true.
    async fn is_available(&self) -> bool {
        true
    }

    /// Returns the extended resources that map to devices, with the amount of each that the host currently has, whether
    /// in use or not.
    ///
    /// The node advertises these resources, and passes requests for them in [`ContainerSpec::devices`]. This is called
    /// on every heartbeat. Empty by default.
    async fn devices(&self) -> Map<i64> {
        Map::new()
    }

    /// Returns all sandboxes, including terminated ones.
    async fn sandboxes(&self) -> Result<Vec<SandboxRecord>, RuntimeError>;

    /// Creates or updates one of the pod's volumes.
    async fn prepare_volume(&self, pod: &Uid, name: &str, content: &VolumeContent) -> Result<(), RuntimeError>;

    /// Prepares a pod volume by mounting an NFS export, with options in `mountOptions` format. Succeeds if it is
    /// already mounted. Releasing or removing the sandbox unmounts it. The default implementation refuses.
    async fn mount_nfs(
        &self,
        _pod: &Uid,
        _name: &str,
        _source: &NfsVolumeSource,
        _options: &[Str],
    ) -> Result<(), RuntimeError> {
        let handler = self.handler();
        Err(RuntimeError::Refused(format!(
            "the runtime {handler} does not support nfs volumes: run the pod in containers"
        )))
    }

    /// Returns whether containers can read [`CREDENTIALS_VOLUME`](super::CREDENTIALS_VOLUME). If so, the agent prepares
    /// and mounts it. Defaults to false.
    fn accepts_credentials(&self) -> bool {
        false
    }

    /// Returns whether containers can mount `image` volumes.
    ///
    /// If so, instead of preparing these volumes, the agent gets their images from [`Self::images`] and passes them in
    /// [`ContainerSpec::image_volumes`]. Defaults to false, in which case a pod that needs an image volume waits and
    /// reports why.
    fn accepts_image_volumes(&self) -> bool {
        false
    }

    /// Returns whether environment variables can contain any bytes except NUL, as they can in an operating system.
    ///
    /// If so, the runtime sets the variables in [`ContainerSpec::binary_variables`]. If not, a container with a binary
    /// variable stays waiting. Defaults to false.
    fn accepts_binary_variables(&self) -> bool {
        false
    }

    /// Returns whether anything reads a container's environment variables. If not, the agent may skip the Service
    /// variables, of which there are seven per Service in the namespace. Defaults to true.
    fn reads_variables(&self) -> bool {
        true
    }

    /// Starts a container and returns once the program is running (that is, its `exec` succeeded). Fails with
    /// [`RuntimeError::NotFound`] if the sandbox was lost, for example in a reboot.
    async fn start_container(&self, spec: &ContainerSpec) -> Result<ContainerRecord, RuntimeError>;

    /// Returns the disk-backed volumes that are known to exceed their size limit. This is called regularly and returns
    /// immediately. A runtime that implements [`Self::disk_usage`] does not need to report any.
    async fn full_volumes(&self) -> Vec<FullVolume> {
        Vec::new()
    }

    /// Returns the resources left on the host. This is called every second. Defaults to `None`, in which case the node
    /// only counts as low on memory if its pods use more than is allocatable.
    async fn headroom(&self) -> Option<Headroom> {
        None
    }

    /// Returns a pod's ephemeral storage usage, which may involve reading many directories. Returns `None` (the
    /// default) if the pod is unknown or not measured.
    async fn disk_usage(&self, _pod: &Uid) -> Option<DiskUsage> {
        None
    }

    /// Returns the number of processes and threads in a pod, or `None` (the default) if the pod is unknown or not
    /// measured.
    async fn task_count(&self, _pod: &Uid) -> Option<u64> {
        None
    }

    /// Returns a whole pod's working set in bytes, or `None` (the default) if the pod is unknown or not measured.
    ///
    /// Unlike the sum over its running containers, this includes files that exited containers left in memory.
    async fn memory_usage(&self, _pod: &Uid) -> Option<u64> {
        None
    }

    /// Changes the CPU and memory of a running container and of its pod. Fails if the container is using more memory
    /// than the new limit. The default implementation refuses.
    async fn resize_container(&self, _spec: &ResizeSpec) -> Result<(), RuntimeError> {
        let handler = self.handler();
        Err(RuntimeError::Refused(format!(
            "the runtime {handler} cannot resize containers in place: set the resizePolicy to RestartContainer"
        )))
    }

    /// Pauses all of a pod's running containers, and returns once they are frozen.
    ///
    /// Commands and new containers wait until the pause ends. The runtime resumes the pod on its own after `limit`,
    /// even if the caller is gone. Fails with [`RuntimeError::NotFound`] if no container is running. The default
    /// implementation refuses.
    async fn pause_pod(&self, _pod: &Uid, _limit: Duration) -> Result<(), RuntimeError> {
        let handler = self.handler();
        Err(RuntimeError::Refused(format!("the runtime {handler} cannot pause pods")))
    }

    /// Resumes a paused pod. Returns whether the most recent pause was still in effect at the time of this call.
    /// Defaults to false.
    async fn resume_pod(&self, _pod: &Uid) -> Result<bool, RuntimeError> {
        Ok(false)
    }

    /// Stops a container, and returns its exit state once all its processes have exited.
    ///
    /// The runtime sends SIGTERM, and sends it again to any processes that outlive the first process. After `grace`, or
    /// immediately if that is zero, it sends SIGKILL to everything that is left. Calling this again with a shorter
    /// grace period brings the deadline closer.
    async fn stop_container(&self, pod: &Uid, name: &str, grace: Duration) -> Result<ExitRecord, RuntimeError>;

    /// Lets a pod run for at most `within` from now, unless this is called again.
    ///
    /// The runtime enforces the deadline on its own, even if the caller is gone. It sends SIGTERM `grace` before the
    /// deadline, and SIGKILL at the deadline. This also applies to containers that start later. If this is never
    /// called, the pod has no deadline.
    async fn run_on(&self, pod: &Uid, within: Duration, grace: Duration) -> Result<(), RuntimeError>;

    /// Runs a command with the environment, identity and limits of a running container.
    async fn exec(
        &self,
        pod: &Uid,
        name: &str,
        command: &[String],
        timeout: Duration,
    ) -> Result<ExecOutput, RuntimeError>;

    /// Opens a stream to a new command, a container's main process, or a port. Unlike the other methods, this is not
    /// idempotent. The default implementation refuses all streams.
    async fn open_stream(&self, _request: &StreamRequest) -> Result<PodStream, RuntimeError> {
        let handler = self.handler();
        Err(RuntimeError::Refused(format!("the runtime {handler} does not support exec, attach or port-forward")))
    }

    /// Returns a pod's sockets, or information about some of its files, without running anything inside it. Returns
    /// `None` (the default) if the runtime cannot inspect this pod.
    #[doc(hidden)]
    async fn inspect(&self, _pod: &Uid, _query: Query) -> Option<Inspection> {
        None
    }

    /// Waits until all the given TCP ports accept connections on the pod's address. There is no timeout. This method is
    /// cancel safe.
    async fn ports_open(&self, pod: &Uid, ports: &[u16]) -> Result<(), RuntimeError>;

    /// Reads a container's log.
    async fn logs(&self, query: LogQuery) -> Result<Box<dyn LogStream>, RuntimeError>;

    /// Kills a terminated pod's remaining processes, and releases its address and volumes.
    ///
    /// Its records and logs stay available until the sandbox is removed, but no container can start in it again.
    /// Succeeds for unknown pods.
    async fn release_sandbox(&self, pod: &Uid) -> Result<(), RuntimeError>;

    /// Kills the remaining processes, removes directories and limits, and releases the address.
    /// Succeeds for unknown pods.
    async fn remove_sandbox(&self, pod: &Uid) -> Result<(), RuntimeError>;

    /// Kills whatever is left of a lost sandbox, so that the next `run_sandbox` creates one with no containers. Volumes
    /// and logs may be kept. Succeeds for unknown pods. The default implementation removes the sandbox.
    async fn reset_sandbox(&self, pod: &Uid) -> Result<(), RuntimeError> {
        self.remove_sandbox(pod).await
    }

    /// Removes the sandbox of a pod that will run again after the agent restarts. Its disk-backed `emptyDir` volumes are
    /// retained for the next `run_sandbox`. Succeeds for unknown pods. The default implementation retains nothing.
    async fn suspend_sandbox(&self, pod: &Uid) -> Result<(), RuntimeError> {
        self.remove_sandbox(pod).await
    }

    /// Returns the pods that have files retained by [`ContainerSpec::keeps_files`] or [`Self::suspend_sandbox`],
    /// whether or not they have a sandbox. Empty by default.
    async fn pods_with_kept_files(&self) -> Vec<Uid> {
        Vec::new()
    }

    /// Removes the retained files of a pod whose containers have exited. Succeeds for unknown pods.
    async fn discard_kept_files(&self, _pod: &Uid) -> Result<(), RuntimeError> {
        Ok(())
    }

    /// Subscribes to future events.
    async fn events(&self) -> Box<dyn RuntimeEvents>;
}
