//! Jobs: required successes, limits on failures, and exact pod counts in all cases.

use crate::fixture::{Setup, TestEnv, check};
use crate::history::{History, State};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::time::Duration;
use steersman_application::client::{Client as _, DeleteOptions, Propagation};
use steersman_domain::meta::condition;
use steersman_domain::ports::{Change, ContainerSpec};
use steersman_domain::{Condition, Event, Job, Kind, Namespace, Object, Pod, PodPhase, Resource as _, Time};
use steersman_driver::node_agent::SimulatedLife;

/// Exits after four seconds with the result in its image: `exit-1`, or `exit-1-of-2` if only index
/// 2 fails.
fn life_from_image(spec: &ContainerSpec) -> SimulatedLife {
    let outcome = spec.image.strip_prefix("exit-").unwrap_or("");
    let (code, index) = outcome.split_once("-of-").unwrap_or((outcome, ""));
    let mine = spec.env.iter().find(|(name, _)| *name == "JOB_COMPLETION_INDEX").map_or("", |(_, value)| value);
    let code = if index.is_empty() || index == mine { code.parse().ok() } else { Some(0) };
    SimulatedLife { exit: code.map(|code| (Duration::from_secs(4), code)), ..SimulatedLife::default() }
}

fn setup() -> Setup {
    Setup { life: life_from_image, ..Setup::default() }
}

fn job(image: &str, spec: Value) -> Value {
    let mut job = json!({
        "apiVersion": "batch/v1", "kind": "Job", "metadata": {"name": "work"},
        "spec": {"template": {"metadata": {"labels": {"app": "work"}}, "spec": {"restartPolicy": "Never",
            "containers": [{"name": "main", "image": image}]}}},
    });
    for (field, value) in spec.as_object().expect("fields") {
        job["spec"][field] = value.clone();
    }
    job
}

fn finished(state: &State) -> bool {
    state.get::<Job>("work").is_some_and(|job| job.finished().is_some())
}

async fn wait_for_finish(env: &TestEnv) -> State {
    env.within(Duration::from_secs(7200), "the job ends", finished).await
}

fn job_condition<'a>(job: &'a Job, kind: &str) -> (&'a str, &'a str) {
    let found: Option<&Condition> = condition(&job.status.conditions, kind).filter(|c| c.is_true());
    found.map_or(("", ""), |c| (&c.reason, &c.message))
}

/// Returns the maximum number of concurrently running pods.
fn max_active(history: &History) -> usize {
    let mut max = 0;
    history.each(|step| max = max.max(step.state.active("work").len()));
    max
}

/// The success and failure counts in the status never exceed the actual ones and never decrease.
fn check_counts(history: &History) {
    let mut succeeded = BTreeSet::new();
    let mut failed = BTreeSet::new();
    let mut last = (0, 0);
    history.each(|step| {
        if let Change::Put { after, .. } = step.change {
            match &after.object {
                Object::Pod(pod) if pod.status.phase == PodPhase::Succeeded => {
                    succeeded.insert(pod.metadata.uid.clone());
                }
                Object::Pod(pod) if pod.status.phase == PodPhase::Failed || pod.metadata.is_deleting() => {
                    failed.insert(pod.metadata.uid.clone());
                }
                Object::Job(job) => {
                    let now = (job.status.succeeded, job.status.failed);
                    assert!(now.0 >= last.0 && now.1 >= last.1, "from {last:?} back to {now:?}");
                    assert!(now.0 as usize <= succeeded.len() && now.1 as usize <= failed.len(), "{now:?}");
                    last = now;
                }
                _ => {}
            }
        }
    });
    let held = |state: &State| state.all::<Pod>().filter(|p| !p.metadata.finalizers.is_empty()).count();
    let mut at_the_end = 0;
    history.each(|step| at_the_end = held(step.state));
    assert_eq!(at_the_end, 0, "pods are still held");
}

#[test]
fn a_job_respects_parallelism_until_it_reaches_its_completions() {
    let history = check(
        setup(),
        async |env| {
            env.create(job("exit-0", json!({"completions": 5, "parallelism": 2}))).await;
            let state = wait_for_finish(env).await;
            let job = state.get::<Job>("work").expect("there");
            assert_eq!((job.status.succeeded, job.status.failed, job.status.active), (5, 0, 0));
            let reached = "Reached expected number of succeeded pods";
            assert_eq!(job_condition(job, "Complete"), ("CompletionsReached", reached));
            assert!(job.status.completion_time > job.status.start_time, "{:?}", job.status);
            assert_eq!(state.pods("work").len(), 5, "ended pods stay");
            env.until("an event is recorded", |s| s.all::<Event>().any(|e| e.message == "Job completed")).await;
        },
        check_counts,
    );
    assert_eq!(max_active(&history), 2);
}

#[test]
fn a_work_queue_is_done_with_the_first_success() {
    check(
        setup(),
        async |env| {
            env.create(job("exit-0", json!({"parallelism": 3}))).await;
            let state = wait_for_finish(env).await;
            assert_eq!(state.get::<Job>("work").expect("there").status.succeeded, 3);
        },
        check_counts,
    );
}

#[test]
fn failures_are_retried_with_backoff_until_the_limit() {
    check(
        setup(),
        async |env| {
            env.create(job("exit-1", json!({"backoffLimit": 3}))).await;
            let state = wait_for_finish(env).await;
            let job = state.get::<Job>("work").expect("there");
            let limit = "Job has reached the specified backoff limit";
            assert_eq!(job_condition(job, "Failed"), ("BackoffLimitExceeded", limit));
            assert_eq!((job.status.failed, job.status.succeeded), (4, 0));
            let mut made: Vec<Time> = state.pods("work").iter().filter_map(|p| p.metadata.creation_timestamp).collect();
            made.sort();
            let waits: Vec<u64> = made.windows(2).map(|two| two[1].since(two[0]).as_secs()).collect();
            // A second to start and four to run, then a back-off of 10 s that doubles each time.
            assert!(waits.iter().zip([15, 25, 45]).all(|(is, wanted)| is.abs_diff(wanted) <= 1), "{waits:?}");
        },
        check_counts,
    );
}

#[test]
fn restarts_in_place_count_as_failures() {
    check(
        setup(),
        async |env| {
            let mut job = job("exit-1", json!({"backoffLimit": 2}));
            job["spec"]["template"]["spec"]["restartPolicy"] = "OnFailure".into();
            env.create(job).await;
            let state = wait_for_finish(env).await;
            assert_eq!(job_condition(state.get::<Job>("work").expect("there"), "Failed").0, "BackoffLimitExceeded");
            env.until("no pod runs", |s| s.active("work").is_empty()).await;
        },
        |_| {},
    );
}

#[test]
fn indexes_succeed_and_fail_independently() {
    check(
        setup(),
        async |env| {
            let spec =
                json!({"completions": 4, "parallelism": 4, "completionMode": "Indexed", "backoffLimitPerIndex": 1});
            env.create(job("exit-3-of-2", spec)).await;
            let state = wait_for_finish(env).await;
            let job = state.get::<Job>("work").expect("there");
            assert_eq!(
                (job.status.completed_indexes.as_str(), job.status.failed_indexes.as_deref()),
                ("0,1,3", Some("2"))
            );
            assert_eq!(job_condition(job, "Failed"), ("FailedIndexes", "Job has failed indexes"));
            assert_eq!((job.status.succeeded, job.status.failed), (3, 2));
            for pod in state.pods("work") {
                let index = pod.completion_index().expect("an index");
                assert_eq!(pod.spec.hostname, format!("work-{index}"));
                assert!(pod.metadata.name.starts_with(&format!("work-{index}-")), "{}", pod.metadata.name);
            }
        },
        check_counts,
    );
}

#[test]
fn a_success_policy_completes_a_job_early() {
    check(
        setup(),
        async |env| {
            let rules = json!({"rules": [{"succeededIndexes": "0-1", "succeededCount": 1}]});
            let spec = json!({"completions": 9, "parallelism": 1, "completionMode": "Indexed", "successPolicy": rules});
            env.create(job("exit-0", spec)).await;
            let state = wait_for_finish(env).await;
            let job = state.get::<Job>("work").expect("there");
            assert_eq!(job_condition(job, "Complete"), ("SuccessPolicy", "Matched rules at index 0"));
            assert_eq!(job.status.completed_indexes, "0");
        },
        check_counts,
    );
}

#[test]
fn a_suspended_job_runs_nothing_until_resumed() {
    check(
        setup(),
        async |env| {
            env.create(job("forever", json!({"suspend": true, "completions": 2, "parallelism": 2}))).await;
            let suspended =
                |s: &State| s.get::<Job>("work").is_some_and(|j| job_condition(j, "Suspended").0 == "JobSuspended");
            env.until("it is suspended", suspended).await;
            assert_eq!(env.state().await.pods("work").len(), 0);
            env.edit(Kind::Job, "work", |job| job["spec"]["suspend"] = false.into()).await;
            env.until("two run", |s| s.available("work") == 2).await;
            env.edit(Kind::Job, "work", |job| job["spec"]["suspend"] = true.into()).await;
            let state = env.until("none runs", |s| suspended(s) && s.pods("work").is_empty()).await;
            let job = state.get::<Job>("work").expect("there");
            assert_eq!((job.status.failed, job.status.start_time), (0, None), "an interruption is no failure");
        },
        check_counts,
    );
}

#[test]
fn a_job_that_takes_too_long_fails() {
    check(
        setup(),
        async |env| {
            env.create(job("forever", json!({"activeDeadlineSeconds": 30}))).await;
            let state = wait_for_finish(env).await;
            let job = state.get::<Job>("work").expect("there");
            assert_eq!(
                job_condition(job, "Failed"),
                ("DeadlineExceeded", "Job was active longer than specified deadline")
            );
            let start = job.status.start_time.expect("it started");
            let target = condition(&job.status.conditions, "FailureTarget").and_then(|c| c.last_transition_time);
            assert_eq!(target.expect("the condition is set").since(start).as_secs(), 30);
            assert!(state.active("work").is_empty());
        },
        check_counts,
    );
}

#[test]
fn the_pod_failure_policy_classifies_failures() {
    for (rules, reason) in [
        (json!([{"action": "FailJob", "onExitCodes": {"operator": "In", "values": [42]}}]), "PodFailurePolicy"),
        (json!([{"action": "FailJob", "onExitCodes": {"operator": "NotIn", "values": [42]}}]), "BackoffLimitExceeded"),
    ] {
        check(
            setup(),
            async |env| {
                let spec = json!({"backoffLimit": 1, "podFailurePolicy": {"rules": rules}});
                env.create(job("exit-42", spec)).await;
                let state = wait_for_finish(env).await;
                let job = state.get::<Job>("work").expect("there");
                assert_eq!(job_condition(job, "Failed").0, reason);
                if reason == "PodFailurePolicy" {
                    let message = job_condition(job, "Failed").1;
                    assert!(message.starts_with("Container main for pod default/work-"), "{message}");
                    assert!(
                        message.ends_with("failed with exit code 42 matching FailJob rule at index 0"),
                        "{message}"
                    );
                }
            },
            check_counts,
        );
    }
}

#[test]
fn ignored_failures_are_retried_without_limit() {
    check(
        setup(),
        async |env| {
            let rules = json!([{"action": "Ignore", "onExitCodes": {"operator": "In", "values": [7]}}]);
            env.create(job("exit-7", json!({"backoffLimit": 0, "podFailurePolicy": {"rules": rules}}))).await;
            env.until("it is tried five times", |s| s.pods("work").len() >= 5).await;
            let job = env.state().await.get::<Job>("work").expect("there").clone();
            assert_eq!((job.status.failed, job_condition(&job, "Failed").0), (0, ""));
            env.delete(Kind::Job, "work", Propagation::Background).await;
        },
        |_| {},
    );
}

#[test]
fn a_finished_job_and_its_pods_are_deleted_after_the_ttl() {
    check(
        setup(),
        async |env| {
            env.create(job("exit-0", json!({"ttlSecondsAfterFinished": 100}))).await;
            let ended =
                wait_for_finish(env).await.get::<Job>("work").expect("there").status.completion_time.expect("ended");
            let gone = |s: &State| s.get::<Job>("work").is_none() && s.pods("work").is_empty();
            env.within(Duration::from_secs(200), "all is gone", gone).await;
            let now = env.api.now();
            assert!((100..110).contains(&now.since(ended).as_secs()), "{now:?} {ended:?}");
        },
        |_| {},
    );
}

#[test]
fn a_deleted_job_takes_its_pods_along_however_it_is_deleted() {
    for propagation in [Propagation::Background, Propagation::Foreground] {
        check(
            setup(),
            async |env| {
                env.create(job("forever", json!({"completions": 3, "parallelism": 3}))).await;
                env.until("three run", |s| s.available("work") == 3).await;
                env.delete(Kind::Job, "work", propagation).await;
                env.until("all is gone", |s| s.get::<Job>("work").is_none() && s.pods("work").is_empty()).await;
            },
            |_| {},
        );
    }
}

#[test]
fn deleted_or_lost_pods_are_recreated() {
    check(
        setup(),
        async |env| {
            env.create(job("forever", json!({"completions": 3, "parallelism": 3}))).await;
            let state = env.until("three run", |s| s.available("work") == 3).await;
            let pods = state.pods("work");
            env.delete(Kind::Pod, &pods[0].metadata.name, Propagation::Background).await;
            let lost = pods[1].spec.node_name.to_string();
            env.until("it is replaced", |s| s.available("work") == 3 && s.pods("work").len() == 3).await;
            env.cluster.lose_node(&lost).expect("a node");
            let moved =
                |s: &State| s.active("work").iter().filter(|p| p.is_ready() && p.spec.node_name != lost).count() == 3;
            env.within(Duration::from_secs(900), "all run elsewhere", moved).await;
            env.cluster.return_node(&lost).expect("a node");
            env.within(Duration::from_secs(900), "the lost ones are counted", |s| {
                s.get::<Job>("work").is_some_and(|j| j.status.failed >= 2 && j.status.active == 3)
            })
            .await;
            env.delete(Kind::Job, "work", Propagation::Background).await;
        },
        |_| {},
    );
}

#[test]
fn controllers_that_die_after_every_write_count_every_pod_once() {
    for writes in [1, 2, 5] {
        let history = check(
            setup(),
            async |env| {
                env.create(job("exit-0", json!({"completions": 6, "parallelism": 3}))).await;
                env.with_crashing_controllers(writes, "it is complete", finished).await;
                let state = env.state().await;
                assert_eq!(state.get::<Job>("work").expect("there").status.succeeded, 6);
                assert_eq!(state.pods("work").len(), 6, "none was made twice");
            },
            check_counts,
        );
        assert!(max_active(&history) <= 3);
    }
}

#[test]
fn jobs_select_only_their_pods() {
    check(
        setup(),
        async |env| {
            let stored = env.create(job("exit-0", json!({}))).await;
            let job = stored.typed::<Job>().expect("a job");
            let selector = job.spec.selector.as_ref().expect("made for it");
            let uid = job.metadata.uid.as_str();
            assert_eq!(selector.match_labels.get("batch.kubernetes.io/controller-uid").map(|v| v.as_str()), Some(uid));
            assert_eq!(job.spec.template.metadata.labels.get("job-name").map(|v| v.as_str()), Some("work"));
            wait_for_finish(env).await;
        },
        check_counts,
    );
}

#[test]
fn a_pod_that_never_had_a_node_can_be_deleted_and_so_can_its_namespace() {
    check(
        setup(),
        async |env| {
            let rules = json!([{"action": "Ignore", "onPodConditions": [{"type": "DisruptionTarget"}]}]);
            let mut job = job("exit-0", json!({"podFailurePolicy": {"rules": rules}}));
            job["spec"]["template"]["spec"]["nodeSelector"] = json!({"nowhere": "here"});
            job["metadata"]["namespace"] = "shop".into();
            env.create(json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "shop"}})).await;
            env.create(job).await;
            let one = |state: &State| {
                let mut pods = state.all::<Pod>().filter(|pod| pod.metadata.namespace == "shop");
                pods.next().cloned().filter(|_| pods.next().is_none())
            };
            let state = env.until("it waits", |state| one(state).is_some()).await;
            let first = one(&state).expect("one");
            let options = DeleteOptions::default();
            env.api.delete(&first.key(), &options).await.expect("deleted");
            let replaced = |state: &State| one(state).is_some_and(|pod| pod.metadata.uid != first.metadata.uid);
            let state = env.until("it is replaced", replaced).await;
            let job = state.all::<Job>().next().expect("there").clone();
            assert_eq!(job.status.failed, 1);
            env.delete(Kind::Namespace, "shop", Propagation::Background).await;
            env.until("all is gone", |state| state.all::<Job>().next().is_none() && one(state).is_none()).await;
            env.until("the namespace too", |state| state.all::<Namespace>().all(|n| n.metadata.name != "shop")).await;
        },
        |_| {},
    );
}

#[test]
fn a_job_that_ignores_disruptions_survives_an_eviction_a_taint_and_a_lost_node() {
    check(
        Setup { life: |_| SimulatedLife { term_code: 143, ..SimulatedLife::default() }, ..Setup::default() },
        async |env| {
            let rules = json!([{"action": "Ignore", "onPodConditions": [{"type": "DisruptionTarget"}]}]);
            env.create(job("sleep", json!({"backoffLimit": 0, "podFailurePolicy": {"rules": rules}}))).await;
            let successor = async |former: &Pod| {
                let running = |state: &State| {
                    let is_new = |pod: &Pod| pod.is_ready() && pod.metadata.uid != former.metadata.uid;
                    state.all::<Pod>().find(|pod| is_new(pod)).cloned()
                };
                let has_started = |state: &State| running(state).is_some();
                running(&env.within(Duration::from_secs(600), "another pod runs", has_started).await).expect("it runs")
            };
            let pod = successor(&Pod::default()).await;
            env.api.evict(&pod.key(), &DeleteOptions::default()).await.expect("evicted");
            let pod = successor(&pod).await;
            let taints = json!([{"key": "repair", "effect": "NoExecute"}]);
            env.edit(Kind::Node, &pod.spec.node_name, |node| node["spec"]["taints"] = taints.clone()).await;
            let pod = successor(&pod).await;
            env.kill_agent(&pod.spec.node_name);
            env.delete(Kind::Node, &pod.spec.node_name, Propagation::Background).await;
            let pod = successor(&pod).await;
            env.api.delete(&pod.key(), &DeleteOptions::default()).await.expect("deleted");
            let state = wait_for_finish(env).await;
            let job = state.get::<Job>("work").expect("there");
            assert_eq!(job_condition(job, "Failed").0, "BackoffLimitExceeded", "a plain deletion is no disruption");
            assert_eq!(job.status.failed, 1);
        },
        |history| {
            let mut reasons = Vec::new();
            history.each(|step| {
                if let Change::Put { after, .. } = step.change
                    && let Object::Pod(pod) = &after.object
                    && let Some(target) = condition(&pod.status.conditions, "DisruptionTarget")
                {
                    assert!(pod.metadata.is_deleting());
                    reasons.push(target.reason.to_string());
                }
            });
            reasons.dedup();
            assert_eq!(reasons, ["EvictionByEvictionAPI", "DeletionByTaintManager", "DeletionByPodGC"]);
        },
    );
}
