//! Writes the objects of a source into the store: without secrets, and only if they have changed.

use crate::dump::Dump;
use serde_json::Value;
use std::collections::BTreeMap;
use steersman_diagnosis::{Collection, Coverage};
use steersman_domain::dynamic::builtin;
use steersman_domain::ports::{ListQuery, Op, Store, Txn};
use steersman_domain::usage::USAGE;
use steersman_domain::{Key, Kind, Object, Str, Time};

/// On a Secret in a mirror: its `resourceVersion` in the source cluster. Mirrors do not store Secret values, so this is
/// the only sign that one changed.
const SOURCE_REVISION: &str = "steersman.io/source-revision";

pub(super) fn now() -> Time {
    Time::from_micros(jiff::Timestamp::now().as_microsecond())
}

/// Returns a key of each built-in kind, and whether its objects have a namespace.
pub(super) fn builtin_kinds() -> impl Iterator<Item = (Key, bool)> {
    let typed = Kind::ALL.iter().filter(|kind| kind.info().served);
    let typed = typed.map(|kind| (Key::cluster(*kind, ""), kind.info().namespaced));
    typed.chain(builtin::ALL.iter().map(|kind| (kind.key("", ""), kind.namespaced)))
}

/// Removes what a mirror must not keep, and what would fill its history.
fn reduce(object: &mut Object) {
    match object {
        Object::Secret(secret) => {
            let secret = std::sync::Arc::make_mut(secret);
            let keys = secret.data.keys().chain(secret.string_data.keys());
            secret.data = keys.map(|key| (key.clone(), Default::default())).collect();
            secret.string_data = Default::default();
            // `kubectl apply` and others repeat the values there. The revision shows that a value has changed.
            let revision = secret.metadata.resource_version.to_string();
            secret.metadata.annotations = [(SOURCE_REVISION, revision.into())].into_iter().collect();
        }
        Object::Lease(lease) => {
            let lease = std::sync::Arc::make_mut(lease);
            lease.spec.renew_time = None;
            lease.metadata.extra.remove("managedFields");
            lease.metadata.annotations.remove(USAGE);
        }
        _ => {}
    }
}

/// Returns the field manager that has made a change. Deletions and bindings have none.
fn author(before: Option<&Object>, after: &Object) -> Str {
    let entries = |object: &Object| -> Vec<Value> {
        object.meta().extra.get("managedFields").and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default()
    };
    let old = before.map(entries).unwrap_or_default();
    let mut all = entries(after);
    let is_intent = before.is_none_or(|before| before.meta().generation != after.meta().generation);
    // Times are in seconds, so a second write of the same fields within one leaves no trace but the generation.
    all.retain(|entry| !old.contains(entry) || is_intent && entry["subresource"] != "status");
    let rank = |entry: &&Value| {
        (!old.contains(entry), (entry["subresource"] == "status") != is_intent, entry["time"].as_str().map(Str::from))
    };
    all.iter().max_by_key(rank).and_then(|entry| entry["manager"].as_str()).unwrap_or_default().into()
}

/// Changes that are committed together.
pub(super) struct Batch<'a> {
    store: &'a dyn Store,
    txns: Vec<Txn>,
}

impl<'a> Batch<'a> {
    /// A commit waits for the disk once, however many changes it has.
    const LIMIT: usize = 200;

    pub(super) fn new(store: &'a dyn Store) -> Self {
        Batch { store, txns: Vec::new() }
    }

    /// Commits first if the store would not show the latest version of an object.
    async fn make_room(&mut self, key: &Key) -> anyhow::Result<()> {
        let is_pending = self.txns.iter().flat_map(|txn| &txn.ops).any(|op| op.key() == key);
        if is_pending || self.txns.len() >= Self::LIMIT { self.commit().await } else { Ok(()) }
    }

    pub(super) async fn put(&mut self, mut object: Object) -> anyhow::Result<()> {
        reduce(&mut object);
        let key = object.key();
        self.make_room(&key).await?;
        let before = self.store.get(&key, None).await?;
        let before = before.as_ref().map(|stored| &stored.object);
        object.meta_mut().resource_version = before.map(|it| it.meta().resource_version).unwrap_or_default();
        if before != Some(&object) {
            let by = author(before, &object);
            self.txns.push(Txn { preconditions: Vec::new(), ops: vec![Op::Put(key, object)], at: now(), by });
        }
        Ok(())
    }

    pub(super) async fn delete(&mut self, key: Key) -> anyhow::Result<()> {
        self.make_room(&key).await?;
        self.txns.push(Txn { preconditions: Vec::new(), ops: vec![Op::Delete(key)], at: now(), by: Str::default() });
        Ok(())
    }

    /// Returns the keys of a collection in the store.
    pub(super) async fn keys(&self, collection: &Collection) -> anyhow::Result<Vec<Key>> {
        let page = self.store.list(ListQuery { scope: collection.selection().scope, ..ListQuery::default() }).await?;
        let is_within = |key: &Key| ["", key.namespace.as_str()].contains(&collection.namespace());
        Ok(page.items.iter().map(|stored| stored.key.clone()).filter(is_within).collect())
    }

    pub(super) async fn commit(&mut self) -> anyhow::Result<()> {
        if !self.txns.is_empty() {
            // The only rejection is that of deleting what the store lacks.
            self.store.commit(std::mem::take(&mut self.txns)).await?;
        }
        Ok(())
    }
}

/// Copies a dump into an empty store.
///
/// # Errors
/// When the store fails.
pub async fn load(dump: &Dump, name: String, store: &dyn Store) -> anyhow::Result<Coverage> {
    let mut unseen: BTreeMap<_, _> =
        builtin_kinds().map(|(key, _)| (Collection::of(&key), "the dump has none".to_owned())).collect();
    let mut batch = Batch::new(store);
    for (collection, objects) in dump.collections() {
        unseen.remove(collection);
        for object in objects {
            batch.put(object.clone()).await?;
        }
    }
    batch.commit().await?;
    store.compact(store.head().await?.revision).await?;
    Ok(Coverage { source: name, unseen, seen: dump.time, lost: Some("it is a dump".into()), ..Coverage::default() })
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_secret_keeps_only_its_keys() {
        let applied = json!({"kubectl.kubernetes.io/last-applied-configuration": "sesame"});
        let json =
            json!({"metadata": {"annotations": applied}, "data": {"a": "c2VzYW1l"}, "stringData": {"b": "sesame"}});
        let mut secret = Object::from_value(Kind::Secret, json).expect("a Secret");
        reduce(&mut secret);
        let kept: Value = serde_json::from_slice(&secret.manifest()).expect("JSON");
        assert_eq!(kept["data"], json!({"a": "", "b": ""}));
        assert!(!kept.to_string().contains("sesame"), "{kept}");
    }

    #[test]
    fn the_author_is_the_manager_whose_entry_has_changed() {
        let set = |generation: i64, [spec, status]: [u32; 2]| {
            let time = |second: u32| format!("2026-01-01T00:00:{second:02}Z");
            let entries = json!([{"manager": "alice", "time": time(spec)}, {"manager": "controller", "subresource": "status", "time": time(status)}]);
            let json = json!({"metadata": {"generation": generation, "managedFields": entries}});
            Object::from_value(Kind::Deployment, json).expect("a Deployment")
        };
        let first = set(1, [1, 2]);
        assert_eq!(author(None, &first), "alice");
        assert_eq!(author(Some(&first), &set(1, [1, 3])), "controller");
        assert_eq!(author(Some(&first), &set(2, [3, 4])), "alice");
        assert_eq!(author(Some(&first), &set(2, [1, 2])), "alice");
        assert_eq!(author(Some(&first), &first), "");
    }
}
