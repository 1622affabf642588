//! Finds the objects that must be reconciled again after a change.

use crate::gateway::{Source, kind_of, source_of};
use crate::network::services::further_addresses;
use crate::snapshot::links::links;
use std::collections::{BTreeMap, BTreeSet};
use steersman_domain::dynamic::Dynamic;
use steersman_domain::ports::Change;
use steersman_domain::{Key, Kind, Object, Secret, Str};

/// The kinds that are reconciled.
pub(super) const KINDS: [&str; 8] =
    ["Ingress", "GatewayClass", "Gateway", "ListenerSet", "HTTPRoute", "GRPCRoute", "TLSRoute", "BackendTLSPolicy"];

/// The kinds that a reconciliation may read, besides dynamic objects.
const TYPED_INPUTS: [Kind; 6] =
    [Kind::Service, Kind::Secret, Kind::ConfigMap, Kind::Namespace, Kind::Node, Kind::HorizontalPodAutoscaler];

/// The topics that each object has read in its last reconciliation, indexed in both directions.
#[derive(Debug, Default)]
pub(super) struct Readers {
    topics_by_reader: BTreeMap<Key, Vec<Str>>,
    readers_by_topic: BTreeMap<Str, BTreeSet<Key>>,
}

impl Readers {
    /// Replaces the topics of a reader.
    pub(super) fn replace(&mut self, reader: &Key, topics: BTreeSet<Str>) {
        for topic in self.topics_by_reader.remove(reader).unwrap_or_default() {
            let Some(readers) = self.readers_by_topic.get_mut(&topic) else { continue };
            readers.remove(reader);
            if readers.is_empty() {
                self.readers_by_topic.remove(&topic);
            }
        }
        let mut shared_topics = Vec::with_capacity(topics.len());
        for topic in topics {
            let readers = self.readers_by_topic.entry(topic);
            // A clone of the map's key shares its text, so that a topic with many readers is in memory once.
            shared_topics.push(readers.key().clone());
            readers.or_default().insert(reader.clone());
        }
        if !shared_topics.is_empty() {
            self.topics_by_reader.insert(reader.clone(), shared_topics);
        }
    }

    fn of(&self, topic: &str) -> impl Iterator<Item = &Key> + use<'_> {
        self.readers_by_topic.get(topic).into_iter().flatten()
    }

    /// Returns the keys to reconcile after a change.
    pub(super) fn triggered_by(&self, change: &Change) -> BTreeSet<Key> {
        let key = change.key();
        let mut keys = BTreeSet::new();
        if !key.is_dynamic() && !TYPED_INPUTS.contains(&key.kind) {
            return keys;
        }
        let (before, after) = match change {
            Change::Put { before, after } => (before.as_ref().map(|stored| &stored.object), Some(&after.object)),
            Change::Delete { before, .. } => (Some(&before.object), None),
        };

        if is_reconciled(key) {
            keys.insert(key.clone());
        }
        // If a client edits or deletes the Secret with an entry, the source of the entry restores it.
        let entry_source = source_of_entry(after).or_else(|| source_of_entry(before));
        if let Some(source) = &entry_source {
            keys.insert(source.key());
        }

        if matters_to_readers(before, after) {
            let list_topic = format!("{}/{}/", key.kind_names().kind, key.namespace);
            let object_topic = format!("{list_topic}{}", key.name);
            keys.extend(self.of(&list_topic).cloned());
            keys.extend(self.of(&object_topic).cloned());
        }

        for link in changed_links(key, before, after) {
            // The Ingresses of one namespace share their host names. So when one of them takes or releases a host name,
            // only the Ingresses of other namespaces are affected.
            let unaffected_namespace = match &entry_source {
                Some(source) if link.starts_with("hosts/") => Some(source.namespace.as_str()),
                _ => None,
            };
            let affected = self.of(&link).filter(|reader| Some(reader.namespace.as_str()) != unaffected_namespace);
            keys.extend(affected.cloned());
            if let Some(host) = link.strip_prefix("hosts/") {
                keys.extend(self.of(&format!("owners/{host}")).cloned());
            }
        }
        keys
    }
}

/// Returns the object whose entry is in a Secret, if this controller reconciles its kind.
pub(super) fn reconciled_source(secret: &Secret) -> Option<Source> {
    source_of(secret).filter(|source| KINDS.contains(&source.kind.as_str()) || *source == Source::of_settings())
}

fn source_of_entry(object: Option<&Object>) -> Option<Source> {
    match object {
        Some(Object::Secret(secret)) => reconciled_source(secret),
        _ => None,
    }
}

/// Returns whether the controller compiles the object with this key.
fn is_reconciled(key: &Key) -> bool {
    if key.kind == Kind::ConfigMap {
        return *key == Source::of_settings().key();
    }
    let kind = key.kind_names().kind;
    key.is_dynamic() && KINDS.contains(&kind) && kind_of(kind).contains(key)
}

/// Returns whether a change touches a part of the object that reconciliations of other objects read.
fn matters_to_readers(before: Option<&Object>, after: Option<&Object>) -> bool {
    let Some((before, after)) = before.zip(after) else { return true };
    if let Object::Node(old) = before
        && let Object::Node(new) = after
    {
        return old.status.addresses != new.status.addresses || further_addresses(old) != further_addresses(new);
    }
    let Some((old, new)) = Dynamic::of(before).zip(Dynamic::of(after)) else { return true };
    if old.kind() == "CustomResourceDefinition" {
        return old.status() != new.status();
    }
    old.content() != new.content() || before.meta().annotations != after.meta().annotations
}

/// Returns the links whose readers must see a change: those that the object has gained or lost, or all of its links if
/// its status has changed.
fn changed_links(key: &Key, before: Option<&Object>, after: Option<&Object>) -> BTreeSet<Str> {
    let dynamic_before = before.and_then(Dynamic::of);
    let dynamic_after = after.and_then(Dynamic::of);
    // A new route has no status yet. Its Gateway is reconciled when that status is written, so that counting the routes
    // of the Gateway does not delay the entry of the new route.
    if dynamic_before.is_none() && dynamic_after.is_some_and(|object| object.status().is_none()) {
        return BTreeSet::new();
    }
    let old_links = links(key, before);
    let new_links = links(key, after);
    if dynamic_before.map(Dynamic::status) == dynamic_after.map(Dynamic::status) {
        old_links.symmetric_difference(&new_links).cloned().collect()
    } else {
        old_links.union(&new_links).cloned().collect()
    }
}
