//! Scenarios on a whole in-memory cluster, with invariants that every revision must satisfy. Time
//! is virtual and advances only when no task can run.

mod admission;
mod attachments;
mod autoscaling;
mod awaited_jobs;
mod balancers;
mod certificates;
mod clocks;
mod compose;
mod crashes;
mod cron;
mod custom;
mod failures;
mod faults;
mod fencing;
mod fixture;
mod functions;
mod garbage;
mod gateway;
mod generated_changes;
mod history;
mod intended;
mod jobs;
mod leaders;
mod migrations;
mod moves;
mod nodes;
mod plugins;
mod previews;
mod priorities;
mod probes;
mod projects;
mod recordings;
mod releases;
mod replication;
mod resize;
mod resolutions;
mod retention;
mod rollouts;
mod scheduling;
mod scripts;
mod seeds;
mod sets;
mod tenants;
mod typed_jobs;
mod volumes;

use serde_json::{Value, json};

/// A Deployment whose pods listen on a port.
pub(crate) struct Web {
    pub(crate) replicas: i32,
    pub(crate) version: &'static str,
    pub(crate) surge: Value,
    pub(crate) unavailable: Value,
    pub(crate) cpu: &'static str,
}

impl Default for Web {
    fn default() -> Self {
        Web { replicas: 3, version: "v1", surge: json!(1), unavailable: json!(0), cpu: "100m" }
    }
}

impl Web {
    /// Returns the Deployment `web` as a client would send it.
    pub(crate) fn deployment(&self) -> Value {
        json!({
            "apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "web"},
            "spec": {
                "replicas": self.replicas,
                "selector": {"matchLabels": {"app": "web"}},
                "strategy": {
                    "type": "RollingUpdate",
                    "rollingUpdate": {"maxSurge": self.surge, "maxUnavailable": self.unavailable},
                },
                "template": {"metadata": {"labels": {"app": "web"}}, "spec": self.pod_spec()},
            },
        })
    }

    /// Returns its Service `web`.
    pub(crate) fn service() -> Value {
        json!({
            "apiVersion": "v1", "kind": "Service", "metadata": {"name": "web"},
            "spec": {"selector": {"app": "web"}, "ports": [{"port": 8080}]},
        })
    }

    /// A bare pod with the label `app: web`.
    pub(crate) fn pod(&self, name: &str) -> Value {
        json!({
            "apiVersion": "v1", "kind": "Pod", "metadata": {"name": name, "labels": {"app": "web"}},
            "spec": self.pod_spec(),
        })
    }

    fn pod_spec(&self) -> Value {
        json!({"containers": [{
            "name": "main", "image": self.version, "ports": [{"containerPort": 8080}],
            "resources": {"requests": {"cpu": self.cpu}},
        }]})
    }
}

/// Changes the version in the JSON of a Deployment.
pub(crate) fn set_version(deployment: &mut Value, version: &str) {
    deployment["spec"]["template"]["spec"]["containers"][0]["image"] = version.into();
}
