//! The property that a cluster under churn holds no more memory in its last week than in its first.
//!
//! Every hour of virtual time has one round, with names that no earlier round had. All timers run in between, and only
//! the heartbeats of nodes are slower than usual. The count is that of the allocator, so it includes every map, queue
//! and cache of the API, the store, the controllers, the scheduler and the agents. `STEERSMAN_WEEKS=52` runs a year.

use crate::ALLOCATOR;
use serde_json::{Value, json};
use std::time::Duration;
use steersman::simulation::{SimulatedCluster, Simulation};
use steersman::{Rebalancing, Snapshot};
use steersman_domain::{Namespace, Pod};

const HOUR: Duration = Duration::from_secs(3600);
const HOURS_PER_WEEK: usize = 7 * 24;
const DEFAULT_WEEKS: usize = 2;
const HEARTBEAT: Duration = Duration::from_secs(300);
const TIMEOUT: Duration = Duration::from_secs(900);

/// The tolerated growth in bytes, however long the run is. Names and revisions get more digits, and the nodes of trees
/// are not always equally full.
const TOLERANCE: usize = 32 << 10;

fn manifest(version: &str, kind: &str, namespace: &str, name: &str, spec: Value) -> Value {
    json!({"apiVersion": version, "kind": kind, "metadata": {"namespace": namespace, "name": name}, "spec": spec})
}

fn template(app: &str, round: usize) -> Value {
    let resources = json!({"requests": {"cpu": "100m"}});
    let container = json!({"name": "main", "image": app, "args": [format!("{round:05}")], "resources": resources});
    json!({"metadata": {"labels": {"app": app}}, "spec": {"containers": [container]}})
}

fn job(round: usize) -> Value {
    let mut template = template("job", round);
    template["metadata"]["annotations"] = json!({"steersman.io/simulated-run-for": "10s"});
    template["spec"]["restartPolicy"] = "Never".into();
    json!({"template": template})
}

/// Returns the objects that stay: a CronJob, and the definition of a custom kind.
fn permanent() -> Vec<Value> {
    let cron = json!({"schedule": "0 * * * *", "jobTemplate": {"spec": job(0)}});
    let schema = json!({"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": true}});
    let definition = json!({
        "group": "example.com", "scope": "Namespaced", "names": {"kind": "Widget", "plural": "widgets"},
        "versions": [{"name": "v1", "served": true, "storage": true, "schema": schema}],
    });
    vec![
        manifest("batch/v1", "CronJob", "default", "hourly", cron),
        json!({
            "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
            "metadata": {"name": "widgets.example.com"}, "spec": definition,
        }),
    ]
}

/// Each node caches its last 1,024 events. With three containers in every round, all caches fill in the first week.
fn daemon_set() -> Value {
    let containers = ["a", "b", "c"].map(|name| json!({"name": name, "image": "agent"}));
    let template = json!({"metadata": {"labels": {"app": "agent"}}, "spec": {"containers": containers}});
    json!({"selector": {"matchLabels": {"app": "agent"}}, "template": template})
}

/// Returns a new version of a Deployment, and a namespace with an object for most controllers.
fn objects_of_round(round: usize, namespace: &str) -> Vec<Value> {
    let selector = |app: &str| json!({"matchLabels": {"app": app}});
    let web = json!({"replicas": 2, "revisionHistoryLimit": 2, "selector": selector("web"), "template": template("web", round)});
    let claim = json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Mi"}}});
    let database = json!({
        "serviceName": "db", "selector": selector("db"), "template": template("db", round),
        "volumeClaimTemplates": [{"metadata": {"name": "data"}, "spec": claim}],
    });
    let backend = json!({"service": {"name": "db", "port": {"number": 80}}});
    let paths = json!([{"path": "/", "pathType": "Prefix", "backend": backend}]);
    let ingress = json!({"rules": [{"host": format!("{namespace}.test"), "http": {"paths": paths}}]});
    let policy = json!({"podSelector": selector("db"), "ingress": [{"from": [{"podSelector": selector("job")}]}]});
    let target = json!({"apiVersion": "apps/v1", "kind": "StatefulSet", "name": "db"});
    let scaler = json!({"scaleTargetRef": target, "maxReplicas": 1});
    let budget = json!({"selector": selector("db"), "minAvailable": 1});
    vec![
        manifest("apps/v1", "Deployment", "default", "web", web),
        json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": namespace}}),
        manifest("v1", "ResourceQuota", namespace, "pods", json!({"hard": {"pods": "10"}})),
        manifest("apps/v1", "StatefulSet", namespace, "db", database),
        manifest("v1", "Service", namespace, "db", json!({"selector": {"app": "db"}, "ports": [{"port": 80}]})),
        manifest("networking.k8s.io/v1", "Ingress", namespace, "db", ingress),
        manifest("networking.k8s.io/v1", "NetworkPolicy", namespace, "db", policy),
        manifest("autoscaling/v2", "HorizontalPodAutoscaler", namespace, "db", scaler),
        manifest("policy/v1", "PodDisruptionBudget", namespace, "db", budget),
        manifest("apps/v1", "DaemonSet", namespace, "agent", daemon_set()),
        manifest("batch/v1", "Job", namespace, "job", job(round)),
        manifest("example.com/v1", "Widget", namespace, "widget", json!({"round": round})),
    ]
}

async fn apply(cluster: &SimulatedCluster, objects: Vec<Value>) {
    for object in objects {
        cluster.apply(&object.to_string()).await.expect("it is valid");
    }
}

async fn play(cluster: &SimulatedCluster, round: usize) {
    let namespace = format!("round-{round:05}");
    apply(cluster, objects_of_round(round, &namespace)).await;
    let is_ready = |snapshot: &Snapshot| snapshot.get::<Pod>(&namespace, "db-0").is_some_and(|pod| pod.is_ready());
    cluster.until("the database is ready", TIMEOUT, is_ready).await.expect("it starts");
    cluster.crash_pod(&namespace, "db-0", 1).await.expect("it runs");
    cluster.sleep(Duration::from_secs(60)).await;
    cluster.delete::<Namespace>("", &namespace).await.expect("it exists");
    let is_gone = |snapshot: &Snapshot| snapshot.get::<Namespace>("", &namespace).is_none();
    cluster.until("the namespace is gone", TIMEOUT, is_gone).await.expect("it is deleted");
}

/// Returns the most bytes that were allocated at the end of an hour of this week.
async fn play_week(cluster: &SimulatedCluster, week: usize) -> usize {
    let mut peak = 0;
    for hour in 0..HOURS_PER_WEEK {
        let end = cluster.now() + HOUR;
        play(cluster, week * HOURS_PER_WEEK + hour).await;
        cluster.sleep(end - cluster.now()).await;
        let counts = ALLOCATOR.stats();
        peak = peak.max(counts.bytes_allocated - counts.bytes_deallocated);
    }
    peak
}

pub(crate) fn the_last_week_of_churn_holds_no_more_memory_than_the_first() {
    let weeks =
        std::env::var("STEERSMAN_WEEKS").map_or(DEFAULT_WEEKS, |weeks| weeks.parse().expect("a number of weeks"));
    let builder = Simulation::builder().heartbeat(HEARTBEAT).rebalancing(Rebalancing::default());
    let mut simulation = builder.untraced().start().expect("it starts");
    let set_up = async |cluster: &SimulatedCluster| {
        apply(cluster, permanent()).await;
        cluster.sleep(HOUR / 6).await;
    };
    simulation.run(set_up).expect("it ends");
    let mut peaks = Vec::with_capacity(weeks);
    for week in 0..weeks {
        peaks.push(simulation.run(async |cluster| play_week(cluster, week).await).expect("it ends"));
    }
    eprintln!("bytes by week: {peaks:?}");
    assert!(peaks[weeks - 1] <= peaks[0] + TOLERANCE, "the allocated bytes grow from week to week: {peaks:?}");
}
