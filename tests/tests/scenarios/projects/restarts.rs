//! Releases whose containers exit during the observation, and the advice for a failure that follows a release.

use super::client;
use super::explanations::answer_inquiries;
use crate::fixture::{Setup, TestEnv, check, slow_to_open};
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;
use steersman::simulation::SimulatedLife;
use steersman_application::controllers::cluster::api_access::ApiBoard;
use steersman_diagnosis::{Subject, examine};
use steersman_domain::ports::ContainerSpec;
use steersman_projects::diagnosis::ApiReader;
use steersman_projects::memory::MemoryOutput;
use steersman_projects::ports::NoImageStore;
use steersman_projects::{DeployOptions, deploy};

/// The image `CODE:SECONDS` exits with that code after that time. `once:SECONDS` crashes only in its first run.
fn life(container: &ContainerSpec) -> SimulatedLife {
    let (code, seconds) = container.image.split_once(':').unwrap_or_default();
    let code = if code == "once" { (container.attempt == 0).then_some(1) } else { code.parse().ok() };
    SimulatedLife { exit: seconds.parse().ok().map(Duration::from_secs).zip(code), ..slow_to_open(container) }
}

fn compose(image: &str) -> String {
    format!("services:\n  worker: {{image: '{image}', restart: unless-stopped}}")
}

/// Releases a good worker and then `image`. Returns whether that succeeded, its output, and the diagnosis after `wait`.
fn release_worker(image: &str, wait: Duration) -> (bool, String, String) {
    let mut result = None;
    let scenario = async |env: &mut TestEnv| {
        let output = Arc::<MemoryOutput>::default();
        let board = Arc::<ApiBoard>::default();
        board.inquiries().serve();
        let tasks = [
            env.run_controllers_with(&board),
            env.cluster.spawn("diagnoses", answer_inquiries(client(env, "", &output), board)),
        ];
        let mut has_succeeded = false;
        for image in ["worker:good", image] {
            output.take();
            let api = client(env, &compose(image), &output);
            has_succeeded = Box::pin(deploy(&api, &NoImageStore, &DeployOptions::default(), pending())).await.is_ok();
        }
        env.advance(wait).await;
        let api = client(env, "", &output);
        let reader = ApiReader::new(&api, &api);
        let diagnosis = examine(&reader, &Subject::Namespaces(vec!["shop".into()]), reader.now).await;
        result = Some((has_succeeded, output.take(), diagnosis.to_string()));
        // The cluster has to become idle, which it never does while a worker keeps restarting.
        let api = client(env, &compose("worker:good"), &output);
        Box::pin(deploy(&api, &NoImageStore, &DeployOptions::default(), pending())).await.expect("released");
        drop(tasks);
        env.cluster.start_controllers();
    };
    check(Setup { life, ..Setup::default() }, scenario, |_| {});
    result.expect("the scenario ran")
}

#[test]
fn a_crash_that_recurs_after_the_observation_period_undoes_the_release() {
    for image in ["1:16", "1:20", "137:28"] {
        let (has_succeeded, printed, _) = release_worker(image, Duration::ZERO);
        assert!(!has_succeeded && printed.contains("release shop-2 was undone"), "{printed}");
    }
}

#[test]
fn a_single_crash_is_outlived_and_reported() {
    let (has_succeeded, printed, _) = release_worker("once:20", Duration::ZERO);
    assert!(has_succeeded && printed.contains("continues until it has run for 35s"), "{printed}");
    let result = printed.lines().find(|line| line.contains("succeeded")).expect("a result");
    assert!(result.contains("restarted (exit code 1 after 20s)") && !result.contains("have run for"), "{result}");
}

#[test]
fn a_worker_may_exit_cleanly_after_some_work_but_not_right_away() {
    let (has_succeeded, printed, diagnosis) = release_worker("0:8", Duration::from_secs(60));
    assert!(has_succeeded && printed.contains("times (exit code 0 after 8s)"), "{printed}");
    assert_eq!(diagnosis, "");
    let (has_succeeded, printed, _) = release_worker("0:1", Duration::ZERO);
    assert!(!has_succeeded && printed.contains("exited with 0"), "{printed}");
}

#[test]
fn a_failure_soon_after_a_release_comes_with_the_rollback_command() {
    let advice = "If release shop-2 caused this, undo it with `steer rollback -p shop -n shop`.";
    let (has_succeeded, _, diagnosis) = release_worker("1:60", Duration::from_secs(200));
    assert!(has_succeeded && diagnosis.contains(advice), "{diagnosis}");
    let (has_succeeded, _, diagnosis) = release_worker("1:400", Duration::from_secs(1000));
    assert!(has_succeeded && diagnosis.contains("exits with code 1") && !diagnosis.contains(advice), "{diagnosis}");
}
