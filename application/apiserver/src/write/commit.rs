//! The last steps of all creates and updates. The [`Api`](steersman_driver::api::Api) knows the
//! rules of typed objects. Those of dynamic objects depend on their schemas, and are applied here.
//!
//! The inner error of a result is that of the write, which a retry may avoid.

use super::device_taints::with_time_added;
use super::{MAX_ATTEMPTS, WriteRequest};
use crate::address::Address;
use crate::managed_fields;
use crate::status::Failure;
use serde_json::Value;
use std::sync::Arc;
use steersman_application::client::{ApiError, Client as _, Part, WriteOptions};
use steersman_application::releases::{PREVIEW, RELEASE};
use steersman_domain::dynamic::builtin::{
    CERTIFICATE_SIGNING_REQUEST, CLUSTER_TRUST_BUNDLE, CSI_DRIVER, CUSTOM_RESOURCE_DEFINITION, DEVICE_TAINT_RULE,
    INGRESS, POD_CERTIFICATE_REQUEST,
};
use steersman_domain::dynamic::{Dynamic, definition};
use steersman_domain::{Object, Revision, Stored, names};
use steersman_driver::api::{FieldTracker, TrackedUpdate};
use steersman_kubernetes::custom::validate_definition;
use steersman_kubernetes::{Written, admission, strict_errors_in, token_without_account};

/// The written object as the client sees it, or the error of the write.
pub type Committed = Result<Result<Arc<Stored>, ApiError>, Failure>;

pub const MODIFIED: &str =
    "the object has been modified; please apply your changes to the latest version and try again";

/// Leaves managed fields as they are.
struct Tracked;

impl FieldTracker for Tracked {
    fn track(&self, _: TrackedUpdate<'_>, _: &mut Object) {}
}

impl WriteRequest<'_> {
    async fn committed(&self, result: Result<Arc<Stored>, ApiError>) -> Committed {
        match result {
            Ok(stored) => self.server.present(&self.address.wire, stored).await.map(Ok),
            Err(error) => Ok(Err(error)),
        }
    }

    fn check_strictly(&self, object: &Object, written: Written) -> Result<(), Failure> {
        if !self.api().is_strict() || self.address.wire.custom().is_some() {
            return Ok(());
        }
        let value = managed_fields::content(object, self.address.gvk(), self.address.representation());
        let mut errors = strict_errors_in(self.api().kubernetes_version(), self.address.gvk(), &value, written);
        if matches!(object, Object::Pod(_)) && written == Written::New && !self.api().admits_service_accounts() {
            errors.extend(token_without_account(&value["spec"]));
        }
        if errors.is_empty() { Ok(()) } else { Err(ApiError::Invalid { key: object.key(), errors }.into()) }
    }

    /// Creates an object that has its managed fields.
    pub(crate) async fn create_admitted(&self, object: Object) -> Committed {
        let object = self.prepare_new(object).await?;
        self.committed(self.api().create(object, self.options).await).await
    }

    /// Returns a new object as it would be stored. As in Kubernetes, its admission precedes the check of its name.
    pub(crate) async fn try_admitted(&self, object: Object) -> Committed {
        let object = self.prepare_new(object).await?;
        self.committed(self.api().try_create(object, &self.dry_run()).await).await
    }

    async fn prepare_new(&self, mut object: Object) -> Result<Object, Failure> {
        self.check_strictly(&object, Written::New)?;
        if let Some(new) = Dynamic::of(&object) {
            if new.status().is_some() && self.address.wire.has_subresource("status") {
                object = without_status(self.address, new)?;
            }
            object = Box::pin(self.prepare(object, None)).await?;
            object = self.server.for_storage(&self.address.wire, object).await?;
        }
        Ok(object)
    }

    /// Replaces the part of an object that the address names.
    pub(crate) async fn update_admitted(
        &self,
        object: Object,
        options: &WriteOptions,
        tracker: &dyn FieldTracker,
    ) -> Committed {
        let written = if self.address.part() == Part::Status { Written::Status } else { Written::Main };
        self.check_strictly(&object, written)?;
        if self.address.wire.dynamic.is_none() {
            return Ok(self.api().update_tracked(object, self.address.part(), options, tracker).await);
        }
        let mut attempts = 1..MAX_ATTEMPTS;
        let is_unconditional = object.meta().resource_version == Revision::default();
        loop {
            match Box::pin(self.update_dynamic(&object, options, tracker)).await? {
                Err(ApiError::Conflict { .. }) if is_unconditional && attempts.next().is_some() => {}
                result => return self.committed(result).await,
            }
        }
    }

    /// Merges an update with the current revision, and commits it with that as its precondition.
    async fn update_dynamic(&self, object: &Object, options: &WriteOptions, tracker: &dyn FieldTracker) -> Committed {
        let key = object.key();
        let expected = object.meta().resource_version;
        let stored = match self.api().get_local(&key).await {
            Ok(stored) if stored.revision == expected => stored,
            _ => match self.api().get(&key).await {
                Ok(stored) if expected == Revision::default() || stored.revision == expected => stored,
                Ok(_) => return Ok(Err(ApiError::Conflict { key, message: MODIFIED.into() })),
                Err(error) => return Ok(Err(error)),
            },
        };
        let old = self.server.present(&self.address.wire, stored).await?;
        let mut new = self.prepare(merge_parts(self.address, object, &old.object), Some(&old.object)).await?;
        let manager = &options.field_manager;
        let now = self.api().now();
        tracker.track(TrackedUpdate { old: &old, part: self.address.part(), manager, now }, &mut new);
        if self.address.wire.converted_kind().is_some() {
            Box::pin(self.server.release_converted(self.address, &old.object, &mut new)).await?;
        }
        // Only the main part has a generation, and a new storage version or default does not count for it.
        let is_same = Dynamic::of(&new).zip(Dynamic::of(&old.object)).is_some_and(|(new, old)| {
            new.content() == old.content() && (new.status() == old.status() || !new.status_is_content())
        });
        let part = if is_same { Part::Status } else { Part::Main };
        let new = self.server.for_storage(&self.address.wire, new).await?;
        Ok(self.api().update_tracked(new, part, options, &Tracked).await)
    }

    /// Completes and validates a dynamic object, as far as that needs more than the object itself.
    async fn prepare(&self, mut object: Object, old: Option<&Object>) -> Result<Object, Failure> {
        let errors = if let Some(version) = self.address.wire.custom_version() {
            if old.is_none() && self.address.wire.is(&RELEASE) {
                object = Box::pin(self.admit_release(object)).await?;
            } else if self.address.wire.is(&RELEASE) {
                Box::pin(self.admit_release_routes(&object, old)).await?;
            } else if old.is_none() && self.address.wire.is(&PREVIEW) {
                Box::pin(self.admit_preview(&object)).await?;
            }
            let mut value = content(&object);
            // Rules may read the name, which the server is about to generate.
            if object.meta().name.is_empty() {
                value["metadata"]["name"] = names::generated(&object.meta().generate_name, &names::suffix(0)).into();
            }
            version.validate_in(self.api().kubernetes_version(), &value, || old.map(content))
        } else if self.address.wire.is(&CUSTOM_RESOURCE_DEFINITION) {
            if self.address.part() == Part::Main {
                let all = self.server.definitions().await?;
                let status = definition::status(&object, &mut all.values().map(|kind| &kind.object), self.api().now());
                object = Dynamic::of(&object).map(|dynamic| dynamic.with_status(&status)).unwrap_or(object);
            }
            validate_definition(&content(&object), old.map(content).as_ref())
        } else if self.address.wire.is(&DEVICE_TAINT_RULE) {
            return with_time_added(object, old, self.api().now());
        } else if self.address.wire.is(&CSI_DRIVER)
            && self.api().kubernetes_version().minor() >= 37
            && self.api().is_strict()
        {
            return with_driver_default(self.address, object);
        } else if self.address.wire.is(&INGRESS) && old.is_none() {
            return self.server.with_default_class(object).await;
        } else if self.address.wire.is(&CERTIFICATE_SIGNING_REQUEST) {
            return self.admit_signing_request(&object, old).await;
        } else if self.address.wire.is(&POD_CERTIFICATE_REQUEST) {
            return Box::pin(self.admit_pod_request(object, old)).await;
        } else if self.address.wire.is(&CLUSTER_TRUST_BUNDLE) {
            Box::pin(self.admit_trust_bundle(&object, old)).await?;
            Vec::new()
        } else if self.address.wire.group == admission::GROUP && self.address.part() == Part::Main {
            admission::validate(&content(&object))
        } else {
            Vec::new()
        };
        if errors.is_empty() { Ok(object) } else { Err(ApiError::Invalid { key: object.key(), errors }.into()) }
    }
}

/// Returns the JSON of a dynamic object without its managed fields.
fn content(object: &Object) -> Value {
    Dynamic::of(&managed_fields::without(object)).map(Dynamic::value).unwrap_or_default()
}

/// Returns an object with the default status of its schema, if there is one.
fn without_status(address: &Address, object: &Dynamic) -> Result<Object, Failure> {
    let object = object.with_status(&Value::Null);
    let (Some(version), Some(dynamic)) = (address.wire.custom_version(), Dynamic::of(&object)) else {
        return Ok(object);
    };
    let mut value = dynamic.value();
    version.coerce(&mut value);
    address.wire.object(value).map_err(|error| Failure::bad_request(error.to_string()))
}

/// Returns a CSIDriver with the default that Kubernetes has since 1.37. Only test clusters set it: in other clusters,
/// a server of an earlier release would refuse the object that a client has read and writes back.
fn with_driver_default(address: &Address, driver: Object) -> Result<Object, Failure> {
    let Some(mut value) = Dynamic::of(&driver).map(Dynamic::value) else { return Ok(driver) };
    if let Some(spec) = value["spec"].as_object_mut() {
        spec.entry("preventPodSchedulingIfMissing").or_insert(Value::Bool(false));
    }
    address.wire.object(value).map_err(|error| Failure::bad_request(error.to_string()))
}

/// Returns an update with the parts of the old object that its address cannot change.
fn merge_parts(address: &Address, update: &Object, old: &Object) -> Object {
    let (Some(given), Some(kept)) = (Dynamic::of(update), Dynamic::of(old)) else { return update.clone() };
    let mut merged = match address.part() {
        Part::Main if address.wire.has_subresource("status") => given.with_status_of(kept),
        Part::Main | Part::Finalize => update.clone(),
        Part::Status => {
            let mut merged = kept.with_status_of(given);
            // Built-in kinds take these with their status.
            if address.wire.builtin().is_some() {
                merged.meta_mut().finalizers = update.meta().finalizers.clone();
                merged.meta_mut().owner_references = update.meta().owner_references.clone();
                merged.meta_mut().labels = update.meta().labels.clone();
                merged.meta_mut().annotations = update.meta().annotations.clone();
            }
            merged.meta_mut().uid = update.meta().uid.clone();
            merged
        }
    };
    let meta = merged.meta_mut();
    let old = old.meta();
    if meta.uid.0.is_empty() {
        meta.uid = old.uid.clone();
    }
    meta.creation_timestamp = old.creation_timestamp;
    (meta.resource_version, meta.generation) = (old.resource_version, old.generation);
    merged
}
