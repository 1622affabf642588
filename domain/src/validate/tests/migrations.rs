//! The rules of StorageVersionMigrations and DeviceTaintRules.

use super::merge_patch;
use crate::Object;
use crate::dynamic::DynamicKind;
use crate::dynamic::builtin::{DEVICE_TAINT_RULE, STORAGE_VERSION_MIGRATION};
use crate::validate::{FieldError, validate_create, validate_update};
use serde_json::{Value, json};

fn patched(kind: &DynamicKind, spec: Value, patch: &Value) -> Object {
    let mut value = json!({"apiVersion": format!("{}/v1", kind.group), "metadata": {"name": "a"}, "spec": spec});
    merge_patch(&mut value, patch);
    kind.object(value).expect("an object")
}

fn migration(patch: &Value) -> Object {
    patched(&STORAGE_VERSION_MIGRATION, json!({"resource": {"group": "", "resource": "foo"}}), patch)
}

fn rule(patch: &Value) -> Object {
    patched(&DEVICE_TAINT_RULE, json!({"taint": {"key": "testing", "effect": "None"}}), patch)
}

/// Returns a status in which these conditions are true.
fn holding(kinds: &[&str]) -> Value {
    let time = "2026-01-01T00:00:00Z";
    let all =
        kinds.iter().map(|kind| json!({"type": kind, "status": "True", "reason": "A_1", "lastTransitionTime": time}));
    json!({"status": {"conditions": all.collect::<Vec<_>>()}})
}

#[track_caller]
fn assert_only(errors: &[FieldError], expected: &str) {
    assert!(errors.len() == 1 && errors[0].to_string().contains(expected), "{expected}: {errors:?}");
}

#[test]
fn a_migration_names_a_resource_and_ends_once() {
    let resource = |resource: Value| json!({"spec": {"resource": resource}});
    let version = |text: &str| json!({"status": {"resourceVersion": text}});
    assert!(validate_create(&migration(&json!({}))).is_empty());
    assert!(validate_update(&migration(&holding(&["Running", "Failed"])), &migration(&json!({}))).is_empty());
    assert_only(&validate_create(&migration(&resource(json!({"resource": ""})))), "resource is required to be set");
    assert_only(&validate_create(&migration(&resource(json!({"resource": "a.b"})))), "DNS-1035");
    assert_only(&validate_create(&migration(&resource(json!({"group": "A"})))), "spec.resource.group: Invalid value");
    for (old, new, expected) in [
        (json!({}), resource(json!({"resource": "bar"})), "field is immutable"),
        (json!({}), version("07"), "not well formed"),
        (version("7"), version("8"), "field is immutable"),
        (json!({}), holding(&["Succeeded", "Failed"]), "cannot be true at the same time"),
        (holding(&["Succeeded"]), holding(&["Running"]), "Success condition cannot be set to false"),
        (holding(&["Failed"]), json!({}), "Failed condition cannot be set to false"),
        (json!({}), holding(&["Running", "Running"]), "status.conditions[1]: Duplicate value"),
    ] {
        assert_only(&validate_update(&migration(&new), &migration(&old)), expected);
    }
}

#[test]
fn a_taint_rule_has_a_valid_selector_taint_and_status() {
    let selector = |selector: Value| json!({"spec": {"deviceSelector": selector}});
    let taint = |taint: Value| json!({"spec": {"taint": taint}});
    let mut unreasoned = holding(&["A"]);
    unreasoned["status"]["conditions"][0]["reason"] = json!("two words");
    let valid = rule(&selector(json!({"driver": "gpu.example.com", "pool": "a/b", "device": "gpu-0"})));
    assert!(validate_create(&valid).is_empty());
    for (patch, expected) in [
        (selector(json!({"driver": ""})), "spec.deviceSelector.driver: Required value"),
        (selector(json!({"pool": "a//b"})), "spec.deviceSelector.pool: Invalid value"),
        (selector(json!({"device": "a.b"})), "spec.deviceSelector.device: Invalid value"),
        (taint(json!({"key": "a b"})), "spec.taint.key: Invalid value"),
        (taint(json!({"value": "a b"})), "spec.taint.value: Invalid value"),
        (taint(json!({"effect": ""})), "spec.taint.effect: Required value"),
        (taint(json!({"effect": "PreferNoSchedule"})), "spec.taint.effect: Unsupported value"),
        (unreasoned, "status.conditions[0].reason: Invalid value"),
        (holding(&["A", "B", "C", "D", "E", "F", "G", "H", "I"]), "must have at most 8 items"),
    ] {
        assert_only(&validate_update(&rule(&patch), &valid), expected);
    }
}
