//! The limits of single objects.
//!
//! Controllers copy parts of an object for each of its pods, and compare its lists with each other. Without limits, one
//! request could take all memory of a server, and take it again after every restart. The API refuses an object that is
//! past a limit. One that an earlier release has stored is set aside.
//!
//! Ingresses, routes and NetworkPolicies have their limits beside their compilers.

mod pods;
#[cfg(test)]
mod tests;

pub(crate) use pods::per_pass as pods_per_pass;
use std::fmt;
use steersman_domain::dynamic::replication;
use steersman_domain::validate::{FieldError, FieldErrorKind};
use steersman_domain::{HorizontalPodAutoscaler, IMAGE_PULL_SECRETS, LabelSelector, Object, ObjectMeta, Pod, Service};

/// The most that an object may have of something.
#[derive(Debug, PartialEq, Eq)]
struct Limit {
    max: usize,
    /// The name of the counted items, as it follows a number.
    unit: &'static str,
    remedy: &'static str,
}

/// Each pod, claim and EndpointSlice gets a copy of the labels.
const LABELS: Limit = Limit { max: 1000, unit: "labels", remedy: "Keep data in annotations or in a ConfigMap" };
/// An update compares each finalizer with each earlier one.
const FINALIZERS: Limit = Limit { max: 1000, unit: "finalizers", remedy: "Remove some" };
/// A selector is compiled for each pod that changes in its namespace.
const SELECTOR: Limit = Limit { max: 1000, unit: "keys and values", remedy: "Select the pods by a common label" };
/// A service account passes them on to each of its pods.
const PULL_SECRETS: Limit = Limit { max: 64 * 1024, unit: "bytes", remedy: "Combine the credentials into one Secret" };
/// As many as an EndpointSlice has in Kubernetes.
const PORTS: Limit =
    Limit { max: 20_000, unit: "ports, counted again for each of its externalIPs", remedy: "Split the Service" };
/// The pattern is matched against each pod that changes in its namespace.
const POD_NAMES: Limit = Limit { max: 1000, unit: "bytes", remedy: "Shorten the pattern" };
/// Each metric is computed over all pods, and each policy over the history, every 15 seconds.
const SCALING_RULES: Limit = Limit { max: 100, unit: "metrics and policies", remedy: "Remove some" };

/// A limit that an object exceeds.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TooLarge {
    path: String,
    found: usize,
    limit: &'static Limit,
}

impl TooLarge {
    /// The reason of Events about a stored object.
    pub const REASON: &str = "ObjectTooLarge";

    /// Returns the first limit that an object exceeds.
    pub fn of(object: &Object) -> Option<TooLarge> {
        ExceededLimits::of(object).0.into_iter().next()
    }

    /// Returns the first limit that a pod exceeds.
    pub fn of_pod(pod: &Pod) -> Option<TooLarge> {
        let mut excesses = ExceededLimits::default();
        excesses.check_pod("", &pod.metadata, &pod.spec);
        excesses.0.into_iter().next()
    }

    /// Returns the limit that the ports of a Service exceed, with its `externalIPs`. No host serves such a Service.
    pub fn of_ports(service: &Service) -> Option<TooLarge> {
        let mut excesses = ExceededLimits::default();
        excesses.check_service(service);
        excesses.0.into_iter().find(|excess| *excess.limit == PORTS)
    }

    /// Returns the error of an object that is new, or that replaces `old`. A stored object that is past a limit may
    /// change as long as it does not get further past it.
    pub fn refusal(new: &Object, old: Option<&Object>) -> Option<FieldError> {
        let excesses = ExceededLimits::of(new).0;
        if excesses.is_empty() {
            return None;
        }
        let stored = old.map(ExceededLimits::of).unwrap_or_default().0;
        let excess = excesses.into_iter().find(|excess| !stored.iter().any(|stored| stored.covers(excess)))?;
        Some(FieldError::new(FieldErrorKind::Forbidden, excess.path.as_str(), excess.detail()))
    }

    fn covers(&self, other: &TooLarge) -> bool {
        self.path == other.path && self.limit == other.limit && self.found >= other.found
    }

    fn detail(&self) -> String {
        let Limit { max, unit, remedy } = self.limit;
        format!("it has {} {unit}, and Steersman's limit is {max}. {remedy}", self.found)
    }
}

impl fmt::Display for TooLarge {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.path, self.detail())
    }
}

/// The limits that one object exceeds. Collecting them allocates nothing as long as there are none.
#[derive(Default)]
struct ExceededLimits(Vec<TooLarge>);

impl ExceededLimits {
    fn of(object: &Object) -> Self {
        let mut this = ExceededLimits::default();
        match object {
            Object::Pod(pod) => {
                this.check_pod("", &pod.metadata, &pod.spec);
                return this;
            }
            Object::Deployment(it) => this.check_set(&it.spec.selector, &it.spec.template, it.replicas()),
            Object::ReplicaSet(it) => this.check_set(&it.spec.selector, &it.spec.template, it.replicas()),
            Object::DaemonSet(it) => this.check_set(&it.spec.selector, &it.spec.template, pods::PER_DAEMON_SET),
            Object::StatefulSet(set) => this.check_stateful_set(set),
            Object::Job(job) => this.check_job("spec.", &job.spec),
            Object::CronJob(cron) => this.check_job("spec.jobTemplate.spec.", &cron.spec.job_template.spec),
            Object::Service(service) => this.check_service(service),
            Object::HorizontalPodAutoscaler(scaler) => this.check_autoscaler(scaler),
            Object::PodDisruptionBudget(budget) => this.check_selector("spec.", budget.spec.selector.as_ref()),
            Object::ServiceAccount(account) => {
                let bytes = account.image_pull_secrets.json().map_or(0, str::len);
                this.check("", IMAGE_PULL_SECRETS, bytes, &PULL_SECRETS);
            }
            other => {
                if let Some(set) = replication::as_replica_set(other) {
                    this.check_set(&set.spec.selector, &set.spec.template, set.replicas());
                }
            }
        }
        // Only administrators write the objects outside of namespaces, and nodes have very many labels.
        if !object.meta().namespace.is_empty() {
            this.check_metadata("", object.meta());
        }
        this
    }

    /// Notes a field that is past a limit. `prefix` is the path of its parent, with a final dot.
    fn check(&mut self, prefix: &str, field: &str, found: usize, limit: &'static Limit) {
        if found > limit.max {
            self.0.push(TooLarge { path: format!("{prefix}{field}"), found, limit });
        }
    }

    fn check_metadata(&mut self, prefix: &str, meta: &ObjectMeta) {
        self.check(prefix, "metadata.labels", meta.labels.len(), &LABELS);
        self.check(prefix, "metadata.finalizers", meta.finalizers.len(), &FINALIZERS);
    }

    fn check_selector(&mut self, prefix: &str, selector: Option<&LabelSelector>) {
        let Some(selector) = selector else { return };
        let of_expressions: usize = selector.match_expressions.iter().map(|it| 1 + it.values.len()).sum();
        self.check(prefix, "selector", 2 * selector.match_labels.len() + of_expressions, &SELECTOR);
    }

    fn check_service(&mut self, service: &Service) {
        let ports = &service.spec.ports;
        let addresses = 1 + service.spec.external_ips().len();
        self.check("spec.", "ports", ports.len().saturating_mul(addresses), &PORTS);
        let pattern = service.metadata.annotations.get("steersman.io/pod-names").map_or(0, |text| text.len());
        self.check("metadata.", "annotations[steersman.io/pod-names]", pattern, &POD_NAMES);
    }

    fn check_autoscaler(&mut self, scaler: &HorizontalPodAutoscaler) {
        let directions = scaler.spec.behavior.iter().flat_map(|behavior| [&behavior.scale_up, &behavior.scale_down]);
        let policies: usize = directions.flatten().map(|rules| rules.policies.len()).sum();
        self.check("", "spec", scaler.spec.metrics.len() + policies, &SCALING_RULES);
    }
}
