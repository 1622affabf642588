//! Properties of the three patch formats.

use super::{json_patch, merge_patch, strategic_merge};
use crate::Gvk;
use proptest::collection::{btree_map, vec};
use proptest::prelude::*;
use proptest::sample::select;
use proptest::test_runner::RngSeed;
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// Names of fields and directives, and names that need escaping in a JSON pointer.
const KEYS: [&str; 11] = [
    "spec",
    "containers",
    "name",
    "metadata",
    "finalizers",
    "$patch",
    "$retainKeys",
    "$setElementOrder/containers",
    "$deleteFromPrimitiveList/finalizers",
    "~1é",
    "",
];

fn any_object() -> impl Strategy<Value = Value> {
    let leaf = select(vec![Value::Null, json!({}), json!(1), json!("name"), json!("delete"), json!("replace")]);
    let members = |inner| btree_map(select(&KEYS[..]), inner, 0..4).prop_map(|members| json!(members));
    let value = leaf.prop_recursive(
        4,
        24,
        3,
        move |inner| prop_oneof![1 => vec(inner.clone(), 0..3).prop_map(Value::from), 3 => members(inner)],
    );
    members(value.boxed())
}

/// Generates operations, most of them invalid or inapplicable.
fn any_operation() -> impl Strategy<Value = Value> {
    let path = || "(/(spec|containers|name|0|1|-|-1|-9|00|99999999999999999999|~|~01é|)){0,3}";
    ("add|remove|replace|move|copy|test|x", path(), path(), any_object())
        .prop_map(|(op, path, from, value)| json!({"op": op, "path": path, "from": from, "value": value}))
}

fn pod(containers: impl Iterator<Item = Value>) -> Value {
    json!({"spec": {"containers": containers.collect::<Vec<_>>()}})
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn a_merge_patch_is_idempotent_and_keeps_other_fields(original in any_object(), patch in any_object()) {
        let patched = merge_patch(&original, &patch).unwrap();
        prop_assert_eq!(&merge_patch(&patched, &patch).unwrap(), &patched);
        for key in KEYS {
            match patch.get(key) {
                None => prop_assert_eq!(patched.get(key), original.get(key)),
                Some(Value::Object(_)) => prop_assert!(patched[key].is_object()),
                Some(value) => prop_assert_eq!(patched.get(key), Some(value).filter(|value| !value.is_null())),
            }
        }
    }

    #[test]
    fn removing_undoes_adding(object in any_object(), key in "x[~/01é]{0,4}", value in any_object()) {
        let path = format!("/{}", key.replace('~', "~0").replace('/', "~1"));
        let added = json_patch(&object, &json!([{"op": "add", "path": path, "value": value}])).unwrap();
        prop_assert_eq!(&added[&key], &value);
        let undo = json!([{"op": "test", "path": path, "value": value}, {"op": "remove", "path": path}]);
        prop_assert_eq!(json_patch(&added, &undo).unwrap(), object);
    }

    #[test]
    fn a_json_patch_equals_its_operations_in_turn(object in any_object(), operations in vec(any_operation(), 0..3)) {
        let in_turn = operations.iter().try_fold(object.clone(), |object, one| json_patch(&object, &json!([one])));
        prop_assert_eq!(json_patch(&object, &json!(operations)).ok(), in_turn.ok());
    }

    #[test]
    fn a_strategic_patch_changes_containers_by_name(
        old in btree_map("[a-e]", "[xy]", 0..4),
        changes in btree_map("[a-e]", proptest::option::of("[yz]"), 0..4),
    ) {
        let patch = pod(changes.iter().map(|(name, image)| match image {
            Some(image) => json!({"name": name, "image": image}),
            None => json!({"name": name, "$patch": "delete"}),
        }));
        let original = pod(old.iter().map(|(name, image)| json!({"name": name, "image": image})));
        let patched = strategic_merge(Gvk::new("", "v1", "Pod"), &original, &patch).unwrap();
        let mut expected: BTreeMap<_, _> = old.into_iter().map(|(name, image)| (name, Some(image))).collect();
        expected.extend(changes);
        let expected = expected.into_iter().filter_map(|(name, image)| Some(json!({"name": name, "image": image?})));
        let mut containers = patched["spec"]["containers"].as_array().cloned().unwrap_or_default();
        containers.sort_by_key(|container| container["name"].to_string());
        prop_assert_eq!(containers, expected.collect::<Vec<_>>());
    }

    #[test]
    fn any_strategic_patch_gives_an_object_or_an_error(original in any_object(), patch in any_object()) {
        let patched = strategic_merge(Gvk::new("", "v1", "Pod"), &original, &patch);
        prop_assert!(patched.as_ref().map_or(true, Value::is_object), "{:?}", patched);
    }
}

#[test]
fn fuzz_patches() {
    let pod = serde_json::json!({"metadata": {"finalizers": ["a", "b"], "labels": {"a/b": "c"}},
        "spec": {"containers": [{"name": "a", "ports": [{"containerPort": 1}]}, {"name": "b"}], "volumes": [{"name": "v"}]}});
    let corpus = [
        r#"[{"op":"move","from":"/spec/containers/0","path":"/spec/containers/-"},{"op":"remove","path":"/metadata/labels/a~1b"}]"#,
        r#"[{"op":"copy","from":"/spec","path":"/spec/volumes/1"},{"op":"test","path":"/metadata/finalizers/1","value":"b"}]"#,
        r#"{"spec":{"$setElementOrder/containers":[{"name":"b"},{"name":"a"}],"containers":[{"name":"a","$patch":"delete"}]}}"#,
        r#"{"metadata":{"$deleteFromPrimitiveList/finalizers":["a"]},"spec":{"volumes":[{"name":"v","$retainKeys":["name"]}]}}"#,
        r#"{"spec":{"containers":[{"name":"a","ports":[{"$patch":"replace"},{"containerPort":2}]}],"volumes":null}}"#,
    ];
    steersman_domain::testing::fuzz(&corpus, |bytes| {
        let Ok(patch) = serde_json::from_slice(bytes) else { return };
        let _results = [
            crate::json_patch(&pod, &patch),
            crate::merge_patch(&pod, &patch),
            crate::strategic_merge(crate::Gvk::new("", "v1", "Pod"), &pod, &patch),
        ];
    });
}
