//! The verdict from the diagnosis. The image of the `web` pods decides what the diagnosis finds.

use super::project::{self, OBSERVE_SECONDS, create, deploy, entry, result, roll_back, send_record, spec, web};
use crate::fixture::{Setup, TestEnv, check};
use crate::history::{State, image};
use serde_json::json;
use std::sync::Arc;
use std::time::Duration;
use steersman_application::controllers::cluster::api_access::ApiBoard;
use steersman_application::releases::{
    FindingKey, Inquiry, Phase, PublishedPort, Record, Reference, ReleaseDiagnosis, ReleaseFinding, Spec, Status,
};
use steersman_domain::{Object, Pod, Time};

fn deployment(name: &str) -> Reference {
    Reference { kind: "Deployment".to_owned(), name: name.to_owned() }
}

fn error(object: Reference, reason: &str) -> ReleaseFinding {
    ReleaseFinding {
        summary: format!("{object}: {reason}"),
        text: format!("Error {object}: {reason}"),
        key: FindingKey { object, reason: reason.to_owned(), is_error: true },
        affected: [deployment("web")].into(),
        is_undoable: true,
        last_occurred: None,
        unmatched_host: None,
    }
}

fn finding_of(pod: &Pod, now: Time) -> Option<ReleaseFinding> {
    let created = pod.metadata.creation_timestamp?;
    let age = now.since(created).as_secs();
    let mut finding = error(deployment("web"), "NotListening");
    match image(pod) {
        "deaf" | "deaf-2" => {}
        "deaf-at-the-end" if age >= OBSERVE_SECONDS => {}
        "deaf-for-a-moment" if (7..12).contains(&age) => {}
        "without-path" => finding.unmatched_host = Some("shop.example".to_owned()),
        "noisy" => finding.key.is_error = false,
        "without-certificate" => finding.is_undoable = false,
        "reconnected" => finding.last_occurred = Some(created),
        "still-failing" => finding.last_occurred = Some(now),
        "without-secret" => finding.key.object = Reference { kind: "Secret".to_owned(), name: "keys".to_owned() },
        "with-broken-database" => finding = error(deployment("db"), "Crashed"),
        "breaking-its-client" => finding = error(deployment("client"), "Crashed"),
        _ => return None,
    }
    Some(finding)
}

/// Returns `None` if the pod publishes no port.
fn is_port_open(pod: &Pod, now: Time) -> Option<bool> {
    match image(pod) {
        "unpublished" => None,
        "never-opening" => Some(false),
        "opening-late" => Some(now.since(pod.metadata.creation_timestamp?).as_secs() > OBSERVE_SECONDS + 15),
        _ => Some(true),
    }
}

fn diagnose(state: &State, objects: &[Object], now: Time) -> Option<ReleaseDiagnosis> {
    let pod = state.active("web").into_iter().max_by_key(|pod| pod.metadata.creation_timestamp);
    if pod.is_some_and(|pod| image(pod) == "undiagnosable") {
        return None;
    }
    let is_selected = objects.iter().any(|object| object.meta().name == "web");
    let finding = if is_selected { pod.and_then(|pod| finding_of(pod, now)) } else { None };
    let port = PublishedPort { workload: deployment("web"), number: 6379 };
    let published_ports =
        pod.and_then(|pod| is_port_open(pod, now)).map(|is_open| (port, is_open)).into_iter().collect();
    Some(ReleaseDiagnosis { findings: Vec::from_iter(finding), published_ports, ..ReleaseDiagnosis::default() })
}

/// Returns a project in which `client` calls `web`.
fn shop(image: &str) -> Record {
    let mut client: serde_json::Value =
        serde_json::from_str(&web("v1").to_string().replace("\"web\"", "\"client\"")).expect("JSON");
    client["spec"]["template"]["spec"]["containers"][0]["env"] = json!([{"name": "API", "value": "http://web:8080"}]);
    Record { objects: [web(image), crate::Web::service(), client].map(|it| entry(0, it)).into(), ..Record::default() }
}

/// Plays a scenario after a good first release.
fn with_diagnosis(scenario: impl AsyncFnOnce(&mut TestEnv) + Send) {
    let whole = async |env: &mut TestEnv| {
        let board = Arc::<ApiBoard>::default();
        board.inquiries().serve();
        let cluster = env.cluster.clone();
        let controllers = env.run_controllers_with(&board);
        let answering = env.cluster.spawn("diagnoses", async move {
            loop {
                if let Inquiry::Diagnosis { objects, reply, .. } = board.inquiries().next().await {
                    reply.send(diagnose(&State::of(cluster.snapshot()), &objects, cluster.clock().now()));
                }
            }
        });
        project::define_kinds(env).await;
        assert_eq!(deploy(env, 1, &shop("v1")).await.phase, Phase::Succeeded);
        scenario(env).await;
        drop([controllers, answering]);
        env.cluster.start_controllers();
    };
    check(Setup { life: project::life, ..Setup::default() }, whole, |_| {});
}

#[track_caller]
fn assert_ends(status: &Status, phase: Phase, text: &str) {
    assert!(status.phase == phase && status.message.contains(text), "expected {phase} with {text:?}: {status:?}");
}

#[test]
fn a_new_error_that_lasts_undoes_a_release() {
    with_diagnosis(async |env| {
        let cases = [
            ("deaf", "deployment/web: NotListening"),
            ("deaf-at-the-end", "deployment/web: NotListening"),
            ("still-failing", "deployment/web: NotListening"),
            ("without-secret", "deployment/web: NotListening"),
            ("breaking-its-client", "deployment/client: Crashed"),
        ];
        for (number, (image, cause)) in (2..).zip(cases) {
            let status = deploy(env, number, &shop(image)).await;
            assert_ends(&status, Phase::Undone, cause);
            assert_eq!(status.findings[0].message, format!("Error {cause}"));
            env.until("the old version is back", |state| state.rolled_out("web", "v1", 2)).await;
        }
        assert_ends(&deploy(env, 7, &shop("undiagnosable")).await, Phase::Undone, "could not diagnose");
        assert_ends(&deploy(env, 8, &shop("without-path")).await, Phase::Undone, "pass `--drop-host shop.example`");
    });
}

#[test]
fn other_new_findings_are_only_reported() {
    for image in ["noisy", "without-certificate", "reconnected", "with-broken-database"] {
        with_diagnosis(async |env| {
            let status = deploy(env, 2, &shop(image)).await;
            assert_ends(&status, Phase::Succeeded, "the diagnosis has 1 new finding");
            assert_eq!(status.findings.len(), 1, "{image}");
        });
    }
    with_diagnosis(async |env| {
        let status = deploy(env, 2, &shop("deaf-for-a-moment")).await;
        assert_ends(&status, Phase::Succeeded, "this error came and went: deployment/web");
    });
}

#[test]
fn an_existing_problem_does_not_block_a_release_but_a_rollback_must_not_add_one() {
    with_diagnosis(async |env| {
        // The first error appears only after its release has ended.
        let quick = create(env, &Spec { observe_seconds: 0, ..spec(2) }).await;
        send_record(env, &quick, &shop("deaf-at-the-end")).await;
        assert_eq!(result(env, 2).await.phase, Phase::Succeeded);
        env.advance(Duration::from_secs(OBSERVE_SECONDS)).await;

        let status = deploy(env, 3, &shop("deaf")).await;
        assert_ends(&status, Phase::Succeeded, "this problem was there before: deployment/web: NotListening");
        assert!(status.findings.is_empty() && status.known_findings.is_empty(), "{status:?}");

        assert_eq!(roll_back(env, 4, 1).await.phase, Phase::Succeeded);
        assert_ends(&roll_back(env, 5, 3).await, Phase::Undone, "NotListening");
    });
}

#[test]
fn a_release_without_an_observation_is_diagnosed_too() {
    with_diagnosis(async |env| {
        let quick = create(env, &Spec { observe_seconds: 0, ..spec(2) }).await;
        send_record(env, &quick, &shop("deaf-2")).await;
        assert_ends(&result(env, 2).await, Phase::Undone, "NotListening");
    });
}

#[test]
fn a_published_port_that_was_open_has_to_open_again() {
    with_diagnosis(async |env| {
        let status = deploy(env, 2, &shop("never-opening")).await;
        assert_ends(&status, Phase::Undone, "deployment/web is not listening on its published port 6379");
        for (number, image) in (3..).zip(["opening-late", "unpublished", "never-opening"]) {
            let status = deploy(env, number, &shop(image)).await;
            assert!(status.phase == Phase::Succeeded && !status.message.contains("6379"), "{image}: {status:?}");
        }
    });
}
