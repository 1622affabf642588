//! Updates of objects and their subresources.

use super::bind::uid_mismatch_message;
use super::create::{TOLERATED_TAINTS, add_missing_tolerations, immutable, merge_string_data, set_lease_duration};
use super::field_tracker::TrackedUpdate;
use super::node_port;
use super::service::preserve_cluster_ip;
use super::{parts, resize};
use crate::api::admission::network;
use crate::api::admission::token_volume::mount_token_volume;
use crate::api::write::batch::{MODIFIED, Plan, WriteBatch};
use crate::api::write::keys::{key_of, set_revision};
use std::sync::Arc;
use steersman_application::client::{ApiError, Part};
use steersman_application::limits::TooLarge;
use steersman_application::pod::config::TOKEN_VOLUME;
use steersman_application::service_account_secrets::Checked;
use steersman_domain::container_network::NO_HOST_LOOPBACK;
use steersman_domain::validate::{
    FieldError, FieldErrorKind, validate_ephemeral_update, validate_resize_in, validate_update_in,
};
use steersman_domain::{Job, Kind, KubernetesVersion, Object, ObjectMeta, Pod, ResourceQuotaStatus, Stored};

/// The fields of a pod's spec that an update may change. Other kinds have only the usual ones.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Fields {
    Usual,
    EphemeralContainers,
    Resources,
}

impl WriteBatch<'_> {
    fn fields(&self) -> Fields {
        match self.field_tracker {
            Some(tracker) if tracker.is_for_ephemeral_containers() => Fields::EphemeralContainers,
            Some(tracker) if tracker.is_for_resize() => Fields::Resources,
            Some(_) | None => Fields::Usual,
        }
    }

    /// Returns whether a client of the API writes, other than a node.
    fn is_by_user(&self) -> bool {
        !self.user.is_empty() && !self.user.starts_with("system:node:")
    }

    /// Refuses an update that violates Pod Security, that gives a debug container a forbidden Secret, or that removes an
    /// image without choosing another runtime.
    async fn check_access(&mut self, new: &Object, old: &Object) -> Result<(), ApiError> {
        self.check_pod_security(new, Some(old)).await?;
        if let (Object::Pod(pod), Fields::EphemeralContainers) = (new, self.fields()) {
            self.check_account_secrets(pod, Checked::EphemeralContainers).await?;
        }
        let errors = self.missing_images(new, Some(old)).await?;
        if errors.is_empty() { Ok(()) } else { Err(ApiError::Invalid { key: key_of(new), errors }) }
    }

    /// Replaces a part of an object. An update without changes creates no revision. An update that
    /// removes the last finalizer of a terminating object deletes it.
    pub(crate) async fn plan_update(&mut self, mut new: Object, part: Part) -> Result<Plan, ApiError> {
        let key = key_of(&new);
        if !key.is_served() {
            return Err(ApiError::BadRequest(format!("{} objects are managed by the server", key.kind)));
        }
        let old = self.get_existing(&key).await?;
        check_preconditions(&old, new.meta())?;
        let given = (part == Part::Status && self.is_by_user()).then(|| new.clone());
        complete(&mut new, &old.object, part, self.fields())?;
        given.iter().for_each(|given| {
            parts::complete_status_of_user(&mut new, given.meta(), &old.object, self.now.truncated())
        });
        set_revision(&mut new, old.revision);
        let mut errors = merge_meta(new.meta_mut(), old.object.meta());
        // Where no controllers run, tests write the status of a quota in their place.
        let keeps_usage = !self.api.admits_to_nodes()
            && matches!((&new, &old.object), (Object::ResourceQuota(new), Object::ResourceQuota(old)) if new.spec == old.spec);
        match (&mut new, &old.object) {
            (Object::Service(new), Object::Service(old)) if part == Part::Main => {
                let new = Arc::make_mut(new);
                errors.extend(preserve_cluster_ip(new, old));
                node_port::preserve(new, old);
            }
            // The server computes the usage. Clients may change `hard`, which a controller restores.
            (Object::ResourceQuota(new), Object::ResourceQuota(old)) if new.status != old.status && !keeps_usage => {
                let status = &mut Arc::make_mut(new).status;
                *status = ResourceQuotaStatus { hard: std::mem::take(&mut status.hard), ..old.status.clone() };
            }
            (Object::Lease(new), Object::Lease(_)) => set_lease_duration(self.api, Arc::make_mut(new)),
            (Object::Secret(new), Object::Secret(_)) if !new.string_data.is_empty() => {
                merge_string_data(Arc::make_mut(new));
            }
            _ => {}
        }
        if let Some(tracker) = self.field_tracker {
            tracker.track(TrackedUpdate { old: &old, part, manager: &self.field_manager, now: self.now }, &mut new);
        }
        if new == old.object {
            return Ok(Plan::Unchanged(old));
        }
        if let Some(error) = TooLarge::refusal(&new, Some(&old.object)) {
            return Err(ApiError::Invalid { key, errors: vec![error] });
        }
        errors.extend(validate(self.api.kubernetes_version(), &new, &old.object, self.fields()));
        errors.extend(network::check(&new, Some(&old.object)));
        if !errors.is_empty() {
            return Err(ApiError::Invalid { key, errors });
        }
        if let (Object::PersistentVolumeClaim(new), Object::PersistentVolumeClaim(old)) = (&new, &old.object) {
            self.admit_expansion(new, old).await?;
        }
        if part == Part::Main || key.kind == Kind::Namespace {
            self.check_access(&new, &old.object).await?;
        }
        if is_removable(&new) {
            return self.plan_removal(old).await;
        }
        // A status update may include annotations. They count as desired state only in updates of
        // the main resource.
        if part == Part::Main && parts::desired_changed(&new, &old.object) {
            new.meta_mut().generation = old.object.meta().generation + 1;
        }
        let mut preconditions = Vec::new();
        let quota = match keeps_usage {
            true => None,
            false => self.open_quota_ledger(Some(&old.object), Some(&new), &mut preconditions).await?,
        };
        if part == Part::Main {
            self.check_limits(Some(&old.object).filter(|_| self.fields() != Fields::Resources), &new).await?;
            self.admit_to_quotas(quota, Some(&old.object), &new)?;
        }
        let ledger = match (&mut new, &old.object) {
            (Object::Pod(new), Object::Pod(old)) if new.is_terminal() => self.release_pod(old).await?,
            (Object::Pod(new), Object::Pod(old)) => self.update_node_ledger(new, old, part).await?,
            (Object::Service(new), Object::Service(old)) if part == Part::Main => {
                self.reallocate(Arc::make_mut(new), old).await?
            }
            _ => None,
        };
        self.record_quota_usage(quota, Some(&old.object), Some(&new));
        self.set_quota_status(quota, &mut new, part);
        Ok(Plan::replace(&old, new, [ledger, quota, None], preconditions))
    }
}

/// Completes an update with what it cannot change or may omit.
fn complete(new: &mut Object, old: &Object, part: Part, fields: Fields) -> Result<(), ApiError> {
    match fields {
        Fields::Usual => {}
        Fields::EphemeralContainers => parts::keep_only_ephemeral_containers(new, old),
        Fields::Resources => resize::keep_only_resources(new, old),
    }
    parts::merge_other_parts(new, old, part)?;
    if part == Part::Main {
        restore_defaults(new, old);
    }
    if let Some(kept) = old.meta().annotations.get(NO_HOST_LOOPBACK).filter(|_| old.kind() == Kind::Pod)
        && !new.meta().annotations.contains_key(NO_HOST_LOOPBACK)
    {
        new.meta_mut().annotations.insert(NO_HOST_LOOPBACK, kept.clone());
    }
    Ok(())
}

fn validate(version: KubernetesVersion, new: &Object, old: &Object, fields: Fields) -> Vec<FieldError> {
    match (new, old, fields) {
        (Object::Pod(new), Object::Pod(old), Fields::EphemeralContainers) => validate_ephemeral_update(new, old),
        (Object::Pod(new), Object::Pod(old), Fields::Resources) => validate_resize_in(version, new, old),
        _ => validate_update_in(version, new, old),
    }
}

/// Restores defaults that an update omits and the stored object has. Objects of an earlier release
/// may lack them. They stay without, because adding them would count as a change of immutable
/// fields.
fn restore_defaults(new: &mut Object, old: &Object) {
    match (new, old) {
        (Object::Pod(new), Object::Pod(old)) if new.spec != old.spec => {
            restore_admitted(Arc::make_mut(new), old);
            let mut defaulted = Pod::clone(old);
            defaulted.set_defaults();
            if defaulted.spec == old.spec {
                let new = Arc::make_mut(new);
                new.set_defaults();
                new.spec.priority = new.spec.priority.or(old.spec.priority);
                if new.spec.preemption_policy.is_none() {
                    new.spec.preemption_policy = old.spec.preemption_policy.clone();
                }
            }
        }
        (Object::Job(new), Object::Job(old)) if new.spec != old.spec || new.metadata.labels.is_empty() => {
            let mut defaulted = Job::clone(old);
            defaulted.set_defaults();
            if defaulted.spec == old.spec {
                Arc::make_mut(new).set_defaults();
            }
        }
        (Object::StatefulSet(new), Object::StatefulSet(old)) if new.spec != old.spec => {
            let before = old.spec.update_strategy.rolling_update.as_ref();
            if before.is_some_and(|update| update.max_unavailable.is_some()) {
                super::create::set_max_unavailable(Arc::make_mut(new));
            }
        }
        _ => {}
    }
}

/// Restores what admission added to a pod, so that its manifest can be applied again.
fn restore_admitted(new: &mut Pod, old: &Pod) {
    let tolerations =
        old.spec.tolerations.iter().filter(|toleration| TOLERATED_TAINTS.contains(&toleration.key.as_str()));
    add_missing_tolerations(new, tolerations);
    if old.spec.volumes.iter().any(|volume| volume.name == TOKEN_VOLUME) {
        mount_token_volume(&mut new.spec);
    }
    if new.spec.runtime_class_name.is_empty() {
        new.spec.runtime_class_name = old.spec.runtime_class_name.clone();
    }
    if new.spec.service_account_name.is_empty() {
        new.spec.service_account_name = old.spec.service_account_name.clone();
    }
}

fn check_preconditions(old: &Stored, new: &ObjectMeta) -> Result<(), ApiError> {
    let conflict = |message: String| Err(ApiError::Conflict { key: old.key.clone(), message });
    let found = &old.object.meta().uid;
    if !new.uid.0.is_empty() && new.uid != *found {
        return conflict(uid_mismatch_message(&new.uid, found));
    }
    if new.resource_version.0 != 0 && new.resource_version != old.revision {
        return conflict(MODIFIED.into());
    }
    Ok(())
}

/// Preserves metadata that only the server writes. As in Kubernetes, other times in an update are ignored, while an update
/// that begins a deletion or changes its grace period is rejected.
fn merge_meta(new: &mut ObjectMeta, old: &ObjectMeta) -> Vec<FieldError> {
    let mut errors = Vec::new();
    if new.deletion_timestamp.is_some() && !old.is_deleting() {
        errors.push(immutable("metadata.deletionTimestamp"));
    }
    if new.deletion_grace_period_seconds.is_some()
        && new.deletion_grace_period_seconds != old.deletion_grace_period_seconds
    {
        errors.push(immutable("metadata.deletionGracePeriodSeconds"));
    }
    new.uid = old.uid.clone();
    new.creation_timestamp = old.creation_timestamp;
    new.deletion_timestamp = old.deletion_timestamp;
    new.deletion_grace_period_seconds = old.deletion_grace_period_seconds;
    new.generation = old.generation;
    if old.is_deleting() {
        let added: Vec<&str> =
            new.finalizers.iter().filter(|f| !old.finalizers.contains(f)).map(|f| f.as_str()).collect();
        if !added.is_empty() {
            let detail = format!(
                "no new finalizers can be added if the object is being deleted, found new finalizers {added:?}"
            );
            errors.push(FieldError::new(FieldErrorKind::Forbidden, "metadata.finalizers", detail));
        }
    }
    errors
}

/// Returns whether a terminating object can be removed.
pub(crate) fn is_removable(object: &Object) -> bool {
    let meta = object.meta();
    let blocked = match object {
        Object::Namespace(namespace) => !namespace.spec.finalizers.is_empty(),
        _ => false,
    };
    meta.is_deleting() && meta.finalizers.is_empty() && meta.deletion_grace_period_seconds.unwrap_or(0) == 0 && !blocked
}
