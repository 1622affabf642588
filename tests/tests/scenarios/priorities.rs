//! Preemption by priority, and gang scheduling.

use crate::Web;
use crate::fixture::{Setup, TestEnv, check, key, node_name};
use crate::history::State;
use serde_json::{Value, json};
use std::time::Duration;
use steersman_application::client::Write;
use steersman_domain::ledger::Resources;
use steersman_domain::meta::condition;
use steersman_domain::{Event, GANG, GANG_SIZE, Kind, Pod, Uid};

/// Nodes with one core.
fn small(nodes: usize) -> Setup {
    let size = Resources { cpu_milli: 1000, memory_bytes: 1 << 30, pods: 110, ..Resources::default() };
    Setup { nodes, size, ..Setup::default() }
}

fn class(name: &str, value: i32) -> Value {
    json!({"apiVersion": "scheduling.k8s.io/v1", "kind": "PriorityClass", "metadata": {"name": name}, "value": value})
}

fn pod(name: &str, cpu: &'static str, class: &str) -> Value {
    let mut pod = Web { cpu, ..Web::default() }.pod(name);
    if !class.is_empty() {
        pod["spec"]["priorityClassName"] = class.into();
    }
    pod
}

fn member(name: &str, cpu: &'static str, size: usize) -> Value {
    let mut pod = pod(name, cpu, "");
    pod["metadata"]["annotations"] = json!({GANG: "train", GANG_SIZE: size.to_string()});
    pod
}

fn ready(state: &State, name: &str) -> bool {
    state.get::<Pod>(name).is_some_and(Pod::is_ready)
}

/// Returns the reason why a pod is not bound.
fn pending_reason(state: &State, name: &str) -> String {
    let pod = state.get::<Pod>(name);
    pod.and_then(|p| condition(&p.status.conditions, "PodScheduled")).map(|c| c.message.to_string()).unwrap_or_default()
}

async fn event(env: &TestEnv, reason: &str) -> String {
    let state = env.until(reason, |s| s.all::<Event>().any(|e| e.reason == reason)).await;
    state.all::<Event>().find(|e| e.reason == reason).map(|e| e.message.to_string()).expect("just seen")
}

#[test]
fn a_high_priority_pod_preempts_the_lowest_priority_one() {
    check(
        small(2),
        async |env| {
            env.create(class("high", 1000)).await;
            env.create(class("middle", 10)).await;
            env.create(pod("low", "900m", "")).await;
            env.create(pod("middle", "900m", "middle")).await;
            env.until("both run", |s| ready(s, "low") && ready(s, "middle")).await;
            env.create(pod("high", "500m", "high")).await;
            let state = env
                .until("the place is promised", |s| {
                    s.get::<Pod>("high").is_some_and(|p| !p.status.nominated_node_name.is_empty())
                })
                .await;
            let node = state.get::<Pod>("low").expect("it ends with grace").spec.node_name.clone();
            assert_eq!(state.get::<Pod>("high").expect("there").status.nominated_node_name, node);
            // Capacity that is freed for a preempting pod is not available to others.
            env.create(pod("thief", "300m", "")).await;
            let ending = env.until("low ends", |s| s.get::<Pod>("low").is_some_and(|p| !p.is_active())).await;
            let low = ending.get::<Pod>("low").expect("still there");
            let target = condition(&low.status.conditions, "DisruptionTarget").expect("the condition is set");
            assert_eq!(target.reason, "PreemptionByScheduler");
            let state = env.until("high runs", |s| ready(s, "high")).await;
            let high = state.get::<Pod>("high").expect("there");
            assert_eq!((&high.spec.node_name, high.status.nominated_node_name.as_str()), (&node, ""));
            assert!(ready(&state, "middle"), "it was not in the way");
            assert_eq!(event(env, "Preempted").await, format!("Preempted by pod default/high on node {node}"));
            env.until("other pods can use the rest", |s| ready(s, "thief")).await;
        },
        |_| {},
    );
}

#[test]
fn a_scheduler_crash_during_preemption_adds_no_victims() {
    for writes in [1, 2, 3] {
        check(
            small(3),
            async |env| {
                env.create(class("high", 1000)).await;
                for name in ["a", "b", "c"] {
                    env.create(pod(name, "900m", "")).await;
                }
                env.until("all run", |s| ["a", "b", "c"].iter().all(|name| ready(s, name))).await;
                env.create(pod("high", "500m", "high")).await;
                env.with_crashing_scheduler(writes, "high runs", |s| ready(s, "high")).await;
                let state = env.state().await;
                assert_eq!(["a", "b", "c"].iter().filter(|name| ready(&state, name)).count(), 2);
            },
            |_| {},
        );
    }
}

#[test]
fn a_gang_is_bound_atomically() {
    let history = check(
        small(3),
        async |env| {
            env.create(pod("other", "900m", "")).await;
            env.until("it runs", |s| ready(s, "other")).await;
            for name in ["m1", "m2"] {
                env.create(member(name, "600m", 3)).await;
            }
            env.until("they wait for the third", |s| pending_reason(s, "m1").contains("2 are waiting here")).await;
            env.create(member("m3", "600m", 3)).await;
            let state = env.until("the gang does not fit", |s| pending_reason(s, "m3").contains("2 of 3 fit")).await;
            assert!(
                ["m1", "m2", "m3"].iter().all(|m| pending_reason(&state, m) == pending_reason(&state, "m3")),
                "{}",
                pending_reason(&state, "m1")
            );
            // Other pods can use the capacity meanwhile.
            env.create(pod("small", "500m", "")).await;
            env.until("a small one runs", |s| ready(s, "small")).await;
            for name in ["other", "small"] {
                env.delete(Kind::Pod, name, Default::default()).await;
            }
            env.until("the gang runs", |s| ["m1", "m2", "m3"].iter().all(|m| ready(s, m))).await;
        },
        |_| {},
    );
    history.each(|step| {
        let bound = |m: &&&str| step.state.get::<Pod>(m).is_some_and(|p| !p.spec.node_name.is_empty());
        let bound = ["m1", "m2", "m3"].iter().filter(bound).count();
        assert!(!step.ends_transaction || bound == 0 || bound == 3, "{bound} of 3 are bound");
    });
}

#[test]
fn a_gang_that_loses_a_race_is_bound_elsewhere_or_not_at_all() {
    check(
        Setup { schedulers: 3, ..small(4) },
        async |env| {
            // Three schedulers compete for the members; a manually bound one is removed from their
            // plans.
            for n in 0..4 {
                env.create(member(&format!("m{n}"), "800m", 4)).await;
            }
            let bind = Write::Bind { pod: key(Kind::Pod, "m0"), uid: Uid::default(), node: node_name(0).into() };
            let _ = env.cluster.client().write(vec![bind], &Default::default()).await;
            env.within(Duration::from_secs(120), "all run", |s| (0..4).all(|n| ready(s, &format!("m{n}")))).await;
        },
        |_| {},
    );
}
