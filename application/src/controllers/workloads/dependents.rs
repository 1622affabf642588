//! The dependents controller orders the end of pods whose deletions arrive together, as those of a drain or of
//! `kubectl delete -f` do. It marks in advance what other pods depend on: pods by a condition, for which their node
//! delays the stop, and Services by a finalizer, which keeps their names.

use crate::client::{Part, Write};
use crate::controllers::{Moment, Outcome, Reconciler};
use crate::snapshot::Snapshot;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::compose::{
    CONTAINER_NAMES, DEPENDENTS_STOPPING, DEPENDS_ON, HAS_DEPENDENTS, SERVICE_LABEL, needed_services,
};
use steersman_domain::meta::{condition, set_condition};
use steersman_domain::ports::Change;
use steersman_domain::{Condition, Key, Kind, Node, Object, ObjectMeta, Pod, Service, Str, Time};

/// The finalizer that keeps a Service while dependent pods still need its names.
const FINALIZER: &str = "steersman.io/dependents";
/// The time for which a deleted Service awaits the deletion of its dependents. Timestamps have whole seconds.
const SERVICE_DELAY: Duration = Duration::from_secs(2);
/// The interval at which the nodes of terminating dependents are checked.
const NODE_CHECK: Duration = Duration::from_secs(5);

/// The controller. Its keys are namespaces.
#[derive(Debug, Default)]
pub(crate) struct Dependents {
    /// The namespaces that have dependents. This saves a search at each change of a pod elsewhere.
    namespaces: BTreeSet<Str>,
}

/// The services of a namespace on which pods depend.
struct RequiredServices<'a> {
    by_any: BTreeSet<&'a str>,
    /// The services that have to wait for a terminating pod.
    by_stopping: BTreeSet<&'a str>,
}

impl Reconciler for Dependents {
    fn name(&self) -> &'static str {
        "dependents-controller"
    }

    fn triggers(&self, change: &Change, _: &Snapshot) -> Vec<Key> {
        let key = change.key();
        let (Change::Put { after: stored, .. } | Change::Delete { before: stored, .. }) = change;
        let is_concerned = matches!(key.kind, Kind::Pod | Kind::Service)
            && (self.namespaces.contains(&key.namespace) || takes_part(&stored.object));
        if is_concerned { vec![namespace_key(&key.namespace)] } else { Vec::new() }
    }

    fn all(&self, snapshot: &Snapshot) -> Vec<Key> {
        let objects = snapshot.objects(Kind::Pod).chain(snapshot.objects(Kind::Service));
        let namespaces: BTreeSet<&Str> = objects.filter(|it| takes_part(it)).map(|it| &it.meta().namespace).collect();
        namespaces.into_iter().map(|namespace| namespace_key(namespace)).collect()
    }

    fn reconcile(&mut self, snapshot: &Snapshot, key: &Key, now: Moment) -> Outcome {
        let namespace = &key.name;
        let pods: Vec<&Pod> =
            snapshot.in_namespace::<Pod>(namespace).map(Arc::as_ref).filter(|pod| is_placed(pod)).collect();
        let stopping: Vec<&Pod> = pods.iter().copied().filter(|pod| is_stopping(pod, snapshot)).collect();
        let needed = RequiredServices { by_any: needed_by(&pods), by_stopping: needed_by(&stopping) };
        if needed.by_any.is_empty() {
            self.namespaces.remove(namespace);
        } else {
            self.namespaces.insert(namespace.clone());
        }
        let mut outcome = Outcome::default();
        if !needed.by_stopping.is_empty() {
            outcome.requeue_after(NODE_CHECK);
        }
        outcome.writes.extend(pods.iter().filter_map(|pod| mark_pod(pod, &needed, now.time.truncated())));
        for service in snapshot.in_namespace::<Service>(namespace) {
            mark_service(service, &needed, now.time, &mut outcome);
        }
        outcome
    }
}

fn namespace_key(namespace: &str) -> Key {
    Key::cluster(Kind::Namespace, namespace)
}

/// Returns whether an object is a dependent, or has a mark.
fn takes_part(object: &Object) -> bool {
    match object {
        Object::Pod(pod) => pod.metadata.annotations.contains_key(DEPENDS_ON) || is_marked(pod),
        other => other.meta().has_finalizer(FINALIZER),
    }
}

fn is_marked(pod: &Pod) -> bool {
    condition(&pod.status.conditions, HAS_DEPENDENTS).is_some_and(Condition::is_true)
}

/// A pod without a node is left alone, so that no write competes with its binding.
fn is_placed(pod: &Pod) -> bool {
    !pod.spec.node_name.is_empty() && !pod.is_terminal()
}

/// A pod on a lost node may terminate for ever, so it delays no other.
fn is_stopping(pod: &Pod, snapshot: &Snapshot) -> bool {
    pod.metadata.is_deleting() && snapshot.get::<Node>("", &pod.spec.node_name).is_some_and(|node| node.is_ready())
}

fn needed_by<'a>(pods: &[&'a Pod]) -> BTreeSet<&'a str> {
    needed_services(&pods.iter().map(|pod| &pod.metadata).collect::<Vec<_>>())
}

fn service_of(metadata: &ObjectMeta) -> &str {
    metadata.labels.get(SERVICE_LABEL).map_or("", Str::as_str)
}

fn mark_pod(pod: &Pod, needed: &RequiredServices<'_>, now: Time) -> Option<Write> {
    let service = service_of(&pod.metadata);
    let is_needed = needed.by_any.contains(service);
    if !is_needed && !is_marked(pod) {
        return None;
    }
    let must_wait = pod.metadata.is_deleting() && needed.by_stopping.contains(service);
    let reason = if must_wait { DEPENDENTS_STOPPING } else { "" };
    let mut conditions = pod.status.conditions.clone();
    if !set_condition(&mut conditions, Condition::new(HAS_DEPENDENTS, is_needed, reason, "", now)) {
        return None;
    }
    let mut changed = pod.clone();
    changed.status.conditions = conditions;
    Some(Write::Update(Object::Pod(Arc::new(changed)), Part::Status))
}

/// The Services of projects from earlier releases get no finalizer, since a script may expect them to vanish at once.
fn mark_service(service: &Service, needed: &RequiredServices<'_>, now: Time, outcome: &mut Outcome) {
    let metadata = &service.metadata;
    let name = service_of(metadata);
    let has_finalizer = metadata.has_finalizer(FINALIZER);
    let mut is_kept = metadata.annotations.contains_key(CONTAINER_NAMES) && needed.by_any.contains(name);
    if let Some(deleted_at) = metadata.deletion_timestamp {
        let delay = deleted_at.after(SERVICE_DELAY).since(now);
        is_kept = is_kept && has_finalizer && (!delay.is_zero() || needed.by_stopping.contains(name));
        if is_kept && !delay.is_zero() {
            outcome.requeue_after(delay);
        }
    }
    if is_kept == has_finalizer {
        return;
    }
    let mut changed = service.clone();
    if is_kept {
        changed.metadata.finalizers.push(FINALIZER.into());
    } else {
        changed.metadata.finalizers.retain(|finalizer| finalizer != FINALIZER);
    }
    outcome.writes.push(Write::Update(Object::Service(Arc::new(changed)), Part::Main));
}
