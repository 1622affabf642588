//! Updates of a service that waits for its migration.

use crate::fixture::{Setup, TestEnv, check};
use crate::history::{State, image};
use crate::{Web, set_version};
use serde_json::{Value, json};
use std::time::Duration;
use steersman_application::client::Propagation;
use steersman_domain::compose::DEPENDS_ON;
use steersman_domain::{Job, Kind};

const MINUTE: Duration = Duration::from_secs(60);

/// The ways in which a workload replaces its pods.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Update {
    Rolling,
    Recreate,
    Stateful,
}

impl Update {
    const ALL: [Update; 3] = [Update::Rolling, Update::Recreate, Update::Stateful];

    fn kind(self) -> Kind {
        if self == Update::Stateful { Kind::StatefulSet } else { Kind::Deployment }
    }

    fn workload(self, name: &str, depends_on: &str) -> Value {
        let mut workload = Web { replicas: 1, ..Web::default() }.deployment();
        workload["kind"] = self.kind().info().kind.into();
        workload["metadata"]["name"] = name.into();
        let spec = &mut workload["spec"];
        spec["selector"]["matchLabels"]["app"] = name.into();
        spec["template"]["metadata"] = json!({"labels": {"app": name}, "annotations": {DEPENDS_ON: depends_on}});
        match self {
            Update::Rolling => spec["strategy"]["rollingUpdate"] = json!({"maxSurge": 1, "maxUnavailable": 0}),
            Update::Recreate => spec["strategy"] = json!({"type": "Recreate"}),
            Update::Stateful => {
                spec.as_object_mut().expect("fields").remove("strategy");
                spec["podManagementPolicy"] = "Parallel".into();
            }
        }
        workload
    }
}

/// Returns a migration that takes half a minute.
fn migration(version: &str, exit_code: u8) -> Value {
    let annotations =
        json!({"steersman.io/simulated-run-for": "30s", "steersman.io/simulated-exit-code": exit_code.to_string()});
    let template = json!({
        "metadata": {"labels": {"app": "migrate"}, "annotations": annotations},
        "spec": {"restartPolicy": "Never", "containers": [{"name": "main", "image": version}]},
    });
    let spec = json!({"backoffLimit": 0, "template": template});
    json!({"apiVersion": "batch/v1", "kind": "Job", "metadata": {"name": "migrate"}, "spec": spec})
}

async fn start(env: &TestEnv, update: Update) {
    env.create(migration("v1", 0)).await;
    env.create(update.workload("web", "job/migrate=completed")).await;
    env.until("the first version serves", |state| serving(state) == ["v1"]).await;
}

/// Replaces the Job, and then the template, as an apply does.
async fn release(env: &TestEnv, update: Update, version: &str, exit_code: u8) {
    env.delete(Kind::Job, "migrate", Propagation::Background).await;
    env.create(migration(version, exit_code)).await;
    env.edit(update.kind(), "web", |workload| set_version(workload, version)).await;
}

fn serving(state: &State) -> Vec<&str> {
    state.active("web").into_iter().filter(|pod| pod.is_ready()).map(image).collect()
}

fn has_ended(state: &State) -> bool {
    state.get::<Job>("migrate").is_some_and(|job| job.finished().is_some())
}

/// Deletes the ready pod of a workload, as a drain does.
async fn evict(env: &TestEnv, app: &str) {
    let state = env.state().await;
    let pod = &state.active(app).into_iter().find(|pod| pod.is_ready()).expect("a ready pod").metadata;
    env.delete(Kind::Pod, &pod.name, Propagation::Background).await;
    env.until("the pod is gone", |state| state.pods(app).iter().all(|other| other.metadata.uid != pod.uid)).await;
}

#[test]
fn the_old_pod_serves_until_a_migration_has_completed() {
    for update in Update::ALL {
        let scenario = async |env: &mut TestEnv| {
            start(env, update).await;
            let first = env.state().await.pods("web")[0].metadata.uid.clone();
            let is_first = |state: &State| state.active("web").iter().any(|pod| pod.metadata.uid == first);
            release(env, update, "v2", 1).await;
            env.advance(MINUTE).await;
            let state = env.state().await;
            assert!(has_ended(&state) && is_first(&state) && serving(&state) == ["v1"], "{update:?}");

            release(env, update, "v3", 0).await;
            let state = env.until("the first pod stops", |state| !is_first(state)).await;
            assert!(has_ended(&state), "{update:?}");
            env.until("the third version serves", |state| serving(state) == ["v3"]).await;
        };
        check(Setup::default(), scenario, |history| {
            history.each(|step| assert!(!serving(step.state).contains(&"v2"), "{update:?}"));
        });
    }
}

#[test]
fn a_revision_that_has_run_returns_whatever_becomes_of_a_later_migration() {
    for update in Update::ALL {
        let scenario = async |env: &mut TestEnv| {
            start(env, update).await;
            let web = format!("{}/web=healthy", update.kind().info().singular);
            env.create(Update::Rolling.workload("proxy", &web)).await;
            env.until("the proxy serves", |state| state.available("proxy") == 1).await;

            release(env, update, "v2", 1).await;
            evict(env, "web").await;
            let state = env.until("it returns during the migration", |state| serving(state) == ["v1"]).await;
            assert!(!has_ended(&state), "{update:?}");
            env.until("the migration fails", has_ended).await;
            evict(env, "web").await;
            evict(env, "proxy").await;
            env.until("both return", |state| serving(state) == ["v1"] && state.available("proxy") == 1).await;

            env.edit(update.kind(), "web", |workload| set_version(workload, "v1")).await;
            env.delete(Kind::Job, "migrate", Propagation::Background).await;
            evict(env, "web").await;
            env.until("it returns without a Job", |state| serving(state) == ["v1"]).await;
        };
        check(Setup::default(), scenario, |_| {});
    }
}

#[test]
fn a_new_pod_waits_while_its_own_migration_runs_again() {
    for update in Update::ALL {
        let scenario = async |env: &mut TestEnv| {
            start(env, update).await;
            release(env, update, "v1", 0).await;
            evict(env, "web").await;
            let state = env.until("it returns", |state| serving(state) == ["v1"]).await;
            assert!(has_ended(&state), "{update:?}");
        };
        check(Setup::default(), scenario, |_| {});
    }
}

#[test]
fn the_old_pod_frees_a_host_port_that_the_migration_needs() {
    let with_port = |mut workload: Value| {
        workload["spec"]["template"]["spec"]["containers"][0]["ports"] = json!([{"containerPort": 80, "hostPort": 80}]);
        workload
    };
    let scenario = async |env: &mut TestEnv| {
        env.create(migration("v1", 0)).await;
        env.create(with_port(Update::Stateful.workload("web", "job/migrate=completed"))).await;
        env.until("the first version serves", |state| serving(state) == ["v1"]).await;
        env.delete(Kind::Job, "migrate", Propagation::Background).await;
        env.create(with_port(migration("v2", 0))).await;
        env.edit(Kind::StatefulSet, "web", |workload| set_version(workload, "v2")).await;
        env.until("the second version serves", |state| serving(state) == ["v2"]).await;
    };
    check(Setup { nodes: 1, ..Setup::default() }, scenario, |_| {});
}
