//! Mutating admission policies and their bindings, whose versions `v1` and `v1beta1` have the same fields.
//!
//! They are stored as `v1beta1`, since servers of release 0.1.2 send an object in the version that it is stored in.

use crate::resource::Resource;
use std::sync::Arc;
use steersman_domain::dynamic::Dynamic;
use steersman_domain::dynamic::builtin::{MUTATING_ADMISSION_POLICY, MUTATING_ADMISSION_POLICY_BINDING};
use steersman_domain::{Object, Stored};

const STORAGE_VERSION: &str = "admissionregistration.k8s.io/v1beta1";

impl Resource {
    /// Returns whether this is a mutating admission policy or a binding of one.
    pub fn is_mutating_policy(&self) -> bool {
        self.is(&MUTATING_ADMISSION_POLICY) || self.is(&MUTATING_ADMISSION_POLICY_BINDING)
    }
}

/// Gives stored objects the version of a resource.
pub(crate) fn present(resource: &Resource, items: &mut [Arc<Stored>]) {
    let api_version = resource.gvk().api_version();
    for stored in items {
        if let Some(dynamic) = Dynamic::of(&stored.object).filter(|dynamic| dynamic.api_version() != api_version) {
            let object = dynamic.with_api_version(&api_version);
            *stored = Arc::new(Stored::new(stored.key.clone(), stored.revision, object));
        }
    }
}

/// Gives an object the storage version.
pub(crate) fn for_storage(object: Object) -> Object {
    Dynamic::of(&object).map(|dynamic| dynamic.with_api_version(STORAGE_VERSION)).unwrap_or(object)
}
