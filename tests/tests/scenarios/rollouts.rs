//! Deployments: creation, scaling, updates, rollbacks, stuck rollouts, and crashing controllers.

use crate::fixture::{Setup, TestEnv, check, slow_to_open};
use crate::history::{State, image};
use crate::{Web, set_version};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::time::Duration;
use steersman_application::client::{Client as _, WriteOptions};
use steersman_domain::meta::condition;
use steersman_domain::ports::ContainerSpec;
use steersman_domain::{Deployment, EndpointSlice, Kind, Object, ReplicaSet};
use steersman_driver::node_agent::SimulatedLife;

/// Creates `web` and waits until all its pods are ready.
async fn up(env: &TestEnv, web: &Web) {
    env.create(web.deployment()).await;
    env.until("web is rolled out", |s| s.rolled_out("web", web.version, web.replicas)).await;
}

async fn roll_to(env: &TestEnv, version: &str) {
    env.edit(Kind::Deployment, "web", |d| set_version(d, version)).await;
}

/// Start condition for bounds: all replicas were available once.
fn all_serve(replicas: usize) -> impl Fn(&State) -> bool {
    move |state| state.available("web") == replicas
}

/// Changes the notation of the resource requests of a Deployment.
fn request(deployment: &mut Value, cpu: &str) {
    deployment["spec"]["template"]["spec"]["containers"][0]["resources"] = json!({"requests": {"cpu": cpu}});
}

#[test]
fn another_spelling_of_the_template_replaces_no_pod() {
    check(
        Setup::default(),
        async |env| {
            // An object as stored by an earlier release: without canonical values, and with unknown
            // fields.
            let mut old = Web::default().deployment();
            request(&mut old, "0.1");
            old["metadata"]["namespace"] = json!("default");
            old["spec"]["template"]["spec"]["bogus"] = json!(1);
            old["spec"]["template"]["spec"]["containers"][0]["tty"] = json!(false);
            let object = Object::from_value(Kind::Deployment, old).expect("a deployment");
            env.api.create(object, &WriteOptions::default()).await.expect("created");
            env.until("web is rolled out", |s| s.rolled_out("web", Web::default().version, 3)).await;
            let mut new = Web::default().deployment();
            request(&mut new, "100m");
            env.create(new).await;
            env.edit(Kind::Deployment, "web", |d| request(d, "1e-1")).await;
            env.advance(Duration::from_secs(60)).await;
            let last = env.until("web is rolled out still", |s| s.rolled_out("web", Web::default().version, 3)).await;
            assert_eq!(last.all::<ReplicaSet>().count(), 1, "{last}");
            assert_eq!(last.get::<Deployment>("web").expect("there").metadata.generation, 1);
        },
        |_| {},
    );
}

#[test]
fn a_deployment_comes_up_and_serves() {
    check(
        Setup::default(),
        async |env| {
            env.create(Web::service()).await;
            up(env, &Web::default()).await;
            let state = env
                .until("three addresses serve", |s| {
                    let ready = |e: &&steersman_domain::Endpoint| e.conditions.ready == Some(true);
                    s.all::<EndpointSlice>().flat_map(|e| &e.endpoints).filter(ready).count() == 3
                })
                .await;
            let of = |f: fn(&steersman_domain::Pod) -> &str| -> BTreeSet<String> {
                state.active("web").iter().map(|p| f(p).to_owned()).collect()
            };
            assert_eq!(of(|p| &p.spec.node_name).len(), 3, "spread over the nodes\n{state}");
            assert_eq!(of(|p| &p.status.pod_ip).len(), 3, "an address each\n{state}");
            let web = state.get::<Deployment>("web").expect("there");
            for wanted in ["Available", "Progressing"] {
                assert!(condition(&web.status.conditions, wanted).is_some_and(|c| c.is_true()), "{:?}", web.status);
            }
        },
        |history| {
            // Three pods are sufficient, and no additional ones were created.
            history.check_bounds("web", |_| true, 0, 3);
        },
    );
}

/// Updates `replicas` pods to another version, and checks every revision for at least `min`
/// available and at most `max` active pods.
fn check_rollout_bounds(replicas: i32, surge: Value, unavailable: Value, min: usize, max: usize) {
    let web = Web { replicas, surge, unavailable, ..Web::default() };
    let all = usize::try_from(replicas).expect("positive");
    check(
        Setup::default(),
        async |env| {
            up(env, &web).await;
            roll_to(env, "v2").await;
            env.within(Duration::from_secs(300), "v2 is rolled out", |s| s.rolled_out("web", "v2", replicas)).await;
        },
        |history| {
            let looked = history.check_bounds("web", all_serve(all), min, max);
            // Every pod was created, bound, started and ended; fewer revisions would mean that the
            // bounds were not checked.
            assert!(looked > 4 * all, "only {looked} revisions");
        },
    );
}

#[test]
fn a_rolling_update_keeps_its_bounds_at_every_revision() {
    check_rollout_bounds(3, json!(1), json!(0), 3, 4);
    check_rollout_bounds(3, json!(0), json!(1), 2, 3);
    check_rollout_bounds(4, json!("25%"), json!("25%"), 3, 5);
    check_rollout_bounds(10, json!("25%"), json!("25%"), 8, 13);
    check_rollout_bounds(5, json!("100%"), json!(0), 5, 10);
    check_rollout_bounds(5, json!(0), json!("100%"), 0, 5);
    check_rollout_bounds(1, json!(1), json!(0), 1, 2);
}

#[test]
fn recreate_never_runs_two_versions() {
    check(
        Setup::default(),
        async |env| {
            let mut deployment = Web::default().deployment();
            deployment["spec"]["strategy"] = json!({"type": "Recreate"});
            env.create(deployment).await;
            env.until("v1 serves", |s| s.rolled_out("web", "v1", 3)).await;
            roll_to(env, "v2").await;
            env.until("v2 serves", |s| s.rolled_out("web", "v2", 3)).await;
        },
        |history| {
            history.each(|step| {
                let alive = step.state.pods("web").into_iter().filter(|p| !p.is_terminal());
                let versions: BTreeSet<&str> = alive.map(image).collect();
                assert!(versions.len() <= 1, "{versions:?} at {}\n{}", step.change.revision(), step.state);
            });
        },
    );
}

#[test]
fn a_deployment_grows_and_shrinks() {
    check(
        Setup::default(),
        async |env| {
            up(env, &Web { replicas: 2, ..Web::default() }).await;
            for replicas in [6, 1, 0, 3] {
                env.edit(Kind::Deployment, "web", |d| d["spec"]["replicas"] = replicas.into()).await;
                env.until("the new size serves", |s| s.rolled_out("web", "v1", replicas)).await;
            }
        },
        |history| {
            let mut sets = BTreeSet::new();
            history.each(|step| sets.extend(step.state.all::<ReplicaSet>().map(|r| r.metadata.name.to_string())));
            assert_eq!(sets.len(), 1, "a new size is no new revision: {sets:?}");
            let mut made = BTreeSet::new();
            history.each(|step| made.extend(step.state.pods("web").iter().map(|p| p.metadata.uid.to_string())));
            assert_eq!(made.len(), 2 + 4 + 3, "no pod was made in vain");
        },
    );
}

#[test]
fn a_size_and_a_version_change_together() {
    check(
        Setup::default(),
        async |env| {
            up(env, &Web { replicas: 4, ..Web::default() }).await;
            roll_to(env, "v2").await;
            env.until("the update has begun", |s| s.pods("web").iter().any(|p| image(p) == "v2")).await;
            env.edit(Kind::Deployment, "web", |d| d["spec"]["replicas"] = 8.into()).await;
            env.until("it is larger", |s| s.active("web").len() > 5).await;
            roll_to(env, "v3").await;
            env.within(Duration::from_secs(300), "v3 serves", |s| s.rolled_out("web", "v3", 8)).await;
        },
        |history| {
            history.check_bounds("web", all_serve(4), 4, 9);
        },
    );
}

#[test]
fn a_rollback_reuses_the_old_replicaset() {
    check(
        Setup::default(),
        async |env| {
            up(env, &Web::default()).await;
            let first = env.state().await.all::<ReplicaSet>().next().expect("one").metadata.uid.clone();
            roll_to(env, "v2").await;
            env.until("v2 is on its way", |s| s.pods("web").iter().any(|p| image(p) == "v2" && p.is_ready())).await;
            roll_to(env, "v1").await;
            let state = env.until("v1 is back", |s| s.rolled_out("web", "v1", 3)).await;
            let sets: Vec<&ReplicaSet> = state.all::<ReplicaSet>().collect();
            assert_eq!(sets.len(), 2, "{state}");
            let current = sets.iter().find(|r| r.replicas() == 3).expect("one has all pods");
            assert_eq!(current.metadata.uid, first, "{state}");
            let revision = |r: &ReplicaSet| r.metadata.annotations.get("deployment.kubernetes.io/revision").cloned();
            assert_eq!(revision(current).as_deref(), Some("3"), "going back is a new revision\n{state}");
        },
        |history| {
            history.check_bounds("web", all_serve(3), 3, 4);
        },
    );
}

/// Version `bad` exits immediately after its start.
fn bad_version_exits(spec: &ContainerSpec) -> SimulatedLife {
    let exit = (spec.image == "bad").then_some((Duration::from_millis(500), 1));
    SimulatedLife { exit, ..slow_to_open(spec) }
}

#[test]
fn a_crashing_version_keeps_the_old_pods_and_is_reported() {
    check(
        Setup { life: bad_version_exits, ..Setup::default() },
        async |env| {
            up(env, &Web::default()).await;
            roll_to(env, "bad").await;
            let state = env
                .within(Duration::from_secs(900), "the rollout counts as failed", |s| {
                    let web = s.get::<Deployment>("web").expect("there");
                    condition(&web.status.conditions, "Progressing")
                        .is_some_and(|c| c.status == "False" && c.reason == "ProgressDeadlineExceeded")
                })
                .await;
            assert!(env.now() >= Duration::from_secs(600), "not before the deadline: {:?}", env.now());
            let bad: Vec<_> = state.active("web").into_iter().filter(|p| image(p) == "bad").collect();
            let waiting = bad[0].status.container_statuses[0].state.waiting.as_ref();
            assert!(waiting.is_some_and(|w| w.reason == "CrashLoopBackOff"), "{state}");
            roll_to(env, "v1").await;
            env.until("v1 is whole", |s| s.rolled_out("web", "v1", 3)).await;
        },
        |history| {
            history.check_bounds("web", all_serve(3), 3, 4);
        },
    );
}

#[test]
fn controllers_that_die_after_every_write_finish_the_rollout() {
    for writes in [1, 2, 5] {
        check(
            Setup::default(),
            async |env| {
                up(env, &Web { replicas: 5, ..Web::default() }).await;
                roll_to(env, "v2").await;
                let crashes =
                    env.with_crashing_controllers(writes, "v2 is rolled out", |s| s.rolled_out("web", "v2", 5)).await;
                // At least five pods to create, five to end, and five updates of the replicas of
                // two sets.
                assert!(crashes >= 20 / writes, "the rollout was hardly disturbed: {crashes} died");
            },
            |history| {
                history.check_bounds("web", all_serve(5), 5, 6);
                let mut sets = BTreeSet::new();
                history.each(|step| sets.extend(step.state.all::<ReplicaSet>().map(|r| r.metadata.uid.clone())));
                assert_eq!(sets.len(), 2, "one for each version");
            },
        );
    }
}
