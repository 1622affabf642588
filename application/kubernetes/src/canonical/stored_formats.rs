//! Keeps the notation of objects that an earlier release stored in a form that is no longer canonical.
//!
//! A store cannot convert such an object when it loads it. The conversion would change the pod template's hash, and so
//! replace the workload's pods. Instead, an update keeps the stored notation of every value that it does not change.

use serde_json::{Map, Value};

/// Restores the stored notation of every value in `new` that equals the `canonical` form of the
/// stored one.
pub(crate) fn restore(stored: &Value, canonical: &Value, new: &mut Value) {
    if canonical == new {
        new.clone_from(stored);
        return;
    }
    match (stored, canonical, new) {
        (Value::Object(stored), Value::Object(canonical), Value::Object(new)) => restore_fields(stored, canonical, new),
        (Value::Array(stored), Value::Array(canonical), Value::Array(new)) => {
            for ((stored, canonical), new) in stored.iter().zip(canonical).zip(new) {
                restore(stored, canonical, new);
            }
        }
        _ => {}
    }
}

fn restore_fields(stored: &Map<String, Value>, canonical: &Map<String, Value>, new: &mut Map<String, Value>) {
    // Earlier releases did not repeat `serviceAccountName` here. Adding it would change an immutable spec.
    const ALIAS: &str = "serviceAccount";
    if !stored.contains_key(ALIAS) && canonical.get(ALIAS) == new.get(ALIAS) {
        new.remove(ALIAS);
    }
    for (name, value) in stored {
        match (canonical.get(name), new.get_mut(name)) {
            (Some(canonical), Some(new)) => restore(value, canonical, new),
            (None, None) => drop(new.insert(name.clone(), value.clone())),
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn spec(account: &str, host: &str) -> Value {
        json!({"serviceAccountName": account, "serviceAccount": account, "hostname": host})
    }

    #[test]
    fn only_unchanged_values_keep_their_stored_notation() {
        let stored = json!({"hostNetwork": false, "containers": [{"cpu": "0.1", "memory": "1024Mi"}]});
        let canonical = json!({"containers": [{"cpu": "100m", "memory": "1Gi"}]});
        let mut unchanged = canonical.clone();
        restore(&stored, &canonical, &mut unchanged);
        assert_eq!(unchanged, stored);
        let mut changed = json!({"containers": [{"cpu": "100m", "memory": "2Gi"}]});
        restore(&stored, &canonical, &mut changed);
        assert_eq!(changed, json!({"hostNetwork": false, "containers": [{"cpu": "0.1", "memory": "2Gi"}]}));
    }

    #[test]
    fn the_service_account_alias_is_added_only_when_the_account_changes() {
        let stored = json!({"serviceAccountName": "a", "hostname": "x"});
        let mut same_account = spec("a", "y");
        restore(&stored, &spec("a", "x"), &mut same_account);
        assert_eq!(same_account, json!({"serviceAccountName": "a", "hostname": "y"}));
        let mut other_account = spec("b", "x");
        restore(&stored, &spec("a", "x"), &mut other_account);
        assert_eq!(other_account, spec("b", "x"));
    }
}
