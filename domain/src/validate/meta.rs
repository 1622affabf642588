//! Validation of metadata, labels and label selectors.

use super::path::{Errors, Path};
use crate::dynamic::{builtin, definition};
use crate::selector::Requirement;
use crate::{Key, Kind, LabelSelector, Map, ObjectMeta, OwnerReference, Str, names};

/// Maximum total size of an object's annotations, including keys, in bytes.
const MAX_ANNOTATION_BYTES: usize = 256 * 1024;

/// Standard finalizers without a domain.
const FINALIZERS: [&str; 3] = ["foregroundDeletion", "kubernetes", "orphan"];

/// Validates the metadata of an object.
pub(super) fn check(key: &Key, meta: &ObjectMeta, errors: &mut Errors) {
    let root = Path::root();
    let path = root.field("metadata");
    if meta.name.is_empty() {
        errors.required(&path.field("name"), "name or generateName is required");
    } else {
        let checked = name_rule(key, &meta.name, errors);
        errors.check_name(&path.field("name"), &meta.name, checked);
    }
    if !meta.namespace.is_empty() {
        errors.check_name(&path.field("namespace"), &meta.namespace, names::label(&meta.namespace));
    }
    labels(&meta.labels, &path.field("labels"), errors);
    annotations(&meta.annotations, &path.field("annotations"), errors);
    owners(&meta.owner_references, &path.field("ownerReferences"), errors);
    for (at, finalizer) in meta.finalizers.iter().enumerate() {
        let list = path.field("finalizers");
        let path = list.index(at);
        errors.check_name(&path, finalizer, names::qualified_name(finalizer));
        // Operators may use any qualified name as a finalizer on their own kinds.
        let is_extension = builtin::CUSTOM_RESOURCE_DEFINITION.contains(key) || definition::key_for(key).is_some();
        if !is_extension && !finalizer.contains('/') && !FINALIZERS.contains(&finalizer.as_str()) {
            let detail = "name is neither a standard finalizer name nor is it fully qualified, as in example.com/name";
            errors.ratcheting(|errors| errors.invalid(&path, finalizer.as_str(), detail));
        }
    }
}

fn name_rule(key: &Key, name: &str, errors: &Errors) -> names::CheckResult {
    match key.kind {
        Kind::Dynamic if builtin::has_free_name(key) => names::path_segment(name),
        Kind::Namespace => names::label(name),
        Kind::Service => service_name(name, errors.is_since(36)),
        _ => names::subdomain(name),
    }
}

/// Checks the name of a Service. Since Kubernetes 1.36 it may begin with a digit.
pub(super) fn service_name(name: &str, is_relaxed: bool) -> names::CheckResult {
    if is_relaxed { names::label(name) } else { names::label_1035(name) }
}

/// Validates labels: qualified keys and short values.
pub(super) fn labels(labels: &Map<Str>, path: &Path<'_>, errors: &mut Errors) {
    for (key, value) in labels.iter() {
        errors.check_name(path, key, names::qualified_name(key));
        errors.check_name(path, value, names::label_value(value));
    }
}

/// Validates annotations: qualified keys and a maximum total size.
pub(super) fn annotations(annotations: &Map<Str>, path: &Path<'_>, errors: &mut Errors) {
    let mut size = 0;
    for (key, value) in annotations.iter() {
        // The prefix of an annotation key is case-insensitive.
        let lower;
        let rule = if key.bytes().any(|b| b.is_ascii_uppercase()) {
            lower = key.to_lowercase();
            names::qualified_name(&lower)
        } else {
            names::qualified_name(key)
        };
        errors.check_name(path, key, rule);
        size += key.len() + value.len();
    }
    if size > MAX_ANNOTATION_BYTES {
        errors.too_long(path, MAX_ANNOTATION_BYTES);
    }
}

fn owners(owners: &[OwnerReference], path: &Path<'_>, errors: &mut Errors) {
    for (at, owner) in owners.iter().enumerate() {
        let path = path.index(at);
        for (field, value) in
            [("apiVersion", &owner.api_version), ("kind", &owner.kind), ("name", &owner.name), ("uid", &owner.uid.0)]
        {
            if value.is_empty() {
                errors.invalid(&path.field(field), "", format!("{field} must not be empty"));
            }
        }
    }
    if owners.iter().filter(|o| o.controller == Some(true)).count() > 1 {
        let names: Vec<&str> = owners.iter().map(|o| o.name.as_str()).collect();
        errors.invalid(path, names, "only one reference can have controller set to true");
    }
}

/// Validates a label selector: keys, operators and values.
pub(super) fn selector(selector: &LabelSelector, path: &Path<'_>, errors: &mut Errors) {
    labels(&selector.match_labels, &path.field("matchLabels"), errors);
    for (at, e) in selector.match_expressions.iter().enumerate() {
        let list = path.field("matchExpressions");
        let path = list.index(at);
        match e.operator.as_str() {
            "In" | "NotIn" | "Exists" | "DoesNotExist" => {
                if let Err(reason) = Requirement::new(&e.key, &e.operator, &e.values) {
                    errors.invalid(&path, e.key.as_str(), reason);
                }
            }
            other => errors.invalid(&path.field("operator"), other, "not a valid selector operator"),
        }
        for value in &e.values {
            errors.check_name(&path.field("values"), value, names::label_value(value));
        }
    }
}
