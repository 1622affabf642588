//! The sandboxes, volumes and containers that a [`Runtime`](super::Runtime) is asked to create.

use super::{ContainerStdio, Image};
use crate::container_network::{ClusterCidr, HostLoopback};
use crate::restrictions::Restrictions;
use crate::{Map, Str, Uid};
use std::net::Ipv4Addr;
use std::path::PathBuf;

/// A pod as seen by a runtime: the sandbox of its containers. To build one, call [`SandboxSpec::new`] and then set the
/// fields you need.
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[non_exhaustive]
pub struct SandboxSpec {
    /// UID of the pod.
    pub uid: Uid,
    /// Namespace of the pod.
    pub namespace: Str,
    /// Name of the pod.
    pub name: Str,
    /// Host name in the containers, if the runtime supports separate ones.
    pub hostname: Str,
    /// Group that owns the volumes created for the pod.
    #[serde(default)]
    pub fs_group: Option<u32>,
    /// Service account of the pod.
    pub service_account: Str,
    /// Labels of the pod when the sandbox was created.
    #[serde(default)]
    pub labels: Map<Str>,
    /// Annotations of the pod that start with [`OWN_PREFIX`].
    #[serde(default)]
    pub annotations: Map<Str>,
    /// The default container, taken from the `kubectl.kubernetes.io/default-container` annotation. Falls back to the
    /// first container that is not an init container.
    #[serde(default)]
    pub main_container: Str,
    /// DNS settings of the containers.
    #[serde(default)]
    pub lookup: DnsSettings,
    /// The pod's namespaces and network. The agent sets these only for runtimes that use images.
    #[serde(default, skip_serializing_if = "SandboxOptions::is_default")]
    pub options: SandboxOptions,
}

impl SandboxSpec {
    /// Returns the spec of a pod whose host name is its own name.
    pub fn new(uid: Uid, namespace: &str, name: &str) -> Self {
        let name = Str::from(name);
        SandboxSpec { uid, namespace: namespace.into(), hostname: name.clone(), name, ..SandboxSpec::default() }
    }
}

/// A pod's namespaces, for runtimes that use images. By default, the pod shares none of them with the host.
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct SandboxOptions {
    /// The node's address, if the pod uses the host network.
    pub host_network: Option<Ipv4Addr>,
    /// The /24 to take the address from, for a pod with its own network. `None` uses the runtime's range.
    pub pod_range: Option<Ipv4Addr>,
    /// The address range for all containers in the cluster.
    pub cluster_cidr: ClusterCidr,
    /// If true, the pod's own network has only a loopback device until the node connects it to the router.
    pub is_routed: bool,
    /// The pod's access to the host's loopback interface. If the pod is routed, the router enforces it instead.
    pub host_loopback: HostLoopback,
    /// If true, the pod shares the host's IPC namespace and `/dev/shm`.
    pub host_ipc: bool,
    /// Which processes a container can see.
    pub pid_namespace: PidNamespace,
    /// Kernel settings to apply in the pod's namespaces, as names and values.
    pub sysctls: Vec<(Str, Str)>,
    /// Files on the host that are created empty if they are missing.
    pub host_files: Vec<PathBuf>,
}

impl SandboxOptions {
    fn is_default(&self) -> bool {
        *self == SandboxOptions::default()
    }
}

/// The owner of a container's PID namespace.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum PidNamespace {
    /// Each container has its own.
    #[default]
    Container,
    /// The containers of the pod share one.
    Pod,
    /// The containers see all processes of the host.
    Host,
}

/// DNS settings of containers, for runtimes that can give them their own files.
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct DnsSettings {
    /// Settings that come before the host's.
    pub first: Resolver,
    /// Which of the host's resolver settings to include.
    pub host: HostDnsSettings,
    /// Settings that come after the host's.
    pub last: Resolver,
    /// The pod's fully qualified name, or empty if it only has a host name.
    pub full_name: Str,
    /// Additional addresses and their host names. An empty address means the pod's own address.
    pub hosts: Vec<(Str, Vec<Str>)>,
}

/// Resolver settings, as in `resolv.conf`.
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Resolver {
    /// DNS servers in order.
    pub nameservers: Vec<Str>,
    /// Search domains in order.
    pub searches: Vec<Str>,
    /// Options such as `ndots:5`. If an option is repeated, the last one wins.
    pub options: Vec<Str>,
}

/// The host's resolver settings that containers inherit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum HostDnsSettings {
    /// All settings.
    #[default]
    All,
    /// Only the search domains.
    Searches,
    /// No settings.
    Nothing,
}

/// Prefix of Steersman's own labels and annotations.
pub const OWN_PREFIX: &str = "steersman.io/";

/// The volume that holds a pod's API credentials. A pod spec cannot use this name for a volume.
pub const CREDENTIALS_VOLUME: &str = "kube-api-access.auto";
/// The kubeconfig in that volume, for runtimes that cannot mount the volume at its usual path.
pub const CREDENTIALS_KUBECONFIG: &str = "kubeconfig";

/// A container's user, groups and privileges. `None` uses the runtime's default, which for processes is the host
/// program's identity.
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Identity {
    /// User ID.
    pub user: Option<u32>,
    /// Group ID.
    pub group: Option<u32>,
    /// Supplementary groups.
    pub supplemental_groups: Vec<u32>,
    /// If true, refuses to start as user 0.
    pub non_root: bool,
    /// Capabilities to add, without `CAP_`; `ALL` adds all.
    pub add_capabilities: Vec<Str>,
    /// Capabilities to drop, without `CAP_`; `ALL` drops all.
    pub drop_capabilities: Vec<Str>,
    /// If true, the container has all the runtime's privileges.
    pub privileged: bool,
    /// If true, only volumes are writable.
    pub read_only_root: bool,
    /// `false` (the default here) sets no_new_privs.
    pub allow_privilege_escalation: bool,
}

/// Resource limits of a container. 0 means no limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Limits {
    /// The guaranteed CPU share under contention, in millicores.
    pub cpu_request_milli: i64,
    /// The hard CPU limit, in millicores.
    pub cpu_limit_milli: i64,
    /// Memory limit in bytes.
    pub memory_limit_bytes: i64,
    /// Maximum processes and threads.
    pub pids_limit: i64,
}

/// A mount of a volume that `prepare_volume` has prepared.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Mount {
    /// Name of the volume.
    pub volume: Str,
    /// Path in the container.
    pub path: PathBuf,
    /// Subdirectory of the volume to mount; empty mounts all of it.
    pub sub_path: PathBuf,
    /// If true, the mount is read-only.
    pub read_only: bool,
}

/// The directions in which new mounts inside a volume propagate between a container and its host.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[non_exhaustive]
pub enum MountPropagation {
    /// Neither side sees the other's new mounts.
    #[default]
    None,
    /// The container sees the host's new mounts.
    HostToContainer,
    /// The host also sees the container's mounts, and they outlive the container.
    Bidirectional,
}

/// Contents of a volume.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum VolumeContent {
    /// An empty directory that lives as long as the pod.
    Empty {
        /// The maximum size in bytes, or 0 for no limit.
        limit_bytes: i64,
        /// If true, the volume is a tmpfs.
        memory: bool,
    },
    /// Files by relative path with their mode. Preparing the volume again replaces all files
    /// atomically.
    Files {
        /// Path, contents and mode of each file.
        files: Vec<(PathBuf, Vec<u8>, u32)>,
        /// If true, only the pod can read the files.
        secret: bool,
        /// Further limits on who can read individual files.
        #[serde(default)]
        options: VolumeOptions,
    },
    /// A host directory that was provisioned or reserved for claims, and outlives the pod. It must already exist. Its
    /// group is changed to the pod's group.
    Persistent {
        /// Path of the directory.
        path: PathBuf,
    },
    /// A directory on the host.
    Host {
        /// Path of the directory.
        path: PathBuf,
        /// If true, a missing directory is created.
        create: bool,
    },
}

impl VolumeContent {
    /// Returns a volume of files whose permissions depend only on their modes.
    pub fn files(files: Vec<(PathBuf, Vec<u8>, u32)>, secret: bool) -> Self {
        VolumeContent::Files { files, secret, options: VolumeOptions::default() }
    }
}

/// A container to start. Variables in arguments and environment are already expanded.
///
/// To build one, call [`ContainerSpec::new`] and then set the fields you need:
///
/// ```
/// use steersman_domain::ports::ContainerSpec;
///
/// let mut spec = ContainerSpec::new("pod-uid".into(), "main", "busybox:1");
/// spec.command = vec!["sleep".into(), "60".into()];
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ContainerSpec {
    /// UID of the pod.
    pub pod: Uid,
    /// Name of the container.
    pub name: Str,
    /// This container's attempt number within its pod, starting at 0.
    pub attempt: u32,
    /// If true, it must exit successfully before the main containers start.
    pub init: bool,
    /// The image or function name.
    pub image: Str,
    /// The program and its arguments. If empty, the image's command is used. Runtimes without images treat that as an
    /// error.
    pub command: Vec<String>,
    /// Complete environment in order; nothing is inherited from the host.
    pub env: Vec<(String, String)>,
    /// The working directory, or `None` for the runtime's default.
    pub working_dir: Option<PathBuf>,
    /// User, groups and privileges.
    pub identity: Identity,
    /// Resource limits.
    pub limits: Limits,
    /// Volume mounts.
    pub mounts: Vec<Mount>,
    /// Source of the termination message.
    pub termination_message: TerminationMessage,
    /// Standard input and terminal of the main process.
    pub stdio: ContainerStdio,
    /// If true, this attempt must not start twice, even if a power failure loses its record.
    pub starts_once: bool,
    /// The `oom_score_adj` of its processes, from -1000 to 1000. The kernel kills high scores first.
    pub oom_score: i32,
    /// The combined weight and limits for all the pod's containers, including whatever they leave in memory-backed
    /// volumes. There is no pod-level `pids_limit`. `None` leaves the pod's limits unchanged.
    pub pod_limits: Option<Limits>,
    /// The container's other restrictions. A runtime whose [`handler`](super::Runtime::handler) is `container` or
    /// `process` must enforce each one or refuse the container. Except for `simulated`, other runtimes never receive
    /// any, because the node refuses such a container itself.
    pub restrictions: Restrictions,
    /// The extended resources in the container's limits, with their amounts. A runtime ignores any that are not among
    /// its [`devices`](super::Runtime::devices).
    pub devices: Vec<(Str, i64)>,
    /// The volumes that are block devices, by name, with their paths in the container.
    pub volume_devices: Vec<(Str, PathBuf)>,
    /// The mounts that propagate, by their [`Mount::path`].
    pub propagation: Vec<(PathBuf, MountPropagation)>,
    /// Environment variables that are left out of [`Self::env`] because their values are not UTF-8. See
    /// [`Runtime::accepts_binary_variables`](super::Runtime::accepts_binary_variables).
    pub binary_variables: Vec<(String, Vec<u8>)>,
    /// The image from [`Runtime::images`](super::Runtime::images). The remaining fields only apply to runtimes that
    /// use images.
    pub resolved_image: Option<Image>,
    /// The images for the container's image volumes, by volume name. These are not prepared like other volumes. See
    /// [`Runtime::accepts_image_volumes`](super::Runtime::accepts_image_volumes).
    pub image_volumes: Vec<(Str, Image)>,
    /// If true, the container's command is passed as arguments to the image's entrypoint.
    pub keeps_entrypoint: bool,
    /// If true, set-user-ID programs gain no privileges.
    pub no_new_privileges: bool,
    /// If true, the container has no seccomp filter.
    pub is_unconfined: bool,
    /// The running container whose PID namespace this one joins, or empty if there is none.
    pub target_container: Str,
    /// If true, group memberships in the image's `/etc/group` are ignored.
    pub ignores_image_groups: bool,
    /// The volumes that, while empty, are populated with the image's files at their mount path.
    pub filled_volumes: Vec<Str>,
    /// If true, the directories that the image declares as volumes keep their files until the pod ends.
    pub has_anonymous_volumes: bool,
    /// If true, this attempt's changes to the image carry over to the next attempt, even if the pod gets a new sandbox.
    /// They are kept until [`Runtime::discard_kept_files`](super::Runtime::discard_kept_files) is called.
    pub keeps_files: bool,
    /// Overrides the image's user, as `USER` or `USER:GROUP`.
    pub image_user: Option<Str>,
}

impl ContainerSpec {
    /// Returns the first attempt of a container that runs its image's default command, without limits or mounts.
    pub fn new(pod: Uid, name: &str, image: &str) -> Self {
        ContainerSpec { pod, name: name.into(), image: image.into(), ..ContainerSpec::default() }
    }
}

/// New limits for a running container.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ResizeSpec {
    /// UID of the pod.
    pub pod: Uid,
    /// Name of the container.
    pub name: Str,
    /// The container's new CPU and memory. Its `pids_limit` does not change.
    pub limits: Limits,
    /// The pod's new limits, as in [`ContainerSpec::pod_limits`].
    pub pod_limits: Option<Limits>,
}

impl ResizeSpec {
    /// Returns a resize that sets no limits for the pod as a whole.
    pub fn new(pod: Uid, name: &str, limits: Limits) -> Self {
        ResizeSpec { pod, name: name.into(), limits, pod_limits: None }
    }
}

/// The private files in a [`VolumeContent::Files`] volume, and their owner. By default, no file is private.
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct VolumeOptions {
    /// Files that only `user` and the pod's group may read, if the pod has either.
    pub private_files: Vec<PathBuf>,
    /// The user that the containers run as, if they all use the same one.
    pub user: Option<u32>,
}

/// Source of a container's termination message.
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct TerminationMessage {
    /// File that the container can write; empty if there is none.
    pub path: PathBuf,
    /// If true, a failed container that left the file empty reports the tail of its log instead.
    pub log_on_error: bool,
}
