//! The start from repositories. Their pods and nodes replace those of the store, and one transaction
//! brings along what depends on them: namespaces, and the ledgers of nodes and quotas.

use crate::handle::with_defaults;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use steersman_application::client::ApiError;
use steersman_application::controllers::LOST_OWNER;
use steersman_domain::ports::{Entropy, ListQuery, Op, Store, Txn};
use steersman_domain::validate::validate_update;
use steersman_domain::{
    JOB_TRACKING, Key, Kind, Namespace, NodeLedger, Object, Resource, Revision, Str, Time, Uid, ledger, quota,
};

type Objects = BTreeMap<Key, Object>;

/// Makes the pods and nodes of a store, which nothing else writes yet, equal to those of the repositories.
pub(super) async fn restore(
    store: &dyn Store,
    saved: Vec<Object>,
    now: Time,
    entropy: &dyn Entropy,
) -> Result<(), ApiError> {
    let stored = store.list(ListQuery::default()).await?.items;
    let old: Objects = stored.iter().map(|stored| (stored.key.clone(), stored.object.clone())).collect();
    let mut new = old.clone();
    new.retain(|key, _| !matches!(key.kind, Kind::Pod | Kind::Node | Kind::NodeLedger));
    for object in saved {
        new.insert(object.key(), complete(object, now, entropy)?);
    }
    drop_lost_owners(&old, &mut new);
    add_namespaces(&mut new, now, entropy);
    add_node_ledgers(&mut new);
    recount_quotas(&old, &mut new);

    let mut ops: Vec<Op> = old.keys().filter(|key| !new.contains_key(key)).cloned().map(Op::Delete).collect();
    let dropped = ops.iter().filter(|op| op.key().kind != Kind::NodeLedger).count();
    if dropped > 0 {
        tracing::warn!(dropped, "removing pods or nodes that are in the store but not in the repositories");
    }
    for (key, object) in new {
        if old.get(&key).is_none_or(|old| !is_same(old, &object)) {
            ops.push(Op::Put(key, object));
        }
    }
    if !ops.is_empty() {
        // Without preconditions, the store has no reason to reject it.
        store.commit(vec![Txn { preconditions: Vec::new(), ops, at: now, by: "repositories".into() }]).await?;
    }
    Ok(())
}

/// Returns whether two objects have the same JSON apart from their revisions.
fn is_same(old: &Object, new: &Object) -> bool {
    if old == new {
        return true;
    }
    let mut new = new.clone();
    new.meta_mut().resource_version = old.meta().resource_version;
    old.encode() == new.encode()
}

/// Gives an object that the host program has saved itself what the API would have set, and validates it.
fn complete(mut object: Object, now: Time, entropy: &dyn Entropy) -> Result<Object, ApiError> {
    let key = object.key();
    let unusable = |problem: String| {
        ApiError::BadRequest(format!("the `repositories` contain an invalid object: {problem}; correct or remove it"))
    };
    if key.kind.info().namespaced == key.namespace.is_empty() {
        return Err(unusable(format!("{key}: metadata.namespace: required for pods, and not allowed for nodes")));
    }
    if object.meta().creation_timestamp.is_none() {
        object = with_defaults(&object)?;
        object.meta_mut().creation_timestamp = Some(now.truncated());
        if let Object::Pod(pod) = &mut object {
            let pod = Arc::make_mut(pod);
            pod.set_defaults();
            pod.status.qos_class = pod.qos_class().into();
        }
    }
    if object.meta().uid.0.is_empty() {
        object.meta_mut().uid = entropy.uid();
    }
    object.meta_mut().resource_version = Revision(0);
    // The rules for an update that changes nothing, since the object is not new.
    let errors = validate_update(&object, &object);
    if errors.is_empty() { Ok(object) } else { Err(unusable(ApiError::Invalid { key, errors }.to_string())) }
}

/// Removes references to owners that were lost with a store in memory. The garbage collector would delete
/// their pods, which now run on, and which a new owner can adopt or replace. A reference that the store has too is to
/// an owner that was deleted, and stays.
fn drop_lost_owners(old: &Objects, new: &mut Objects) {
    let present: BTreeSet<Uid> = new.values().map(|object| object.meta().uid.clone()).collect();
    for (key, object) in new.iter_mut().filter(|(key, _)| matches!(key.kind, Kind::Pod | Kind::Node)) {
        let known = old.get(key).map_or(&[][..], |old| &old.meta().owner_references[..]);
        let is_kept = |owner: &Uid| present.contains(owner) || known.iter().any(|known| known.uid == *owner);
        let metadata = object.meta_mut();
        if let Some(lost) = metadata.controller().filter(|owner| !is_kept(&owner.uid)).map(|owner| owner.name.clone()) {
            metadata.annotations.insert(LOST_OWNER, lost);
        }
        metadata.owner_references.retain(|owner| is_kept(&owner.uid));
        // Only a pod's Job removes this finalizer. This also repairs pods that lost their Job in an earlier restart.
        if metadata.controller().is_none() {
            metadata.finalizers.retain(|finalizer| finalizer != JOB_TRACKING);
        }
    }
}

/// Adds the missing namespaces of the pods.
fn add_namespaces(objects: &mut Objects, now: Time, entropy: &dyn Entropy) {
    let pods = objects.keys().filter(|key| key.kind == Kind::Pod);
    let names: BTreeSet<Str> = pods.map(|key| key.namespace.clone()).collect();
    for name in names {
        objects.entry(Key::cluster(Kind::Namespace, &name)).or_insert_with(|| {
            let mut namespace = Namespace::default();
            namespace.metadata.labels.insert("kubernetes.io/metadata.name", name.clone());
            namespace.metadata.name = name;
            namespace.metadata.uid = entropy.uid();
            namespace.metadata.creation_timestamp = Some(now.truncated());
            namespace.spec.finalizers = vec!["kubernetes".into()];
            namespace.status.phase = "Active".into();
            Namespace::into_object(Arc::new(namespace))
        });
    }
}

/// Adds the ledger of each node. Pods count even if their node has yet to register.
fn add_node_ledgers(objects: &mut Objects) {
    let mut ledgers = BTreeMap::<Str, NodeLedger>::new();
    for object in objects.values() {
        match object {
            Object::Node(node) => {
                ledgers.entry(node.metadata.name.clone()).or_default();
            }
            Object::Pod(pod) if ledger::counts(pod) => {
                ledgers.entry(pod.spec.node_name.clone()).or_default().enter(pod);
            }
            _ => {}
        }
    }
    for (name, mut ledger) in ledgers {
        ledger.metadata.name = name;
        objects.insert(ledger.key(), NodeLedger::into_object(Arc::new(ledger)));
    }
}

/// Counts the new pods in place of the old ones in the ledgers of quotas, and updates the status of the quotas.
fn recount_quotas(old: &Objects, new: &mut Objects) {
    for object in old.values() {
        let Object::QuotaLedger(ledger) = object else { continue };
        let mut ledger = Arc::unwrap_or_clone(ledger.clone());
        let namespace = ledger.metadata.name.clone();
        for pod in pods_in(old, &namespace) {
            ledger.leave(&quota::charge(pod));
        }
        for pod in pods_in(new, &namespace) {
            ledger.enter(&quota::charge(pod));
        }
        for name in &ledger.quotas {
            if let Some(Object::ResourceQuota(quota)) = new.get_mut(&Key::new(Kind::ResourceQuota, &namespace, name)) {
                let status = ledger.status(quota);
                Arc::make_mut(quota).status = status;
            }
        }
        new.insert(ledger.key(), Object::QuotaLedger(Arc::new(ledger)));
    }
}

fn pods_in<'a>(objects: &'a Objects, namespace: &'a str) -> impl Iterator<Item = &'a Object> {
    let from_first = objects.range(Key::new(Kind::Pod, namespace, "")..);
    from_first.take_while(move |(key, _)| key.kind == Kind::Pod && key.namespace == namespace).map(|(_, pod)| pod)
}
