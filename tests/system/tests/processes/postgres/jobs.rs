//! Background jobs on PostgreSQL, in a host process that is stopped and killed.

#![allow(clippy::print_stdout, reason = "the host process reports to the test through its output")]

use crate::TIMEOUT;
use std::process::Command;
use std::time::Duration;
use steersman::jobs::{JobPhase, JobType, SubmitError};
use steersman::{Cluster, ClusterBuilder, Settings};
use steersman_tests::kubectl::Running;
use steersman_tests::postgres::Postgres;
use steersman_tests::process::{Signal, signal};
use tokio::signal::unix::{SignalKind, signal as listen};
use tokio::sync::watch;

/// If this variable has settings, the test binary acts as the host.
const HOST_SETTINGS: &str = "TEST_JOB_HOST_SETTINGS";
const TEST: &str = "postgres::jobs::jobs_survive_a_shutdown_and_a_kill";

/// Has no retries, so it fails if an interruption counts as an attempt.
const WORK: JobType<String, String> = JobType::new("work").retries(0).concurrency(2);

fn builder(settings: &str) -> ClusterBuilder {
    Cluster::builder().settings(toml::from_str::<Settings>(settings).expect("valid settings"))
}

/// Runs jobs until SIGTERM. `stuck` never finishes, `slow` finishes during the shutdown, and all others immediately.
async fn host(settings: &str) {
    let mut terminate = listen(SignalKind::terminate()).expect("a signal handler");
    let (start_shutdown, mut is_shutting_down) = watch::channel(false);
    let cluster = builder(settings).start().await.expect("it starts");
    let registered = cluster.functions().register_job(WORK, async move |_, name| {
        println!("start {name};");
        if name == "stuck" {
            std::future::pending::<()>().await;
        } else if name == "slow" {
            is_shutting_down.wait_for(|is_shutting_down| *is_shutting_down).await?;
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
        Ok(name)
    });
    registered.expect("the name is free");
    let queue = cluster.jobs(WORK);
    queue.submit_once("done", "done".into()).await.expect("accepted").result().await.expect("it succeeds");
    for name in ["stuck", "slow"] {
        queue.submit_once(name, name.into()).await.expect("accepted");
    }
    println!("accepted;");
    terminate.recv().await;
    queue.submit_once("late", "late".into()).await.expect("accepted");
    start_shutdown.send_replace(true);
    cluster.shutdown(Duration::from_secs(5)).await;
}

/// Starts a host, and waits until it is running `stuck` and `slow`.
fn start_host(settings: &str) -> Running {
    let mut command = Command::new(std::env::current_exe().expect("this program"));
    command.args(["--exact", TEST, "--nocapture"]).env(HOST_SETTINGS, settings);
    let host = Running::start(command);
    for line in ["accepted;", "start stuck;", "start slow;"] {
        host.wait_for_output(2 * TIMEOUT, line);
    }
    host
}

#[tokio::test]
async fn jobs_survive_a_shutdown_and_a_kill() {
    if let Ok(settings) = std::env::var(HOST_SETTINGS) {
        return host(&settings).await;
    }
    let postgres = Postgres::start();
    let settings = format!("store = '{}'\nencryption-keys = '{}'", postgres.url("jobs"), postgres.keys().display());

    let killed = start_host(&settings);
    assert!(signal(killed.pid(), Signal::KILL));
    assert!(killed.finish(TIMEOUT).stdout.contains("start done;"));

    let stopped = start_host(&settings);
    assert!(signal(stopped.pid(), Signal::TERM));
    let output = stopped.finish(2 * TIMEOUT);
    assert_eq!(output.status, Some(0), "{output}");
    assert_eq!(output.stdout.matches("start ").count(), 2, "only the interrupted jobs run again: {output}");

    let cluster = builder(&settings).start().await.expect("it starts");
    let queue = cluster.jobs(WORK);
    let slow = queue.submit_once("slow", String::new()).await.expect("found");
    assert_eq!(slow.phase().await, Ok(JobPhase::Succeeded));
    let again = async |job: steersman::jobs::JobContext, name| Ok(format!("{name}, attempt {}", job.attempt()));
    cluster.functions().register_job(WORK, again).expect("the name is free");
    for (key, result) in
        [("done", "done"), ("slow", "slow"), ("stuck", "stuck, attempt 1"), ("late", "late, attempt 1")]
    {
        let job = queue.submit_once(key, String::new()).await.expect("found");
        assert_eq!(tokio::time::timeout(2 * TIMEOUT, job.result()).await, Ok(Ok(result.to_owned())));
    }
    assert_eq!(queue.list(JobPhase::Succeeded, 10).await.expect("listed").len(), 4);
}

#[tokio::test]
async fn repositories_start_in_a_new_schema_and_with_a_restricted_role_but_take_no_jobs() {
    let postgres = Postgres::start();
    let url = postgres.url("fresh");
    builder(&format!("repositories = '{url}'")).start().await.expect("it creates the schema").stop().await;

    postgres.run(
        "fresh",
        "CREATE ROLE app LOGIN; GRANT USAGE ON SCHEMA fresh TO app; \
         GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA fresh TO app; \
         GRANT USAGE ON ALL SEQUENCES IN SCHEMA fresh TO app",
    );
    let restricted = format!("repositories = '{}'", url.replace("//postgres@", "//app@"));
    let cluster = builder(&restricted).start().await.expect("it uses the existing tables");
    let error = cluster.jobs(WORK).submit(String::new()).await.expect_err("a restart would lose the job");
    assert!(matches!(error, SubmitError::NotDurable), "{error}");
}
