//! The past of workloads as the API serves it.

use serde::{Deserialize, Serialize};
use std::time::Duration;
use steersman_domain::{Key, Str, Time};

/// The time for which figures are kept.
pub const WEEK: Duration = Duration::from_secs(7 * 24 * 3600);

/// The part of the past that a reader wants.
#[derive(Clone, Debug)]
pub struct Query {
    /// The namespace; empty for all.
    pub namespace: Str,
    /// The name of the workloads, of any kind; empty for all.
    pub name: Str,
    /// The time back from the present.
    pub span: Duration,
    /// The number of steps into which the span is divided at most.
    pub steps: u32,
}

impl Query {
    /// The path of the endpoint.
    pub const PATH: &str = "/apis/steersman.io/v1/trends";

    /// Returns the query for the week of a workload, by hours.
    pub fn of_workload(workload: &Key) -> Self {
        let namespace = workload.namespace.as_str().into();
        Query { namespace, name: workload.name.as_str().into(), span: WEEK, steps: 7 * 24 }
    }

    /// Returns its parameters for the endpoint.
    pub fn parameters(&self) -> [(&'static str, String); 4] {
        [
            ("namespace", self.namespace.to_string()),
            ("name", self.name.to_string()),
            ("seconds", self.span.as_secs().to_string()),
            ("steps", self.steps.to_string()),
        ]
    }
}

/// The past of some workloads.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Trends {
    /// The start of the first step.
    pub from: Time,
    /// The present, which is in the last step.
    pub to: Time,
    /// The length of a step.
    pub step_seconds: u32,
    /// The workloads with figures in that time, also deleted ones.
    pub workloads: Vec<Trend>,
    /// The namespaces with more workloads than are recorded.
    pub full_namespaces: Vec<Str>,
}

impl Trends {
    /// Returns the past of one workload.
    pub fn into_workload(self, key: &Key) -> Option<Trend> {
        self.workloads.into_iter().find(|trend| trend.kind == key.kind_names().kind && trend.name == key.name.as_str())
    }
}

/// The past of one workload.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Trend {
    /// Its namespace.
    pub namespace: Str,
    /// Its kind, such as `Deployment`.
    pub kind: Str,
    /// Its name.
    pub name: Str,
    /// The steps with figures, oldest first.
    pub points: Vec<Point>,
    /// Its rollouts and releases, oldest first.
    pub marks: Vec<Mark>,
}

/// The figures of a workload in one step.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Point {
    /// The start of the step.
    pub time: Time,
    /// The requests that gateways have sent to its Services.
    pub requests: u64,
    /// Those that got a status 5xx.
    pub errors: u64,
    /// The restarts of its containers.
    pub restarts: u64,
    /// The mean CPU usage of all its pods together, in billionths of a core.
    pub cpu_nano_cores: u64,
    /// The highest memory usage of all its pods together.
    pub memory_bytes: u64,
    /// The sum of the times for which its pods were seen running.
    pub pod_seconds: u64,
}

/// The start of a rollout, or a release that has written a workload.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Mark {
    /// The time at which the server has seen it.
    pub time: Time,
    /// The new revision; empty if the pods stay.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub revision: String,
    /// The name of the release; empty for a rollout without one.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub release: String,
}
