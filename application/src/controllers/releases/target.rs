//! The writes that lead to a recorded state.
//!
//! Each object is written once, and then has the mark of its release. A comparison alone would never end where a
//! webhook or an autoscaler changes the object too.

use crate::client::{DeleteOptions, Part, Propagation, Write};
use crate::controllers::cluster::cleanup::delete;
use crate::network::policy::is_fallback;
use crate::releases::{Record, Reference, WRITTEN_BY, compose_service, content};
use crate::rollout::{REVISION, mounts_claim};
use crate::snapshot::Snapshot;
use serde::Deserialize;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use steersman_domain::dynamic::Dynamic;
use steersman_domain::dynamic::builtin::NETWORK_POLICY;
use steersman_domain::object::DecodeError;
use steersman_domain::views::decode_text;
use steersman_domain::views::ingress::MAINTENANCE;
use steersman_domain::{Job, Key, Kind, Object, ObjectMeta, Pod, REVISION_HASH, ReplicaSet, Service, StatefulSet, Str};

const LAST_APPLIED: &str = "kubectl.kubernetes.io/last-applied-configuration";
const CHANGE_CAUSE: &str = "kubernetes.io/change-cause";

/// A decoded [`Record`].
#[derive(Debug, Default)]
pub(super) struct Target {
    objects: Vec<Staged>,
    /// The position of each object in `objects`.
    positions: BTreeMap<Key, usize>,
    /// The positions of the HTTPRoutes and GRPCRoutes.
    gateway_routes: Vec<usize>,
    removed: Vec<Key>,
    /// The Ingresses and routes, as `KIND/NAMESPACE/NAME`.
    pub(super) routes: Vec<String>,
    /// The changed fields, for the explanation of a failure.
    pub(super) changes: Vec<String>,
}

#[derive(Debug)]
struct Staged {
    stage: u32,
    object: Object,
}

/// The annotations that a release or its undo leaves on the objects that it writes.
pub(super) struct Stamp {
    pub(super) mark: String,
    /// The line of `rollout history`.
    pub(super) cause: String,
    /// For an undo: the mark of the release. An object without it has not been changed, and stays as it is.
    pub(super) undoes: Option<String>,
}

/// The writes that are still missing.
#[derive(Default)]
pub(super) struct Missing {
    pub(super) writes: Vec<Write>,
    /// An object that has to be gone first.
    pub(super) awaits_deletion: Option<Key>,
}

/// The manifest that an object was last applied from.
#[derive(Default, Deserialize)]
#[serde(default)]
struct LastApplied {
    spec: Value,
}

fn applied_spec(metadata: &ObjectMeta) -> Value {
    decode_text::<LastApplied>(metadata.annotations.get(LAST_APPLIED).map_or("", Str::as_str)).spec
}

pub(super) fn has_mark(object: &Object, mark: &str) -> bool {
    object.meta().annotations.get(WRITTEN_BY).is_some_and(|found| found == mark)
}

/// Returns the deletions of the Jobs of a release. A completed Job stays, so that the next attempt does not repeat it.
pub(super) fn unfinished_jobs(namespace: &str, mark: &str, snapshot: &Snapshot) -> Vec<Write> {
    let mut writes = Vec::new();
    for object in snapshot.objects_in(Kind::Job, namespace).filter(|it| has_mark(it, mark) && !it.meta().is_deleting())
    {
        if matches!(object, Object::Job(job) if has_completed(job)) {
            continue;
        }
        // The Service and the policy go first, since only the Job leads to them.
        let policies = snapshot.dynamic_in(&NETWORK_POLICY, namespace).filter(|policy| is_fallback(policy));
        let part = snapshot.objects_in(Kind::Service, namespace).chain(policies).find(|it| is_part_of(it, object));
        writes.push(delete(part.unwrap_or(object)));
    }
    writes
}

/// Returns whether an object belongs to a Job's Compose service and is not being deleted.
fn is_part_of(object: &Object, job: &Object) -> bool {
    compose_service(object.meta()) == Some(&job.meta().name) && !object.meta().is_deleting()
}

/// Returns whether a Job finished successfully.
fn has_completed(job: &Job) -> bool {
    job.finished().is_some_and(|end| end.kind == "Complete")
}

/// Returns an object as a record has it.
pub(super) fn manifest_of(object: &Object) -> Value {
    content(serde_json::from_slice(&object.manifest()).unwrap_or_default())
}

impl Target {
    pub(super) fn decode(record: &Record, namespace: &str) -> Result<Self, DecodeError> {
        let mut objects = Vec::new();
        for entry in &record.objects {
            objects.push(Staged { stage: entry.stage, object: entry.object(namespace)? });
        }
        let removed = record.removed.iter().filter_map(|reference| reference.key(namespace)).collect();
        let routes = record.routes.iter().map(|Reference { kind, name }| format!("{kind}/{namespace}/{name}"));
        let positions = objects.iter().enumerate().map(|(position, staged)| (staged.object.key(), position)).collect();
        let gateway_routes = (0..objects.len()).filter(|it| record.objects[*it].reference.is_gateway_route()).collect();
        let changes = record.changes.clone();
        Ok(Target { objects, positions, gateway_routes, removed, routes: routes.collect(), changes })
    }

    /// Returns the objects of this state, each with its stage.
    pub(super) fn staged(&self) -> impl Iterator<Item = (u32, &Object)> {
        self.objects.iter().map(|staged| (staged.stage, &staged.object))
    }

    pub(super) fn objects(&self) -> impl Iterator<Item = &Object> {
        self.staged().map(|(_, object)| object)
    }

    /// Returns its HTTPRoutes and GRPCRoutes.
    pub(super) fn gateway_routes(&self) -> impl Iterator<Item = &Object> {
        self.gateway_routes.iter().map(|position| &self.objects[*position].object)
    }

    pub(super) fn removed(&self) -> &[Key] {
        &self.removed
    }

    fn find(&self, key: &Key) -> Option<&Staged> {
        self.objects.get(*self.positions.get(key)?)
    }

    pub(super) fn stage_of(&self, key: &Key) -> Option<u32> {
        Some(self.find(key)?.stage)
    }

    /// Returns whether an object exists, and differs from this state.
    pub(super) fn updates(&self, key: &Key, snapshot: &Snapshot) -> bool {
        self.find(key).zip(snapshot.object(key)).is_some_and(|(wanted, live)| update(&wanted.object, live).is_some())
    }

    /// Returns the objects that have to be created or updated, and the Jobs that have to run.
    pub(super) fn changed(&self, snapshot: &Snapshot) -> BTreeSet<Key> {
        let changed = self.objects().filter(|wanted| match (snapshot.object(&wanted.key()), wanted) {
            (None, _) => true,
            (Some(Object::Job(live)), Object::Job(wanted)) => must_run_again(live, wanted),
            (Some(live), _) => update(wanted, live).is_some(),
        });
        changed.map(Object::key).collect()
    }

    /// Returns the objects that a release has written or deleted, given its mark.
    pub(super) fn written(&self, mark: &str, snapshot: &Snapshot) -> BTreeSet<Key> {
        let keys = self.positions.keys().filter(|key| snapshot.object(key).is_some_and(|live| has_mark(live, mark)));
        keys.chain(&self.removed).cloned().collect()
    }

    /// Returns the snapshot as it would be in this state, apart from the workloads.
    pub(super) fn applied_to(&self, snapshot: &Snapshot) -> Snapshot {
        let mut planned = snapshot.clone();
        for wanted in self.objects().filter(|wanted| !is_workload(wanted.kind())) {
            let key = wanted.key();
            planned
                .insert(&key, &snapshot.object(&key).map_or_else(|| wanted.clone(), |live| for_update(wanted, live)));
        }
        self.removed.iter().for_each(|key| planned.remove(key));
        planned
    }

    /// Returns whether a pod belongs to a workload that this state writes or deletes.
    pub(super) fn owns(&self, pod: &Pod, snapshot: &Snapshot) -> bool {
        let metadata = snapshot.manager::<ReplicaSet>(&pod.metadata).map_or(&pod.metadata, |set| &set.metadata);
        let workload = metadata.controller().and_then(|owner| snapshot.owner_key(&metadata.namespace, owner));
        workload.is_some_and(|key| self.positions.contains_key(&key) || self.removed.contains(&key))
    }

    pub(super) fn stage_after(&self, stage: u32) -> Option<u32> {
        self.objects.iter().map(|staged| staged.stage).filter(|later| *later > stage).min()
    }

    /// Returns the Jobs and the workloads up to a stage, as the snapshot has them.
    pub(super) fn workloads<'a>(&self, stage: u32, snapshot: &'a Snapshot) -> Vec<&'a Object> {
        let wanted = self.objects.iter().filter(|staged| staged.stage <= stage && is_workload(staged.object.kind()));
        wanted.filter_map(|staged| snapshot.object(&staged.object.key())).collect()
    }

    /// Returns an object up to a stage that does not exist, apart from the `held` ones.
    pub(super) fn absent(&self, stage: u32, held: &BTreeSet<Key>, snapshot: &Snapshot) -> Option<Key> {
        let keys = self.objects.iter().filter(|staged| staged.stage <= stage).map(|staged| staged.object.key());
        keys.filter(|key| !held.contains(key))
            .find(|key| snapshot.object(key).is_none_or(|object| object.meta().is_deleting()))
    }

    /// Returns the writes that the objects of a stage still need, apart from the `held` ones. Services and routes may
    /// have been held since an earlier stage.
    pub(super) fn missing(&self, stage: u32, held: &BTreeSet<Key>, stamp: &Stamp, snapshot: &Snapshot) -> Missing {
        let mut missing = Missing::default();
        let leaving: Vec<&Object> = self.leaving(stamp, snapshot).filter(|it| self.must_not_overlap(it)).collect();
        let mut must_leave_first = false;
        let due = self.staged().filter(|(own, object)| *own == stage || (*own < stage && can_be_held(object)));
        for wanted in due.map(|(_, object)| object).filter(|object| !held.contains(&object.key())) {
            match (snapshot.object(&wanted.key()), wanted) {
                // A renamed service must not run twice on its port or its volume.
                (None, Object::StatefulSet(_)) if !leaving.is_empty() => must_leave_first = true,
                (None, _) => missing.writes.push(Write::Create(stamp.put_on(for_creation(wanted)))),
                (Some(live), _) if live.meta().is_deleting() => missing.remove_first(live),
                (Some(live), _) if has_mark(live, &stamp.mark) => {}
                (Some(live), _) if stamp.undoes.as_ref().is_some_and(|mark| !has_mark(live, mark)) => {}
                (Some(live @ Object::Job(job)), Object::Job(wanted)) => {
                    if must_run_again(job, wanted) {
                        missing.remove_first(live);
                    }
                }
                (Some(live), _) => {
                    missing.writes.extend(update(wanted, live).map(|it| Write::Update(stamp.put_on(it), Part::Main)));
                }
            }
        }
        if must_leave_first {
            leaving.into_iter().for_each(|set| missing.remove_first(set));
        }
        missing
    }

    /// Returns whether a workload that is deleted has to be gone before a new StatefulSet starts. That includes the
    /// Deployment of a service that no longer asks for `start-first`.
    fn must_not_overlap(&self, leaving: &Object) -> bool {
        let ObjectMeta { namespace, name, .. } = leaving.meta();
        match leaving.kind() {
            Kind::StatefulSet => true,
            Kind::Deployment => {
                mounts_claim(leaving) && self.positions.contains_key(&Key::new(Kind::StatefulSet, namespace, name))
            }
            _ => false,
        }
    }

    /// Returns the live workloads whose pods a wanted one replaces: its earlier version, or those that stop before it is
    /// created, as after a rename.
    pub(super) fn predecessors<'a>(&self, wanted: &Object, snapshot: &'a Snapshot) -> Vec<&'a Object> {
        match snapshot.object(&wanted.key()) {
            Some(live) => vec![live],
            None if wanted.kind() == Kind::StatefulSet => self
                .removed
                .iter()
                .filter_map(|key| snapshot.object(key))
                .filter(|it| self.must_not_overlap(it))
                .collect(),
            None => Vec::new(),
        }
    }

    fn leaving<'a>(&'a self, stamp: &'a Stamp, snapshot: &'a Snapshot) -> impl Iterator<Item = &'a Object> {
        let live = self.removed.iter().filter_map(|key| snapshot.object(key));
        live.filter(|object| stamp.undoes.as_ref().is_none_or(|mark| has_mark(object, mark)))
    }

    /// Returns the deletions of the objects that this state does not have.
    pub(super) fn removals(&self, stamp: &Stamp, snapshot: &Snapshot) -> Vec<Write> {
        self.leaving(stamp, snapshot).filter(|object| !object.meta().is_deleting()).map(delete).collect()
    }
}

impl Missing {
    /// Deletes an object with its pods.
    fn remove_first(&mut self, object: &Object) {
        self.awaits_deletion = Some(object.key());
        if !object.meta().is_deleting() {
            let uid = Some(object.meta().uid.clone());
            let options = DeleteOptions { uid, propagation: Some(Propagation::Foreground), ..DeleteOptions::default() };
            self.writes.push(Write::Delete(object.key(), options));
        }
    }
}

impl Stamp {
    fn put_on(&self, mut object: Object) -> Object {
        let has_revisions = is_workload(object.kind()) && object.kind() != Kind::Job;
        let annotations = &mut object.meta_mut().annotations;
        annotations.insert(WRITTEN_BY, self.mark.as_str().into());
        if has_revisions {
            annotations.insert(CHANGE_CAUSE, self.cause.as_str().into());
        }
        object
    }
}

fn is_workload(kind: Kind) -> bool {
    matches!(kind, Kind::Deployment | Kind::StatefulSet | Kind::DaemonSet | Kind::Job)
}

fn can_be_held(object: &Object) -> bool {
    matches!(object.key().kind_names().kind, "Service" | "Ingress" | "HTTPRoute" | "GRPCRoute")
}

/// Returns the live object with the wanted content, unless it has that already.
fn update(wanted: &Object, live: &Object) -> Option<Object> {
    Some(for_update(wanted, live)).filter(|updated| manifest_of(updated) != manifest_of(live))
}

/// A Job cannot be changed, so it is replaced. One that has completed with this spec does not run again.
fn must_run_again(live: &Job, wanted: &Job) -> bool {
    live.finished().is_some_and(|end| end.kind == "Failed")
        || applied_spec(&live.metadata) != applied_spec(&wanted.metadata)
}

fn for_creation(wanted: &Object) -> Object {
    let mut object = wanted.clone();
    if let Object::Service(service) = &mut object {
        take_addresses(Arc::make_mut(service), &Service::default());
    }
    object
}

/// Returns the wanted object with the parts of the live one that belong to others.
fn for_update(wanted: &Object, live: &Object) -> Object {
    let mut object = match Dynamic::of(wanted).zip(Dynamic::of(live)) {
        Some((wanted, live)) => wanted.with_status_of(live),
        None => wanted.clone(),
    };
    match (&mut object, live) {
        (Object::Deployment(new), Object::Deployment(old)) if keeps_replicas(wanted, live) => {
            Arc::make_mut(new).spec.replicas = old.spec.replicas;
        }
        (Object::StatefulSet(new), Object::StatefulSet(old)) if keeps_replicas(wanted, live) => {
            Arc::make_mut(new).spec.replicas = old.spec.replicas;
        }
        (Object::Service(new), Object::Service(live)) => take_addresses(Arc::make_mut(new), live),
        _ => {}
    }
    let mut metadata = live.meta().clone();
    metadata.labels = wanted.meta().labels.clone();
    metadata.annotations = wanted.meta().annotations.clone();
    for key in [REVISION, CHANGE_CAUSE, MAINTENANCE] {
        match live.meta().annotations.get(key) {
            Some(value) => metadata.annotations.insert(key, value.clone()),
            None => metadata.annotations.remove(key),
        };
    }
    *object.meta_mut() = metadata;
    object
}

/// Returns whether neither manifest sets `replicas`. The count then belongs to `steer scale` or an autoscaler.
fn keeps_replicas(wanted: &Object, live: &Object) -> bool {
    [wanted, live].iter().all(|it| applied_spec(it.meta()).get("replicas").is_none())
}

/// Replaces the addresses and ports that the server has chosen for a recorded Service. They may be taken by now.
fn take_addresses(service: &mut Service, live: &Service) {
    let written: steersman_domain::ServiceSpec =
        steersman_domain::object::from_value(&applied_spec(&service.metadata)).unwrap_or_default();
    if written.cluster_ip.is_empty() && !service.is_headless() {
        service.spec.cluster_ip = live.spec.cluster_ip.clone();
        service.spec.cluster_ips = live.spec.cluster_ips.clone();
    }
    for port in service.spec.ports.iter_mut().filter(|port| port.node_port != 0) {
        if !written.ports.iter().any(|other| other.node_port == port.node_port) {
            let same = live.spec.ports.iter().find(|other| other.port == port.port && other.protocol == port.protocol);
            port.node_port = same.map_or(0, |same| same.node_port);
        }
    }
}

/// Returns the deletions of a StatefulSet's pods that are outdated and not ready. With the policy `OrderedReady`, such
/// a pod would block the change that mends it.
pub(super) fn unblock(set: &StatefulSet, snapshot: &Snapshot) -> Vec<Write> {
    if set.status.observed_generation < set.metadata.generation || set.spec.pod_management_policy == "Parallel" {
        return Vec::new();
    }
    let pods = snapshot.controlled::<Pod>(&set.metadata.uid);
    let blocking = pods.filter(|pod| pod.is_active() && !pod.is_ready() && is_outdated(pod, set));
    blocking.map(|pod| delete(&Object::Pod(Arc::clone(pod)))).collect()
}

/// Returns whether a pod was created from an earlier revision of its StatefulSet.
fn is_outdated(pod: &Pod, set: &StatefulSet) -> bool {
    pod.metadata.labels.get(REVISION_HASH) != Some(&set.status.update_revision)
}
