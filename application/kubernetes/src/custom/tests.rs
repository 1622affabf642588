//! Properties of arbitrary schemas and objects. The responses of Kubernetes to examples are in
//! `tests/compare/exchanges`.

use super::{Definition, JsonPath, validate_definition, version_priority};
use proptest::prelude::*;
use proptest::test_runner::{Config, RngSeed};
use serde_json::{Value, json};
use steersman_cel::shared_pattern;

const WORDS: &[&str] = &[
    "a",
    "b",
    "type",
    "object",
    "array",
    "string",
    "properties",
    "items",
    "default",
    "nullable",
    "required",
    "anyOf",
    "not",
    "enum",
    "pattern",
    "maximum",
    "additionalProperties",
    "x-kubernetes-list-type",
    "set",
    "metadata",
];

fn value() -> impl Strategy<Value = Value> {
    let word = || prop::sample::select(WORDS).prop_map(str::to_owned);
    let leaf = prop_oneof![
        Just(Value::Null),
        any::<bool>().prop_map(Value::from),
        (-2..3).prop_map(Value::from),
        word().prop_map(Value::from)
    ];
    leaf.prop_recursive(5, 48, 5, move |inner| {
        prop_oneof![
            1 => prop::collection::vec(inner.clone(), 0..3).prop_map(Value::from),
            4 => prop::collection::vec((word(), inner), 0..5).prop_map(Value::from_iter),
        ]
    })
}

proptest! {
    #![proptest_config(Config { rng_seed: RngSeed::Fixed(25), failure_persistence: None, ..Config::default() })]

    #[test]
    fn coercion_is_idempotent_and_unchanged_objects_stay_valid(schema in value(), mut object in value()) {
        let json = json!({"spec": {"versions": [{"schema": {"openAPIV3Schema": schema}}]}});
        prop_assert!(!validate_definition(&json, None).is_empty());
        let definition = Definition::parse(json.to_string().as_bytes()).expect("well-typed");
        let version = &definition.versions[0];
        version.coerce(&mut object);
        let mut again = object.clone();
        version.coerce(&mut again);
        prop_assert_eq!(&again, &object);
        prop_assert!(version.unknown_fields(&object).is_empty());
        prop_assert!(version.validate(&object, None).len() >= version.validate(&object, Some(&object)).len());
    }

    #[test]
    fn patterns_and_paths_of_any_text_do_not_panic(text in r#"[\]\[\\{}:^ä1dQEpx.?()@=*'-]{0,12}"#, object in value()) {
        let is_literal = !text.contains(|c: char| c.is_ascii_punctuation());
        let matches = shared_pattern(&text).is_ok_and(|regex| regex.is_match(&text));
        prop_assert!(matches || !is_literal);
        let _found = JsonPath::parse(&text).map(|path| path.first(&object));
    }
}

#[test]
fn versions_are_ordered_by_stability_and_number() {
    let ordered = ["v10", "v2", "v1", "v11beta2", "v10beta3", "v3beta1", "v12alpha1", "v11alpha2", "foo1", "foo10"];
    assert!(ordered.is_sorted_by_key(|name| version_priority(name)));
}

#[test]
fn numbers_must_fit_their_format_since_1_36_unless_they_are_unchanged() {
    let properties = json!({"i": {"type": "integer", "format": "int32"}, "f": {"type": "number", "format": "float"}});
    let schema = json!({"type": "object", "properties": properties});
    let json = json!({"spec": {"versions": [{"schema": {"openAPIV3Schema": schema}}]}});
    let definition = Definition::parse(json.to_string().as_bytes()).expect("well-typed");
    let errors = |served: &str, object: Value, old: Option<Value>| -> Vec<String> {
        let errors = definition.versions[0].validate_in(served.parse().expect(served), &object, || old);
        errors.iter().map(ToString::to_string).collect()
    };
    let large = 1_i64 << 31;
    let message = r#"<nil>: Invalid value: "": Checked value must be of type integer with format int32 in i"#;
    assert_eq!(errors("1.36", json!({"i": large}), None), [message]);
    assert_eq!(errors("1.36", json!({"f": 1e39}), None).len(), 1);
    assert!(errors("1.36", json!({"i": -large, "f": 3e38}), None).is_empty());
    assert!(errors("1.36", json!({"i": large, "f": 1}), Some(json!({"i": large}))).is_empty());
    assert!(errors("1.35", json!({"i": large}), None).is_empty());
}
