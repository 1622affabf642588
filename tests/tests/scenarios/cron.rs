//! CronJobs: days pass in milliseconds, and every scheduled time gets exactly one Job.

use crate::fixture::{Setup, TestEnv, check};
use crate::history::{History, State};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::time::Duration;
use steersman_application::client::Propagation;
use steersman_domain::ports::{Change, ContainerSpec};
use steersman_domain::{CronJob, Event, Job, Kind, Object, Time};
use steersman_driver::node_agent::SimulatedLife;

/// The image contains the duration in seconds and the result: `90`, `5-failed`.
fn life_from_image(spec: &ContainerSpec) -> SimulatedLife {
    let (secs, code) = match spec.image.strip_suffix("-failed") {
        Some(secs) => (secs, 1),
        None => (spec.image.as_str(), 0),
    };
    let secs = secs.parse().expect("seconds");
    SimulatedLife { exit: Some((Duration::from_secs(secs), code)), ..SimulatedLife::default() }
}

fn setup() -> Setup {
    Setup { life: life_from_image, ..Setup::default() }
}

fn cron(schedule: &str, image: &str, spec: Value) -> Value {
    let mut cron = json!({
        "apiVersion": "batch/v1", "kind": "CronJob", "metadata": {"name": "tick"},
        "spec": {"schedule": schedule, "jobTemplate": {"metadata": {"labels": {"app": "tick"}}, "spec": {"backoffLimit": 0,
            "template": {"spec": {"restartPolicy": "Never", "containers": [{"name": "main", "image": image}]}}}}},
    });
    for (field, value) in spec.as_object().expect("fields") {
        cron["spec"][field] = value.clone();
    }
    cron
}

/// Returns the creation times of Jobs; each name must occur once.
fn creation_times(history: &History) -> Vec<Time> {
    let mut names = BTreeSet::new();
    let mut times = Vec::new();
    history.each(|step| {
        if let Change::Put { before: None, after } = step.change
            && let Object::Job(job) = &after.object
        {
            assert!(names.insert(job.metadata.name.clone()), "{} was made twice", job.metadata.name);
            times.extend(job.metadata.creation_timestamp);
        }
    });
    times
}

fn jobs(state: &State) -> usize {
    state.all::<Job>().count()
}

async fn stops(env: &TestEnv) {
    env.delete(Kind::CronJob, "tick", Propagation::Foreground).await;
    env.within(Duration::from_secs(300), "all is gone", |s| s.get::<CronJob>("tick").is_none() && jobs(s) == 0).await;
}

#[test]
#[cfg_attr(not(optimised), ignore = "slow")]
fn every_scheduled_time_gets_a_job_and_the_history_is_limited() {
    let history = check(
        setup(),
        async |env| {
            env.create(cron("17 */2 * * *", "60", json!({"successfulJobsHistoryLimit": 2}))).await;
            env.advance(Duration::from_secs(48 * 3600)).await;
            let state = env.state().await;
            assert_eq!(jobs(&state), 2, "the others have been cleared away");
            let status = &state.get::<CronJob>("tick").expect("there").status;
            let last = status.last_schedule_time.expect("it ran");
            assert_eq!(status.last_successful_time.expect("it succeeded").since(last).as_secs() / 60, 1);
            assert!(status.active.is_empty());
            stops(env).await;
        },
        |_| {},
    );
    let times = creation_times(&history);
    assert_eq!(times.len(), 24);
    assert!(times.iter().all(|time| time.secs() % 7200 == 17 * 60), "{times:?}");
}

#[test]
#[cfg_attr(not(optimised), ignore = "slow")]
fn a_schedule_follows_its_time_zone() {
    let history = check(
        setup(),
        async |env| {
            env.create(cron("0 9 * * *", "60", json!({"timeZone": "Asia/Kathmandu"}))).await;
            env.advance(Duration::from_secs(30 * 3600)).await;
            stops(env).await;
        },
        |_| {},
    );
    // Nepal is 5 h 45 min ahead of UTC.
    assert!(
        creation_times(&history).iter().all(|time| time.secs() % 86_400 == 3 * 3600 + 15 * 60),
        "{:?}",
        creation_times(&history)
    );
}

#[test]
fn overlapping_runs_follow_the_concurrency_policy() {
    for (policy, wanted) in [("Allow", 3), ("Forbid", 1), ("Replace", 1)] {
        let history = check(
            setup(),
            async |env| {
                env.create(cron("* * * * *", "150", json!({"concurrencyPolicy": policy}))).await;
                let ran = |s: &State| s.get::<CronJob>("tick").is_some_and(|c| c.status.last_schedule_time.is_some());
                env.within(Duration::from_secs(120), "the first runs", ran).await;
                env.advance(Duration::from_secs(600)).await;
                let state = env.state().await;
                let has_event = |reason: &str| state.all::<Event>().any(|e| e.reason == reason);
                assert_eq!(has_event("JobAlreadyActive"), policy == "Forbid");
                env.edit(Kind::CronJob, "tick", |c| c["spec"]["suspend"] = true.into()).await;
                env.within(Duration::from_secs(300), "none runs", |s| {
                    s.all::<Job>().all(|job| job.finished().is_some())
                })
                .await;
                stops(env).await;
            },
            |_| {},
        );
        let mut max = 0;
        history.each(|step| {
            let running = step.state.all::<Job>().filter(|job| job.finished().is_none() && !job.metadata.is_deleting());
            max = max.max(running.count());
        });
        assert_eq!(max, wanted, "{policy}");
        assert!(
            creation_times(&history).len() >= if policy == "Forbid" { 4 } else { 10 },
            "{policy}: {:?}",
            creation_times(&history)
        );
    }
}

#[test]
#[cfg_attr(not(optimised), ignore = "slow")]
fn missed_schedules_run_at_most_once() {
    for (deadline, wanted) in [(Value::Null, 1), (json!(30), 0)] {
        let history = check(
            setup(),
            async |env| {
                // Halfway between two scheduled times.
                env.create(cron("0 * * * *", "5", json!({"startingDeadlineSeconds": deadline, "suspend": true}))).await;
                let half =
                    1800 - env.api.now().secs() % 1800 + if env.api.now().secs() % 3600 < 1800 { 0 } else { 1800 };
                env.advance(Duration::from_secs(5 * 3600 + u64::try_from(half).expect("some seconds"))).await;
                env.edit(Kind::CronJob, "tick", |c| c["spec"]["suspend"] = false.into()).await;
                env.advance(Duration::from_secs(300)).await;
                stops(env).await;
            },
            |_| {},
        );
        assert_eq!(creation_times(&history).len(), wanted);
    }
}

#[test]
fn failed_jobs_have_a_separate_history_and_an_event() {
    check(
        setup(),
        async |env| {
            env.create(cron("* * * * *", "5-failed", json!({"failedJobsHistoryLimit": 2}))).await;
            env.advance(Duration::from_secs(600)).await;
            let state = env.state().await;
            let failed = state.all::<Job>().filter(|job| job.finished().is_some_and(|c| c.kind == "Failed")).count();
            assert_eq!(failed, 2);
            assert!(state.all::<Event>().any(|e| e.message.ends_with("condition: Failed")), "an event is recorded");
            assert_eq!(state.get::<CronJob>("tick").expect("there").status.last_successful_time, None);
            stops(env).await;
        },
        |_| {},
    );
}

#[test]
fn controllers_that_die_after_every_write_make_each_job_once() {
    let history = check(
        setup(),
        async |env| {
            env.create(cron("* * * * *", "20", json!({}))).await;
            let started = env.api.now();
            let enough = |s: &State| {
                let cron = s.get::<CronJob>("tick").expect("there");
                cron.status.last_schedule_time.is_some_and(|last| last.since(started).as_secs() >= 300)
            };
            env.with_crashing_controllers(1, "five minutes have passed", enough).await;
            stops(env).await;
        },
        |_| {},
    );
    let times = creation_times(&history);
    assert!((5..=6).contains(&times.len()), "{times:?}");
    assert!(times.windows(2).all(|two| (1..=60).contains(&two[1].since(two[0]).as_secs())), "{times:?}");
}

#[test]
#[cfg_attr(not(optimised), ignore = "slow")]
fn an_interval_counts_from_the_previous_run() {
    let history = check(
        setup(),
        async |env| {
            env.create(cron("@every 1h30m", "60", json!({}))).await;
            env.advance(Duration::from_secs(6 * 3600 + 60)).await;
            stops(env).await;
        },
        |_| {},
    );
    let times = creation_times(&history);
    assert_eq!(times.len(), 4, "{times:?}");
    assert!(times.windows(2).all(|two| two[1].since(two[0]).as_secs() == 5400), "{times:?}");
}
