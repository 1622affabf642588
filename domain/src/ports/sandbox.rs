//! The sandboxes, volumes and containers that a [`Runtime`](super::Runtime) is asked to create.

use super::{ContainerStdio, Image};
use crate::container_network::ClusterCidr;
use crate::{Map, Str, Uid};
use std::net::Ipv4Addr;
use std::path::PathBuf;

/// A pod as seen by a runtime: the sandbox of its containers.
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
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
    /// Default container: from the annotation `kubectl.kubernetes.io/default-container`, else the
    /// first that is not an init container.
    #[serde(default)]
    pub main_container: Str,
    /// DNS settings of the containers.
    #[serde(default)]
    pub lookup: DnsSettings,
}

/// Namespaces of a pod, for runtimes with images. By default, the pod shares none with the host.
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct SandboxOptions {
    /// The address of the node, if the pod shares its network.
    pub host_network: Option<Ipv4Addr>,
    /// The /24 for the address of a pod with its own network. `None`: that of the runtime.
    pub pod_range: Option<Ipv4Addr>,
    /// The range of all containers of the cluster.
    pub cluster_cidr: ClusterCidr,
    /// If true, the pod's own network has only a loopback device, until the node connects it to its router.
    pub is_routed: bool,
    /// If true, the pod shares the IPC namespace and `/dev/shm` of the host.
    pub host_ipc: bool,
    /// The processes that a container sees.
    pub pid_namespace: PidNamespace,
    /// Names and values of kernel settings in the namespaces of the pod.
    pub sysctls: Vec<(Str, Str)>,
    /// Files on the host that are created empty if they are missing.
    pub host_files: Vec<PathBuf>,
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
    /// Settings before those of the host.
    pub first: Resolver,
    /// Part of the host's resolver settings to include.
    pub host: HostDnsSettings,
    /// Settings after those of the host.
    pub last: Resolver,
    /// Fully qualified name of the pod; empty if it only has a host name.
    pub full_name: Str,
    /// Additional addresses with their host names. An empty address stands for that of the pod.
    pub hosts: Vec<(Str, Vec<Str>)>,
}

/// Resolver settings, as in `resolv.conf`.
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Resolver {
    /// DNS servers in order.
    pub nameservers: Vec<Str>,
    /// Search domains in order.
    pub searches: Vec<Str>,
    /// Options such as `ndots:5`; the last one with a name wins.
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

/// The volume with a pod's credentials for the API. No volume in a spec can have this name.
pub const CREDENTIALS_VOLUME: &str = "kube-api-access.auto";
/// The kubeconfig in that volume, for runtimes that cannot mount it at its usual path.
pub const CREDENTIALS_KUBECONFIG: &str = "kubeconfig";

/// User, groups and privileges of a container. `None` uses the default of the runtime (for
/// processes, that of the host program).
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
    /// If true, the container has all privileges of the runtime.
    pub privileged: bool,
    /// If true, only volumes are writable.
    pub read_only_root: bool,
    /// `false` (the default here) sets no_new_privs.
    pub allow_privilege_escalation: bool,
}

/// Resource limits of a container. 0 means no limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Limits {
    /// Guaranteed CPU share under contention, in thousandths of a core.
    pub cpu_request_milli: i64,
    /// Hard CPU limit in thousandths of a core.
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

/// The directions in which later mounts inside a volume pass between a container and its host.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[non_exhaustive]
pub enum MountPropagation {
    /// Neither side sees the later mounts of the other.
    #[default]
    None,
    /// The container sees the later mounts of the host.
    HostToContainer,
    /// The host also sees the mounts of the container, and they outlive it.
    Bidirectional,
}

/// Contents of a volume.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum VolumeContent {
    /// An empty directory with the lifetime of the pod.
    Empty {
        /// Maximum size in bytes; 0: no limit.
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
    },
    /// A host directory that was provisioned or reserved for claims and outlives the pod. It must
    /// exist, and its group becomes that of the pod.
    Persistent {
        /// Path of the directory.
        path: PathBuf,
    },
    /// A directory of the host.
    Host {
        /// Path of the directory.
        path: PathBuf,
        /// If true, a missing directory is created.
        create: bool,
    },
}

/// A container to start. Variables in arguments and environment are already expanded.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct ContainerSpec {
    /// UID of the pod.
    pub pod: Uid,
    /// Name of the container.
    pub name: Str,
    /// Start number of this container in its pod, from 0.
    pub attempt: u32,
    /// If true, it must exit successfully before the main containers start.
    pub init: bool,
    /// Image or name of a function.
    pub image: Str,
    /// Program and arguments. Empty uses those of the image, or is an error in runtimes without
    /// images.
    pub command: Vec<String>,
    /// Complete environment in order; nothing is inherited from the host.
    pub env: Vec<(String, String)>,
    /// Working directory; `None` uses the default of the runtime.
    pub working_dir: Option<PathBuf>,
    /// User, groups and privileges.
    pub identity: Identity,
    /// Resource limits.
    pub limits: Limits,
    /// Volume mounts.
    pub mounts: Vec<Mount>,
}

/// Start options that [`ContainerSpec`] does not contain. The default requests nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct StartOptions {
    /// Source of the termination message.
    pub termination_message: TerminationMessage,
    /// Standard input and terminal of the main process.
    pub stdio: ContainerStdio,
    /// If true, this attempt must not start twice, even if a power failure loses its record.
    pub starts_once: bool,
    /// The `oom_score_adj` of its processes, from -1000 to 1000. The kernel kills high scores first.
    pub oom_score: i32,
    /// The weight and the limits of all containers of the pod together, with what they leave in memory volumes. It has
    /// no `pids_limit`. `None`: those of the pod stay as they are.
    pub pod_limits: Option<Limits>,
    /// The extended resources in the limits of the container, with their amounts. A runtime ignores those that are not
    /// among its [`devices`](super::Runtime::devices).
    pub devices: Vec<(Str, i64)>,
    /// The volumes that are block devices, by name, with their paths in the container.
    pub volume_devices: Vec<(Str, PathBuf)>,
    /// The mounts that propagate, by their [`Mount::path`].
    pub propagation: Vec<(PathBuf, MountPropagation)>,
    /// The variables whose values are not UTF-8, which [`ContainerSpec::env`] therefore lacks. See
    /// [`Runtime::accepts_binary_variables`](super::Runtime::accepts_binary_variables).
    pub binary_variables: Vec<(String, Vec<u8>)>,
    /// The image from [`Runtime::images`](super::Runtime::images). The following options apply only in such a runtime.
    pub image: Option<Image>,
    /// The images of the volumes that the container mounts, by the names of these volumes. They are not prepared like
    /// other volumes. See [`Runtime::accepts_image_volumes`](super::Runtime::accepts_image_volumes).
    pub image_volumes: Vec<(Str, Image)>,
    /// If true, the command of the container is only the arguments of the image's entrypoint.
    pub keeps_entrypoint: bool,
    /// If true, set-user-ID programs gain no privileges.
    pub no_new_privileges: bool,
    /// If true, the container has no seccomp filter.
    pub is_unconfined: bool,
    /// The running container whose PID namespace it joins; empty if there is none.
    pub target_container: Str,
    /// If true, the user is in no group because of the image's `/etc/group`.
    pub ignores_image_groups: bool,
    /// The volumes that get the image's files at their mount path, while they are empty.
    pub filled_volumes: Vec<Str>,
    /// If true, the directories that the image declares as volumes keep their files until the pod ends.
    pub has_anonymous_volumes: bool,
    /// If true, the next attempt has the changes of this one to the image, also in a new sandbox of the pod. They stay
    /// until [`Runtime::discard_kept_files`](super::Runtime::discard_kept_files).
    pub keeps_files: bool,
    /// `USER` or `USER:GROUP` in place of the user that the image names.
    pub image_user: Option<Str>,
}

/// Options of a volume that [`VolumeContent`] does not contain. The default requests nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct VolumeOptions {
    /// Files that only `user` and the group of the pod may read, if the pod has one of these.
    pub private_files: Vec<PathBuf>,
    /// The user of all containers, if they have the same.
    pub user: Option<u32>,
}

/// Source of a container's termination message.
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct TerminationMessage {
    /// File that the container can write; empty if there is none.
    pub path: PathBuf,
    /// If true, a failed container with an empty file reports the end of its log.
    pub log_on_error: bool,
}
