//! The dependency controller: tells a pod with `steersman.io/depends-on`, by a condition, whether its containers may
//! start. The node of the pod cannot decide that, since nodes may read neither other pods nor Jobs.
//!
//! The condition is true while the pod is ready, and follows the dependencies at all other times. A stopping node
//! reports its pods as not ready first, so the condition is false in time to order their next start.
//!
//! The pods of a revision that has run do not wait for the Jobs of later revisions: see `awaited_jobs`.

use super::awaited_jobs::{self, Record};
use crate::client::{Part, Write};
use crate::controllers::changes::pod_versions;
use crate::controllers::{Moment, Outcome, Reconciler};
use crate::pod::{INTERRUPTED, STATUS_UNKNOWN};
use crate::rollout::RolloutStatus;
use crate::snapshot::Snapshot;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use steersman_domain::compose::{
    Awaited, DEPENDENCIES_MET, DEPENDENCY_FAILED, DEPENDS_ON, Dependency, STOPPED, WAITING_FOR_DEPENDENCY, items,
};
use steersman_domain::meta::set_condition;
use steersman_domain::ports::Change;
use steersman_domain::{
    Condition, ContainerStatus, Deployment, Job, Key, Kind, Object, Pod, PodTemplateSpec, ReplicaSet, Resource as _,
    StatefulSet, Str, Time,
};

/// The controller. Its keys are pods.
#[derive(Debug, Default)]
pub(crate) struct Dependencies {
    /// The pods whose condition follows their dependencies, by namespace. This saves a search at each change of a pod.
    following: BTreeMap<Str, BTreeSet<Key>>,
}

/// The reason why a dependency is not met. The text completes a sentence that begins with the workload.
#[derive(Debug, thiserror::Error)]
enum Unmet {
    #[error("does not exist")]
    Missing,
    #[error("is rolling out")]
    RollingOut,
    #[error("has not started")]
    NotStarted,
    #[error("is not healthy")]
    NotHealthy,
    #[error("is not complete")]
    NotComplete,
    #[error("has failed")]
    Failed,
}

/// A pod without a node is left alone, so that no write competes with its binding.
fn has_dependencies(pod: &Pod) -> bool {
    pod.metadata.annotations.contains_key(DEPENDS_ON) && pod.is_active() && !pod.spec.node_name.is_empty()
}

impl Reconciler for Dependencies {
    fn name(&self) -> &'static str {
        "dependency-controller"
    }

    fn triggers(&self, change: &Change, _: &Snapshot) -> Vec<Key> {
        let key = change.key();
        let is_revision = matches!(key.kind, Kind::ReplicaSet | Kind::ControllerRevision);
        if !is_revision && !matches!(key.kind, Kind::Pod | Kind::Deployment | Kind::StatefulSet | Kind::Job) {
            return Vec::new();
        }
        let mut keys: Vec<Key> = self.following.get(&key.namespace).into_iter().flatten().cloned().collect();
        if pod_versions(change).any(|pod| has_dependencies(pod)) && !keys.contains(key) {
            keys.push(key.clone());
        }
        keys
    }

    fn all(&self, snapshot: &Snapshot) -> Vec<Key> {
        snapshot.all::<Pod>().filter(|pod| has_dependencies(pod)).map(|pod| pod.key()).collect()
    }

    fn reconcile(&mut self, snapshot: &Snapshot, key: &Key, now: Moment) -> Outcome {
        let mut outcome = Outcome::default();
        let Some(pod) = snapshot.get::<Pod>(&key.namespace, &key.name).filter(|pod| has_dependencies(pod)) else {
            self.forget(key);
            return outcome;
        };
        let time = now.time.truncated();
        let condition = if pod.is_ready() {
            self.forget(key);
            met(time)
        } else {
            self.following.entry(key.namespace.clone()).or_default().insert(key.clone());
            judge(pod, snapshot, time)
        };
        if !condition.is_true() {
            outcome.why.push(condition.message.to_string());
        }
        let mut changed = Pod::clone(pod);
        if set_condition(&mut changed.status.conditions, condition) {
            outcome.writes.push(Write::Update(Object::Pod(Arc::new(changed)), Part::Status));
        }
        outcome
    }
}

impl Dependencies {
    fn forget(&mut self, pod: &Key) {
        let Some(pods) = self.following.get_mut(&pod.namespace) else { return };
        pods.remove(pod);
        if pods.is_empty() {
            self.following.remove(&pod.namespace);
        }
    }
}

fn met(now: Time) -> Condition {
    Condition::new(DEPENDENCIES_MET, true, "", "", now)
}

/// Returns the condition of a pod, which names the first dependency that is not met.
fn judge(pod: &Pod, snapshot: &Snapshot, now: Time) -> Condition {
    let record = Record::of_pod(pod, snapshot);
    for dependency in items(&pod.metadata, DEPENDS_ON).into_iter().filter_map(Dependency::parse) {
        if let Err(unmet) = check(dependency, &pod.metadata.namespace, record, snapshot) {
            let reason = if matches!(unmet, Unmet::Failed) { DEPENDENCY_FAILED } else { WAITING_FOR_DEPENDENCY };
            let message = format!("{}/{} {unmet}", dependency.kind.info().singular, dependency.name);
            return Condition::new(DEPENDENCIES_MET, false, reason, message, now);
        }
    }
    met(now)
}

/// `record` is that of the revision of the waiting pod.
fn check(dependency: Dependency<'_>, namespace: &str, record: Record<'_>, snapshot: &Snapshot) -> Result<(), Unmet> {
    let awaited = dependency.awaited;
    if awaited == Awaited::Completed && record.waives(namespace, dependency.name, snapshot) {
        return Ok(());
    }
    // A rollout that waits for a failed Job never ends, and must not keep a proxy from returning after a reboot.
    let accepts_former_pods = |template: &PodTemplateSpec| {
        record.exists() && awaited_jobs::pending(namespace, template, snapshot).next().is_some()
    };
    let key = Key::new(dependency.kind, namespace, dependency.name);
    match snapshot.object(&key).filter(|workload| !workload.meta().is_deleting()) {
        Some(Object::Deployment(deployment)) => match check_deployment(deployment, awaited, snapshot) {
            Err(Unmet::RollingOut) if accepts_former_pods(&deployment.spec.template) => {
                check_pods(pods_of(deployment, snapshot), awaited)
            }
            checked => checked,
        },
        Some(Object::StatefulSet(set)) => match check_stateful_set(set, awaited, snapshot) {
            Err(Unmet::RollingOut) if accepts_former_pods(&set.spec.template) => {
                check_pods(snapshot.controlled::<Pod>(&set.metadata.uid), awaited)
            }
            checked => checked,
        },
        Some(Object::Job(job)) => check_job(job, awaited, snapshot),
        _ => Err(Unmet::Missing),
    }
}

/// A pod of the former template does not count: an application that changes together with its database waits for the
/// new database. As in Docker Compose, nothing waits for a workload without replicas.
fn check_deployment(deployment: &Deployment, awaited: Awaited, snapshot: &Snapshot) -> Result<(), Unmet> {
    if deployment.replicas() == 0 {
        return Ok(());
    }
    if RolloutStatus::of_deployment(deployment).is_replacing_pods() {
        return Err(Unmet::RollingOut);
    }
    check_pods(pods_of(deployment, snapshot), awaited)
}

fn pods_of<'a>(deployment: &'a Deployment, snapshot: &'a Snapshot) -> impl Iterator<Item = &'a Arc<Pod>> {
    let sets = snapshot.controlled::<ReplicaSet>(&deployment.metadata.uid);
    sets.flat_map(|set| snapshot.controlled::<Pod>(&set.metadata.uid))
}

fn check_stateful_set(set: &StatefulSet, awaited: Awaited, snapshot: &Snapshot) -> Result<(), Unmet> {
    if set.replicas() == 0 {
        return Ok(());
    }
    if RolloutStatus::of_stateful_set(set).is_replacing_pods() {
        return Err(Unmet::RollingOut);
    }
    check_pods(snapshot.controlled::<Pod>(&set.metadata.uid), awaited)
}

fn check_job(job: &Job, awaited: Awaited, snapshot: &Snapshot) -> Result<(), Unmet> {
    match job.finished() {
        Some(end) if end.kind == "Failed" && awaited != Awaited::Started => Err(Unmet::Failed),
        Some(_) => Ok(()),
        None if awaited == Awaited::Completed => Err(Unmet::NotComplete),
        None => check_pods(snapshot.controlled::<Pod>(&job.metadata.uid), awaited),
    }
}

/// One pod is enough, so that a replica on a lost host delays nothing.
fn check_pods<'a>(pods: impl Iterator<Item = &'a Arc<Pod>>, awaited: Awaited) -> Result<(), Unmet> {
    let mut unmet = Unmet::NotStarted;
    for pod in pods.filter(|pod| pod.is_active()) {
        let containers = &pod.status.container_statuses;
        if containers.is_empty() || !containers.iter().all(has_started) {
            continue;
        }
        if awaited == Awaited::Started || pod.is_ready() && containers.iter().all(|container| container.ready.0) {
            return Ok(());
        }
        unmet = Unmet::NotHealthy;
    }
    Err(unmet)
}

/// Returns whether a container has started since its node or a user last stopped it. It may have ended by itself since.
fn has_started(container: &ContainerStatus) -> bool {
    let state = &container.state;
    state.running.is_some()
        || state.waiting.as_ref().is_some_and(|waiting| waiting.reason == "CrashLoopBackOff")
        || state
            .terminated
            .as_ref()
            .is_some_and(|end| ![INTERRUPTED, STATUS_UNKNOWN, STOPPED].contains(&end.reason.as_str()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controllers::garbage::cluster::{Cluster, running_pod};
    use crate::controllers::ownership::controller_reference;
    use serde_json::{Value, json};
    use steersman_domain::meta::condition;

    fn set_container(cluster: &mut Cluster, pod: &str, state: &Value, is_ready: bool) {
        let status = serde_json::from_value(json!({"name": "c", "state": state, "ready": is_ready})).unwrap();
        let ready = Condition::new("Ready", is_ready, "", "", cluster.now.time);
        cluster.edit::<Pod>("d", pod, |pod| {
            pod.status.container_statuses = vec![status];
            set_condition(&mut pod.status.conditions, ready);
        });
    }

    /// Returns the reason and the message of the condition of the pod `web`, which are empty if it is true.
    fn verdict(cluster: &mut Cluster, controller: &mut Dependencies) -> String {
        cluster.process_changes(controller);
        let web = cluster.get::<Pod>("d", "web");
        let met = condition(&web.status.conditions, DEPENDENCIES_MET).unwrap();
        if met.is_true() { String::new() } else { format!("{}: {}", met.reason, met.message) }
    }

    fn cluster_with(dependency: &str) -> Cluster {
        let mut cluster = Cluster::new();
        let mut web = running_pod("d", "web", "n", "");
        web.status.conditions.clear();
        web.metadata.annotations.insert(DEPENDS_ON, dependency.into());
        cluster.put(web);
        cluster
    }

    #[test]
    fn the_condition_follows_a_dependency_while_its_pod_is_not_ready() {
        let cluster = &mut cluster_with("statefulset/db=healthy");
        let controller = &mut Dependencies::default();
        assert_eq!(verdict(cluster, controller), "WaitingForDependency: statefulset/db does not exist");
        let set: StatefulSet = serde_json::from_value(json!({"metadata": {"namespace": "d", "name": "db"}})).unwrap();
        let mut db = running_pod("d", "db-0", "n", "");
        db.metadata.owner_references = vec![controller_reference(&*cluster.put(set))];
        cluster.put(db);
        let running = json!({"running": {}});
        let stopped = json!({"terminated": {"reason": INTERRUPTED}});
        for (pod, state, is_ready, expected) in [
            ("db-0", &running, false, "WaitingForDependency: statefulset/db is not healthy"),
            ("db-0", &running, true, ""),
            ("web", &running, true, ""),
            ("db-0", &stopped, false, ""),
            ("web", &stopped, false, "WaitingForDependency: statefulset/db has not started"),
            ("db-0", &running, true, ""),
        ] {
            set_container(cluster, pod, state, is_ready);
            assert_eq!(verdict(cluster, controller), expected, "{pod} {state}");
        }
        cluster.edit::<StatefulSet>("d", "db", |set| set.metadata.generation += 1);
        assert_eq!(verdict(cluster, controller), "WaitingForDependency: statefulset/db is rolling out");
        cluster.remove(&Key::new(Kind::Pod, "d", "web"));
        cluster.process_changes(controller);
        assert!(controller.following.is_empty());
    }

    #[test]
    fn a_job_must_complete() {
        let cluster = &mut cluster_with("job/migrate=completed");
        let controller = &mut Dependencies::default();
        for (conditions, expected) in [
            (json!([]), "WaitingForDependency: job/migrate is not complete"),
            (json!([{"type": "Failed", "status": "True"}]), "DependencyFailed: job/migrate has failed"),
            (json!([{"type": "Complete", "status": "True"}]), ""),
        ] {
            let job = json!({"metadata": {"namespace": "d", "name": "migrate"}, "status": {"conditions": conditions}});
            cluster.put::<Job>(serde_json::from_value(job).unwrap());
            assert_eq!(verdict(cluster, controller), expected);
        }
    }
}
