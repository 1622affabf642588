//! Properties of apply. `tests/tests/wire/apply.rs` compares single cases with Kubernetes.

use super::{ApplyError, ManagedFields, Writer};
use crate::Gvk;
use proptest::collection::{btree_map, vec};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use serde_json::{Value, json};
use std::collections::BTreeMap;

fn writer(manager: &str) -> Writer<'_> {
    Writer { gvk: Gvk::new("", "v1", "Pod"), custom: None, manager, subresource: "", now: Default::default() }
}

/// Images by the name of their container.
type Images = BTreeMap<u8, u8>;

fn pod(images: &Images) -> Value {
    let containers = images.iter().map(|(name, image)| json!({"name": name.to_string(), "image": image.to_string()}));
    json!({"spec": {"containers": containers.collect::<Vec<_>>()}})
}

fn images(pod: &Value) -> Images {
    let number = |text: &Value| text.as_str().unwrap().parse().unwrap();
    let containers = pod["spec"]["containers"].as_array().into_iter().flatten();
    containers.map(|container| (number(&container["name"]), number(&container["image"]))).collect()
}

/// Generates JSON with the keys of pods and of field sets, in any nesting.
fn any_json() -> impl Strategy<Value = Value> {
    let keys =
        vec!["spec", "metadata", "containers", "name", "finalizers", ".", "f:a", "k:{\"b\": 1}", "k:", "v:1", "xé"];
    let leaf = prop_oneof![Just(Value::Null), Just(json!({})), Just(json!(1)), Just(json!("a"))];
    leaf.prop_recursive(4, 24, 3, move |inner| {
        let members = btree_map(proptest::sample::select(keys.clone()), inner.clone(), 0..3);
        prop_oneof![1 => vec(inner, 0..3).prop_map(Value::from), 3 => members.prop_map(|members| json!(members))]
    })
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn object_is_the_union_of_the_accepted_configurations(
        steps in vec((0..3_usize, btree_map(0..4_u8, 0..2_u8, 0..4)), 1..12),
    ) {
        let (mut fields, mut live) = (ManagedFields::default(), json!({}));
        let mut accepted = [Images::new(), Images::new(), Images::new()];
        for (index, config) in steps {
            let writer = writer(["a", "b", "c"][index]);
            let mut others = accepted.iter().enumerate().filter(|(other, _)| *other != index).flat_map(|(_, c)| c);
            let disagrees = others.any(|(name, image)| config.get(name).is_some_and(|own| own != image));
            let before = fields.clone();
            match fields.apply(&writer, Some(&live), &pod(&config), false) {
                Ok(object) => {
                    prop_assert!(!disagrees);
                    let mut repeated = fields.clone();
                    let again = repeated.apply(&writer, Some(&object), &pod(&config), false).unwrap();
                    prop_assert!(images(&again) == images(&object) && repeated.has_same_owners(&fields));
                    (live, accepted[index]) = (object, config);
                }
                Err(error) => prop_assert!(disagrees && fields == before && matches!(error, ApplyError::Conflicts(_))),
            }
            prop_assert_eq!(images(&live), accepted.iter().flatten().map(|(k, v)| (*k, *v)).collect::<Images>());
        }
    }

    #[test]
    fn owners_survive_their_encoding_for_any_input(set in any_json(), live in any_json(), config in any_json()) {
        let entry = json!({"manager": "a", "operation": "Apply", "apiVersion": "v1", "fieldsType": "FieldsV1", "fieldsV1": set});
        let mut fields = ManagedFields::parse(&json!([entry])).unwrap_or_default();
        fields.update(&writer("b"), None, &live);
        let forced = fields.apply(&writer("a"), Some(&live), &config, true);
        prop_assert!(!matches!(forced, Err(ApplyError::Conflicts(_))));
        if forced.is_ok() {
            prop_assert_eq!(ManagedFields::parse(&json!(fields)).unwrap_or_default(), fields);
        }
    }
}
