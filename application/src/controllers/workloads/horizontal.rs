//! The horizontal pod autoscaler controller: every 15 seconds it gets the desired replicas of each
//! workload from the autoscaler, scales it, and records events. Usage comes from the heartbeats of
//! nodes. Source of the rules: Kubernetes `pkg/controller/podautoscaler/horizontal.go`.

use crate::autoscaling::{HorizontalAutoScaler, MetricBoard, SCALED_TO_ZERO, remember};
use crate::client::{Part, Write};
use crate::controllers::nodes::heartbeats::Heartbeats;
use crate::controllers::{Moment, Note, Outcome, Reconciler};
use crate::snapshot::Snapshot;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::dynamic::{builtin::REPLICATION_CONTROLLER, replication};
use steersman_domain::meta::{condition, set_condition};
use steersman_domain::ports::{AutoScaler, Change, ScaleDecision, ScaleHistory, ScaleInput};
use steersman_domain::{
    AlwaysI32, Condition, CrossReference, Deployment, HorizontalPodAutoscaler, HorizontalPodAutoscalerStatus, Key,
    Kind, Object, Pod, ReplicaSet, Resource, StatefulSet, Time,
};

/// Sync period of each autoscaler, as in Kubernetes.
pub const SYNC: Duration = Duration::from_secs(15);

/// On an autoscaler: set it to any value to request an immediate sync. It is removed afterwards.
pub const LOOK_NOW: &str = "steersman.io/look-now";

/// State of an autoscaler.
#[derive(Clone, Debug, Default)]
struct AutoscalerState {
    history: ScaleHistory,
    /// True if the history is initialized.
    is_initialized: bool,
    /// Monotonic time of the next sync.
    due: Duration,
    /// Time and previous replicas of the last scaling, until its result is observed.
    scaled: Option<(Time, i32)>,
}

impl AutoscalerState {
    /// Returns whether the last scaling failed because of a concurrent write.
    fn has_failed(&self, snapshot: &Snapshot, autoscaler: &HorizontalPodAutoscaler) -> bool {
        self.scaled.is_some_and(|(_, from)| {
            let target = target(snapshot, &autoscaler.metadata.namespace, &autoscaler.spec.scale_target_ref);
            target.is_ok_and(|target| target.spec_replicas == from)
        })
    }

    /// Initializes the history after a start or change of leader: the current size is the first
    /// recommendation and holds for the stabilization window.
    fn init(&mut self, replicas: i32, now: Time) {
        if !std::mem::replace(&mut self.is_initialized, true) {
            self.history.recommendations.push((now, replicas));
        }
    }

    /// Removes a failed scaling from the history, so that it does not limit the next one.
    fn drop_failed_scaling(&mut self, replicas: i32) {
        let Some((at, from)) = self.scaled.take() else { return };
        if replicas == from {
            self.history.ups.retain(|(then, _)| *then != at);
            self.history.downs.retain(|(then, _)| *then != at);
        }
    }
}

/// The horizontal pod autoscaler controller.
pub struct Autoscalers {
    scaler: Arc<dyn AutoScaler>,
    sync_period: Duration,
    reported: Arc<MetricBoard>,
    states: BTreeMap<Key, AutoscalerState>,
    heartbeats: Heartbeats,
}

impl std::fmt::Debug for Autoscalers {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Autoscalers").field("known", &self.states.len()).finish_non_exhaustive()
    }
}

impl Default for Autoscalers {
    fn default() -> Self {
        Autoscalers::new(Arc::new(HorizontalAutoScaler), SYNC, Arc::default())
    }
}

impl Autoscalers {
    /// Creates a controller with an autoscaler, its sync period and the reported metrics.
    pub fn new(scaler: Arc<dyn AutoScaler>, sync_period: Duration, reported: Arc<MetricBoard>) -> Self {
        Autoscalers { scaler, sync_period, reported, states: BTreeMap::new(), heartbeats: Heartbeats::default() }
    }
}

impl Reconciler for Autoscalers {
    fn name(&self) -> &'static str {
        "horizontal-pod-autoscaler"
    }

    fn triggers(&self, change: &Change, _: &Snapshot) -> Vec<Key> {
        let key = change.key();
        if key.kind == Kind::HorizontalPodAutoscaler { vec![key.clone()] } else { Vec::new() }
    }

    fn all(&self, snapshot: &Snapshot) -> Vec<Key> {
        snapshot.all::<HorizontalPodAutoscaler>().map(|autoscaler| autoscaler.key()).collect()
    }

    fn reconcile(&mut self, snapshot: &Snapshot, key: &Key, now: Moment) -> Outcome {
        let Some(autoscaler) = snapshot.get::<HorizontalPodAutoscaler>(&key.namespace, &key.name) else {
            self.states.remove(key);
            return Outcome::default();
        };
        let before = self.states.get(key);
        let due = before.map_or(Duration::ZERO, |states| states.due);
        let has_failed = || before.is_some_and(|states| states.has_failed(snapshot, autoscaler));
        let is_new = autoscaler.status.observed_generation != Some(autoscaler.metadata.generation);
        let is_requested = autoscaler.metadata.annotations.contains_key(LOOK_NOW);
        if now.monotonic < due && !is_new && !is_requested && !has_failed() {
            return Outcome { requeue_after: Some(due - now.monotonic), ..Outcome::default() };
        }
        let mut states = self.states.get_mut(key).map(std::mem::take).unwrap_or_default();
        let mut outcome = Outcome { requeue_after: Some(self.sync_period), ..Outcome::default() };
        states.due = now.monotonic + self.sync_period;
        match target(snapshot, &key.namespace, &autoscaler.spec.scale_target_ref) {
            Ok(target) => {
                states.drop_failed_scaling(target.spec_replicas);
                states.init(target.spec_replicas, now.time);
                let metrics = self.heartbeats.metrics(snapshot, &target.pods, now.monotonic);
                let reported = self.reported.read();
                let input = ScaleInput {
                    autoscaler,
                    spec_replicas: target.spec_replicas,
                    status_replicas: target.status_replicas,
                    pods: &target.pods,
                    metrics: &metrics,
                    reported: &reported,
                    history: &states.history,
                    now: now.time,
                };
                let decision = validate_decision(self.scaler.decide(&input), &input);
                let scales = decision.replicas.is_some_and(|replicas| replicas != target.spec_replicas);
                let history = remember(&input, &decision, scales);
                apply_decision(autoscaler, &target, decision, &mut outcome, now.time);
                states.history = history;
                states.scaled = scales.then_some((now.time, target.spec_replicas));
            }
            Err(reason) => report_missing_target(autoscaler, &reason, &mut outcome, now.time),
        }
        self.states.insert(key.clone(), states);
        outcome
    }
}

/// Validates a decision, because custom autoscalers may return any value.
pub fn validate_decision(decision: ScaleDecision, input: &ScaleInput<'_>) -> ScaleDecision {
    let max = input.autoscaler.spec.max_replicas.max(input.spec_replicas);
    let Some(replicas) = decision.replicas.filter(|replicas| !(0..=max).contains(replicas)) else { return decision };
    let message = format!(
        "the autoscaler returned {replicas} replicas, but only 0 to {max} are allowed, so the target was not scaled"
    );
    ScaleDecision {
        replicas: None,
        recommendation: None,
        conditions: vec![("ScalingActive", false, "InvalidDecision", message.clone())],
        failures: vec![("InvalidDecision", message)],
        ..decision
    }
}

/// The scale target.
struct Target<'a> {
    object: Object,
    spec_replicas: i32,
    status_replicas: i32,
    pods: Vec<&'a Pod>,
}

fn target<'a>(snapshot: &'a Snapshot, namespace: &str, to: &CrossReference) -> Result<Target<'a>, String> {
    let not_found = |plural: &str| format!("{plural} {:?} not found", to.name);
    match to.kind.as_str() {
        "Deployment" => {
            let found = snapshot.get::<Deployment>(namespace, &to.name).ok_or_else(|| not_found("deployments.apps"))?;
            let sets = snapshot.controlled::<ReplicaSet>(&found.metadata.uid);
            Ok(Target {
                object: Object::Deployment(found.clone()),
                spec_replicas: found.spec.replicas.unwrap_or(1),
                status_replicas: found.status.replicas,
                pods: sets.flat_map(|set| snapshot.controlled::<Pod>(&set.metadata.uid)).map(|pod| &**pod).collect(),
            })
        }
        "ReplicaSet" => {
            let found = snapshot.get::<ReplicaSet>(namespace, &to.name).ok_or_else(|| not_found("replicasets.apps"))?;
            Ok(Target {
                object: Object::ReplicaSet(found.clone()),
                spec_replicas: found.spec.replicas.unwrap_or(1),
                status_replicas: found.status.replicas.0,
                pods: snapshot.controlled::<Pod>(&found.metadata.uid).map(|pod| &**pod).collect(),
            })
        }
        "StatefulSet" => {
            let found =
                snapshot.get::<StatefulSet>(namespace, &to.name).ok_or_else(|| not_found("statefulsets.apps"))?;
            Ok(Target {
                object: Object::StatefulSet(found.clone()),
                spec_replicas: found.spec.replicas.unwrap_or(1),
                status_replicas: found.status.replicas.0,
                pods: snapshot.controlled::<Pod>(&found.metadata.uid).map(|pod| &**pod).collect(),
            })
        }
        "ReplicationController" => {
            let found = snapshot.object(&REPLICATION_CONTROLLER.key(namespace, &to.name));
            let found = found.and_then(|object| Some((object, replication::as_replica_set(object)?)));
            let (object, set) = found.ok_or_else(|| not_found("replicationcontrollers"))?;
            Ok(Target {
                object: object.clone(),
                spec_replicas: set.replicas(),
                status_replicas: set.status.replicas.0,
                pods: snapshot.controlled::<Pod>(&set.metadata.uid).map(|pod| &**pod).collect(),
            })
        }
        kind => Err(format!("a {kind} cannot be scaled: use a Deployment, ReplicaSet or StatefulSet")),
    }
}

fn scaled(object: &Object, replicas: i32) -> Object {
    match object {
        Object::Deployment(old) => {
            let mut new = Deployment::clone(old);
            new.spec.replicas = Some(replicas);
            Object::Deployment(Arc::new(new))
        }
        Object::ReplicaSet(old) => {
            let mut new = ReplicaSet::clone(old);
            new.spec.replicas = Some(replicas);
            Object::ReplicaSet(Arc::new(new))
        }
        Object::StatefulSet(old) => {
            let mut new = StatefulSet::clone(old);
            new.spec.replicas = Some(replicas);
            Object::StatefulSet(Arc::new(new))
        }
        other => replication::with_replicas(other, replicas).unwrap_or_else(|| other.clone()),
    }
}

fn note(autoscaler: &HorizontalPodAutoscaler, is_warning: bool, reason: &'static str, message: String) -> Note {
    Note { about: autoscaler.key(), uid: autoscaler.metadata.uid.clone(), is_warning, reason, message }
}

/// Scales the target and records the result.
fn apply_decision(
    autoscaler: &HorizontalPodAutoscaler,
    target: &Target<'_>,
    decision: ScaleDecision,
    outcome: &mut Outcome,
    now: Time,
) {
    let mut status = autoscaler.status.clone();
    let mut conditions = vec![(
        "AbleToScale",
        true,
        "SucceededGetScale",
        "the HPA controller was able to get the target's current scale".to_owned(),
    )];
    // A custom autoscaler need not report conditions, so nothing else would clear this one.
    if condition(&status.conditions, "ScalingActive").is_some_and(|active| active.reason == "InvalidDecision") {
        conditions.push((
            "ScalingActive",
            true,
            "ValidDecision",
            "the autoscaler returned a valid decision".to_owned(),
        ));
    }
    conditions.extend(decision.conditions);
    let desired = decision.replicas.unwrap_or(target.spec_replicas);
    if desired == target.spec_replicas {
        outcome.why.push(format!("keeping {desired} replicas: {}", summarize(&conditions)));
    } else {
        let message = format!("New size: {desired}; reason: {}", decision.reason);
        outcome.why.push(message.clone());
        let write = Write::Update(scaled(&target.object, desired), Part::Main);
        outcome.write_with_event(write, note(autoscaler, false, "SuccessfulRescale", message));
        let able = format!("the HPA controller was able to update the target scale to {desired}");
        conditions.push(("AbleToScale", true, "SucceededRescale", able));
        status.last_scale_time = Some(now);
    }
    if desired == 0 && target.spec_replicas > 0 {
        let message = "the HPA controller scaled the workload to zero";
        conditions.push((SCALED_TO_ZERO, true, "ScaledToZero", message.to_owned()));
    } else if target.spec_replicas > 0 && condition(&status.conditions, SCALED_TO_ZERO).is_some() {
        // This waits for the replicas, since a write that scales up from zero may fail and must be repeated.
        let message = "the HPA controller did not scale the workload to zero";
        conditions.push((SCALED_TO_ZERO, false, "NotScaledToZero", message.to_owned()));
    }
    for (reason, message) in decision.failures {
        outcome.why.push(format!("{reason}: {message}"));
        outcome.notes.push(note(autoscaler, true, reason, message));
    }
    status.current_metrics = decision.current;
    status.current_replicas = target.status_replicas;
    status.desired_replicas = AlwaysI32(desired);
    write_status(autoscaler, status, conditions, outcome, now);
}

fn summarize(conditions: &[(&'static str, bool, &'static str, String)]) -> String {
    let last = conditions.iter().rfind(|c| c.0 != "ScalingLimited" || c.1);
    last.map_or_else(String::new, |(_, _, reason, message)| format!("{reason}: {message}"))
}

/// Reports that the target cannot be scaled.
fn report_missing_target(autoscaler: &HorizontalPodAutoscaler, reason: &str, outcome: &mut Outcome, now: Time) {
    outcome.why.push(format!("FailedGetScale: {reason}"));
    outcome.notes.push(note(autoscaler, true, "FailedGetScale", reason.to_owned()));
    let message = format!("the HPA controller was unable to get the target's current scale: {reason}");
    let conditions = vec![("AbleToScale", false, "FailedGetScale", message)];
    write_status(autoscaler, autoscaler.status.clone(), conditions, outcome, now);
}

fn write_status(
    autoscaler: &HorizontalPodAutoscaler,
    mut status: HorizontalPodAutoscalerStatus,
    conditions: Vec<(&'static str, bool, &'static str, String)>,
    outcome: &mut Outcome,
    now: Time,
) {
    status.observed_generation = Some(autoscaler.metadata.generation);
    for (kind, value, reason, message) in conditions {
        set_condition(&mut status.conditions, Condition::new(kind, value, reason, message, now));
    }
    if status != autoscaler.status || autoscaler.metadata.annotations.contains_key(LOOK_NOW) {
        let mut changed = HorizontalPodAutoscaler::clone(autoscaler);
        changed.metadata.annotations.remove(LOOK_NOW);
        changed.status = status;
        outcome.writes.push(Write::Update(Object::HorizontalPodAutoscaler(Arc::new(changed)), Part::Status));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;
    use steersman_domain::ports::MockAutoScaler;
    use steersman_domain::{Revision, Stored};

    #[test]
    fn annotation_triggers_an_immediate_sync() {
        let mut scaler: HorizontalPodAutoscaler = serde_json::from_value(json!({
            "metadata": {"name": "web", "namespace": "d", "uid": "u", "generation": 1},
            "spec": {"scaleTargetRef": {"kind": "Deployment", "name": "web"}, "maxReplicas": 3},
        }))
        .expect("an autoscaler");
        let key = scaler.key();
        let mut controller = Autoscalers::default();
        let mut look = |scaler: &HorizontalPodAutoscaler, at: u64| {
            let mut snapshot = Snapshot::default();
            let object = HorizontalPodAutoscaler::into_object(Arc::new(scaler.clone()));
            snapshot.put(&steersman_domain::Stored::new(key.clone(), steersman_domain::Revision(1), object));
            let now = Moment { time: Time::from_secs(1000), monotonic: Duration::from_secs(at) };
            let outcome = controller.reconcile(&snapshot, &key, now);
            let written = outcome.writes.into_iter().find_map(|write| match write {
                Write::Update(Object::HorizontalPodAutoscaler(scaler), Part::Status) => Some(scaler),
                _ => None,
            });
            (written, outcome.requeue_after)
        };
        let (written, _) = look(&scaler, 0);
        scaler = HorizontalPodAutoscaler::clone(&written.expect("its status"));
        assert_eq!(look(&scaler, 5), (None, Some(Duration::from_secs(10))), "not before its time");
        scaler.metadata.annotations.insert(LOOK_NOW, "".into());
        let (written, next) = look(&scaler, 6);
        let written = written.expect("the annotation is removed");
        assert_eq!((written.metadata.annotations.is_empty(), next), (true, Some(SYNC)));
        assert_eq!(look(&written, 7), (None, Some(Duration::from_secs(14))), "and that is all");
    }

    #[test]
    fn failed_scaling_is_retried_immediately() {
        let mut snapshot = Snapshot::default();
        let meta = |uid: &str| json!({"name": "web", "namespace": "d", "uid": uid, "generation": 1});
        let deployment = |replicas: i32| json!({"metadata": meta("u"), "spec": {"replicas": replicas}});
        put(&mut snapshot, Kind::Deployment, deployment(1));
        let spec = json!({"scaleTargetRef": {"kind": "Deployment", "name": "web"}, "minReplicas": 2, "maxReplicas": 3});
        let scaler = json!({"metadata": meta("h"), "spec": spec, "status": {"observedGeneration": 1}});
        let key = put(&mut snapshot, Kind::HorizontalPodAutoscaler, scaler);
        let mut controller = Autoscalers::default();
        let mut scales = |snapshot: &Snapshot, at: u64| {
            let now = Moment { time: Time::from_secs(1000), monotonic: Duration::from_secs(at) };
            let writes = controller.reconcile(snapshot, &key, now).writes;
            writes.iter().any(|write| matches!(write, Write::Update(Object::Deployment(_), _)))
        };
        assert!(scales(&snapshot, 20));
        assert!(scales(&snapshot, 21), "it still has one");
        put(&mut snapshot, Kind::Deployment, deployment(2));
        assert!(!scales(&snapshot, 22), "now it has two");
        put(&mut snapshot, Kind::Deployment, deployment(1));
        assert!(scales(&snapshot, 36), "an external revert is handled by the next sync");
    }

    #[test]
    fn a_raised_minimum_wakes_only_a_target_that_the_autoscaler_scaled_to_zero() {
        for (status, scales) in [("True", true), ("False", false)] {
            let mut snapshot = Snapshot::default();
            let meta = |uid: &str| json!({"name": "web", "namespace": "d", "uid": uid});
            put(&mut snapshot, Kind::Deployment, json!({"metadata": meta("u"), "spec": {"replicas": 0}}));
            let spec =
                json!({"scaleTargetRef": {"kind": "Deployment", "name": "web"}, "minReplicas": 1, "maxReplicas": 3});
            let conditions = json!([{"type": SCALED_TO_ZERO, "status": status}]);
            let scaler = json!({"metadata": meta("h"), "spec": spec, "status": {"conditions": conditions}});
            let key = put(&mut snapshot, Kind::HorizontalPodAutoscaler, scaler);
            let now = Moment { time: Time::from_secs(1000), monotonic: Duration::ZERO };
            let writes = Autoscalers::default().reconcile(&snapshot, &key, now).writes;
            assert_eq!(writes.iter().any(|write| matches!(write, Write::Update(Object::Deployment(_), _))), scales);
        }
    }

    #[test]
    fn an_empty_history_begins_with_the_current_size() {
        let mut scaler = MockAutoScaler::new();
        scaler.expect_decide().returning(|input| ScaleDecision {
            replicas: input.history.recommendations.first().map(|(_, replicas)| *replicas),
            recommendation: Some(1),
            reason: String::new(),
            conditions: Vec::new(),
            current: Vec::new(),
            failures: Vec::new(),
        });
        let mut snapshot = Snapshot::default();
        let meta = |uid: &str| json!({"name": "web", "namespace": "d", "uid": uid});
        put(&mut snapshot, Kind::Deployment, json!({"metadata": meta("u"), "spec": {"replicas": 4}}));
        let spec = json!({"scaleTargetRef": {"kind": "Deployment", "name": "web"}, "maxReplicas": 9});
        let key = put(&mut snapshot, Kind::HorizontalPodAutoscaler, json!({"metadata": meta("h"), "spec": spec}));
        let mut controller = Autoscalers::new(Arc::new(scaler), SYNC, Arc::default());
        for at in [0, 15] {
            let now = Moment { time: Time::from_secs(1000 + at), monotonic: Duration::from_secs(at.unsigned_abs()) };
            let outcome = controller.reconcile(&snapshot, &key, now);
            assert!(!outcome.writes.iter().any(|write| matches!(write, Write::Update(Object::Deployment(_), _))));
        }
        let begun = &controller.states[&key].history.recommendations;
        assert_eq!(begun.iter().map(|(_, replicas)| *replicas).collect::<Vec<_>>(), [4, 1, 1], "initialized only once");
    }

    fn put(snapshot: &mut Snapshot, kind: Kind, value: serde_json::Value) -> Key {
        let object = Object::from_value(kind, value).expect("an object");
        let key = Key::new(kind, "d", &object.meta().name);
        snapshot.put(&Stored::new(key.clone(), Revision(1), object));
        key
    }

    #[test]
    fn invalid_decision_does_not_scale() {
        for replicas in [-7, 10, i32::MAX] {
            let mut scaler = MockAutoScaler::new();
            scaler.expect_decide().returning(move |_| ScaleDecision {
                replicas: Some(replicas),
                recommendation: Some(replicas),
                reason: "for fun".into(),
                conditions: Vec::new(),
                current: Vec::new(),
                failures: Vec::new(),
            });
            let mut snapshot = Snapshot::default();
            let meta = json!({"name": "web", "namespace": "d", "uid": "u"});
            put(&mut snapshot, Kind::Deployment, json!({"metadata": meta, "spec": {"replicas": 3}}));
            let to = json!({"kind": "Deployment", "name": "web"});
            let meta = json!({"name": "web", "namespace": "d", "uid": "h"});
            let spec = json!({"scaleTargetRef": to, "maxReplicas": 9});
            let key = put(&mut snapshot, Kind::HorizontalPodAutoscaler, json!({"metadata": meta, "spec": spec}));
            let mut controller = Autoscalers::new(Arc::new(scaler), SYNC, Arc::default());
            let now = Moment { time: Time::from_secs(1_000_000), monotonic: Duration::ZERO };
            let outcome = controller.reconcile(&snapshot, &key, now);
            let scales = |write: &Write| matches!(write, Write::Update(Object::Deployment(_), _));
            assert!(!outcome.writes.iter().any(scales), "{replicas}: {:?}", outcome.writes);
            assert!(
                outcome.notes.iter().any(|note| note.reason == "InvalidDecision"),
                "{replicas}: {:?}",
                outcome.notes
            );
        }
    }
}
