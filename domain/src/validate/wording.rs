//! Errors that a later Kubernetes version words differently, although the rule is the same.
//!
//! The rules produce the wording of the oldest version that a cluster can serve. Operators' test suites compare
//! messages, so this module rewrites them to match the cluster's own version.

use super::{FieldError, FieldErrorKind};
use crate::{KubernetesVersion, Object};

const IMMUTABLE: &str = "field is immutable";

/// The new wording of an error.
#[derive(Clone, Copy)]
enum Words {
    /// Replaces the error's detail.
    Detail(&'static str),
    /// Replaces the error with `Invalid value: null` and this detail, which is how Kubernetes' generated validation
    /// reports a change to an immutable field.
    Unchangeable(&'static str),
}

/// An error whose wording has changed.
struct Change {
    /// The first minor version with the new wording.
    since: u16,
    kinds: &'static [&'static str],
    /// The change applies if the error's path ends in one of these fields.
    fields: &'static [&'static str],
    /// A prefix of the old detail.
    detail: &'static str,
    words: Words,
}

const CHANGES: &[Change] = &[
    Change {
        since: 37,
        kinds: &["Role", "ClusterRole"],
        fields: &["verbs"],
        detail: "verbs must contain",
        words: Words::Detail(""),
    },
    Change {
        since: 37,
        kinds: &["RoleBinding", "ClusterRoleBinding"],
        fields: &["roleRef"],
        detail: "cannot change",
        words: Words::Detail(IMMUTABLE),
    },
    Change {
        since: 37,
        kinds: &["EndpointSlice"],
        fields: &["addresses"],
        detail: "must contain at least",
        words: Words::Detail(""),
    },
    Change {
        since: 37,
        kinds: &["HorizontalPodAutoscaler"],
        fields: &["maxReplicas"],
        detail: "must be set",
        words: Words::Detail(""),
    },
    Change {
        since: 37,
        kinds: &["EndpointSlice", "IPAddress", "RuntimeClass", "VolumeAttachment"],
        fields: &["addressType", "parentRef", "handler", "spec"],
        detail: IMMUTABLE,
        words: Words::Unchangeable(IMMUTABLE),
    },
    Change {
        since: 37,
        kinds: &["StorageClass"],
        fields: &["parameters", "provisioner", "reclaimPolicy", "volumeBindingMode"],
        detail: "updates to",
        words: Words::Unchangeable("field is immutable: create another class"),
    },
];

impl Change {
    fn concerns(&self, kind: &str, error: &FieldError) -> bool {
        let field = error.path.rsplit('.').next().unwrap_or_default();
        self.kinds.contains(&kind) && self.fields.contains(&field) && error.detail.starts_with(self.detail)
    }
}

/// Rewrites an object's errors in the wording of a Kubernetes version.
pub(super) fn reword(version: KubernetesVersion, object: &Object, errors: &mut [FieldError]) {
    if errors.is_empty() {
        return;
    }
    let key = object.key();
    let kind = key.kind_names().kind;
    for change in CHANGES.iter().filter(|change| change.since <= version.minor()) {
        for error in errors.iter_mut().filter(|error| change.concerns(kind, error)) {
            match change.words {
                Words::Detail(detail) => detail.clone_into(&mut error.detail),
                Words::Unchangeable(detail) => {
                    error.kind = FieldErrorKind::Invalid;
                    error.value = Some("null".to_owned());
                    detail.clone_into(&mut error.detail);
                }
            }
        }
    }
}
