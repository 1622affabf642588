//! Garbage collection: deletes objects without remaining owners, handles the dependents of owners
//! that are deleted with foreground or orphan propagation, and removes pods of deleted nodes and
//! old terminated pods. Source of the rules: Kubernetes
//! `pkg/controller/garbagecollector/garbagecollector.go` and `pkg/controller/podgc`.
//!
//! Kubernetes asks the API whether an owner is really absent. Here the snapshot suffices: it has
//! one revision across all kinds, and a deleted uid never returns.

#[cfg(test)]
pub(in crate::controllers) mod cluster;
mod owners;
mod pods;
#[cfg(test)]
mod tests;

use super::{Moment, Note, Outcome, Reconciler};
use crate::client::{DeleteOptions, Part, Propagation, Write};
use crate::snapshot::Snapshot;
use owners::{Owners, misplaced};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use steersman_domain::ports::Change;
use steersman_domain::{Key, Kind, Namespace, Object, Pod, Resource, Str, Uid};

/// The finalizer of a deleted owner until its dependents are orphaned.
pub const ORPHAN: &str = "orphan";
/// The finalizer of a deleted owner until its blocking dependents are gone.
pub const FOREGROUND: &str = "foregroundDeletion";

/// Maximum number of dependents orphaned per pass, so that the group of writes does not delay
/// others. The changes trigger the next pass.
const MAX_ORPHANS_PER_PASS: usize = 500;

/// Limits for terminated pods and pods of deleted nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GarbageConfig {
    /// Time after the deletion of a node until its pods are removed: the grace period of the node
    /// controller.
    pub node_grace: Duration,
    /// Maximum number of terminated pods to keep.
    pub ended_pods: usize,
}

impl Default for GarbageConfig {
    /// 40 s and 12,500 pods, as in Kubernetes.
    fn default() -> Self {
        GarbageConfig { node_grace: Duration::from_secs(40), ended_pods: 12_500 }
    }
}

/// The garbage collector. Its only state are durations: since when a node is missing, and when
/// terminated pods were last counted.
#[derive(Debug, Default)]
pub struct Garbage {
    config: GarbageConfig,
    /// Monotonic time since which a node with pods is missing.
    missing_since: BTreeMap<Str, Duration>,
    /// Monotonic time of the last count of terminated pods.
    last_count: Option<Duration>,
}

impl Garbage {
    /// Creates a garbage collector with these limits.
    pub fn new(config: GarbageConfig) -> Self {
        Garbage { config, ..Garbage::default() }
    }
}

impl Reconciler for Garbage {
    fn name(&self) -> &'static str {
        "generic-garbage-collector"
    }

    fn triggers(&self, change: &Change, snapshot: &Snapshot) -> Vec<Key> {
        let mut keys = BTreeSet::new();
        match change {
            Change::Put { before, after } => {
                let before = before.as_ref().map(|s| &s.object);
                put_triggers(&after.key, before, &after.object, snapshot, &mut keys);
            }
            Change::Delete { before, .. } => {
                keys.extend(snapshot.dependents(&before.object.meta().uid).cloned());
                keys.extend(waiting_owners(&before.object, snapshot));
                if before.key.kind == Kind::Node {
                    keys.insert(before.key.clone());
                }
            }
        }
        keys.into_iter().collect()
    }

    fn all(&self, snapshot: &Snapshot) -> Vec<Key> {
        let mut keys = BTreeSet::from([pods::terminated_key()]);
        let named = snapshot.all::<Namespace>().map(|n| n.metadata.name.clone());
        let namespaces: Vec<Str> = std::iter::once(Str::default()).chain(named).collect();
        for kind in Kind::ALL.iter().filter(|k| k.info().served) {
            for namespace in &namespaces {
                let in_scope = kind.info().namespaced != namespace.is_empty();
                let objects = snapshot.objects_in(*kind, namespace).filter(|o| in_scope && is_collectable(o));
                keys.extend(objects.map(Object::key));
            }
        }
        for kind in snapshot.dynamic_kinds() {
            keys.extend(snapshot.dynamic(&kind).filter(|object| is_collectable(object)).map(Object::key));
        }
        let lost = snapshot.all::<Pod>().map(|p| &p.spec.node_name).filter(|n| is_missing(snapshot, n));
        keys.extend(lost.map(|n| Key::cluster(Kind::Node, n)));
        keys.into_iter().collect()
    }

    fn reconcile(&mut self, snapshot: &Snapshot, key: &Key, now: Moment) -> Outcome {
        let mut outcome = Outcome::default();
        if *key == pods::terminated_key() {
            self.remove_terminated_pods(snapshot, now, &mut outcome);
            return outcome;
        }
        if key.kind == Kind::Node {
            self.remove_pods_of_deleted_node(snapshot, &key.name, now, &mut outcome);
        }
        if let Some(object) = snapshot.object(key) {
            let meta = object.meta();
            if pods::is_half_deleted(object) {
                pods::finish_deletion(object, now, &mut outcome);
            } else if meta.is_deleting() {
                finalize_owner(snapshot, key, object, &mut outcome);
            } else if !meta.owner_references.is_empty() {
                collect_dependent(snapshot, key, object, &mut outcome);
            }
        }
        outcome
    }
}

/// Returns whether an object can ever need garbage collection by itself.
fn is_collectable(object: &Object) -> bool {
    !object.meta().owner_references.is_empty() || awaits_dependents(object) || pods::is_half_deleted(object)
}

/// Returns whether an owner of an object is deleted or waits for the object. Other objects need no
/// check, because a change of an owner triggers one. Checking every new dependent would delay the
/// deletion of its owner.
fn lacks_owner(snapshot: &Snapshot, object: &Object) -> bool {
    let owners = Owners::of(snapshot, object);
    !owners.absent.is_empty() || !owners.waiting.is_empty()
}

/// Returns whether a terminating object waits for its dependents.
fn awaits_dependents(object: &Object) -> bool {
    let meta = object.meta();
    meta.is_deleting() && (meta.has_finalizer(ORPHAN) || meta.has_finalizer(FOREGROUND))
}

fn is_missing(snapshot: &Snapshot, node: &Str) -> bool {
    !node.is_empty() && snapshot.object(&Key::cluster(Kind::Node, node)).is_none()
}

/// Returns the owners of an object that wait for their dependents.
fn waiting_owners<'a>(object: &'a Object, snapshot: &'a Snapshot) -> impl Iterator<Item = Key> + 'a {
    let meta = object.meta();
    let owners = meta.owner_references.iter().filter_map(|reference| snapshot.owner(&meta.namespace, reference));
    owners.filter(|owner| awaits_dependents(owner)).map(Object::key)
}

fn put_triggers(key: &Key, before: Option<&Object>, after: &Object, snapshot: &Snapshot, keys: &mut BTreeSet<Key>) {
    let new = after.meta();
    let old = before.map(Object::meta);
    let changed = old.is_none_or(|old| {
        old.owner_references != new.owner_references
            || old.finalizers != new.finalizers
            || old.is_deleting() != new.is_deleting()
    });
    if changed {
        if awaits_dependents(after) || lacks_owner(snapshot, after) || pods::is_half_deleted(after) {
            keys.insert(key.clone());
        }
        if awaits_dependents(after) {
            keys.extend(snapshot.dependents(&new.uid).cloned());
        }
        if let Some(before) = before {
            keys.extend(waiting_owners(before, snapshot));
        }
    }
    if let Some(old) = old.filter(|old| old.uid != new.uid) {
        // The object was replaced: dependents of the old uid have lost their owner.
        keys.extend(snapshot.dependents(&old.uid).cloned());
    }
    if key.kind == Kind::Node && before.is_none() {
        // The node is back.
        keys.insert(key.clone());
    }
    if let (Object::Pod(pod), was) = (after, before) {
        if is_missing(snapshot, &pod.spec.node_name) {
            keys.insert(Key::cluster(Kind::Node, &pod.spec.node_name));
        }
        let ended = |o: &Object| Pod::from_object(o).is_some_and(|p| p.is_terminal());
        if pod.is_terminal() && !was.is_some_and(ended) {
            keys.insert(pods::terminated_key());
        }
    }
}

/// Handles a terminating object that waits for its dependents.
fn finalize_owner(snapshot: &Snapshot, key: &Key, object: &Object, outcome: &mut Outcome) {
    let meta = object.meta();
    let dependents = || snapshot.dependents(&meta.uid).filter_map(|k| snapshot.object(k));
    // A reference only counts if its scope allows the owner.
    let is_owned = |o: &&Object| {
        let mut references = o.meta().owner_references.iter().filter(|r| r.uid == meta.uid);
        references.any(|r| snapshot.owner_key(&o.meta().namespace, r).as_ref() == Some(key))
    };
    if meta.has_finalizer(ORPHAN) {
        let left: Vec<&Object> = dependents().filter(is_owned).collect();
        if left.is_empty() {
            outcome.writes.push(without_finalizer(object, ORPHAN));
        }
        outcome.why.extend((!left.is_empty()).then(|| format!("orphaning {} dependents", left.len())));
        let batch = left.into_iter().take(MAX_ORPHANS_PER_PASS);
        outcome.writes.extend(batch.map(|o| without_owners(o, &BTreeSet::from([&meta.uid]))));
    } else if meta.has_finalizer(FOREGROUND) {
        let blocks = |o: &&Object| {
            let references = &o.meta().owner_references;
            references.iter().any(|r| r.uid == meta.uid && r.block_owner_deletion == Some(true))
        };
        let blocking = dependents().filter(is_owned).filter(blocks).count();
        if blocking == 0 {
            outcome.writes.push(without_finalizer(object, FOREGROUND));
        } else {
            outcome.why.push(format!("{key} is waiting for the deletion of {blocking} dependents"));
        }
    }
}

/// Handles an object with owners.
fn collect_dependent(snapshot: &Snapshot, key: &Key, object: &Object, outcome: &mut Outcome) {
    let meta = object.meta();
    let owners = Owners::of(snapshot, object);
    for reference in misplaced(snapshot, object) {
        let kind = &reference.kind;
        let name = &reference.name;
        let namespace = &meta.namespace;
        outcome.notes.push(Note {
            about: key.clone(),
            uid: meta.uid.clone(),
            is_warning: true,
            reason: "OwnerRefInvalidNamespace",
            message: format!(
                "the owner {kind} {name} (uid {}) does not exist in namespace \"{namespace}\"",
                reference.uid
            ),
        });
    }
    let gone: BTreeSet<_> = owners.absent.iter().chain(&owners.waiting).copied().collect();
    if owners.has_live {
        if !gone.is_empty() {
            outcome.why.push(format!("{key}: removing {} deleted or terminating owners", gone.len()));
            outcome.writes.push(without_owners(object, &gone));
        }
        return;
    }
    let dependents = || snapshot.dependents(&meta.uid).filter_map(|k| snapshot.object(k));
    if !owners.waiting.is_empty() && dependents().next().is_some() {
        // In a circular ownership each object would wait for the next: the one that closes the
        // circle stops blocking.
        let is_cycle = dependents().any(|d| d.meta().is_deleting() && d.meta().has_finalizer(FOREGROUND));
        let mut current = object.clone();
        if is_cycle && meta.owner_references.iter().any(|r| r.block_owner_deletion == Some(true)) {
            for reference in &mut current.meta_mut().owner_references {
                reference.block_owner_deletion = reference.block_owner_deletion.map(|_| false);
            }
            outcome.writes.push(Write::Update(current, Part::Main));
            return;
        }
        outcome.why.push(format!("deleting the dependents of {key} first, then the object itself, then its owner"));
        outcome.writes.push(delete(key, object, Propagation::Foreground));
        return;
    }
    let policy = match () {
        () if meta.has_finalizer(ORPHAN) => Propagation::Orphan,
        () if meta.has_finalizer(FOREGROUND) => Propagation::Foreground,
        () => Propagation::Background,
    };
    outcome.why.push(format!("{key} has no remaining owner"));
    outcome.writes.push(delete(key, object, policy));
}

/// Deletes the object only if it is unchanged: with other owners the decision would differ.
fn delete(key: &Key, object: &Object, policy: Propagation) -> Write {
    let options = DeleteOptions {
        uid: Some(object.meta().uid.clone()),
        resource_version: Some(object.meta().resource_version),
        propagation: Some(policy),
        ..DeleteOptions::default()
    };
    Write::Delete(key.clone(), options)
}

fn without_finalizer(object: &Object, finalizer: &str) -> Write {
    let mut updated = object.clone();
    updated.meta_mut().finalizers.retain(|f| f != finalizer);
    Write::Update(updated, Part::Main)
}

fn without_owners(object: &Object, gone: &BTreeSet<&Uid>) -> Write {
    let mut updated = object.clone();
    updated.meta_mut().owner_references.retain(|r| !gone.contains(&r.uid));
    Write::Update(updated, Part::Main)
}
