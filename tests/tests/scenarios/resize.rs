//! Resizes of running pods, between their node and the scheduler.

use crate::Web;
use crate::fixture::{Setup, TestEnv, check, key, node_name};
use crate::history::{History, State};
use serde_json::{Value, json};
use std::time::Duration;
use steersman_application::client::{Client as _, Part, Propagation, WriteOptions};
use steersman_domain::ledger::{Resources, counts};
use steersman_domain::meta::condition;
use steersman_domain::{Kind, Object, Pod, RESIZE_IN_PROGRESS, RESIZE_PENDING};
use steersman_driver::api::{FieldTracker, TrackedUpdate};

struct Subresource;

impl FieldTracker for Subresource {
    fn track(&self, _: TrackedUpdate<'_>, _: &mut Object) {}

    fn is_for_resize(&self) -> bool {
        true
    }
}

fn one_core() -> Setup {
    let size = Resources { cpu_milli: 1000, memory_bytes: 1 << 30, pods: 110, ..Resources::default() };
    Setup { nodes: 1, size, ..Setup::default() }
}

fn pod(name: &str, cpu: &'static str) -> Value {
    Web { cpu, ..Web::default() }.pod(name)
}

async fn resize(env: &TestEnv, name: &str, cpu: &str) {
    let stored = env.api.get(&key(Kind::Pod, name)).await.expect("there");
    let mut value: Value = serde_json::from_slice(&stored.json()).expect("JSON");
    value["metadata"].as_object_mut().expect("an object").remove("resourceVersion");
    value["spec"]["containers"][0]["resources"]["requests"]["cpu"] = cpu.into();
    let object = Object::from_value(Kind::Pod, value).expect("a pod");
    env.api.update_tracked(object, Part::Main, &WriteOptions::default(), &Subresource).await.expect("accepted");
}

fn enacted(pod: &Pod) -> i64 {
    let resources = pod.status.container("main").and_then(|status| status.resources.get().cloned());
    resources.map_or(0, |resources| Resources::of_list(&resources.requests).cpu_milli)
}

/// Waits until a pod is ready with these thousandths of a core, and with this reason for a pending resize.
async fn runs_with(env: &TestEnv, name: &str, cpu: i64, pending: &str) -> i32 {
    let holds = |pod: &Pod| {
        let conditions = &pod.status.conditions;
        pod.is_ready()
            && enacted(pod) == cpu
            && pod.status.observed_generation == pod.metadata.generation
            && condition(conditions, RESIZE_PENDING).map_or("", |c| &c.reason) == pending
            && condition(conditions, RESIZE_IN_PROGRESS).is_none()
    };
    let state = env.until(&format!("{name} has {cpu}m {pending}"), |s| s.get::<Pod>(name).is_some_and(holds)).await;
    state.get::<Pod>(name).expect("just seen").status.container_statuses[0].restart_count.0
}

fn never_above_one_core(history: &History) {
    history.each(|step| assert!(step.state.all::<Pod>().filter(|pod| counts(pod)).map(enacted).sum::<i64>() <= 1000));
}

#[test]
fn a_resize_waits_for_room_and_frees_room() {
    let scenario = async |env: &mut TestEnv| {
        env.create(pod("a", "400m")).await;
        env.create(pod("b", "400m")).await;
        runs_with(env, "a", 400, "").await;
        resize(env, "a", "600m").await;
        runs_with(env, "a", 600, "").await;
        resize(env, "a", "900m").await;
        runs_with(env, "a", 600, "Deferred").await;
        env.kill_agent(&node_name(0));
        env.start_agent(&node_name(0));
        env.advance(Duration::from_secs(10)).await;
        runs_with(env, "a", 600, "Deferred").await;
        env.create(pod("c", "300m")).await;
        env.delete(Kind::Pod, "b", Propagation::Background).await;
        runs_with(env, "a", 900, "").await;
        let is_waiting = |state: &State| state.get::<Pod>("c").is_some_and(|pod| pod.spec.node_name.is_empty());
        assert!(is_waiting(&env.state().await), "the resize was first");
        resize(env, "a", "700m").await;
        runs_with(env, "c", 300, "").await;
        assert_eq!(runs_with(env, "a", 700, "").await, 0);
    };
    check(one_core(), scenario, never_above_one_core);
}

#[test]
fn an_infeasible_resize_blocks_no_other_pod() {
    let scenario = async |env: &mut TestEnv| {
        env.create(pod("a", "400m")).await;
        runs_with(env, "a", 400, "").await;
        resize(env, "a", "64").await;
        runs_with(env, "a", 400, "Infeasible").await;
        env.create(pod("b", "2")).await;
        env.advance(Duration::from_secs(1)).await;
        resize(env, "b", "500m").await;
        runs_with(env, "b", 500, "").await;
        resize(env, "a", "400m").await;
        runs_with(env, "a", 400, "").await;
        resize(env, "a", "64").await;
        runs_with(env, "a", 400, "Infeasible").await;
        env.delete(Kind::Pod, "a", Propagation::Background).await;
    };
    check(one_core(), scenario, never_above_one_core);
}

#[test]
fn a_resize_policy_restarts_the_container_once() {
    let scenario = async |env: &mut TestEnv| {
        let mut pod = pod("a", "400m");
        pod["spec"]["restartPolicy"] = "OnFailure".into();
        pod["spec"]["containers"][0]["resizePolicy"] =
            json!([{"resourceName": "cpu", "restartPolicy": "RestartContainer"}]);
        env.create(pod).await;
        runs_with(env, "a", 400, "").await;
        resize(env, "a", "200m").await;
        let is_in_progress = |pod: &Pod| condition(&pod.status.conditions, RESIZE_IN_PROGRESS).is_some();
        let state = env.until("it stops", |s| s.get::<Pod>("a").is_some_and(is_in_progress)).await;
        assert_eq!(state.get::<Pod>("a").expect("just seen").requests().cpu_milli, 400, "it holds them until it ends");
        runs_with(env, "a", 200, "").await;
        env.advance(Duration::from_secs(60)).await;
        assert_eq!(runs_with(env, "a", 200, "").await, 1);
    };
    check(one_core(), scenario, never_above_one_core);
}
