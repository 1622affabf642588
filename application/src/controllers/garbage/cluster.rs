//! A minimal test cluster for reconcilers. It enforces the API rules they depend on (preconditions,
//! subresources, grace periods, finalizers, terminating namespaces) and returns their writes as
//! changes.

use crate::client::{DeleteOptions, Part, Propagation, Write};
use crate::controllers::{Moment, Outcome, Reconciler};
use crate::snapshot::Snapshot;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::ports::Change;
use steersman_domain::{Key, Kind, Namespace, Object, Pod, Resource, Revision, Stored, Str, Time};

/// Start time of the test clock.
pub(in crate::controllers) const START: Time = Time::from_secs(1_000_000);
/// Limit that detects reconcilers that do not converge; no scenario needs as many writes.
const MAX_WRITES: usize = 5_000;

pub(in crate::controllers) struct Cluster {
    pub(in crate::controllers) snapshot: Snapshot,
    pub(in crate::controllers) now: Moment,
    changes: Vec<Change>,
}

impl Cluster {
    pub(in crate::controllers) fn new() -> Self {
        let now = Moment { time: START, monotonic: Duration::from_secs(5) };
        Cluster { snapshot: Snapshot::default(), now, changes: Vec::new() }
    }

    pub(in crate::controllers) fn advance(&mut self, secs: u64) {
        let by = Duration::from_secs(secs);
        self.now = Moment { time: self.now.time.after(by), monotonic: self.now.monotonic + by };
    }

    /// Stores an object without checks. A missing uid becomes `uid-KIND-NAME`.
    pub(in crate::controllers) fn put<T: Resource>(&mut self, mut object: T) -> Arc<T> {
        let key = object.key();
        let meta = object.meta_mut();
        if meta.uid.0.is_empty() {
            meta.uid = format!("uid-{}-{}", key.kind.info().singular, key.name).as_str().into();
        }
        meta.creation_timestamp = meta.creation_timestamp.or(Some(self.now.time));
        self.store(key.clone(), T::into_object(Arc::new(object)));
        self.get::<T>(&key.namespace, &key.name)
    }

    pub(in crate::controllers) fn get<T: Resource>(&self, namespace: &str, name: &str) -> Arc<T> {
        self.find::<T>(namespace, name).unwrap_or_else(|| panic!("no {} {namespace}/{name}", T::KIND))
    }

    pub(in crate::controllers) fn find<T: Resource>(&self, namespace: &str, name: &str) -> Option<Arc<T>> {
        self.snapshot.get::<T>(namespace, name).cloned()
    }

    /// Changes an object like another client.
    pub(in crate::controllers) fn edit<T: Resource>(&mut self, namespace: &str, name: &str, edit: impl FnOnce(&mut T)) {
        let mut object = (*self.get::<T>(namespace, name)).clone();
        edit(&mut object);
        self.store(object.key(), T::into_object(Arc::new(object)));
    }

    pub(in crate::controllers) fn remove(&mut self, key: &Key) {
        let object = self.snapshot.object(key).cloned().unwrap_or_else(|| panic!("no {key}"));
        let before = Arc::new(Stored::new(key.clone(), object.meta().resource_version, object.clone()));
        let last = Arc::new(Stored::new(key.clone(), self.next_revision(), object));
        self.apply(Change::Delete { before, last });
    }

    fn next_revision(&self) -> Revision {
        Revision(self.snapshot.revision().0 + 1)
    }

    fn store(&mut self, key: Key, object: Object) {
        let before = self.snapshot.object(&key).cloned();
        let before = before.map(|o| Arc::new(Stored::new(key.clone(), o.meta().resource_version, o)));
        let after = Arc::new(Stored::new(key, self.next_revision(), object));
        self.apply(Change::Put { before, after });
    }

    fn apply(&mut self, change: Change) {
        self.snapshot.apply(&change);
        self.changes.push(change);
    }

    /// Performs a write by the rules of the API.
    pub(in crate::controllers) fn write(&mut self, write: Write) -> Result<(), String> {
        match write {
            Write::Create(object) => self.create(object),
            Write::Update(object, part) => self.update(object, part),
            Write::Delete(key, options) | Write::Evict(key, options) => self.delete(&key, &options),
            Write::Replace(object, uid) => {
                let old = self.snapshot.object(&key(&object)).map(|old| old.meta().uid.clone());
                if old.as_ref() != Some(&uid) {
                    return Err(format!("{} has another uid: {old:?}", key(&object)));
                }
                self.remove(&key(&object));
                self.create(object)
            }
            Write::Bind { pod, .. } => Err(format!("binding {pod} is not supported here")),
        }
    }

    fn create(&mut self, mut object: Object) -> Result<(), String> {
        let key = key(&object);
        if self.snapshot.object(&key).is_some() {
            return Err(format!("{key} exists"));
        }
        if self.snapshot.get::<Namespace>("", &key.namespace).is_some_and(|n| n.is_terminating()) {
            return Err(format!("{} is terminating", key.namespace));
        }
        let uid = format!("uid-{}-{}-{}", key.kind.info().singular, key.name, self.next_revision());
        object.meta_mut().uid = uid.as_str().into();
        object.meta_mut().creation_timestamp = Some(self.now.time);
        self.store(key, object);
        Ok(())
    }

    fn update(&mut self, new: Object, part: Part) -> Result<(), String> {
        let key = key(&new);
        let old = self.snapshot.object(&key).cloned().ok_or_else(|| format!("no {key}"))?;
        let seen = new.meta().resource_version;
        if seen != old.meta().resource_version || new.meta().uid != old.meta().uid {
            return Err(format!("{key} has changed"));
        }
        let merged = merge(&old, &new, part);
        if merged == old {
            return Ok(());
        }
        if is_removable(&merged) {
            self.remove(&key);
        } else {
            self.store(key, merged);
        }
        Ok(())
    }

    fn delete(&mut self, key: &Key, options: &DeleteOptions) -> Result<(), String> {
        let mut object = self.snapshot.object(key).cloned().ok_or_else(|| format!("no {key}"))?;
        let meta = object.meta();
        let same = options.uid.as_ref().is_none_or(|u| *u == meta.uid);
        if !same || options.resource_version.is_some_and(|r| r != meta.resource_version) {
            return Err(format!("{key} has changed"));
        }
        let before = object.clone();
        let grace = match &object {
            Object::Pod(pod) if !pod.spec.node_name.is_empty() && !pod.is_terminal() => {
                options.grace_period_seconds.unwrap_or_else(|| pod.grace_seconds())
            }
            _ => 0,
        };
        let now = self.now.time;
        let meta = object.meta_mut();
        meta.deletion_timestamp = meta.deletion_timestamp.or(Some(now));
        meta.deletion_grace_period_seconds = Some(meta.deletion_grace_period_seconds.unwrap_or(grace).min(grace));
        if let Some(policy) = options.propagation {
            let finalizer: Option<Str> = match policy {
                Propagation::Background => None,
                Propagation::Foreground => Some("foregroundDeletion".into()),
                Propagation::Orphan => Some("orphan".into()),
            };
            meta.finalizers.retain(|f| f != "orphan" && f != "foregroundDeletion");
            meta.finalizers.extend(finalizer);
        }
        if let Object::Namespace(namespace) = &mut object {
            Arc::make_mut(namespace).status.phase = "Terminating".into();
        }
        if is_removable(&object) {
            self.remove(key);
        } else if object != before {
            self.store(key.clone(), object);
        }
        Ok(())
    }

    /// Runs a reconciler on all objects, then on the changes it causes, until it writes nothing
    /// more. Returns the number of writes. Then checks that every key it is responsible for is
    /// in its desired state.
    pub(in crate::controllers) fn converge(&mut self, reconciler: &mut dyn Reconciler) -> usize {
        let mut queue: BTreeSet<Key> = reconciler.all(&self.snapshot).into_iter().collect();
        self.changes.clear();
        self.drain_queue(reconciler, &mut queue)
    }

    /// Like [`Cluster::converge`], but only for the changes since the last call.
    pub(in crate::controllers) fn process_changes(&mut self, reconciler: &mut dyn Reconciler) -> usize {
        self.drain_queue(reconciler, &mut BTreeSet::new())
    }

    fn drain_queue(&mut self, reconciler: &mut dyn Reconciler, queue: &mut BTreeSet<Key>) -> usize {
        let mut count = 0;
        loop {
            for change in std::mem::take(&mut self.changes) {
                queue.extend(reconciler.triggers(&change, &self.snapshot));
            }
            let Some(key) = queue.pop_first() else { break };
            for write in reconciler.reconcile(&self.snapshot, &key, self.now).writes {
                count += 1;
                assert!(count < MAX_WRITES, "{} does not converge", reconciler.name());
                let shown = format!("{write:?}");
                self.write(write).unwrap_or_else(|e| panic!("{e}: {shown}"));
            }
        }
        for key in reconciler.all(&self.snapshot) {
            let outcome = reconciler.reconcile(&self.snapshot, &key, self.now);
            assert!(outcome.is_converged(), "{key} has not converged: {:?}", outcome.writes);
        }
        count
    }

    /// Simulates a crash after every write: each time a new reconciler starts from a list.
    pub(in crate::controllers) fn converge_with_crashes<R: Reconciler>(&mut self, fresh: impl Fn() -> R) -> usize {
        for count in 0..MAX_WRITES {
            let mut reconciler = fresh();
            let keys = reconciler.all(&self.snapshot);
            let mut outcomes = keys.iter().map(|key| reconciler.reconcile(&self.snapshot, key, self.now));
            let first = outcomes.find_map(|outcome| outcome.writes.into_iter().next());
            let Some(write) = first else { return count };
            self.write(write).expect("listed objects exist");
        }
        panic!("does not converge");
    }

    /// Performs an outcome twice: the second time, every write must be rejected or have no effect.
    pub(in crate::controllers) fn perform_twice(&mut self, outcome: &Outcome) {
        assert!(!outcome.is_converged(), "the outcome has no writes");
        for write in &outcome.writes {
            self.write(write.clone()).expect("fresh");
        }
        let revision = self.snapshot.revision();
        for write in &outcome.writes {
            let _ = self.write(write.clone());
        }
        assert_eq!(self.snapshot.revision(), revision, "a write based on an old snapshot was performed again");
    }

    /// Returns the names of all objects of a kind in a namespace.
    pub(in crate::controllers) fn names(&self, kind: Kind, namespace: &str) -> Vec<Str> {
        self.snapshot.objects_in(kind, namespace).map(|o| o.meta().name.clone()).collect()
    }
}

fn key(object: &Object) -> Key {
    let meta = object.meta();
    Key::from_parts(object.kind(), meta.namespace.clone(), meta.name.clone())
}

fn is_removable(object: &Object) -> bool {
    let has_finalizers = matches!(object, Object::Namespace(n) if !n.spec.finalizers.is_empty());
    let meta = object.meta();
    meta.is_deleting()
        && meta.finalizers.is_empty()
        && meta.deletion_grace_period_seconds.unwrap_or(0) == 0
        && !has_finalizers
}

fn merge(old: &Object, new: &Object, part: Part) -> Object {
    let (mut merged, from) = match part {
        Part::Main => (new.clone(), old),
        Part::Status | Part::Finalize => (old.clone(), new),
    };
    match (&mut merged, from, part) {
        (Object::Namespace(to), Object::Namespace(from), Part::Main) => {
            let to = Arc::make_mut(to);
            (to.status, to.spec) = (from.status.clone(), from.spec.clone());
        }
        (Object::Namespace(to), Object::Namespace(from), Part::Finalize) => {
            Arc::make_mut(to).spec = from.spec.clone();
        }
        (Object::Namespace(to), Object::Namespace(from), Part::Status) => {
            Arc::make_mut(to).status = from.status.clone();
        }
        (Object::Node(to), Object::Node(from), _) => Arc::make_mut(to).status = from.status.clone(),
        (Object::PersistentVolume(to), Object::PersistentVolume(from), _) => {
            Arc::make_mut(to).status = from.status.clone();
        }
        (Object::PersistentVolumeClaim(to), Object::PersistentVolumeClaim(from), _) => {
            Arc::make_mut(to).status = from.status.clone();
        }
        (Object::Pod(to), Object::Pod(from), _) => Arc::make_mut(to).status = from.status.clone(),
        (Object::StatefulSet(to), Object::StatefulSet(from), _) => Arc::make_mut(to).status = from.status.clone(),
        (_, _, Part::Main) => {}
        (_, _, Part::Status | Part::Finalize) => panic!("{part:?} of {} is not supported here", old.kind()),
    }
    if part == Part::Status {
        merged.meta_mut().annotations = new.meta().annotations.clone();
    }
    merged
}

/// Returns a ready pod on a node with this IP.
pub(in crate::controllers) fn running_pod(namespace: &str, name: &str, node: &str, ip: &str) -> Pod {
    let mut pod = Pod::default();
    pod.metadata.name = name.into();
    pod.metadata.namespace = namespace.into();
    pod.metadata.labels.insert("app", "web".into());
    pod.spec.node_name = node.into();
    pod.status.phase = steersman_domain::PodPhase::Running;
    pod.status.pod_ip = ip.into();
    pod.status.conditions = vec![steersman_domain::Condition::new("Ready", true, "", "", START)];
    pod
}
