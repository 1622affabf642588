//! Three-way merge patches: changes against the live object, and deletions of what only the last
//! manifest had. Fields that neither manifest names stay. The algorithm is that of kubectl's
//! client-side apply; lists are merged by the keys in the field table.

use serde_json::{Map, Value, json};
use steersman_kubernetes::schema::{Base, Field, ListMerge, Shape, TypeId, schema};
use steersman_kubernetes::{pair_elements, strategic_merge_of};

/// Returns a strategic merge patch if the type is known, else a JSON merge patch. Empty if nothing
/// changes.
pub(super) fn patch(
    original: &Value,
    modified: &Value,
    current: &Value,
    type_id: Option<TypeId>,
) -> Map<String, Value> {
    let empty = Map::new();
    let map = |value: &'_ Value| value.as_object().cloned().unwrap_or_default();
    let original = original.as_object().unwrap_or(&empty);
    diff_maps(original, &map(modified), &map(current), type_id)
}

/// Merge rule of a field.
#[derive(Debug, Clone, Copy)]
struct MergeRule {
    type_id: Option<TypeId>,
    field: Option<&'static Field>,
    list: ListMerge,
    retain: bool,
}

fn rule(type_id: Option<TypeId>, field: &str) -> MergeRule {
    let unknown = MergeRule { type_id: None, field: None, list: ListMerge::Replace, retain: false };
    let Some(field) = type_id.and_then(|type_id| schema().get(type_id).field(field)) else { return unknown };
    let inner = match (field.base, field.shape) {
        (Base::Object(inner), Shape::One | Shape::List(_)) => Some(inner),
        _ => None,
    };
    MergeRule { type_id: inner, field: Some(field), list: field.merge, retain: field.retain_keys }
}

fn diff_maps(
    original: &Map<String, Value>,
    modified: &Map<String, Value>,
    current: &Map<String, Value>,
    type_id: Option<TypeId>,
) -> Map<String, Value> {
    let mut patch = Map::new();
    for (name, wanted) in modified {
        let rule = rule(type_id, name);
        match (current.get(name), wanted) {
            (None | Some(Value::Null), Value::Null) => {}
            (None | Some(Value::Null), wanted) => {
                patch.insert(name.clone(), wanted.clone());
            }
            (Some(Value::Object(live)), Value::Object(wanted)) => {
                let before = original.get(name).and_then(Value::as_object).cloned().unwrap_or_default();
                let mut inner = diff_maps(&before, wanted, live, rule.type_id);
                if !inner.is_empty() {
                    if rule.retain {
                        inner.insert("$retainKeys".to_owned(), wanted.keys().cloned().collect());
                    }
                    patch.insert(name.clone(), Value::Object(inner));
                }
            }
            (Some(Value::Array(live)), Value::Array(wanted)) => {
                let before = original.get(name).and_then(Value::as_array).map_or(&[][..], Vec::as_slice);
                diff_lists(name, rule, [before, wanted, live], &mut patch);
            }
            (Some(live), wanted) => {
                if live != wanted {
                    patch.insert(name.clone(), wanted.clone());
                }
            }
        }
    }
    for name in original.keys() {
        if !modified.contains_key(name) && current.contains_key(name) {
            patch.insert(name.clone(), Value::Null);
        }
    }
    patch
}

fn diff_lists(
    name: &str,
    rule: MergeRule,
    [original, modified, current]: [&[Value]; 3],
    patch: &mut Map<String, Value>,
) {
    match rule.list {
        ListMerge::By(key) if all_have_key(modified, key) && all_have_key(current, key) => {
            match (rule.type_id, rule.field) {
                (Some(type_id), Some(field))
                    if [original, modified, current].iter().any(|list| has_duplicate_keys(list, key)) =>
                {
                    replace_list(name, type_id, field, [original, modified, current], patch);
                }
                _ => diff_keyed_list(name, key, rule, [original, modified, current], patch),
            }
        }
        ListMerge::Union => diff_primitive_list(name, [original, modified, current], patch),
        ListMerge::By(_) | ListMerge::Replace => {
            if modified != current {
                patch.insert(name.to_owned(), modified.into());
            }
        }
    }
}

/// Returns whether every element is an object with the key.
fn all_have_key(list: &[Value], key: &str) -> bool {
    list.iter().all(|item| item.get(key).is_some_and(|value| !value.is_null()))
}

/// Returns whether several elements share a merge key, which then cannot identify them.
fn has_duplicate_keys(list: &[Value], key: &str) -> bool {
    list.iter().enumerate().any(|(at, item)| list[..at].iter().any(|other| other[key] == item[key]))
}

fn references(list: &[Value]) -> Vec<&Value> {
    list.iter().collect()
}

/// Replaces a list whose merge key does not identify its elements with the merged list. Elements
/// added by other clients stay.
fn replace_list(
    name: &str,
    type_id: TypeId,
    field: &Field,
    [original, modified, current]: [&[Value]; 3],
    patch: &mut Map<String, Value>,
) {
    let fields = |value: Option<&Value>| value.and_then(Value::as_object).cloned().unwrap_or_default();
    let before = pair_elements(&references(modified), original, field, None);
    let live = pair_elements(&references(modified), current, field, None);
    let mut list = Vec::with_capacity(modified.len());
    for (at, wanted) in modified.iter().enumerate() {
        let Some(live) = live[at].map(|at| &current[at]) else {
            list.push(wanted.clone());
            continue;
        };
        let before = fields(before[at].map(|at| &original[at]));
        let changes = Value::Object(diff_maps(&before, &fields(Some(wanted)), &fields(Some(live)), Some(type_id)));
        // The changes were computed for this element, so they apply.
        list.push(strategic_merge_of(type_id, live, &changes).unwrap_or_else(|_| wanted.clone()));
    }
    let known = pair_elements(&references(current), original, field, None);
    let theirs = (0..current.len()).filter(|at| known[*at].is_none() && !live.contains(&Some(*at)));
    list.extend(theirs.map(|at| current[at].clone()));
    if list != current {
        list.push(json!({"$patch": "replace"}));
        patch.insert(name.to_owned(), list.into());
    }
}

fn diff_keyed_list(name: &str, key: &str, rule: MergeRule, lists: [&[Value]; 3], patch: &mut Map<String, Value>) {
    let [original, modified, current] = lists;
    let find = |list: &'_ [Value], item: &Value| list.iter().find(|other| other[key] == item[key]).cloned();
    let mut changes = Vec::new();
    for wanted in modified {
        let Some(live) = find(current, wanted) else {
            changes.push(wanted.clone());
            continue;
        };
        let fields = |value: Option<Value>| value.and_then(|value| value.as_object().cloned()).unwrap_or_default();
        let wanted_fields = fields(Some(wanted.clone()));
        let mut inner = diff_maps(&fields(find(original, wanted)), &wanted_fields, &fields(Some(live)), rule.type_id);
        if !inner.is_empty() {
            if rule.retain {
                inner.insert("$retainKeys".to_owned(), wanted_fields.keys().cloned().collect());
            }
            inner.insert(key.to_owned(), wanted[key].clone());
            changes.push(Value::Object(inner));
        }
    }
    for before in original {
        if find(modified, before).is_none() && find(current, before).is_some() {
            changes.push(json!({"$patch": "delete", key: before[key]}));
        }
    }
    let order = |list: &[Value]| list.iter().map(|item| item[key].clone()).collect::<Vec<_>>();
    let wanted = order(modified);
    let live: Vec<_> = order(current).into_iter().filter(|key| wanted.contains(key)).collect();
    if !changes.is_empty() || wanted != live {
        let order = modified.iter().map(|item| json!({key: item[key]})).collect();
        patch.insert(format!("$setElementOrder/{name}"), order);
    }
    if !changes.is_empty() {
        patch.insert(name.to_owned(), changes.into());
    }
}

fn diff_primitive_list(name: &str, [original, modified, current]: [&[Value]; 3], patch: &mut Map<String, Value>) {
    let added: Vec<_> = modified.iter().filter(|value| !current.contains(value)).cloned().collect();
    let removed = |value: &&Value| !modified.contains(value) && current.contains(value);
    let removed: Vec<_> = original.iter().filter(removed).cloned().collect();
    if added.is_empty() && removed.is_empty() {
        return;
    }
    patch.insert(format!("$setElementOrder/{name}"), modified.into());
    if !added.is_empty() {
        patch.insert(name.to_owned(), added.into());
    }
    if !removed.is_empty() {
        patch.insert(format!("$deleteFromPrimitiveList/{name}"), removed.into());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use steersman_kubernetes::{Gvk, merge_patch, strategic_merge};

    const DEPLOYMENT: Gvk<'static> = Gvk::new("apps", "v1", "Deployment");

    /// Patches `current` as the server would.
    fn apply(original: &Value, modified: &Value, current: &Value) -> (Value, Value) {
        let patch = Value::Object(patch(original, modified, current, schema().of_kind(DEPLOYMENT)));
        let after = strategic_merge(DEPLOYMENT, current, &patch).expect("a good patch");
        (patch, after)
    }

    fn web(containers: Value) -> Value {
        json!({"spec": {"template": {"spec": {"containers": containers}}}})
    }

    #[test]
    fn nothing_changed_is_no_patch() {
        let manifest = web(json!([{"name": "a", "image": "1", "env": [{"name": "X", "value": "1"}]}]));
        let mut current = manifest.clone();
        current["spec"]["replicas"] = json!(1);
        current["spec"]["template"]["spec"]["containers"][0]["terminationMessagePath"] = json!("/dev/log");
        assert_eq!(apply(&manifest, &manifest, &current).0, json!({}));
    }

    #[test]
    fn removed_fields_are_deleted_and_unmanaged_ones_stay() {
        let before = json!({"metadata": {"labels": {"a": "1", "b": "1"}}, "spec": {"replicas": 3}});
        let after = json!({"metadata": {"labels": {"a": "2"}}, "spec": {}});
        let current = json!({"metadata": {"labels": {"a": "1", "b": "1", "theirs": "1"}}, "spec": {"replicas": 9, "paused": true}});
        let (patch, result) = apply(&before, &after, &current);
        assert_eq!(patch, json!({"metadata": {"labels": {"a": "2", "b": null}}, "spec": {"replicas": null}}));
        assert_eq!(result, json!({"metadata": {"labels": {"a": "2", "theirs": "1"}}, "spec": {"paused": true}}));
    }

    #[test]
    fn lists_are_merged_by_their_keys() {
        let before = web(json!([{"name": "a", "image": "1"}, {"name": "b"}]));
        let after = web(json!([{"name": "c"}, {"name": "a", "image": "2"}]));
        let current = web(json!([{"name": "a", "image": "1", "set": 1}, {"name": "b"}, {"name": "injected"}]));
        let (patch, result) = apply(&before, &after, &current);
        let spec = &patch["spec"]["template"]["spec"];
        assert_eq!(
            spec["containers"],
            json!([{"name": "c"}, {"name": "a", "image": "2"}, {"$patch": "delete", "name": "b"}])
        );
        assert_eq!(spec["$setElementOrder/containers"], json!([{"name": "c"}, {"name": "a"}]));
        let containers = result["spec"]["template"]["spec"]["containers"].as_array().expect("a list");
        let names: Vec<_> = containers.iter().map(|c| c["name"].as_str().expect("a name")).collect();
        let at = |name: &str| names.iter().position(|n| *n == name);
        assert!(at("b").is_none() && at("injected").is_some() && at("c") < at("a"), "{names:?}");
        let a = containers.iter().find(|c| c["name"] == "a").expect("a stays");
        assert_eq!(a, &json!({"name": "a", "image": "2", "set": 1}));
    }

    #[test]
    fn changing_the_strategy_clears_the_old_defaults() {
        let before = json!({"spec": {}});
        let after = json!({"spec": {"strategy": {"type": "Recreate"}}});
        let current = json!({"spec": {"strategy": {"type": "RollingUpdate", "rollingUpdate": {"maxSurge": "25%"}}}});
        let (_, result) = apply(&before, &after, &current);
        assert_eq!(result["spec"]["strategy"], json!({"type": "Recreate"}));
    }

    #[test]
    fn primitive_lists_are_merged_or_replaced() {
        let list = |finalizers: Value, args: Value| {
            let mut object = web(json!([{"name": "a", "args": args}]));
            object["metadata"] = json!({"finalizers": finalizers});
            object
        };
        let before = list(json!(["x/a", "x/b"]), json!(["1", "2"]));
        let after = list(json!(["x/b", "x/c"]), json!(["2"]));
        let current = list(json!(["x/a", "x/b", "x/theirs"]), json!(["1", "2"]));
        let (_, result) = apply(&before, &after, &current);
        let mut left: Vec<_> =
            result["metadata"]["finalizers"].as_array().expect("a list").iter().map(ToString::to_string).collect();
        left.sort();
        assert_eq!(left, ["\"x/b\"", "\"x/c\"", "\"x/theirs\""]);
        assert_eq!(result["spec"]["template"]["spec"]["containers"][0]["args"], json!(["2"]));
    }

    #[test]
    fn elements_with_a_merge_key_in_common_stay_apart() {
        let ports = |list: Value| web(json!([{"name": "a", "ports": list}]));
        let tcp = json!({"containerPort": 53});
        let udp = json!({"containerPort": 53, "protocol": "UDP"});
        let stored = json!({"containerPort": 53, "protocol": "TCP", "name": "theirs"});
        let one = ports(json!([tcp]));
        let both = ports(json!([tcp, udp]));
        let live = ports(json!([stored, udp]));
        assert_eq!(apply(&one, &both, &ports(json!([stored]))).1, live, "UDP is added");
        assert_eq!(apply(&both, &both, &live).0, json!({}), "nothing has changed");
        assert_eq!(apply(&both, &one, &live).1, ports(json!([stored])), "UDP is removed");
        let aliases = |name: &str| {
            json!({"spec": {"template": {"spec": {"hostAliases": [
            {"ip": "::1", "hostnames": ["a"]}, {"ip": "::1", "hostnames": [name]}]}}}})
        };
        assert_eq!(apply(&aliases("b"), &aliases("b"), &aliases("b")).0, json!({}));
        assert_eq!(apply(&aliases("b"), &aliases("c"), &aliases("b")).1, aliases("c"));
    }

    #[test]
    fn an_unknown_kind_is_patched_as_plain_json() {
        let before = json!({"spec": {"list": [{"name": "a"}], "old": 1}});
        let after = json!({"spec": {"list": [{"name": "b"}]}});
        let patch = Value::Object(patch(&before, &after, &before, None));
        assert_eq!(merge_patch(&before, &patch).expect("good"), after);
    }
}
