//! The findings that an alert waits for, since something that the cluster does on purpose may be their cause.

use async_trait::async_trait;
use serde_json::{Value, json};
use std::time::Duration;
use steersman::Snapshot;
use steersman_application::releases::{RELEASE, definitions};
use steersman_diagnosis::{Collection, Log, Reader, Subject, Survey, Tracker, Traffic};
use steersman_domain::dynamic::builtin::{CUSTOM_RESOURCE_DEFINITION, INGRESS};
use steersman_domain::{Key, Kind, Object, Time};

const NOW: i64 = 1_800_000_000;

#[derive(Debug, PartialEq)]
enum Outcome {
    Nothing,
    Waits,
    Alert,
}

/// A cluster in which the pod `noisy` has logged an error in each of the last five seconds.
struct WithLog(Snapshot);

#[async_trait]
impl Reader for WithLog {
    async fn list(&self, collection: &Collection) -> Result<Vec<Object>, String> {
        self.0.list(collection).await
    }

    async fn log(&self, log: &Log) -> Option<String> {
        let lines = (0..5).rev().map(|seconds| format!("{} ERROR the index is damaged\n", ago(seconds)));
        (log.pod.name == "noisy").then(|| lines.collect())
    }
}

fn ago(seconds: i64) -> Time {
    Time::from_secs(NOW - seconds)
}

/// Returns a pod whose readiness has changed some seconds ago. `container` is the status of its container.
fn pod(name: &str, changed: i64, mut container: Value) -> Value {
    container["name"] = "main".into();
    let ready = if container["ready"] == true { "True" } else { "False" };
    let conditions = json!([{"type": "Ready", "status": ready, "lastTransitionTime": ago(changed)}]);
    json!({
        "metadata": {"name": name, "namespace": "shop", "uid": name, "creationTimestamp": ago(3600)},
        "spec": {"nodeName": "node", "restartPolicy": "Always", "containers": [{"name": "main", "image": name}]},
        "status": {"phase": "Running", "conditions": conditions, "containerStatuses": [container]},
    })
}

fn ended(name: &str, seconds: i64, reason: &str, code: i32) -> Value {
    let end = json!({"exitCode": code, "reason": reason, "finishedAt": ago(seconds)});
    pod(name, seconds, json!({"restartCount": 3, "state": {"terminated": end}}))
}

fn ready(name: &str, seconds: i64, last_end: &str) -> Value {
    let last = json!({"terminated": {"exitCode": 143, "reason": last_end}});
    pod(name, seconds, json!({"ready": true, "state": {"running": {"startedAt": ago(seconds)}}, "lastState": last}))
}

/// Returns a pod with a request of `steer compose`. Such a pod stays ready while its container is stopped.
fn requested(request: &str, mut pod: Value) -> Value {
    pod["metadata"]["annotations"] = json!({"steersman.io/run": request});
    pod["status"]["conditions"] = json!([{"type": "Ready", "status": "True", "lastTransitionTime": ago(3600)}]);
    pod
}

/// Returns a ready node with further conditions.
fn node(mut conditions: Vec<Value>) -> Value {
    conditions.push(json!({"type": "Ready", "status": "True"}));
    json!({"metadata": {"name": "node"}, "status": {"conditions": conditions}})
}

async fn outcome(pods: &[Value], release: Option<&str>) -> Outcome {
    outcome_on(node(Vec::new()), pods, release).await
}

async fn outcome_on(node: Value, pods: &[Value], release: Option<&str>) -> Outcome {
    let mut snapshot = Snapshot::default();
    let mut put = |like: Key, json: Value| {
        let object = Collection::of(&like).decode(json).expect("an object");
        snapshot.insert(&object.key(), &object);
    };
    put(Key::cluster(Kind::Node, ""), node);
    for pod in pods {
        put(Key::new(Kind::Pod, "shop", ""), pod.clone());
    }
    if let Some(phase) = release {
        for mut definition in definitions() {
            definition["status"] = json!({"conditions": [{"type": "Established", "status": "True"}]});
            put(CUSTOM_RESOURCE_DEFINITION.key("", ""), definition);
        }
        let metadata = json!({"name": "shop-2", "namespace": "shop"});
        let status = json!({"phase": phase});
        let release =
            json!({"apiVersion": "steersman.io/v1", "kind": "Release", "metadata": metadata, "status": status});
        put(RELEASE.key("shop", ""), release);
    }
    outcome_of(Survey::of(&WithLog(snapshot), &Subject::Cluster, ago(0)).await)
}

fn outcome_of(survey: Survey) -> Outcome {
    let mut tracker = Tracker::new(Duration::ZERO).patient(Duration::from_secs(600));
    let changes = tracker.update(survey, Duration::ZERO);
    match (changes.new.is_empty(), tracker.is_waiting()) {
        (false, _) => Outcome::Alert,
        (true, true) => Outcome::Waits,
        (true, false) => Outcome::Nothing,
    }
}

#[tokio::test]
async fn a_container_that_its_node_has_stopped_has_not_failed() {
    for reason in ["AgentStopped", "Replaced", "Stopped"] {
        for code in [0, 137, 143] {
            assert_eq!(outcome(&[ended("web", 1, reason, code)], None).await, Outcome::Nothing, "{reason} {code}");
        }
    }
    assert_eq!(outcome(&[ended("web", 1, "Error", 137)], None).await, Outcome::Alert);
}

#[tokio::test]
async fn the_crash_of_a_client_waits_only_for_a_short_interruption() {
    let cases = [
        ("the database is stopping", requested("stop", ready("db", 3600, "Error")), Outcome::Waits),
        ("it is stopped", requested("stop", ended("db", 30, "Stopped", 0)), Outcome::Waits),
        ("it stays down", requested("stop", ended("db", 130, "Stopped", 0)), Outcome::Alert),
        ("it is started again", requested("start:1", ready("db", 5, "Stopped")), Outcome::Waits),
        ("it has failed itself", ended("db", 30, "Error", 1), Outcome::Alert),
        ("it came back after the crash", ready("db", 5, "Replaced"), Outcome::Waits),
        ("it came back before the crash", ready("db", 20, "Replaced"), Outcome::Alert),
        ("both have just restarted with their node", ready("db", 20, "AgentStopped"), Outcome::Waits),
        ("that was a while ago", ready("db", 50, "AgentStopped"), Outcome::Alert),
    ];
    for (description, database, expected) in cases {
        assert_eq!(outcome(&[ended("web", 10, "Error", 1), database], None).await, expected, "{description}");
    }
}

#[tokio::test]
async fn errors_of_a_container_that_has_just_started_wait() {
    for (seconds, expected) in [(20, Outcome::Waits), (50, Outcome::Alert)] {
        let running = json!({"ready": true, "state": {"running": {"startedAt": ago(seconds)}}});
        assert_eq!(outcome(&[pod("noisy", seconds, running)], None).await, expected, "{seconds}");
    }
}

/// A cluster in which all requests of the Ingress `web` have failed for the last 20 seconds.
struct WithOutage(Snapshot);

#[async_trait]
impl Reader for WithOutage {
    async fn list(&self, collection: &Collection) -> Result<Vec<Object>, String> {
        self.0.list(collection).await
    }

    async fn traffic(&self, _: &[Key]) -> Traffic {
        let slices = [20, 15, 10, 5, 0].map(|seconds| json!({"end": ago(seconds), "requests": 10, "failures": 10}));
        let route = json!({"route": {"kind": "Ingress", "namespace": "shop", "name": "web"}, "backends": [],
            "requests": 50, "failures": 50, "failing": [{"service": "", "slices": slices}]});
        Traffic { routes: vec![serde_json::from_value(route).expect("a route")], ..Traffic::default() }
    }
}

#[tokio::test]
async fn requests_that_began_to_fail_after_the_objects_were_read_wait_for_the_next_diagnosis() {
    let ingress = json!({"apiVersion": "networking.k8s.io/v1", "kind": "Ingress", "metadata": {"name": "web", "namespace": "shop"}});
    let ingress = INGRESS.object(ingress).expect("an Ingress");
    let mut snapshot = Snapshot::default();
    snapshot.insert(&ingress.key(), &ingress);
    let cluster = WithOutage(snapshot);
    for (age, expected) in [(0, Outcome::Alert), (20, Outcome::Waits), (30, Outcome::Waits)] {
        let mut survey = Survey::of(&cluster, &Subject::Cluster, ago(age)).await;
        survey.diagnosis.findings.retain(|finding| finding.reason == "RequestsFail");
        assert_eq!(outcome_of(survey), expected, "the diagnosis began {age} s ago");
    }
}

#[tokio::test]
async fn a_release_judges_its_own_failures() {
    let crash = [ended("web", 10, "Error", 1)];
    for phase in ["RollingOut", "Observing", "Undoing"] {
        assert_eq!(outcome(&crash, Some(phase)).await, Outcome::Waits, "{phase}");
    }
    for phase in ["Pending", "Succeeded", "Undone", "Failed"] {
        assert_eq!(outcome(&crash, Some(phase)).await, Outcome::Alert, "{phase}");
    }
}

#[tokio::test]
async fn the_link_to_a_node_that_was_stopped_may_be_down_for_a_while() {
    for (seconds, expected) in [(10, Outcome::Waits), (130, Outcome::Alert)] {
        let link = json!({"type": "LinkDown", "status": "True", "lastTransitionTime": ago(seconds)});
        assert_eq!(outcome_on(node(vec![link]), &[], None).await, expected, "{seconds}");
    }
}

#[tokio::test]
async fn the_pod_of_a_drained_node_may_wait_a_moment() {
    for (seconds, expected) in [(20, Outcome::Waits), (130, Outcome::Alert)] {
        let mut drained = node(Vec::new());
        drained["spec"] = json!({"unschedulable": true});
        drained["status"]["allocatable"] = json!({"cpu": "2", "memory": "4Gi", "pods": "110"});
        let mut unplaced = json!({"type": "PodScheduled", "status": "False", "reason": "Unschedulable"});
        unplaced["lastTransitionTime"] = json!(ago(seconds));
        let pod = json!({
            "metadata": {"name": "web", "namespace": "shop", "uid": "web", "creationTimestamp": ago(seconds)},
            "spec": {"containers": [{"name": "main", "image": "web"}]},
            "status": {"phase": "Pending", "conditions": [unplaced]},
        });
        assert_eq!(outcome_on(drained, &[pod], None).await, expected, "{seconds}");
    }
}
