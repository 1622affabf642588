//! The key `deploy`.

use super::keys::Keys;
use serde::Serialize;
use std::collections::BTreeMap;
use std::time::Duration;

#[derive(Clone, Debug, Default, Serialize)]
#[non_exhaustive]
pub struct Deploy {
    /// As written: `replicated`, `global`, `replicated-job` or `global-job`.
    pub mode: Option<String>,
    pub replicas: Option<u32>,
    pub labels: BTreeMap<String, String>,
    pub resources: Resources,
    pub restart_policy: Option<RestartPolicy>,
    pub update_config: UpdateConfig,
    #[serde(skip)]
    pub keys: Keys,
}

#[derive(Clone, Debug, Default, Serialize)]
#[non_exhaustive]
pub struct Resources {
    pub limits: Limits,
    pub reservations: Limits,
    #[serde(skip)]
    pub keys: Keys,
}

/// The `limits` or `reservations` of `resources`.
#[derive(Clone, Debug, Default, Serialize)]
#[non_exhaustive]
pub struct Limits {
    pub cpus: Option<f64>,
    /// In bytes.
    pub memory: Option<u64>,
    pub pids: Option<i64>,
    pub devices: Vec<DeviceRequest>,
    #[serde(skip)]
    pub keys: Keys,
}

/// An entry of `reservations.devices`, or of a service's `gpus`.
#[derive(Clone, Debug, Default, Serialize)]
#[non_exhaustive]
pub struct DeviceRequest {
    pub driver: Option<String>,
    pub capabilities: Vec<String>,
    /// -1 means all, which is the default without `device_ids`.
    pub count: Option<i64>,
    pub device_ids: Vec<String>,
    #[serde(skip)]
    pub keys: Keys,
}

#[derive(Clone, Debug, Default, Serialize)]
#[non_exhaustive]
pub struct RestartPolicy {
    /// The default is `Any`.
    pub condition: Option<RestartCondition>,
    pub max_attempts: Option<u32>,
    pub delay: Option<Duration>,
    pub window: Option<Duration>,
    #[serde(skip)]
    pub keys: Keys,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum RestartCondition {
    None,
    OnFailure,
    Any,
}

#[derive(Clone, Debug, Default, Serialize)]
#[non_exhaustive]
pub struct UpdateConfig {
    pub parallelism: Option<u32>,
    pub order: Option<UpdateOrder>,
    #[serde(skip)]
    pub keys: Keys,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum UpdateOrder {
    StartFirst,
    StopFirst,
}
