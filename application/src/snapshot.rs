//! A snapshot of the cluster: all objects at one revision, with indexes for controllers. One list
//! and one watch over all kinds keep it consistent across kinds. Cloning gives an immutable
//! snapshot in constant time.

mod dynamic;
mod labels;
pub(crate) mod links;
mod table;

use self::labels::LabelIndex;
use self::table::{Difference, Names, Table};
use imbl::{OrdMap, OrdSet};
use std::collections::BTreeSet;
use std::sync::Arc;
use steersman_domain::dynamic::DynamicKind;
use steersman_domain::ports::Change;
use steersman_domain::{
    EndpointSlice, Key, Kind, Object, ObjectMeta, OwnerReference, PersistentVolume, Pod, Resource, Revision, Stored,
    Str, Uid,
};

/// The label by which an EndpointSlice names its Service.
pub(crate) const SERVICE_NAME: &str = "kubernetes.io/service-name";

/// A snapshot of all objects.
#[derive(Clone, Debug, Default)]
pub struct Snapshot {
    revision: Revision,
    /// The typed objects.
    tables: OrdMap<Kind, Table>,
    dynamic: OrdMap<Key, Object>,
    /// Dependents by the uid of each owner.
    dependents: OrdMap<Uid, OrdMap<Key, Dependent>>,
    /// Pods and ReplicaSets without a controller, by kind and namespace. There are few, and
    /// controllers search them for adoption.
    unmanaged: OrdMap<(Kind, Str), OrdSet<Key>>,
    /// Pods by node. Holds the pods themselves, because every heartbeat reads those of its node.
    pods_by_node: OrdMap<Str, OrdMap<Key, Arc<Pod>>>,
    /// Pods by the namespace and name of the claims they use.
    pods_by_claim: OrdMap<(Str, Str), OrdSet<Key>>,
    /// Volumes by the namespace and name of their claim; unclaimed ones under empty names.
    volumes_by_claim: OrdMap<(Str, Str), OrdSet<Key>>,
    /// EndpointSlices by the namespace and name of their Service.
    slices_by_service: OrdMap<(Str, Str), OrdSet<Key>>,
    /// Pods and Services by namespace, and then by labels and selectors.
    labels: OrdMap<Str, LabelIndex>,
    /// Typed objects with finalizers by namespace.
    with_finalizers: OrdMap<Str, OrdSet<Key>>,
    /// The objects of the gateway by their [`links`].
    links: OrdMap<Str, OrdSet<Key>>,
    /// The kinds of the established definitions.
    custom_kinds: Arc<Vec<DynamicKind>>,
    /// Deleted dynamic objects that still have dependents. Their definition may be gone as well.
    deleted_owners: OrdSet<Uid>,
}

/// An object with an owner reference. Holds the object itself, because controllers read dependents
/// more often than anything else.
#[derive(Clone, Debug)]
struct Dependent {
    object: Object,
    /// True if the owner is its controller.
    is_managed: bool,
}

impl Snapshot {
    /// Returns the revision up to which changes are applied.
    pub fn revision(&self) -> Revision {
        self.revision
    }

    /// Sets the revision up to which no change is missing: after a list, or after a bookmark of the
    /// watch.
    pub fn advance(&mut self, revision: Revision) {
        self.revision = self.revision.max(revision);
    }

    /// Applies a change.
    pub fn apply(&mut self, change: &Change) {
        match change {
            Change::Put { after, .. } => self.put(after),
            Change::Delete { last, .. } => {
                self.remove(&last.key);
                self.advance(last.revision);
            }
        }
    }

    /// Applies the current state of an object.
    pub fn put(&mut self, stored: &Stored) {
        self.insert(&stored.key, &stored.object);
        self.advance(stored.revision);
    }

    /// Adds or replaces an object that is of no revision of this snapshot.
    #[doc(hidden)]
    pub fn insert(&mut self, key: &Key, object: &Object) {
        let old = match key.kind {
            Kind::Dynamic => self.dynamic.insert(key.clone(), object.clone()),
            kind => self.tables.entry(kind).or_default().insert(key, object.clone()),
        };
        self.update_indexes(key, old.as_ref(), Some(object));
    }

    pub(crate) fn remove(&mut self, key: &Key) {
        let old = match key.kind {
            Kind::Dynamic => self.dynamic.remove(key),
            kind => self.tables.get_mut(&kind).and_then(|table| table.remove(key)),
        };
        if let Some(old) = old {
            self.update_indexes(key, Some(&old), None);
        }
    }

    /// Updates the indexes for a changed object. Most changes affect few of them.
    fn update_indexes(&mut self, key: &Key, old: Option<&Object>, new: Option<&Object>) {
        self.update_owner_index(key, old, new);
        self.update_node_index(key, old.and_then(bound_pod), new.and_then(bound_pod));
        self.update_links(key, old, new);
        self.update_labels(key, old, new);
        if key.is_dynamic() {
            self.update_dynamic_indexes(key, old, new);
        } else {
            move_key(&mut self.with_finalizers, key, old.and_then(finalized_in), new.and_then(finalized_in));
        }
        move_key(&mut self.unmanaged, key, old.and_then(adoptable), new.and_then(adoptable));
        move_key(&mut self.volumes_by_claim, key, old.and_then(claim_of), new.and_then(claim_of));
        move_key(&mut self.slices_by_service, key, old.and_then(service_of), new.and_then(service_of));
        let old = claims(old);
        let new = claims(new);
        if old != new {
            old.iter().for_each(|claim| unlink(&mut self.pods_by_claim, claim, key));
            new.into_iter().for_each(|claim| link(&mut self.pods_by_claim, claim, key));
        }
    }

    fn update_node_index(&mut self, key: &Key, old: Option<&Arc<Pod>>, new: Option<&Arc<Pod>>) {
        if let Some(former) = old.map(|pod| &pod.spec.node_name)
            && new.is_none_or(|pod| pod.spec.node_name != *former)
            && let Some(pods) = self.pods_by_node.get_mut(former)
        {
            pods.remove(key);
            if pods.is_empty() {
                self.pods_by_node.remove(former);
            }
        }
        if let Some(pod) = new {
            self.pods_by_node.entry(pod.spec.node_name.clone()).or_default().insert(key.clone(), pod.clone());
        }
    }

    /// Updates the owner index for a changed object.
    fn update_owner_index(&mut self, key: &Key, old: Option<&Object>, new: Option<&Object>) {
        for owner in former_owners(owners(old), owners(new)) {
            if let Some(dependents) = self.dependents.get_mut(&owner.uid) {
                dependents.remove(key);
                if dependents.is_empty() {
                    self.dependents.remove(&owner.uid);
                    self.deleted_owners.remove(&owner.uid);
                }
            }
        }
        let Some(object) = new else { return };
        let controller = object.meta().controller();
        for owner in owners(new) {
            let is_managed = controller.is_some_and(|controller| controller.uid == owner.uid);
            let dependent = Dependent { object: object.clone(), is_managed };
            self.dependents.entry(owner.uid.clone()).or_default().insert(key.clone(), dependent);
        }
    }

    fn names_in(&self, kind: Kind, namespace: &str) -> Option<&Names> {
        self.tables.get(&kind)?.namespaces().get(namespace)
    }

    /// Returns an object by key.
    pub fn object(&self, key: &Key) -> Option<&Object> {
        match key.kind {
            Kind::Dynamic => self.dynamic.get(key),
            kind => self.names_in(kind, &key.namespace)?.get(&key.name),
        }
    }

    /// Returns a typed object by namespace (empty for cluster scope) and name.
    pub fn get<T: Resource>(&self, namespace: &str, name: &str) -> Option<&Arc<T>> {
        T::from_object(self.names_in(T::KIND, namespace)?.get(name)?)
    }

    /// Returns all objects of a kind, in key order.
    pub fn all<T: Resource>(&self) -> impl Iterator<Item = &Arc<T>> {
        self.objects(T::KIND).filter_map(T::from_object)
    }

    /// Returns all objects of a typed kind, in key order.
    pub fn objects(&self, kind: Kind) -> impl Iterator<Item = &Object> {
        self.tables.get(&kind).into_iter().flat_map(|table| table.namespaces().values()).flat_map(Names::values)
    }

    /// Returns the number of objects of a kind, in constant time.
    pub(crate) fn count(&self, kind: Kind) -> usize {
        self.tables.get(&kind).map_or(0, Table::len)
    }

    /// Returns the objects of a kind in a namespace, in name order.
    pub fn in_namespace<T: Resource>(&self, namespace: &str) -> impl Iterator<Item = &Arc<T>> {
        self.objects_in(T::KIND, namespace).filter_map(T::from_object)
    }

    /// Returns the objects of a typed kind in a namespace, in name order.
    pub fn objects_in(&self, kind: Kind, namespace: &str) -> impl Iterator<Item = &Object> {
        self.names_in(kind, namespace).into_iter().flat_map(Names::values)
    }

    /// Returns the number of objects of a kind in a namespace, without a walk over them.
    pub(crate) fn count_in(&self, kind: Kind, namespace: &str) -> usize {
        self.names_in(kind, namespace).map_or(0, Names::len)
    }

    /// Returns the typed objects of a namespace that have finalizers, in key order.
    pub(crate) fn with_finalizers(&self, namespace: &str) -> impl Iterator<Item = &Object> {
        self.with_finalizers.get(namespace).into_iter().flatten().filter_map(|key| self.object(key))
    }

    /// Returns the objects of a kind that differ from an earlier snapshot, in their current state;
    /// `None`: deleted. If one snapshot descends from the other, the cost is proportional to the
    /// changes.
    pub fn changed_since<T: Resource>(&self, before: &Snapshot) -> Vec<(Key, Option<Arc<T>>)> {
        let none = Table::default();
        let old = before.tables.get(&T::KIND).unwrap_or(&none);
        let new = self.tables.get(&T::KIND).unwrap_or(&none);
        let typed = |Difference { namespace, name, object }| {
            (Key::from_parts(T::KIND, namespace, name), object.as_ref().and_then(T::from_object).cloned())
        };
        new.changed_since(old).into_iter().map(typed).collect()
    }

    /// Returns the owner that a reference in a namespace names, if it exists.
    pub fn owner(&self, namespace: &Str, reference: &OwnerReference) -> Option<&Object> {
        self.object(&self.owner_key(namespace, reference)?).filter(|owner| owner.meta().uid == reference.uid)
    }

    /// Returns the controller of an object, if it exists and is of this kind.
    pub fn manager<T: Resource>(&self, meta: &ObjectMeta) -> Option<&Arc<T>> {
        let reference = meta.controller().filter(|reference| reference.kind == T::KIND.info().kind)?;
        T::from_object(self.owner(&meta.namespace, reference)?)
    }

    /// Returns the keys of the objects with an owner reference to this uid, in key order.
    pub fn dependents(&self, owner: &Uid) -> impl Iterator<Item = &Key> {
        self.dependents.get(owner).into_iter().flat_map(|dependents| dependents.keys())
    }

    /// Returns the objects of a kind whose controller has this uid.
    pub fn controlled<'a, T: Resource>(&'a self, owner: &Uid) -> impl Iterator<Item = &'a Arc<T>> {
        let dependents = self.dependents.get(owner).into_iter().flat_map(|dependents| dependents.values());
        dependents.filter(|dependent| dependent.is_managed).filter_map(|dependent| T::from_object(&dependent.object))
    }

    /// Returns the pods or ReplicaSets of a namespace without a controller, in name order; none for
    /// other kinds.
    pub fn unmanaged<T: Resource>(&self, namespace: &str) -> impl Iterator<Item = &Arc<T>> {
        let keys = self.unmanaged.get(&(T::KIND, Str::from(namespace))).into_iter().flat_map(|set| set.iter());
        keys.filter_map(|key| self.get::<T>(&key.namespace, &key.name))
    }

    /// Returns the pods bound to a node, in key order.
    pub fn pods_on(&self, node: &str) -> impl Iterator<Item = &Arc<Pod>> {
        self.pods_by_node.get(node).into_iter().flat_map(|pods| pods.values())
    }

    /// Returns the pods of a namespace that use a claim, in name order.
    pub fn pods_with(&self, namespace: &Str, claim: &Str) -> impl Iterator<Item = &Arc<Pod>> {
        let keys = self.pods_by_claim.get(&(namespace.clone(), claim.clone())).into_iter().flat_map(|set| set.iter());
        keys.filter_map(|key| self.get::<Pod>(&key.namespace, &key.name))
    }

    /// Returns the EndpointSlices with the label of a Service, in name order.
    pub(crate) fn slices_of(
        &self,
        namespace: &str,
        service: &str,
    ) -> impl Iterator<Item = &Arc<EndpointSlice>> + use<'_> {
        let keys = self.slices_by_service.get(&(Str::from(namespace), Str::from(service))).into_iter().flatten();
        keys.filter_map(|key| self.get::<EndpointSlice>(&key.namespace, &key.name))
    }

    /// Returns the volumes that refer to this claim, in name order; with empty names, those without
    /// a claim.
    pub fn volumes_of<'a>(
        &'a self,
        namespace: &str,
        claim: &str,
    ) -> impl Iterator<Item = &'a Arc<PersistentVolume>> + Clone + use<'a> {
        let claim = (Str::from(namespace), Str::from(claim));
        let keys = self.volumes_by_claim.get(&claim).into_iter().flat_map(|set| set.iter());
        keys.filter_map(|key| self.get::<PersistentVolume>("", &key.name))
    }
}

fn owners(object: Option<&Object>) -> &[OwnerReference] {
    object.map_or(&[], |object| &object.meta().owner_references)
}

/// Returns the references of `old` whose owner `new` does not name.
fn former_owners<'a>(old: &'a [OwnerReference], new: &[OwnerReference]) -> Vec<&'a OwnerReference> {
    if old.is_empty() || old == new {
        return Vec::new();
    }
    let kept: BTreeSet<&Uid> = new.iter().map(|owner| &owner.uid).collect();
    old.iter().filter(|owner| !kept.contains(&owner.uid)).collect()
}

/// Returns the namespace of an object that has finalizers.
fn finalized_in(object: &Object) -> Option<Str> {
    let meta = object.meta();
    (!meta.finalizers.is_empty()).then(|| meta.namespace.clone())
}

fn bound_pod(object: &Object) -> Option<&Arc<Pod>> {
    Pod::from_object(object).filter(|pod| !pod.spec.node_name.is_empty())
}

/// Returns the namespace and name of the Service of an EndpointSlice.
fn service_of(object: &Object) -> Option<(Str, Str)> {
    let meta = &EndpointSlice::from_object(object)?.metadata;
    Some((meta.namespace.clone(), meta.labels.get(SERVICE_NAME)?.clone()))
}

/// Returns the namespace and name of each claim that a pod uses.
fn claims(object: Option<&Object>) -> Vec<(Str, Str)> {
    let pod = object.and_then(Pod::from_object);
    let claims = pod.iter().flat_map(|pod| pod.claims().map(|(_, claim)| (pod.metadata.namespace.clone(), claim)));
    claims.collect()
}

/// Returns the namespace and name of a volume's claim, empty if it has none; `None`: the object is
/// not a volume.
fn claim_of(object: &Object) -> Option<(Str, Str)> {
    let volume = PersistentVolume::from_object(object)?;
    let claim = volume.spec.claim_ref.as_ref();
    Some(claim.map(|claim| (claim.namespace.clone(), claim.name.clone())).unwrap_or_default())
}

/// Returns the index key for adoption; `None`: the object has a controller, or its kind is never
/// adopted.
fn adoptable(object: &Object) -> Option<(Kind, Str)> {
    let kind = object.kind();
    let meta = object.meta();
    let is_adoptable = matches!(kind, Kind::Pod | Kind::ReplicaSet) && meta.controller().is_none();
    is_adoptable.then(|| (kind, meta.namespace.clone()))
}

fn link<K: Ord + Clone, V: Ord + Clone>(index: &mut OrdMap<K, OrdSet<V>>, at: K, key: &V) {
    index.entry(at).or_default().insert(key.clone());
}

/// Moves a key between index entries if they differ.
fn move_key<K: Ord + Clone>(index: &mut OrdMap<K, OrdSet<Key>>, key: &Key, from: Option<K>, to: Option<K>) {
    if from != to {
        from.iter().for_each(|from| unlink(index, from, key));
        to.into_iter().for_each(|to| link(index, to, key));
    }
}

fn unlink<K: Ord + Clone, V: Ord + Clone>(index: &mut OrdMap<K, OrdSet<V>>, at: &K, key: &V) {
    if let Some(set) = index.get_mut(at) {
        set.remove(key);
        if set.is_empty() {
            index.remove(at);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use steersman_domain::{Deployment, ReplicaSet};

    fn stored<T: Resource>(object: T, revision: u64) -> Stored {
        Stored::new(object.key(), Revision(revision), T::into_object(Arc::new(object)))
    }

    #[test]
    fn indexes_follow_the_objects() {
        let mut snapshot = Snapshot::default();
        let mut set = ReplicaSet::default();
        (set.metadata.name, set.metadata.namespace, set.metadata.uid) = ("rs".into(), "ns".into(), "u1".into());
        let mut pod = Pod::default();
        (pod.metadata.name, pod.metadata.namespace, pod.metadata.uid) = ("p".into(), "ns".into(), "u2".into());
        pod.metadata.owner_references = vec![set.controller_reference()];
        snapshot.put(&stored(set.clone(), 1));
        snapshot.put(&stored(pod.clone(), 2));
        let before = snapshot.clone();
        pod.spec.node_name = "n1".into();
        snapshot.put(&stored(pod.clone(), 3));
        assert_eq!(snapshot.controlled::<Pod>(&"u1".into()).count(), 1);
        assert_eq!(snapshot.manager::<ReplicaSet>(&pod.metadata).map(|set| set.key()), Some(set.key()));
        assert!(snapshot.manager::<Deployment>(&pod.metadata).is_none());
        assert_eq!((snapshot.unmanaged::<Pod>("ns").count(), snapshot.unmanaged::<ReplicaSet>("ns").count()), (0, 1));
        assert_eq!(snapshot.pods_on("n1").count(), 1);
        assert_eq!((before.pods_on("n1").count(), before.revision()), (0, Revision(2)), "a snapshot is immutable");
        let changed = snapshot.changed_since::<Pod>(&before);
        assert_eq!(changed.len(), 1);
        assert_eq!(changed[0].1.as_ref().map(|pod| pod.spec.node_name.as_str()), Some("n1"));
        assert!(snapshot.changed_since::<ReplicaSet>(&before).is_empty());
        assert_eq!(Snapshot::default().changed_since::<Pod>(&before), [(pod.key(), None)]);
        let mut loose = pod.clone();
        loose.metadata.owner_references.clear();
        snapshot.put(&stored(loose, 3));
        assert_eq!((snapshot.unmanaged::<Pod>("ns").count(), snapshot.unmanaged::<Pod>("other").count()), (1, 0));
        let last = Arc::new(stored(pod, 4));
        snapshot.apply(&Change::Delete { before: last.clone(), last });
        assert_eq!(snapshot.dependents(&"u1".into()).count(), 0);
        assert_eq!(snapshot.pods_on("n1").count(), 0);
        assert_eq!(snapshot.in_namespace::<ReplicaSet>("ns").count(), 1);
    }
}
