//! Validates objects before they are stored. Each error has a path and a reason.
//!
//! The rules and messages match Kubernetes (`pkg/apis/*/validation`) for the fields that Steersman supports. Rules that
//! involve other objects, such as unique names or addresses, are not checked here.
//!
//! These functions apply the rules from the latest Kubernetes version. The ones that end in `_in` let you choose
//! another version.

mod advice;
mod autoscaling;
mod batch;
mod builtin;
mod compose;
mod config;
mod container;
mod dns;
mod ephemeral;
mod field_types;
mod meta;
mod misc;
mod node;
mod path;
mod placement;
mod pod;
mod projections;
mod quota;
mod resize;
mod restarts;
mod service;
mod sets;
mod signers;
mod storage;
mod wording;
mod workload;

use crate::container_network::ClusterCidr;
use crate::{KubernetesVersion, Object};
pub use advice::{advice, deprecations};
use path::{Errors, Path};
pub use service::NODE_PORTS;
use std::fmt;

/// Type of a validation error, named as in Kubernetes' status causes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FieldErrorKind {
    /// A required field is missing.
    Required,
    /// The value is invalid.
    Invalid,
    /// The value is not one of the supported ones.
    NotSupported,
    /// The value occurs twice.
    Duplicate,
    /// The field must not be set or must not change.
    Forbidden,
    /// The value is too long.
    TooLong,
    /// The list has too many entries.
    TooMany,
    /// The referenced item does not exist.
    NotFound,
}

impl FieldErrorKind {
    /// Returns the `reason` of a status cause.
    pub const fn reason(self) -> &'static str {
        match self {
            FieldErrorKind::Required => "FieldValueRequired",
            FieldErrorKind::Invalid => "FieldValueInvalid",
            FieldErrorKind::NotSupported => "FieldValueNotSupported",
            FieldErrorKind::Duplicate => "FieldValueDuplicate",
            FieldErrorKind::Forbidden => "FieldValueForbidden",
            FieldErrorKind::TooLong => "FieldValueTooLong",
            FieldErrorKind::TooMany => "FieldValueTooMany",
            FieldErrorKind::NotFound => "FieldValueNotFound",
        }
    }

    /// Returns the phrase at the start of the message.
    pub const fn phrase(self) -> &'static str {
        match self {
            FieldErrorKind::Required => "Required value",
            FieldErrorKind::Invalid => "Invalid value",
            FieldErrorKind::NotSupported => "Unsupported value",
            FieldErrorKind::Duplicate => "Duplicate value",
            FieldErrorKind::Forbidden => "Forbidden",
            FieldErrorKind::TooLong => "Too long",
            FieldErrorKind::TooMany => "Too many",
            FieldErrorKind::NotFound => "Not found",
        }
    }
}

/// A validation error.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FieldError {
    /// Type of the error.
    pub kind: FieldErrorKind,
    /// Path of the field, such as `spec.template.spec.containers[0].name`.
    pub path: String,
    /// The invalid value, if it is useful in the message.
    pub value: Option<String>,
    /// Description of the error and how to correct it.
    pub detail: String,
}

impl FieldError {
    /// Creates an error at a path.
    pub fn new(kind: FieldErrorKind, path: impl Into<String>, detail: impl Into<String>) -> Self {
        FieldError { kind, path: path.into(), value: None, detail: detail.into() }
    }

    /// Adds the invalid value.
    #[must_use]
    pub fn value(mut self, value: impl fmt::Debug) -> Self {
        let text = format!("{value:?}");
        // Optional numbers are shown without `Some`.
        let inner = text.strip_prefix("Some(").and_then(|text| text.strip_suffix(')'));
        self.value = Some(inner.unwrap_or(if text == "None" { "null" } else { &text }).to_owned());
        self
    }

    /// Returns the message without the path: `Invalid value: -1: must be …`.
    pub fn message(&self) -> String {
        let value = self.value.as_ref().map(|v| format!(": {v}")).unwrap_or_default();
        let detail = if self.detail.is_empty() { String::new() } else { format!(": {}", self.detail) };
        format!("{}{value}{detail}", self.kind.phrase())
    }
}

impl fmt::Display for FieldError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.path, self.message())
    }
}

/// Returns the validation errors for a new object, or an empty list if it is valid.
///
/// Some rules are ratcheting, which means that objects stored before the rule existed may keep violating it. These
/// rules are skipped for an object that has a controller, because it comes from a template that was already accepted.
pub fn validate_create(object: &Object) -> Vec<FieldError> {
    validate_create_in(KubernetesVersion::LATEST, object)
}

/// Like [`validate_create`], but for a specific Kubernetes version.
pub fn validate_create_in(version: KubernetesVersion, object: &Object) -> Vec<FieldError> {
    let mut errors = Errors::of(version);
    validate_object(object, &mut errors);
    builtin::check(object, None, &mut errors);
    if let Object::Pod(pod) = object {
        errors.ratcheting(|errors| ephemeral::create(pod, errors));
    }
    let mut violations = errors.strict;
    if object.meta().controller().is_none() {
        violations.append(&mut errors.ratcheting);
    }
    violations.truncate(path::MAX_ERRORS);
    wording::reword(version, object, &mut violations);
    violations
}

/// Returns the struct fields that a program has put in `extra`. Encoding drops them, so check before you encode.
pub fn misplaced_fields(object: &Object) -> Vec<FieldError> {
    let mut errors = Errors::default();
    field_types::check(object, &mut errors);
    errors.strict.retain(|error| error.detail == crate::entity::IGNORED_IN_EXTRA);
    errors.strict
}

/// Returns an object's violations of the ratcheting rules, which are tolerated if it was stored before those rules
/// existed.
pub fn tolerated(object: &Object) -> Vec<FieldError> {
    tolerated_in(KubernetesVersion::LATEST, object)
}

/// Like [`tolerated`], but for a specific Kubernetes version.
pub fn tolerated_in(version: KubernetesVersion, object: &Object) -> Vec<FieldError> {
    let mut errors = Errors::of(version);
    validate_object(object, &mut errors);
    errors.ratcheting
}

/// Validates replacing `old` with `new`. The rules for new objects apply too, except that [`tolerated`] errors are
/// omitted if `old` already has them.
pub fn validate_update(new: &Object, old: &Object) -> Vec<FieldError> {
    validate_update_in(KubernetesVersion::LATEST, new, old)
}

/// Like [`validate_update`], but for a specific Kubernetes version.
pub fn validate_update_in(version: KubernetesVersion, new: &Object, old: &Object) -> Vec<FieldError> {
    let mut errors = Errors::of(version);
    validate_object(new, &mut errors);
    builtin::check(new, Some(old), &mut errors);
    let root = Path::root();
    match (new, old) {
        (Object::Pod(new), Object::Pod(old)) => pod::update(new, old, &mut errors),
        (Object::Deployment(new), Object::Deployment(old)) => {
            workload::same_selector(&new.spec.selector, &old.spec.selector, &mut errors);
        }
        (Object::ReplicaSet(new), Object::ReplicaSet(old)) => {
            workload::same_selector(&new.spec.selector, &old.spec.selector, &mut errors);
        }
        (Object::DaemonSet(new), Object::DaemonSet(old)) => {
            workload::same_selector(&new.spec.selector, &old.spec.selector, &mut errors);
        }
        (Object::StatefulSet(new), Object::StatefulSet(old)) => sets::update_stateful_set(new, old, &mut errors),
        (Object::ControllerRevision(new), Object::ControllerRevision(old)) => {
            errors.immutable(&root.field("data"), "", new.extra.get("data") == old.extra.get("data"));
        }
        (Object::Job(new), Object::Job(old)) => batch::update_job(new, old, &mut errors),
        (Object::ConfigMap(new), Object::ConfigMap(old)) => config::update_config_map(new, old, &mut errors),
        (Object::Secret(new), Object::Secret(old)) => config::update_secret(new, old, &mut errors),
        (Object::RuntimeClass(new), Object::RuntimeClass(old)) => {
            errors.immutable(&root.field("handler"), new.handler.as_str(), new.handler == old.handler);
        }
        (Object::PriorityClass(new), Object::PriorityClass(old)) => {
            errors.immutable(&root.field("value"), new.value, new.value == old.value);
            let policy = &new.preemption_policy;
            let before = &old.preemption_policy;
            errors.immutable(&root.field("preemptionPolicy"), policy, policy == before);
        }
        (Object::PersistentVolume(new), Object::PersistentVolume(old)) => storage::update_volume(new, old, &mut errors),
        (Object::PersistentVolumeClaim(new), Object::PersistentVolumeClaim(old)) => {
            storage::update_claim(new, old, &mut errors);
        }
        (Object::StorageClass(new), Object::StorageClass(old)) => storage::update_class(new, old, &mut errors),
        (Object::EndpointSlice(new), Object::EndpointSlice(old)) => {
            errors.immutable(
                &root.field("addressType"),
                new.address_type.as_str(),
                new.address_type == old.address_type,
            );
        }
        (Object::ResourceQuota(new), Object::ResourceQuota(old)) => quota::update_resource_quota(new, old, &mut errors),
        (Object::Service(new), Object::Service(old)) => service::update(new, old, &mut errors),
        (Object::Node(new), Object::Node(old)) => node::update(new, old, &mut errors),
        (Object::Namespace(new), Object::Namespace(old)) if changes_cluster_cidr(new, old) => {
            let metadata = root.field("metadata");
            let problem = format!("{} may not change: the cluster's address range is fixed", ClusterCidr::ANNOTATION);
            errors.forbidden(&metadata.field("annotations"), problem);
        }
        _ => {}
    }
    let Errors { strict: mut violations, ratcheting, .. } = errors;
    if !ratcheting.is_empty() {
        let mut before = Errors::of(version);
        validate_object(old, &mut before);
        builtin::check(old, None, &mut before);
        violations.extend(ratcheting.into_iter().filter(|error| !before.ratcheting.contains(error)));
    }
    violations.truncate(path::MAX_ERRORS);
    wording::reword(version, new, &mut violations);
    violations
}

fn changes_cluster_cidr(new: &crate::Namespace, old: &crate::Namespace) -> bool {
    new.metadata.name == ClusterCidr::key().name
        && ClusterCidr::recorded_in(&new.metadata) != ClusterCidr::recorded_in(&old.metadata)
}

/// Validates an update that only changes a pod's ephemeral containers.
pub fn validate_ephemeral_update(new: &crate::Pod, old: &crate::Pod) -> Vec<FieldError> {
    let mut errors = Errors::default();
    ephemeral::update(new, old, &mut errors);
    errors.strict.append(&mut errors.ratcheting);
    errors.strict
}

/// Validates an update that only changes the resources of a pod's containers.
pub fn validate_resize(new: &crate::Pod, old: &crate::Pod) -> Vec<FieldError> {
    validate_resize_in(KubernetesVersion::LATEST, new, old)
}

/// Like [`validate_resize`], but for a specific Kubernetes version.
pub fn validate_resize_in(version: KubernetesVersion, new: &crate::Pod, old: &crate::Pod) -> Vec<FieldError> {
    let check = |pod: &crate::Pod| {
        let mut errors = Errors::of(version);
        errors.ratcheting(|errors| field_types::pod_spec(&pod.spec, &Path::root().field("spec"), errors));
        pod::check(pod, &mut errors);
        errors
    };
    let tolerated = check(old);
    let mut errors = check(new);
    resize::update(new, old, &mut errors);
    errors.strict.extend(errors.ratcheting.into_iter().filter(|error| !tolerated.ratcheting.contains(error)));
    errors.strict
}

fn validate_object(object: &Object, errors: &mut Errors) {
    meta::check(&object.key(), object.meta(), errors);
    errors.ratcheting(|errors| field_types::check(object, errors));
    match object {
        Object::Pod(pod) => pod::check(pod, errors),
        Object::Deployment(deployment) => workload::deployment(deployment, errors),
        Object::ReplicaSet(set) => workload::replica_set(set, errors),
        Object::DaemonSet(set) => sets::daemon_set(set, errors),
        Object::StatefulSet(set) => sets::stateful_set(set, errors),
        Object::ControllerRevision(revision) => sets::controller_revision(revision, errors),
        Object::HorizontalPodAutoscaler(autoscaler) => autoscaling::check(autoscaler, errors),
        Object::PodDisruptionBudget(budget) => sets::disruption_budget(budget, errors),
        Object::CronJob(cron) => batch::cron_job(cron, errors),
        Object::Job(job) => batch::job(job, errors),
        Object::Service(service) => service::check(service, errors),
        Object::Endpoints(endpoints) => service::endpoints(endpoints, errors),
        Object::EndpointSlice(slice) => service::endpoint_slice(slice, errors),
        Object::ConfigMap(map) => config::config_map(map, errors),
        Object::Secret(secret) => config::secret(secret, errors),
        Object::Node(node) => node::check(node, errors),
        Object::RuntimeClass(class) => misc::runtime_class(class, errors),
        Object::PriorityClass(class) => misc::priority_class(class, errors),
        Object::PersistentVolume(volume) => storage::volume(volume, errors),
        Object::PersistentVolumeClaim(claim) => storage::claim(claim, errors),
        Object::StorageClass(class) => storage::class(class, errors),
        Object::ResourceQuota(quota) => quota::resource_quota(quota, errors),
        Object::LimitRange(range) => quota::limit_range(range, errors),
        Object::Lease(lease) => misc::lease(lease, errors),
        Object::Event(event) => misc::event(event, errors),
        Object::Namespace(_)
        | Object::ServiceAccount(_)
        | Object::NodeLedger(_)
        | Object::QuotaLedger(_)
        | Object::AddressLedger(_)
        | Object::Dynamic(_) => {}
    }
}

#[cfg(test)]
mod tests;
