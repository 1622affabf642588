//! The client's side of a project, from the Compose file to the verdict. Requests go straight to the API's HTTP
//! dispatch, without a socket, so everything runs in virtual time.

mod attached_data;
mod closing_ports;
mod dry_run;
mod explanations;
mod omissions;
mod production;
mod protection;
mod restarts;
mod routes;
mod variables;

use crate::fixture::{Setup, TestEnv, check, slow_to_open};
use crate::history::image;
use bytes::Bytes;
use futures_util::{StreamExt as _, TryStreamExt as _};
use http::{Request, StatusCode, header};
use http_body_util::BodyExt as _;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;
use steersman::simulation::SimulatedLife;
use steersman_application::releases::Phase;
use steersman_domain::Pod;
use steersman_domain::pod_logs::RunList;
use steersman_domain::ports::ContainerSpec;
use steersman_http::{ApiService, Body, ServiceConfig, User};
use steersman_projects::api::{ApiRequest, StatusError};
use steersman_projects::follow::Source;
use steersman_projects::memory::{MemoryOutput, MemoryWorkspace};
use steersman_projects::ports::{ByteStream, NoImageStore, Transport};
use steersman_projects::releases::RollbackOptions;
use steersman_projects::sources::ComposeOptions;
use steersman_projects::watchdog::OnStall;
use steersman_projects::{
    ApiClient, ApplyOptions, DeployOptions, Error, History, Host, Sources, apply, deploy, plan, rollback, wait,
};

/// Sends each request to the API service as an administrator.
struct InProcess(ApiService);

impl InProcess {
    async fn call(&self, call: &ApiRequest) -> Result<Body, Error> {
        // The endpoint for kept logs uses tokio's timers, which the simulation lacks. Without that endpoint, the client
        // reads the pod's own log, as it does on Kubernetes.
        if call.path.starts_with(&RunList::path("shop")) {
            return Err(StatusError::parse(StatusCode::NOT_FOUND, b"").into());
        }
        let mut request = Request::builder().method(call.method.clone()).uri(call.target());
        request = request.header(header::ACCEPT, call.accept).extension(User::master("admin"));
        let request = match &call.body {
            Some((content_type, body)) => {
                request.header(header::CONTENT_TYPE, *content_type).body(Body::whole(body.clone()))
            }
            None => request.body(Body::empty()),
        };
        let (head, body) = self.0.call(request.expect("a valid request")).await.into_parts();
        if head.status.is_success() {
            return Ok(body);
        }
        Err(StatusError::parse(head.status, &body.collect_all().await.map_err(broken_body)?).into())
    }
}

fn broken_body(error: impl std::fmt::Display) -> Error {
    Error::connection(error.to_string())
}

#[async_trait::async_trait]
impl Transport for InProcess {
    fn server(&self) -> &str {
        "the simulated cluster"
    }

    async fn send(&self, request: &ApiRequest) -> Result<Bytes, Error> {
        self.call(request).await?.collect_all().await.map_err(broken_body)
    }

    async fn stream(&self, request: &ApiRequest) -> Result<ByteStream, Error> {
        Ok(self.call(request).await?.into_data_stream().map_err(broken_body).boxed())
    }
}

/// The image decides what a container does.
fn life(container: &ContainerSpec) -> SimulatedLife {
    let exit = match container.image.as_str() {
        "migrate:1" => Some((Duration::from_secs(4), 0)),
        "web:finished" => Some((Duration::ZERO, 0)),
        "web:broken" => Some((Duration::ZERO, 3)),
        "web:crashing" => Some((Duration::from_secs(1), 3)),
        _ if container.command.iter().any(|word| word == "tick") => Some((Duration::from_secs(1), 0)),
        _ => None,
    };
    SimulatedLife { exit, ..slow_to_open(container) }
}

/// Returns a client in the folder of a shop whose web service runs `web_image` after a migration.
fn shop(env: &TestEnv, web_image: &str, output: &Arc<MemoryOutput>) -> ApiClient {
    let compose = format!(
        "
services:
  migrate:
    image: migrate:1
  web:
    image: {web_image}
    restart: always
    depends_on:
      migrate: {{condition: service_completed_successfully}}
"
    );
    client(env, &compose, output)
}

/// Returns a client in the folder of a Compose file.
fn client(env: &TestEnv, compose: &str, output: &Arc<MemoryOutput>) -> ApiClient {
    let workspace = MemoryWorkspace::new("/shop").with_file("compose.yaml", compose);
    let host = Host { clock: env.cluster.clock(), workspace: Arc::new(workspace), output: output.clone() };
    let service = ApiService::builder(env.api.clone(), ServiceConfig::default()).build();
    ApiClient::new(Arc::new(InProcess(service)), "default", host)
}

async fn release(api: &ApiClient) -> Result<(), Error> {
    Box::pin(deploy(api, &NoImageStore, &DeployOptions::default(), pending())).await
}

/// Returns the images of the web service's pods, except for those that are being deleted.
async fn web_images(api: &ApiClient) -> Vec<String> {
    let pods = api.list(&ApiRequest::get("/api/v1/namespaces/shop/pods")).await.expect("listed");
    let pods = pods.iter().map(steersman_projects::typed::resource::<Pod>);
    pods.filter(|pod| pod.is_active() && pod.metadata.name.starts_with("web-"))
        .map(|pod| image(&pod).to_owned())
        .collect()
}

#[test]
fn a_compose_project_is_planned_released_undone_and_rolled_back() {
    let scenario = async |env: &mut TestEnv| {
        let output = Arc::default();
        let api = shop(env, "web:1", &output);
        let history = History { api: &api, namespace: "shop", project: "shop" };

        let first = plan(&api, &NoImageStore, &DeployOptions::default()).await.expect("planned");
        let stages: Vec<_> =
            first.record.objects.iter().map(|entry| (entry.reference.to_string(), entry.stage)).collect();
        assert!(
            stages.contains(&("job/migrate".into(), 0)) && stages.contains(&("deployment/web".into(), 1)),
            "{stages:?}"
        );
        assert!(history.list().await.expect("listed").is_empty() && web_images(&api).await.is_empty());

        let began = env.now();
        release(&api).await.unwrap_or_else(|error| panic!("{error:#}\n{}", output.take()));
        let printed = output.take();
        assert!(
            printed.contains(&first.changes.to_string()) && printed.contains("release shop-1 succeeded"),
            "{printed}"
        );
        assert!(env.now() - began >= DeployOptions::default().observe);
        release(&shop(env, "web:2", &output)).await.expect("a good release");

        let error = release(&shop(env, "web:crashing", &output)).await.expect_err("a bad release");
        let printed = output.take();
        assert!(matches!(error, Error::AlreadyPrinted(_)), "{error:#}");
        assert!(printed.contains("exited with 3") && printed.contains("release shop-3 was undone"), "{printed}");
        assert!(printed.contains("changes deployment/web: containers"), "{printed}");
        assert_eq!(web_images(&api).await, ["web:2"]);

        rollback(history, &RollbackOptions::default(), pending()).await.expect("rolled back");
        assert_eq!(web_images(&api).await, ["web:1"]);
        let phases: Vec<Phase> = history.list().await.expect("listed").iter().map(|release| release.phase()).collect();
        assert_eq!(phases, [Phase::Succeeded, Phase::Succeeded, Phase::Undone, Phase::Succeeded]);

        let error = rollback(history, &RollbackOptions::default(), pending()).await.expect_err("nothing older is good");
        assert!(error.to_string().starts_with("release 2 was already rolled back"), "{error}");
        assert_eq!(web_images(&api).await, ["web:1"]);
    };
    check(Setup { life, ..Setup::default() }, scenario, |_| {});
}

#[test]
fn a_rollback_aborts_the_release_in_progress_and_a_second_one_joins_it() {
    let scenario = async |env: &mut TestEnv| {
        let output = Arc::default();
        let api = shop(env, "web:1", &output);
        let history = History { api: &api, namespace: "shop", project: "shop" };
        release(&api).await.expect("a good release");

        let slow = DeployOptions { observe: Duration::from_secs(3600), ..DeployOptions::default() };
        let ctrl_c = env.advance(Duration::from_secs(20));
        let error =
            Box::pin(deploy(&shop(env, "web:2", &output), &NoImageStore, &slow, ctrl_c)).await.expect_err("left");
        assert!(error.to_string().ends_with("`steer rollback` aborts it"), "{error}");
        assert_eq!(web_images(&api).await, ["web:2"]);

        let began = env.now();
        let options = RollbackOptions::default();
        let roll_back = || Box::pin(rollback(history, &options, pending()));
        tokio::try_join!(biased; roll_back(), roll_back()).expect("rolled back");
        assert!(env.now() - began < Duration::from_secs(30));
        assert_eq!(web_images(&api).await, ["web:1"]);
        let printed = output.take();
        assert!(
            printed.contains("aborting release shop-2") && printed.contains("is already rolling back"),
            "{printed}"
        );
        assert_eq!(history.list().await.expect("listed").len(), 3);
    };
    check(Setup { life, ..Setup::default() }, scenario, |_| {});
}

#[test]
fn a_wait_ends_when_the_applied_services_are_ready() {
    let scenario = async |env: &mut TestEnv| {
        let output = Arc::default();
        let api = shop(env, "web:1", &output);
        let mut sources =
            Sources::read(&api.host, &[".".into()], false, &ComposeOptions::default(), None).expect("valid");
        apply(&api, &mut sources, None, &NoImageStore, ApplyOptions::PLAIN).await.expect("applied");
        assert!(output.take().contains("deployment.apps/web created"));

        Box::pin(wait(Source::Remote(api.clone()), &api, &sources, "default", OnStall::GiveUp)).await.expect("ready");
        let printed = output.take();
        assert!(
            printed.contains("shop/job/migrate 1/1 done") && printed.contains("shop/deployment/web 1/1 ready"),
            "{printed}"
        );
    };
    check(Setup { life, ..Setup::default() }, scenario, |_| {});
}

#[test]
fn a_wait_fails_as_soon_as_pod_security_rejects_a_service() {
    let scenario = async |env: &mut TestEnv| {
        let labels = serde_json::json!({"pod-security.kubernetes.io/enforce": "baseline"});
        let namespace = serde_json::json!({"metadata": {"name": "shop", "labels": labels}});
        let output = Arc::default();
        let create = ApiRequest::post("/api/v1/namespaces".to_owned(), &namespace);
        client(env, "", &output).json(create).await.expect("created");
        // A Deployment, a StatefulSet and a Job. The last case shows that an earlier rejection does not count.
        for (keys, is_rejected) in [
            ("web: {image: 'web:1', privileged: true}", true),
            ("web: {image: 'web:1', network_mode: host}", true),
            (
                "web: {image: 'web:1', depends_on: {job: {condition: service_completed_successfully}}}, job: {image: 'migrate:1', cap_add: [SYS_ADMIN]}",
                true,
            ),
            ("web: {image: 'web:1'}", false),
        ] {
            let api = client(env, &format!("services: {{{keys}}}"), &output);
            let mut sources =
                Sources::read(&api.host, &[".".into()], false, &ComposeOptions::default(), None).expect("valid");
            apply(&api, &mut sources, None, &NoImageStore, ApplyOptions::PLAIN).await.expect("applied");
            let began = env.now();
            let result = Box::pin(wait(Source::Remote(api.clone()), &api, &sources, "default", OnStall::GiveUp)).await;
            let error = result.err().map(|error| error.to_string()).unwrap_or_default();
            assert_eq!(error.contains("violates PodSecurity"), is_rejected, "{keys}: {error}");
            assert_eq!(error.is_empty(), !is_rejected, "{keys}: {error}");
            assert!(env.now() - began < Duration::from_secs(20), "{keys}");
        }
    };
    check(Setup { life, ..Setup::default() }, scenario, |_| {});
}

#[test]
fn the_ingresses_of_a_namespace_are_traced_together_as_they_are_one_by_one() {
    let scenario = async |env: &mut TestEnv| {
        let site = |n| format!("  s{n}: {{image: 'web:1', x-steersman: {{host: s{n}.localhost, port: 80}}}}\n");
        let api = client(env, &format!("services:\n{}", String::from_iter((0..5).map(site))), &Arc::default());
        let mut sources =
            Sources::read(&api.host, &[".".into()], false, &ComposeOptions::default(), None).expect("valid");
        apply(&api, &mut sources, None, &NoImageStore, ApplyOptions::PLAIN).await.expect("applied");
        env.advance(Duration::from_secs(60)).await;

        let trace = async |parameter, value: &str| {
            api.json(ApiRequest::get("/apis/steersman.io/v1/trace").query(parameter, value)).await.expect("traced")
        };
        assert_eq!(trace("ingressesIn", "default").await, serde_json::json!([]));
        let all = trace("ingressesIn", "shop").await.as_array().cloned().expect("a list");
        assert_eq!(all.len(), 5);
        for one in all {
            let name = one["source"]["name"].as_str().expect("a name");
            let single = trace("object", &format!("Ingress/shop/{name}")).await;
            for field in ["source", "steps", "urls", "addresses", "orders"] {
                assert_eq!(one[field], single[field], "{field} of {name}");
            }
        }
    };
    check(Setup { life, ..Setup::default() }, scenario, |_| {});
}
