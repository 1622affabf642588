//! Validation of StorageVersionMigrations.

use super::conditions;
use super::field::Field;
use crate::names;
use serde_json::Value;

pub(super) fn migration(migration: &Field<'_>, old: &Value) {
    let resource = migration.get("spec.resource.resource");
    if resource.require("resource is required to be set") {
        resource.name(names::label_1035);
    }
    if let Some(group) = migration.optional("spec.resource.group") {
        group.name(names::subdomain);
    }
    migration.get("spec").immutable(old);
    resource_version(&migration.get("status.resourceVersion"), old);
    outcome(&migration.get("status.conditions"), &old["status"]["conditions"]);
}

fn resource_version(version: &Field<'_>, old: &Value) {
    let text = version.text();
    if text.starts_with('0') || !text.bytes().all(|byte| byte.is_ascii_digit()) {
        version.invalid(&format!("resource version is not well formed: {text}"));
    }
    if old["status"]["resourceVersion"].as_str().is_some_and(|before| !before.is_empty()) {
        version.immutable(old);
    }
}

/// Validates the conditions. A migration either succeeds or fails, and its outcome cannot change.
fn outcome(list: &Field<'_>, old: &Value) {
    conditions::check(list);
    if is_true(list.value, "Succeeded") && is_true(list.value, "Failed") {
        list.invalid("Both success and failed conditions cannot be true at the same time");
    }
    for (kind, title) in [("Succeeded", "Success"), ("Failed", "Failed")] {
        if is_true(old, kind) && !is_true(list.value, kind) {
            list.invalid(&format!("{title} condition cannot be set to false once it is true"));
        }
    }
}

fn is_true(list: &Value, kind: &str) -> bool {
    list.as_array().into_iter().flatten().any(|condition| condition["type"] == kind && condition["status"] == "True")
}
