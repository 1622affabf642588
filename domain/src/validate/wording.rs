//! Errors that a later version of Kubernetes words differently, although the rule is the same.
//!
//! The rules have the words of the oldest version that a cluster can serve. The suites of operators compare
//! messages, so a cluster answers with the words of its own version.

use super::{FieldError, FieldErrorKind};
use crate::{KubernetesVersion, Object};

const IMMUTABLE: &str = "field is immutable";

/// The new words of an error.
#[derive(Clone, Copy)]
enum Words {
    /// Another detail.
    Detail(&'static str),
    /// `Invalid value: null` with a detail, as the generated validation of Kubernetes reports a changed field.
    Unchangeable(&'static str),
}

/// An error whose words have changed.
struct Change {
    /// The first minor version with the new words.
    since: u16,
    kinds: &'static [&'static str],
    /// The last field of the error's path.
    fields: &'static [&'static str],
    /// The beginning of the earlier detail.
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

/// Gives the errors of an object the words of a version.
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
