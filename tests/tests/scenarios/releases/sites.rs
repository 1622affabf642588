//! The verdict on a release's sites. The image of each pod decides what a visit and a visitor get.

use super::project::{self, create, deploy, entry, result, roll_back, spec, status, web};
use crate::Web;
use crate::fixture::{Setup, TestEnv, check};
use crate::history::{History, State, image};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use steersman_application::client::{Client as _, DeleteOptions, WriteOptions};
use steersman_application::controllers::cluster::api_access::ApiBoard;
use steersman_application::gateway::visit::{Response, Visit, VisitResult};
use steersman_application::releases::{
    Flow, GatewayCounts, Inquiry, NotVisited, Phase, RELEASE, Record, Reference, ReleaseDiagnosis, ReleaseFinding,
    RequestSample, Spec, Status, content,
};
use steersman_application::traffic::{Outcome, Outcomes};
use steersman_domain::dynamic::builtin::INGRESS;
use steersman_domain::{Key, Kind, Pod, Service, Time};

/// Returns what a pod answers to `/`.
fn response(pod: &Pod, visit: &Visit, now: Time) -> Result<Response, NotVisited> {
    let age = now.since(pod.metadata.creation_timestamp.unwrap_or_default());
    let port = visit.address.port();
    let listening = vec!["0.0.0.0:8080".parse().expect("an address")];
    Ok(match image(pod) {
        "late" if age < Duration::from_secs(115) => Response::Refused { port, listening: Vec::new() },
        "late" if age < Duration::from_secs(123) => {
            Response::Refused { port, listening: vec!["0.0.0.0:2222".parse().expect("an address")] }
        }
        _ if port != 8080 => Response::Refused { port, listening },
        _ if visit.entries.concat().contains("RewritePath") => Response::Status(404),
        "rejecting" => Response::Status(400),
        "looping" => Response::RedirectLoop,
        "silent" => Response::TimedOut,
        "walled" | "walled-2" => Response::Status(401),
        "warming" if age < Duration::from_secs(50) => Response::Status(503),
        "relapsing" if age > Duration::from_secs(8) => Response::Status(500),
        "on-old-node" => return Err(NotVisited::Unsupported("its node is too old".to_owned())),
        _ => Response::Status(200),
    })
}

/// Returns what the visitors of a Service get, who ask for other paths than `/`.
fn outcome(state: &State, app: &str) -> Outcome {
    let has = |wanted| state.active(app).iter().any(|pod| pod.is_ready() && image(pod) == wanted);
    match app {
        _ if has("errors") => Outcome::ServerError,
        "web" if has("lossy") && has("v1") => Outcome::ServerError,
        _ if has("lost-pages") => Outcome::Regressed,
        // The neighbour starts to fail whenever `web` has this image.
        "blog" if state.rolled_out("web", "noisy-neighbour", 2) => Outcome::ServerError,
        _ => Outcome::Succeeded,
    }
}

/// Plays a scenario with a gateway that answers visits, and has ten visitors a second for `web` and `blog`.
pub(super) fn with_gateway(scenario: impl AsyncFnOnce(&mut TestEnv) + Send, expect: impl FnOnce(&History)) {
    let whole = async |env: &mut TestEnv| {
        let board = Arc::<ApiBoard>::default();
        board.inquiries().serve();
        let tasks = [
            env.run_controllers_with(&board),
            env.cluster.spawn("visits", answer_inquiries(env, Arc::clone(&board))),
            env.cluster.spawn("visitors", count_visitors(env, board)),
        ];
        project::define_kinds(env).await;
        assert_eq!(deploy(env, 1, &site("v1")).await.phase, Phase::Succeeded);
        scenario(env).await;
        drop(tasks);
        env.cluster.start_controllers();
    };
    check(Setup { life: project::life, ..Setup::default() }, whole, expect);
}

fn answer_inquiries(env: &TestEnv, board: Arc<ApiBoard>) -> impl Future<Output = ()> + use<> {
    let clock = env.cluster.clock();
    async move {
        loop {
            match board.inquiries().next().await {
                Inquiry::Visit { pod, reply, .. } if image(&pod) == "misdirecting" => {
                    let internal_redirect = Some("http://localhost:8000".to_owned());
                    reply.send(Ok(VisitResult { internal_redirect, ..Response::Status(302).into() }));
                }
                Inquiry::Visit { pod, visit, reply } => reply.send(response(&pod, &visit, clock.now()).map(Into::into)),
                Inquiry::Diagnosis { objects, reply, .. } => {
                    let text = format!("about {}", objects[0].meta().name);
                    let findings = vec![ReleaseFinding { text, ..ReleaseFinding::default() }];
                    reply.send(Some(ReleaseDiagnosis { findings, ..ReleaseDiagnosis::default() }));
                }
            }
        }
    }
}

fn count_visitors(env: &TestEnv, board: Arc<ApiBoard>) -> impl Future<Output = ()> + use<> {
    let cluster = env.cluster.clone();
    async move {
        let mut totals = BTreeMap::<&str, Outcomes>::new();
        loop {
            let mut sample = RequestSample::default();
            for app in ["web", "blog"] {
                let total = totals.entry(app).or_default();
                let outcome = outcome(&State::of(cluster.snapshot()), app);
                total.record(outcome, 10);
                let mut recent = Outcomes::default();
                recent.record(outcome, 100);
                let counts = GatewayCounts { total: *total, recent, ..GatewayCounts::default() };
                let flow = Flow { route: format!("Ingress/default/{app}"), service: format!("default/{app}") };
                sample.flows.insert(flow, [("n".to_owned(), counts)].into());
            }
            board.requests().put(sample);
            cluster.sleep(Duration::from_secs(1)).await;
        }
    }
}

fn ingress(name: &str) -> Value {
    let backend = json!({"service": {"name": name, "port": {"number": 8080}}});
    let paths = json!([{"path": "/", "pathType": "Prefix", "backend": backend}]);
    let spec = json!({"rules": [{"host": format!("{name}.example"), "http": {"paths": paths}}]});
    json!({"apiVersion": "networking.k8s.io/v1", "kind": "Ingress", "metadata": {"name": name}, "spec": spec})
}

/// Returns a project of two independent sites. Its first three objects are those of `web`.
pub(super) fn site(image: &str) -> Record {
    let blog = |object: Value| serde_json::from_str(&object.to_string().replace("\"web\"", "\"blog\"")).expect("JSON");
    let objects = [web(image), Web::service(), ingress("web"), blog(web("v1")), blog(Web::service()), ingress("blog")];
    let routes = ["web", "blog"].map(|name| Reference { kind: "Ingress".to_owned(), name: name.to_owned() }).into();
    let changes = vec!["deployment/web: image".to_owned()];
    Record { objects: objects.map(|object| entry(0, object)).into(), routes, changes, ..Record::default() }
}

/// Returns [`site`] with the blog exactly as it runs. A real plan includes the server's defaults too.
fn site_with_unchanged_blog(env: &TestEnv, image: &str) -> Record {
    let snapshot = env.cluster.snapshot();
    let mut record = site(image);
    let keys = [
        Key::new(Kind::Deployment, "default", "blog"),
        Key::new(Kind::Service, "default", "blog"),
        INGRESS.key("default", "blog"),
    ];
    for (entry, key) in record.objects[3..].iter_mut().zip(keys) {
        entry.manifest =
            content(serde_json::from_slice(&snapshot.object(&key).expect("the blog runs").manifest()).expect("JSON"));
    }
    record
}

#[track_caller]
pub(super) fn assert_ends(status: &Status, phase: Phase, text: &str) {
    assert!(status.phase == phase && status.message.contains(text), "expected {phase} with {text:?}: {status:?}");
}

fn assert_never_ready(history: &History, images: &[&str]) {
    history.each(|step| {
        let ready = step.state.pods("web").into_iter().find(|pod| pod.is_ready() && images.contains(&image(pod)));
        assert_eq!(ready.map(|pod| &pod.metadata.name), None);
    });
    history.check_bounds("web", |state| state.available("web") == 2, 2, 3);
}

#[test]
fn a_version_that_fails_its_check_never_gets_traffic() {
    let cases = [
        ("rejecting", "returned 400"),
        ("looping", "ended in a redirect loop"),
        ("silent", "got no response"),
        ("misdirecting", "redirected to http://localhost:8000, which visitors cannot reach"),
    ];
    let scenario = async |env: &mut TestEnv| {
        for (number, (image, cause)) in (2..).zip(cases) {
            let status = deploy(env, number, &site(image)).await;
            assert_ends(&status, Phase::Undone, &format!("GET http://web.example/ {cause}"));
            assert_eq!(status.findings[0].message, "about web");
            assert_eq!(status.changes, ["deployment/web: image"]);
        }
    };
    with_gateway(scenario, |history| assert_never_ready(history, &cases.map(|(image, _)| image)));
}

#[test]
fn a_route_changes_only_after_it_has_been_tried() {
    let scenario = async |env: &mut TestEnv| {
        let mut record = site("v2");
        record.objects[1].manifest["spec"]["ports"][0]["targetPort"] = 3000.into();
        assert_ends(&deploy(env, 2, &record).await, Phase::Undone, "has to listen on 0.0.0.0:3000");
        let mut record = site("v1");
        record.objects[2].manifest["metadata"]["annotations"]["nginx.ingress.kubernetes.io/rewrite-target"] =
            "/a".into();
        assert_ends(&deploy(env, 3, &record).await, Phase::Undone, "returned 404; before the release, it returned 200");
    };
    with_gateway(scenario, |history| {
        history.each(|step| {
            let service = step.state.get::<Service>("web").map(|service| json!(service).to_string());
            assert!(!service.unwrap_or_default().contains("\"targetPort\":3000"));
            assert!(!step.state.json(&INGRESS.key("default", "web")).to_string().contains("rewrite-target"));
        });
    });
}

#[test]
fn a_new_route_takes_over_a_path_only_after_its_backend_has_passed() {
    let with_api = |image: &str| {
        let renamed =
            |object: Value| serde_json::from_str(&object.to_string().replace("\"web\"", "\"api\"")).expect("JSON");
        let mut route = ingress("api");
        route["spec"]["rules"][0]["host"] = "web.example".into();
        route["spec"]["rules"][0]["http"]["paths"][0]["path"] = "/api".into();
        let mut record = site("v1");
        record.objects.extend([renamed(web(image)), renamed(Web::service()), route].map(|object| entry(0, object)));
        record
    };
    let scenario = async |env: &mut TestEnv| {
        assert_ends(&deploy(env, 2, &with_api("rejecting")).await, Phase::Undone, "/api returned 400");
        assert_ends(&deploy(env, 3, &with_api("v1")).await, Phase::Succeeded, "/api returned 200");
        assert!(!env.state().await.json(&INGRESS.key("default", "api")).is_null());
    };
    with_gateway(scenario, |history| {
        history.each(|step| {
            let has_route = !step.state.json(&INGRESS.key("default", "api")).is_null();
            assert!(!has_route || step.state.available("api") > 0);
        });
    });
}

#[test]
fn a_port_that_opens_shortly_before_the_right_one_does_not_fail_a_slow_start() {
    let scenario = async |env: &mut TestEnv| {
        let slow = create(env, &Spec { timeout_seconds: Some(300), ..spec(2) }).await;
        project::send_record(env, &slow, &site("late")).await;
        assert_ends(&result(env, 2).await, Phase::Succeeded, "http://web.example/ returned 200");
    };
    with_gateway(scenario, |_| {});
}

#[test]
fn the_result_reports_the_requests_that_the_rollout_lost() {
    let scenario = async |env: &mut TestEnv| {
        let clean = deploy(env, 2, &site_with_unchanged_blog(env, "v1")).await;
        assert!(!clean.message.contains("during the rollout"), "{clean:?}");
        let status = deploy(env, 3, &site_with_unchanged_blog(env, "lossy")).await;
        assert_ends(&status, Phase::Succeeded, "requests failed during the rollout");
    };
    with_gateway(scenario, |_| {});
}

#[test]
fn a_route_that_cannot_work_is_refused_before_anything_changes() {
    let scenario = async |env: &mut TestEnv| {
        let mut taken = ingress("other");
        taken["metadata"]["namespace"] = "kube-public".into();
        let taken = INGRESS.object(taken).expect("an Ingress");
        env.api.create(taken, &WriteOptions::default()).await.expect("created");
        let cases = [
            (2, "/spec/rules/0/host", "other.example", "belongs to Ingress kube-public/other"),
            (2, "/spec/rules/0/host", "wbe.example", "confirm with `--drop-host web.example`"),
            (2, "/spec/rules/0/http/paths/0/path", "/app", "would stop serving http://web.example/"),
            (2, "/spec/rules/0/http/paths/0/backend/service/name", "wbe", "service default/wbe does not exist"),
            (1, "/spec/selector/app", "wbe", "service/web would select no pods"),
        ];
        for (number, (object, field, value, cause)) in (2..).zip(cases) {
            env.advance(Duration::from_secs(1)).await;
            let mut record = site("v2");
            *record.objects[object].manifest.pointer_mut(field).expect("a field") = value.into();
            assert_ends(&deploy(env, number, &record).await, Phase::Failed, cause);
        }
    };
    with_gateway(scenario, |history| {
        history.each(|step| assert!(step.state.pods("web").iter().all(|pod| image(pod) == "v1")));
    });
}

#[test]
fn slow_starts_and_failing_neighbours_do_not_fail_a_release() {
    let scenario = async |env: &mut TestEnv| {
        let slow = create(env, &Spec { timeout_seconds: Some(300), ..spec(2) }).await;
        project::send_record(env, &slow, &site("warming")).await;
        assert_ends(&result(env, 2).await, Phase::Succeeded, "http://web.example/ returned 200");
        let noisy = site_with_unchanged_blog(env, "noisy-neighbour");
        assert_ends(&deploy(env, 3, &noisy).await, Phase::Succeeded, "and 0 of ");
        assert_ends(&deploy(env, 4, &site("on-old-node")).await, Phase::Succeeded, "was not checked, because its node");
    };
    with_gateway(scenario, |history| _ = history.check_bounds("web", |state| state.available("web") == 2, 2, 3));
}

#[test]
fn failures_after_the_check_undo_a_release() {
    let scenario = async |env: &mut TestEnv| {
        for (number, image, cause) in [
            (2, "errors", "requests for web.example to service/web got a 5xx status"),
            (3, "lost-pages", "got a 4xx status for paths that used to work"),
            (4, "relapsing", "returned 500"),
        ] {
            env.advance(Duration::from_secs(2)).await;
            let status = deploy(env, number, &site(image)).await;
            assert_ends(&status, Phase::Undone, cause);
            assert!(status.failed_container.is_some_and(|failed| failed.pod.starts_with("web-")));
        }
    };
    with_gateway(scenario, |_| {});
}

#[test]
fn a_release_that_leaves_a_site_down_is_kept_but_flagged() {
    let scenario = async |env: &mut TestEnv| {
        let unobserved = create(env, &Spec { observe_seconds: 0, ..spec(2) }).await;
        project::send_record(env, &unobserved, &site("errors")).await;
        assert!(!result(env, 2).await.is_site_down);
        env.advance(Duration::from_secs(2)).await;
        let mut still_broken = site_with_unchanged_blog(env, "errors");
        still_broken.objects[0].manifest["spec"]["replicas"] = json!(1);
        let status = deploy(env, 3, &still_broken).await;
        assert!(status.phase == Phase::Succeeded && status.is_site_down, "{status:?}");
    };
    with_gateway(scenario, |_| {});
}

#[test]
fn a_site_counts_for_the_service_that_it_calls() {
    let scenario = async |env: &mut TestEnv| {
        let mut calling = site("v1");
        let container = &mut calling.objects[3].manifest["spec"]["template"]["spec"]["containers"][0];
        container["env"] = json!([{"name": "API", "value": "http://web:8080"}]);
        assert_eq!(deploy(env, 2, &calling).await.phase, Phase::Succeeded);
        let noisy = site_with_unchanged_blog(env, "noisy-neighbour");
        assert_ends(&deploy(env, 3, &noisy).await, Phase::Undone, "for blog.example");
    };
    with_gateway(scenario, |_| {});
}

#[test]
fn a_rollback_interrupts_a_release_and_cancels_the_waiting_ones() {
    let scenario = async |env: &mut TestEnv| {
        assert_eq!(deploy(env, 2, &site("v2")).await.phase, Phase::Succeeded);
        project::send(env, 3, &site("silent")).await;
        project::send(env, 4, &site("v4")).await;
        env.until("the check fails", |state| status(state, 3).message.contains("got no response")).await;
        let began = env.now();
        assert_eq!(roll_back(env, 5, 1).await.phase, Phase::Succeeded);
        assert!(env.now() - began < Duration::from_secs(10));
        env.until("the other pods have ended", |state| state.rolled_out("web", "v1", 2)).await;
        let state = env.state().await;
        assert_ends(&status(&state, 3), Phase::Undone, "it was interrupted by rollback app-5");
        assert_ends(&status(&state, 4), Phase::Failed, "it was cancelled by rollback app-5");
    };
    with_gateway(scenario, |history| assert_never_ready(history, &["silent", "v4"]));
}

#[test]
fn the_pods_of_a_deleted_release_do_not_stay_gated() {
    let scenario = async |env: &mut TestEnv| {
        project::send(env, 2, &site("walled")).await;
        env.until("the check fails", |state| status(state, 2).message.contains("returned 401")).await;
        let key = RELEASE.key("default", "app-2");
        env.api.delete(&key, &DeleteOptions::default()).await.expect("deleted");
        env.until("the rollout ends", |state| state.rolled_out("web", "walled", 2)).await;
        // From here on, 401 is what the site has always answered.
        assert_ends(&deploy(env, 3, &site("walled-2")).await, Phase::Succeeded, "returned 401");
    };
    with_gateway(scenario, |_| {});
}
