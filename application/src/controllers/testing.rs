//! An in-memory cluster for tests of reconcilers. It applies writes like the API (uids, revisions,
//! generations, preconditions, grace periods), and simulates scheduler and node agents. Nothing
//! waits; time advances only on request.

use super::{Moment, Reconciler};
use crate::client::{ApiError, DeleteOptions, Part, Write};
use crate::snapshot::Snapshot;
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::dynamic::Dynamic;
use steersman_domain::meta::set_condition;
use steersman_domain::ports::Change;
use steersman_domain::{
    Condition, Deployment, Key, Kind, Object, Pod, PodPhase, ReplicaSet, Resource, Revision, Stored, Time,
};

/// Start time of the clock.
const START: i64 = 1_700_000_000;
/// Number of rounds after which a test fails because the cluster does not converge.
const MAX_ROUNDS: usize = 500;
/// Image of containers that never become ready.
pub(crate) const BROKEN: &str = "broken";

type WriteResult = Result<Arc<Stored>, ApiError>;

/// The test cluster.
#[derive(Clone, Debug)]
pub struct TestCluster {
    pub snapshot: Snapshot,
    /// All changes so far, in order.
    pub log: Vec<Change>,
    /// Reasons and messages of all recorded events, in order.
    pub(crate) notes: Vec<String>,
    /// Kind whose create requests are rejected.
    pub forbidden: Option<Kind>,
    /// Number of writes before the simulated crash.
    pub(crate) write_limit: usize,
    secs: u64,
    uids: u64,
}

impl Default for TestCluster {
    fn default() -> Self {
        TestCluster {
            snapshot: Snapshot::default(),
            log: Vec::new(),
            notes: Vec::new(),
            forbidden: None,
            write_limit: usize::MAX,
            secs: 0,
            uids: 0,
        }
    }
}

impl TestCluster {
    pub fn now(&self) -> Moment {
        let monotonic = Duration::from_secs(self.secs);
        Moment { time: Time::from_secs(START).after(monotonic), monotonic }
    }

    pub fn advance(&mut self, secs: u64) {
        self.secs += secs;
    }

    pub fn get<T: Resource>(&self, name: &str) -> Arc<T> {
        self.snapshot.get::<T>("d", name).unwrap_or_else(|| panic!("no {} {name}", T::KIND)).clone()
    }

    pub fn all<T: Resource>(&self) -> Vec<Arc<T>> {
        self.snapshot.all::<T>().cloned().collect()
    }

    /// Creates an object in namespace `d`.
    pub fn create<T: Resource>(&mut self, mut object: T) -> Arc<T> {
        object.meta_mut().namespace = "d".into();
        let stored = self.write(&Write::Create(T::into_object(Arc::new(object)))).expect("created");
        stored.typed::<T>().expect("has this kind").clone()
    }

    /// Changes an object like a user.
    pub(crate) fn edit<T: Resource>(&mut self, name: &str, change: impl FnOnce(&mut T)) {
        self.edit_part(name, Part::Main, change);
    }

    /// Changes the status of an object.
    pub(crate) fn edit_status<T: Resource>(&mut self, name: &str, change: impl FnOnce(&mut T)) {
        self.edit_part(name, Part::Status, change);
    }

    fn edit_part<T: Resource>(&mut self, name: &str, part: Part, change: impl FnOnce(&mut T)) {
        let mut object = T::clone(&*self.get::<T>(name));
        change(&mut object);
        self.write(&Write::Update(T::into_object(Arc::new(object)), part)).expect("updated");
    }

    /// Applies a write like the API.
    pub fn write(&mut self, write: &Write) -> WriteResult {
        match write {
            Write::Create(object) => self.apply_create(object.clone()),
            Write::Update(object, part) => self.apply_update(object.clone(), *part),
            Write::Delete(key, options) | Write::Evict(key, options) => self.apply_delete(key, options),
            Write::Replace(object, _) => {
                self.remove(self.stored(&object.key()).ok_or_else(|| ApiError::NotFound(object.key()))?);
                self.apply_create(object.clone())
            }
            Write::Bind { pod, .. } => Err(ApiError::NotFound(pod.clone())),
        }
    }

    fn stored(&self, key: &Key) -> Option<Arc<Stored>> {
        let object = self.snapshot.object(key)?;
        Some(Arc::new(Stored::new(key.clone(), object.meta().resource_version, object.clone())))
    }

    fn put(&mut self, object: Object) -> Arc<Stored> {
        let key = object.key();
        let before = self.stored(&key);
        let after = Arc::new(Stored::new(key, Revision(self.snapshot.revision().0 + 1), object));
        let change = Change::Put { before, after: after.clone() };
        self.snapshot.apply(&change);
        self.log.push(change);
        after
    }

    fn remove(&mut self, before: Arc<Stored>) -> Arc<Stored> {
        let revision = Revision(self.snapshot.revision().0 + 1);
        let last = Arc::new(Stored::new(before.key.clone(), revision, before.object.clone()));
        let change = Change::Delete { before, last: last.clone() };
        self.snapshot.apply(&change);
        self.log.push(change);
        last
    }

    fn apply_create(&mut self, mut object: Object) -> WriteResult {
        let key = object.key();
        if self.forbidden == Some(key.kind) {
            return Err(ApiError::Forbidden { key, message: "exceeded quota".into() });
        }
        if self.snapshot.object(&key).is_some() {
            return Err(ApiError::AlreadyExists(key));
        }
        self.uids += 1;
        let uid = format!("uid-{}", self.uids);
        let now = self.now().time;
        let meta = object.meta_mut();
        meta.uid = uid.as_str().into();
        meta.creation_timestamp = Some(now);
        meta.generation = 1;
        Ok(self.put(object))
    }

    fn apply_update(&mut self, new: Object, part: Part) -> WriteResult {
        let key = new.key();
        let old = self.stored(&key).ok_or_else(|| ApiError::NotFound(key.clone()))?;
        let requested = new.meta();
        let found = old.object.meta();
        let is_other = !requested.uid.0.is_empty() && requested.uid != found.uid;
        if is_other || requested.resource_version.0 != 0 && requested.resource_version != old.revision {
            return Err(ApiError::Conflict { key, message: "stale".into() });
        }
        let mut merged = merge(new, &old.object, part);
        let meta = merged.meta_mut();
        meta.resource_version = old.revision;
        (meta.uid, meta.creation_timestamp) = (found.uid.clone(), found.creation_timestamp);
        meta.generation = found.generation;
        if merged == old.object {
            return Ok(old);
        }
        if desired_changed(&merged, &old.object) {
            merged.meta_mut().generation = found.generation + 1;
        }
        Ok(self.put(merged))
    }

    fn apply_delete(&mut self, key: &Key, options: &DeleteOptions) -> WriteResult {
        let old = self.stored(key).ok_or_else(|| ApiError::NotFound(key.clone()))?;
        let meta = old.object.meta();
        let stale = options.uid.as_ref().is_some_and(|uid| *uid != meta.uid)
            || options.resource_version.is_some_and(|revision| revision != old.revision);
        if stale {
            return Err(ApiError::Conflict { key: key.clone(), message: "stale".into() });
        }
        match &old.object {
            Object::Pod(pod) if !pod.spec.node_name.is_empty() && !pod.is_terminal() => {
                let mut object = old.object.clone();
                object.meta_mut().deletion_timestamp.get_or_insert(self.now().time.after(Duration::from_secs(30)));
                Ok(self.put(object))
            }
            _ => Ok(self.remove(old)),
        }
    }

    /// Simulates one step of scheduler and agents for every pod: terminated pods are removed,
    /// unbound ones start, and started ones become ready.
    pub fn agents(&mut self) {
        for pod in self.all::<Pod>() {
            self.agent(&pod.metadata.name);
        }
    }

    /// Simulates one step for one pod.
    pub(crate) fn agent(&mut self, name: &str) {
        let Some(pod) = self.snapshot.get::<Pod>("d", name).cloned() else { return };
        let now = self.now().time;
        let node = format!("n{}", self.uids % 3);
        if pod.metadata.is_deleting() {
            self.remove(self.stored(&pod.key()).expect("is there"));
        } else if pod.spec.node_name.is_empty() {
            self.edit::<Pod>(name, |pod| pod.spec.node_name = node.as_str().into());
            self.edit_part::<Pod>(name, Part::Status, |pod| pod.status.phase = PodPhase::Running);
        } else if pod.is_active() && !pod.is_ready() && pod.spec.containers.iter().all(|c| c.image != BROKEN) {
            self.edit_part::<Pod>(name, Part::Status, |pod| {
                set_condition(&mut pod.status.conditions, Condition::new("Ready", true, "", "", now));
            });
        }
    }

    /// Sets the phase of a pod to `Failed`, like a crash.
    pub(crate) fn fail_pod(&mut self, name: &str) {
        self.edit_part::<Pod>(name, Part::Status, |pod| {
            pod.status.phase = PodPhase::Failed;
            pod.status.conditions.clear();
        });
    }

    /// Reconciles one key and applies the writes. Returns their number. Writes beyond the limit
    /// are lost, like in a crash.
    pub(crate) fn reconcile(&mut self, reconciler: &mut dyn Reconciler, key: &Key) -> usize {
        let outcome = reconciler.reconcile(&self.snapshot.clone(), key, self.now());
        let mut first_error = None;
        for (at, write) in outcome.writes.iter().enumerate() {
            if self.write_limit == 0 {
                return outcome.writes.len();
            }
            self.write_limit -= 1;
            match self.write(write) {
                Ok(_) => {
                    let notes = outcome.notes_of_writes.iter().filter(|(of, _)| *of == at);
                    self.notes.extend(notes.map(|(_, note)| format!("{} {}", note.reason, note.message)));
                }
                Err(error @ ApiError::Forbidden { .. }) => first_error = first_error.or(Some(error)),
                Err(_) => {}
            }
        }
        reconciler.answered(key, first_error.as_ref());
        outcome.writes.len()
    }

    /// Runs every reconciler once on all its keys. Returns the number of writes.
    pub(crate) fn round(&mut self, reconcilers: &mut [Box<dyn Reconciler>]) -> usize {
        let mut writes = 0;
        for reconciler in reconcilers {
            for key in reconciler.all(&self.snapshot) {
                writes += self.reconcile(&mut **reconciler, &key);
            }
        }
        writes
    }

    /// Runs reconcilers and agents until nothing changes.
    pub(crate) fn converge(&mut self, reconcilers: &mut [Box<dyn Reconciler>]) {
        for _ in 0..MAX_ROUNDS {
            let before = self.snapshot.revision();
            self.agents();
            if self.round(reconcilers) == 0 && self.snapshot.revision() == before || self.write_limit == 0 {
                return;
            }
        }
        panic!("does not converge: {:#?}", &self.log[self.log.len().saturating_sub(3)..]);
    }

    /// Returns the same snapshot, built in reverse order.
    pub(crate) fn reversed(&self) -> Snapshot {
        let mut snapshot = Snapshot::default();
        for &kind in Kind::ALL.iter().rev() {
            let objects: Vec<Object> = self.snapshot.objects_in(kind, "d").cloned().collect();
            for object in objects.into_iter().rev() {
                snapshot.put(&Stored::new(object.key(), object.meta().resource_version, object.clone()));
            }
        }
        snapshot
    }

    /// Returns the relevant final state, without times, uids and pod names.
    pub fn digest(&self) -> Vec<String> {
        let mut lines = Vec::new();
        for d in self.all::<Deployment>() {
            let s = &d.status;
            lines.push(format!(
                "deployment {} {}/{}/{} {:?}",
                d.metadata.name,
                s.updated_replicas,
                s.available_replicas,
                s.replicas,
                s.conditions.iter().map(|c| (c.kind.as_str(), c.status.as_str())).collect::<Vec<_>>(),
            ));
        }
        for set in self.all::<ReplicaSet>() {
            let pods = self.snapshot.controlled::<Pod>(&set.metadata.uid).count();
            let meta = &set.metadata;
            let ready = set.status.ready_replicas;
            lines.push(format!("set {} wants {} has {pods} ready {ready}", meta.name, set.replicas()));
        }
        lines
    }
}

fn merge(new: Object, old: &Object, part: Part) -> Object {
    match (new, old) {
        (Object::Deployment(new), Object::Deployment(old)) => {
            let mut merged = if part == Part::Main { (*new).clone() } else { (**old).clone() };
            merged.metadata.annotations = new.metadata.annotations.clone();
            merged.status = if part == Part::Main { old.status.clone() } else { new.status.clone() };
            Object::Deployment(Arc::new(merged))
        }
        (Object::ReplicaSet(new), Object::ReplicaSet(old)) => {
            let mut merged = if part == Part::Main { (*new).clone() } else { (**old).clone() };
            merged.status = if part == Part::Main { old.status.clone() } else { new.status.clone() };
            Object::ReplicaSet(Arc::new(merged))
        }
        (Object::Pod(new), Object::Pod(old)) => {
            let mut merged = if part == Part::Main { (*new).clone() } else { (**old).clone() };
            merged.status = if part == Part::Main { old.status.clone() } else { new.status.clone() };
            Object::Pod(Arc::new(merged))
        }
        (new, old) => match Dynamic::of(&new).zip(Dynamic::of(old)) {
            Some((new, old)) if part == Part::Main => new.with_status_of(old),
            _ => new,
        },
    }
}

fn desired_changed(new: &Object, old: &Object) -> bool {
    match (new, old) {
        (Object::Deployment(n), Object::Deployment(o)) => {
            n.spec != o.spec || n.metadata.annotations != o.metadata.annotations
        }
        (Object::ReplicaSet(n), Object::ReplicaSet(o)) => n.spec != o.spec,
        (Object::Pod(n), Object::Pod(o)) => n.spec != o.spec,
        _ => false,
    }
}
