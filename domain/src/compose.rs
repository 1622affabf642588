//! Annotations that give objects Docker Compose behaviour that Kubernetes has no field for. Kubernetes ignores them.
//! See `docs/reference/docker-behaviour.md` for details.

mod disposable;
mod image_pin;
mod lines;
mod run;
mod stop_order;
pub mod variables;

use crate::{Kind, ObjectMeta, Pod, Str, Volume};
pub use disposable::{is_build_directory, is_disposable};
pub use image_pin::{ImagePin, pinned_name, pinning_namespace, repinned_name};
pub use lines::{LINES, Lines};
pub use run::{RunRequest, has_released_ports, is_paused, is_stopped, stops_with_node};
use serde::Deserialize;
use std::net::{IpAddr, Ipv4Addr, SocketAddrV4};
pub use stop_order::{first_to_stop, needed_services, stop_turns};

/// The label on a Compose project's objects and pods. Its value is the project name.
pub const PROJECT_LABEL: &str = "steersman.io/project";

/// The label on one service's objects and pods. Its value is the name of the service's workload.
pub const SERVICE_LABEL: &str = "app.kubernetes.io/name";

/// On a workload: its service name in the Compose file, if that differs from the workload's name.
pub const SERVICE_KEY: &str = "steersman.io/service";

/// On a workload: how many seconds a container has to become ready after it starts. After that it counts as unhealthy,
/// and waiting for the workload fails.
pub const HEALTHY_WITHIN: &str = "steersman.io/healthy-within";

/// On a Secret that holds a bind mount's files: their path within the Compose project directory.
pub const CARRIED_FROM: &str = "steersman.io/carried-from";

/// On such a Secret: a comma-separated list of the keys that hold source code. Findings and logs may quote those files,
/// for example in a stack trace.
pub const SOURCE_CODE_KEYS: &str = "steersman.io/source-code-keys";

/// The start of the name of a volume that holds a bind mount's files. Its Secret's name contains this too.
pub const CARRIED_VOLUME_PREFIX: &str = "files-";

/// On a Job created by `steer compose run`: the name of the Compose service.
pub const ONE_OFF: &str = "steersman.io/one-off";

/// On a workload: the paths of the Compose files from which it was applied, as a JSON list.
pub const FILES: &str = "steersman.io/compose-files";

/// On a Compose project's workloads and claims, with the value `2`: the project uses Docker's defaults.
pub const EDITION: &str = "steersman.io/compose-edition";

/// The prefix of the label that puts a pod on a Compose network. It is followed by the network name.
pub const NETWORK_LABEL_PREFIX: &str = "network.steersman.io/";

/// The suffix of the Service through which the gateway reaches a Compose service's site, as in `web-http`.
pub const SITE_SERVICE_SUFFIX: &str = "-http";

/// On a Service, with the value `true`: its pods use the host's network. Until it has endpoints, no proxy listens on its
/// ports, so that the first pod can bind them.
pub const HOST_NETWORK: &str = "steersman.io/host-network";
/// The suffix of the Secret that holds a config with secret values. It keeps the name apart from a secret's.
pub const CONFIG_SECRET_SUFFIX: &str = ".config";

/// Docker's resolver address, where a project's pods can also reach the cluster DNS.
pub const DOCKER_RESOLVER: SocketAddrV4 = SocketAddrV4::new(Ipv4Addr::new(127, 0, 0, 11), 53);

/// On a Service with [`STABLE_ADDRESS`]: a comma-separated list of networks whose pods can resolve the Service's names
/// from any namespace.
pub const NETWORKS: &str = "steersman.io/networks";

/// On a Service with [`STABLE_ADDRESS`]: for a project's pods, the Service's names resolve to its pod addresses. Each
/// of the Service's pods also gets its own name, made of this value, a hyphen and a number starting at 1.
pub const CONTAINER_NAMES: &str = "steersman.io/container-names";

/// On a pod: `/etc/hosts` entries with names that `hostAliases` rejects, as comma-separated `NAME=ADDRESS` pairs.
pub const EXTRA_HOSTS: &str = "steersman.io/extra-hosts";

/// On a pod: the domain that follows its host name in `/etc/hosts`, where `hostname -f` finds it.
pub const DOMAIN_NAME: &str = "steersman.io/domain-name";

/// On a Service: a comma-separated list of additional names in its namespace's DNS domain, which may contain
/// underscores and dots. On a pod: names that `/etc/hosts` maps to the pod's own address.
pub const ALIASES: &str = "steersman.io/aliases";

/// On a headless Service, with the value `true`: its name resolves to a single address, which forwards to every port on
/// its pods and stays the same when they are replaced.
pub const STABLE_ADDRESS: &str = "steersman.io/stable-address";

/// On a pod: the workloads in its namespace that its containers wait for, such as
/// `statefulset/db=healthy,deployment/cache=started,job/migrate=completed`.
pub const DEPENDS_ON: &str = "steersman.io/depends-on";

/// The condition on a pod with [`DEPENDS_ON`]. Its containers start once the condition is true.
pub const DEPENDENCIES_MET: &str = "steersman.io/DependenciesMet";

/// The reason on the [`DEPENDENCIES_MET`] condition, and on the containers' state, while a dependency may still be met
/// without intervention.
pub const WAITING_FOR_DEPENDENCY: &str = "WaitingForDependency";

/// The reason used instead of [`WAITING_FOR_DEPENDENCY`] if a Job has failed.
pub const DEPENDENCY_FAILED: &str = "DependencyFailed";

/// The condition on a pod that other pods depend on. When the pod is deleted, its node briefly waits for them to be
/// deleted too.
pub const HAS_DEPENDENTS: &str = "steersman.io/HasDependents";

/// The reason on the [`HAS_DEPENDENTS`] condition while a deleted pod keeps running until its dependents terminate.
pub const DEPENDENTS_STOPPING: &str = "DependentsStopping";

/// On a pod: a container with no readiness probe uses its image's `HEALTHCHECK`, and the first success of either check
/// is detected early. The value is a JSON object, usually `{}`, in which `periodSeconds`, `timeoutSeconds` and
/// `failureThreshold` override the image's settings.
pub const HEALTH_CHECK: &str = "steersman.io/health-check";

/// On a pod with `restartPolicy: Always`: `no`, `on-failure` or `on-failure:RETRIES`. A container that does not
/// restart stays in its pod, so that no controller replaces the pod.
pub const RESTART: &str = "steersman.io/restart";

/// On a pod: a comma-separated list of volumes that, while empty, are populated with the image's files at their mount
/// path.
pub const FILL_VOLUMES: &str = "steersman.io/fill-volumes";

/// On a pod, with the value `true`: the directories that an image declares as `VOLUME` keep their files when the
/// container restarts.
pub const ANONYMOUS_VOLUMES: &str = "steersman.io/anonymous-volumes";

/// On a pod, with the value `true`: a container does not start if its image declares a `VOLUME` for data that no mount
/// covers. `steer` sets it if it could not read the image, and so could not create claims for those directories.
pub const REQUIRES_VOLUMES: &str = "steersman.io/requires-volumes";

/// The condition on a pod with [`ANONYMOUS_VOLUMES`]. Its message lists the directories that are deleted with the pod.
/// It is either false or absent.
pub const VOLUMES_KEPT: &str = "steersman.io/VolumesKept";

/// The reason on the [`VOLUMES_KEPT`] condition and its Event.
pub const UNLISTED_VOLUME: &str = "UnlistedVolume";

/// The advice that follows the message of the [`VOLUMES_KEPT`] condition.
pub const UNLISTED_VOLUME_REMEDY: &str = "Add a named volume for each path to the service's `volumes`. That change is \
                                          also an update, so save the data first.";

/// On a pod: overrides the image's user with `USER` or `USER:GROUP`, given as numbers or as names from the image.
/// `runAsUser` and `runAsGroup` take precedence.
pub const USER: &str = "steersman.io/user";

/// On a pod: the signal that stops its containers, overriding the `STOPSIGNAL` in their images.
pub const STOP_SIGNAL: &str = "steersman.io/stop-signal";

/// On a pod: the image ID for its first container.
///
/// See [`ImagePin`].
pub const IMAGE_ID: &str = "steersman.io/image-id";

/// Alongside [`IMAGE_ID`]: the `image` that the ID applies to. For an image from a registry, this is followed by `@`
/// and the digest.
pub const IMAGE_SOURCE: &str = "steersman.io/image-source";

/// On a pod, with the value `true`: its containers keep their files for as long as the pod exists. A container that has
/// exited permanently stays stopped when its node restarts.
pub const KEEP_CONTAINERS: &str = "steersman.io/keep-containers";

/// On a pod: `stop` or `stop:SECONDS` stops its containers, which stay in the pod with their files and logs.
/// `start:ATTEMPT` starts them immediately, unless their `restartCount` has already reached that number.
///
/// See [`RunRequest`].
pub const RUN: &str = "steersman.io/run";

/// On a pod, with the value `true`: if its node shuts down or reboots, its containers stay stopped until a user starts
/// them. `steer compose` sets this for services without `restart`.
pub const STOPS_WITH_NODE: &str = "steersman.io/stops-with-node";

/// On a pod whose container has stopped or exited permanently: its host ports are free for others to use. The server
/// sets and removes this annotation.
pub const PORTS_RELEASED: &str = "steersman.io/ports-released";

/// On a pod: the ID of the container that `steer compose pause` has frozen.
pub const PAUSED: &str = "steersman.io/paused";

/// On a pod, with the value `true`: a container's output and exit status are held for up to a minute until a client
/// attaches, so that the client receives everything.
pub const AWAIT_ATTACH: &str = "steersman.io/await-attach";

/// The reason in the state of a container that was stopped by [`RUN`].
pub const STOPPED: &str = "Stopped";

/// Returns the items in a list-valued annotation.
pub fn items<'a>(metadata: &'a ObjectMeta, annotation: &str) -> Vec<&'a str> {
    let list = metadata.annotations.get(annotation).map_or("", Str::as_str);
    list.split(',').map(str::trim).filter(|item| !item.is_empty()).collect()
}

/// Returns whether a pod asks for [`ANONYMOUS_VOLUMES`].
pub fn has_anonymous_volumes(pod: &Pod) -> bool {
    pod.metadata.annotations.get(ANONYMOUS_VOLUMES).is_some_and(|value| value == "true")
}

/// Returns whether a pod asks for [`KEEP_CONTAINERS`].
pub fn keeps_containers(pod: &Pod) -> bool {
    pod.metadata.annotations.get(KEEP_CONTAINERS).is_some_and(|value| value == "true")
}

/// Parses an item of [`EXTRA_HOSTS`].
pub fn extra_host(item: &str) -> Option<(&str, IpAddr)> {
    let (name, address) = item.split_once('=')?;
    if is_host_name(name) { Some((name, address.parse().ok()?)) } else { None }
}

/// Returns whether Docker's resolver accepts a string as a name. Unlike Kubernetes names, it may contain underscores.
pub fn is_host_name(name: &str) -> bool {
    /// The length limits for DNS names.
    const MAX_NAME_BYTES: usize = 253;
    const MAX_LABEL_BYTES: usize = 63;
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_');
    let is_label = |label: &str| (1..=MAX_LABEL_BYTES).contains(&label.len()) && label.bytes().all(is_plain);
    name.len() <= MAX_NAME_BYTES && name.split('.').all(is_label)
}

/// Returns whether a project's pods may set a sysctl on any node, because it only affects the pod's own network. The
/// kernel hides the host-wide settings under `net.ipv4` and `net.ipv6` from other namespaces.
pub fn is_sysctl_of_own_network(name: &str) -> bool {
    name.starts_with("net.ipv4.") || name.starts_with("net.ipv6.") || name == "net.core.somaxconn"
}

/// Returns whether a volume may be listed in [`FILL_VOLUMES`]. The copy runs as root, so it must not be able to write
/// to a host path or a read-only claim.
pub fn can_be_filled(volume: &Volume) -> bool {
    let is_writable_claim = volume.persistent_volume_claim.as_ref().is_some_and(|claim| !claim.read_only);
    is_writable_claim || volume.empty_dir.is_some() || volume.ephemeral.is_some()
}

/// The workload state that a pod waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Awaited {
    /// The containers of one of its pods have started.
    Started,
    /// The containers of one of its pods are ready.
    Healthy,
    /// The workload is a Job, and it has completed successfully.
    Completed,
}

/// An item of [`DEPENDS_ON`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Dependency<'a> {
    /// A Deployment, a StatefulSet or a Job.
    pub kind: Kind,
    /// The name of the workload.
    pub name: &'a str,
    /// The state to wait for.
    pub awaited: Awaited,
}

impl<'a> Dependency<'a> {
    /// Parses an item such as `job/migrate=completed`.
    pub fn parse(item: &'a str) -> Option<Self> {
        let (workload, awaited) = item.split_once('=')?;
        let (kind, name) = workload.split_once('/')?;
        let kind = match kind {
            "deployment" => Kind::Deployment,
            "statefulset" => Kind::StatefulSet,
            "job" => Kind::Job,
            _ => return None,
        };
        let awaited = match awaited {
            "started" => Awaited::Started,
            "healthy" => Awaited::Healthy,
            "completed" if kind == Kind::Job => Awaited::Completed,
            _ => return None,
        };
        crate::names::subdomain(name).is_ok().then_some(Dependency { kind, name, awaited })
    }
}

/// The value of [`RESTART`]. A container that succeeded never restarts, regardless of the limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RestartLimit {
    max_restarts: u32,
}

impl RestartLimit {
    /// Parses the value. As in Docker, `on-failure:0` has no limit.
    pub fn parse(value: &str) -> Option<Self> {
        let max_restarts = match value {
            "no" => 0,
            "on-failure" | "on-failure:0" => u32::MAX,
            _ => value.strip_prefix("on-failure:")?.parse().ok()?,
        };
        Some(RestartLimit { max_restarts })
    }

    /// Returns a pod's limit, if it has one.
    pub fn of(pod: &Pod) -> Option<Self> {
        Self::parse(pod.metadata.annotations.get(RESTART)?)
    }

    /// Returns whether a container that has already restarted `restarts` times restarts again after this exit.
    pub fn allows(self, exit_code: i32, restarts: u32) -> bool {
        exit_code != 0 && restarts < self.max_restarts
    }
}

/// The value of [`HEALTH_CHECK`]. A missing field keeps the image's setting.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
#[non_exhaustive]
pub struct CheckTimings {
    /// Seconds between checks.
    pub period_seconds: Option<i32>,
    /// Timeout of a check in seconds.
    pub timeout_seconds: Option<i32>,
    /// Consecutive failures after which the container counts as unhealthy.
    pub failure_threshold: Option<i32>,
}

impl CheckTimings {
    /// Parses the value.
    pub fn parse(value: &str) -> Option<Self> {
        serde_json::from_str(value).ok()
    }

    /// Returns a pod's timings, if it has the annotation.
    pub fn of(pod: &Pod) -> Option<Self> {
        Self::parse(pod.metadata.annotations.get(HEALTH_CHECK)?)
    }
}
