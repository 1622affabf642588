//! Options of rules, transitions and ratcheting.

use super::messages;
use crate::SchemaRules;
use serde_json::{Value, json};
use steersman_domain::KubernetesVersion;

fn errors(property: Value, new: Value, old: Option<Value>) -> Vec<String> {
    let rules = SchemaRules::compile(&json!({"type": "object", "properties": {"x": property}}), "schema").unwrap();
    let old = old.map(|old| json!({"x": old}));
    rules.validate(&json!({"x": new}), old.as_ref()).iter().map(ToString::to_string).collect()
}

fn integer(rule: Value) -> Value {
    json!({"type": "integer", "x-kubernetes-validations": [rule]})
}

#[test]
fn violations_have_the_messages_of_kube_apiserver() {
    let found = messages(json!([
        {"rule": "false"},
        {"rule": "false", "reason": "FieldValueForbidden", "message": "f"},
        {"rule": "false", "reason": "FieldValueRequired", "fieldPath": ".labels['a.b']"},
        {"rule": "false", "reason": "FieldValueDuplicate", "message": "d", "fieldPath": ".s"},
        {"rule": "false", "messageExpression": "'i is ' + string(self.i)"},
        {"rule": "false", "messageExpression": "self.absent", "message": "fallback"},
    ]));
    let expected = [
        "spec: Invalid value: failed rule: false",
        "spec: Forbidden: f",
        "spec.labels[a.b]: Required value: failed rule: false",
        "spec.s: Duplicate value",
        "spec: Invalid value: i is 3",
        "spec: Invalid value: fallback",
    ];
    assert_eq!(found, expected);
}

#[test]
fn a_violation_shows_the_type_until_1_34_and_then_a_scalar_value() {
    let property = |ty: &str| json!({"type": ty, "x-kubernetes-validations": [{"rule": "false", "message": "no"}]});
    let schema = json!({"type": "object", "properties": {"a": property("string"), "b": property("object")}});
    let rules = SchemaRules::compile(&schema, "schema").unwrap();
    for (version, expected) in [
        ("1.34", [r#"a: Invalid value: "string": no"#, r#"b: Invalid value: "object": no"#]),
        ("1.35", [r#"a: Invalid value: "x": no"#, "b: Invalid value: no"]),
    ] {
        let version: KubernetesVersion = version.parse().unwrap();
        let errors = rules.validate_in(version, &json!({"a": "x", "b": {}}), None);
        assert_eq!(errors.iter().map(ToString::to_string).collect::<Vec<_>>(), expected);
    }
}

#[test]
fn invalid_options_are_refused() {
    for (rule, expected) in [
        (json!({"rule": " "}), "rule: Required value: rule is not specified"),
        (json!({"rule": "true", "message": "a\nb"}), "must not contain line breaks"),
        (json!({"rule": "true", "reason": "X"}), "reason: Unsupported value: \"X\""),
        (json!({"rule": "true", "fieldPath": ".x"}), "must be a valid path"),
        (json!({"rule": "true", "messageExpression": "1"}), "messageExpression must evaluate to a string"),
        (json!({"rule": "true", "optionalOldSelf": true}), "may not be set if oldSelf is not used in rule"),
    ] {
        let found = messages(json!([rule])).join("\n");
        assert!(found.contains(expected), "{found}");
    }
}

#[test]
fn rules_at_the_root_see_the_name() {
    let schema = json!({"type": "object", "x-kubernetes-validations": [{"rule": "self.metadata.name == self.kind"}]});
    let rules = SchemaRules::compile(&schema, "schema").unwrap();
    assert!(rules.validate(&json!({"kind": "a", "metadata": {"name": "a"}}), None).is_empty());
    assert_eq!(rules.validate(&json!({"kind": "b", "metadata": {"name": "a"}}), None)[0].path, "<nil>");
    assert!(SchemaRules::compile(&json!({"type": "object"}), "schema").unwrap().is_empty());
}

#[test]
fn transition_rules_need_an_old_value_unless_it_is_optional() {
    let growing = || integer(json!({"rule": "self > oldSelf"}));
    assert!(errors(growing(), json!(1), None).is_empty());
    assert!(errors(growing(), json!(2), Some(json!(1))).is_empty());
    assert_eq!(errors(growing(), json!(1), Some(json!(1))).len(), 1);
    let optional = integer(json!({"rule": "self > oldSelf.orValue(5)", "optionalOldSelf": true}));
    assert_eq!(errors(optional, json!(1), None).len(), 1);
}

#[test]
fn items_of_map_lists_are_paired_by_key() {
    let item = json!({"type": "object", "properties": {"k": {"type": "string"}, "v": integer(json!({"rule": "self == oldSelf"}))}});
    let list =
        json!({"type": "array", "items": item, "x-kubernetes-list-type": "map", "x-kubernetes-list-map-keys": ["k"]});
    let old = json!([{"k": "a", "v": 1}, {"k": "b", "v": 2}]);
    let found = errors(list, json!([{"k": "b", "v": 2}, {"k": "c", "v": 9}, {"k": "a", "v": 3}]), Some(old));
    assert_eq!(found, ["x[2].v: Invalid value: 3: failed rule: self == oldSelf"]);

    let atomic = json!({"type": "object", "properties": {"x": {"type": "array", "items": item}}});
    let refused = SchemaRules::compile(&atomic, "schema").unwrap_err();
    assert!(refused[0].detail.ends_with("uncorrelatable portion of the schema within schema.properties[x]"));
}

#[test]
fn unchanged_values_may_violate_a_rule() {
    let positive = integer(json!({"rule": "self > 0"}));
    assert!(errors(positive.clone(), json!(-1), Some(json!(-1))).is_empty());
    assert_eq!(errors(positive.clone(), json!(-2), Some(json!(-1))).len(), 1);
    let list = json!({"type": "array", "items": positive});
    assert!(errors(list.clone(), json!([-1]), Some(json!([-1]))).is_empty());
    assert_eq!(errors(list, json!([-1, 1]), Some(json!([-1]))).len(), 1);
}
