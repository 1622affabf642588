//! A service, with its ports, dependencies and health check.

use super::build::{Build, Develop};
use super::deploy::{Deploy, DeviceRequest};
use super::hook::Hook;
use super::keys::{Extension, Key, Keys, Place};
use super::mounts::{Device, FileMount, Mount};
use serde::Serialize;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

/// An entry of `services`. It has `image`, `build` or both. Sizes are in bytes.
#[derive(Clone, Debug, Default, Serialize)]
#[non_exhaustive]
pub struct Service {
    pub image: Option<String>,
    pub build: Option<Build>,
    pub develop: Option<Develop>,
    /// As written, except that `if_not_present` is `missing`.
    pub pull_policy: Option<String>,
    pub platform: Option<String>,
    pub profiles: Vec<String>,

    /// Words: a string has been split as by a shell. An empty list clears the image's value.
    pub entrypoint: Option<Vec<String>>,
    /// Words, like `entrypoint`.
    pub command: Option<Vec<String>>,
    /// Includes the variables of `env_file`. A variable that has no value anywhere is left out.
    pub environment: BTreeMap<String, String>,
    /// The places of the variables that `environment` names.
    #[serde(skip)]
    pub variable_places: BTreeMap<String, Place>,
    pub working_dir: Option<String>,
    pub user: Option<String>,
    pub group_add: Vec<String>,
    pub init: bool,
    pub tty: bool,
    pub stdin_open: bool,
    /// Includes the labels of `label_file`.
    pub labels: BTreeMap<String, String>,
    pub annotations: BTreeMap<String, String>,

    pub container_name: Option<String>,
    pub hostname: Option<String>,
    pub domainname: Option<String>,
    /// A range of target ports has become one entry for each port.
    pub ports: Vec<Port>,
    /// As written: `80`, `53/udp` or `8000-8010`.
    pub expose: Vec<String>,
    /// Has `default` if the service names neither networks nor a `network_mode`.
    pub networks: BTreeMap<String, Attachment>,
    pub network_mode: Option<String>,
    /// As written: `SERVICE` or `SERVICE:ALIAS`.
    pub links: Vec<String>,
    /// The addresses of each host name. An address may be `host-gateway`.
    pub extra_hosts: BTreeMap<String, Vec<String>>,
    pub dns: Vec<String>,
    pub dns_search: Vec<String>,
    pub dns_opt: Vec<String>,

    pub volumes: Vec<Mount>,
    /// As written: `SERVICE` or `container:NAME`, with `:ro` or `:rw` or without.
    pub volumes_from: Vec<String>,
    /// As written: `PATH` or `PATH:OPTIONS`.
    pub tmpfs: Vec<String>,
    pub secrets: Vec<FileMount>,
    pub configs: Vec<FileMount>,
    pub devices: Vec<Device>,
    pub gpus: Vec<DeviceRequest>,

    /// Includes the services of `links`, `volumes_from` and `service:NAME`. Optional dependencies that are not active
    /// are left out.
    pub depends_on: BTreeMap<String, Dependency>,
    pub healthcheck: Option<Healthcheck>,
    pub restart: Option<Restart>,
    pub stop_signal: Option<String>,
    pub stop_grace_period: Option<Duration>,
    pub post_start: Vec<Hook>,
    pub pre_stop: Vec<Hook>,

    pub read_only: bool,
    pub privileged: bool,
    pub cap_add: Vec<String>,
    pub cap_drop: Vec<String>,
    pub security_opt: Vec<String>,
    pub sysctls: BTreeMap<String, String>,
    pub pid: Option<String>,
    pub ipc: Option<String>,

    /// Equals `deploy.replicas` if both are set. The same holds for `cpus`, `mem_limit`, `mem_reservation` and
    /// `pids_limit`, and their counterparts in `deploy.resources`.
    pub scale: Option<u32>,
    pub cpus: Option<f64>,
    pub cpu_shares: Option<u32>,
    pub mem_limit: Option<u64>,
    pub mem_reservation: Option<u64>,
    pub pids_limit: Option<i64>,
    pub shm_size: Option<u64>,
    pub ulimits: BTreeMap<String, Ulimit>,
    /// Has only defaults if the key is absent.
    pub deploy: Deploy,

    /// By their whole keys, such as `x-steersman`.
    #[serde(skip)]
    pub extensions: BTreeMap<String, Extension>,
    /// Includes those of nested mappings.
    #[serde(skip)]
    pub other_keys: Vec<Key>,
    #[serde(skip)]
    pub keys: Keys,
}

/// An entry of `ports`.
#[derive(Clone, Debug, Default, Serialize)]
#[non_exhaustive]
pub struct Port {
    pub target: u16,
    /// The ports of the host, of which one is to be used. `None` means any free port.
    pub published: Option<PortRange>,
    pub host_ip: Option<IpAddr>,
    pub protocol: Protocol,
    /// `ingress`, which is the default, or `host`.
    pub mode: String,
    pub name: Option<String>,
    pub app_protocol: Option<String>,
    #[serde(skip)]
    pub keys: Keys,
}

/// The ports from `first` to `last`, which are equal for a single port.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct PortRange {
    pub first: u16,
    pub last: u16,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum Protocol {
    #[default]
    Tcp,
    Udp,
    Sctp,
}

/// An entry of a service's `networks`.
#[derive(Clone, Debug, Default, Serialize)]
#[non_exhaustive]
pub struct Attachment {
    pub aliases: Vec<String>,
    #[serde(skip)]
    pub keys: Keys,
}

/// An entry of `depends_on`.
#[derive(Clone, Debug, Default, Serialize)]
#[non_exhaustive]
pub struct Dependency {
    pub condition: Condition,
    /// Whether an update of the dependency restarts this service. `links` and `service:NAME` imply it.
    pub restart: bool,
    pub required: bool,
    #[serde(skip)]
    pub keys: Keys,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub enum Condition {
    #[default]
    #[serde(rename = "service_started")]
    Started,
    #[serde(rename = "service_healthy")]
    Healthy,
    #[serde(rename = "service_completed_successfully")]
    CompletedSuccessfully,
}

/// The key `healthcheck`. Absent values are those of the image, or else Docker's defaults.
#[derive(Clone, Debug, Default, Serialize)]
#[non_exhaustive]
pub struct Healthcheck {
    /// Empty, or `NONE`, or `CMD` and words, or `CMD-SHELL` and a script.
    pub test: Vec<String>,
    pub disable: bool,
    pub interval: Option<Duration>,
    pub timeout: Option<Duration>,
    pub retries: Option<u32>,
    pub start_period: Option<Duration>,
    pub start_interval: Option<Duration>,
    #[serde(skip)]
    pub keys: Keys,
}

/// The key `restart`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Restart {
    No,
    Always,
    UnlessStopped,
    OnFailure { max_retries: Option<u32> },
}

/// An entry of `ulimits`, in which -1 means no limit.
#[derive(Clone, Debug, Default, Serialize)]
#[non_exhaustive]
pub struct Ulimit {
    pub soft: i64,
    pub hard: i64,
    #[serde(skip)]
    pub keys: Keys,
}
