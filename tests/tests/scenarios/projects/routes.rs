//! A release checks, writes and undoes Gateway API routes along with its other objects.

use super::omissions::{checkout, find, options, release, try_release};
use crate::fixture::{Setup, TestEnv, check};
use serde_json::{Value, json};
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::compose::SERVICE_LABEL;
use steersman_projects::api::ApiRequest;
use steersman_projects::releases::RollbackOptions;
use steersman_projects::{DeployOptions, History, rollback};

const ROUTE: &str = "/apis/gateway.networking.k8s.io/v1/namespaces/shop/httproutes/shop";
const GATEWAY: (&str, &str) = (
    "gateway.yaml",
    "{apiVersion: gateway.networking.k8s.io/v1, kind: Gateway, metadata: {name: public}, \
     spec: {gatewayClassName: steersman, listeners: [{name: http, protocol: HTTP, port: 8080}]}}",
);

/// Installs the Gateway API's kinds, without their schemas.
async fn define_gateway_api(env: &TestEnv) {
    for definition in crate::releases::http_routes::definitions() {
        let request =
            ApiRequest::post("/apis/apiextensions.k8s.io/v1/customresourcedefinitions".to_owned(), &definition);
        checkout(env, &[], &Arc::default()).json(request).await.expect("defined");
    }
    env.advance(Duration::from_secs(1)).await;
}

/// Returns a route to the [`site`] of a Compose service.
fn route(service: &str, port: u16) -> String {
    let service = format!("{service}-site");
    let spec =
        json!({"parentRefs": [{"name": "public"}], "rules": [{"backendRefs": [{"name": service, "port": port}]}]});
    json!({"apiVersion": "gateway.networking.k8s.io/v1", "kind": "HTTPRoute", "metadata": {"name": "shop"}, "spec": spec})
        .to_string()
}

/// Returns a Service for port 80 of a Compose service.
fn site(service: &str) -> String {
    let spec = json!({"selector": {SERVICE_LABEL: service}, "ports": [{"port": 80}]});
    json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": format!("{service}-site")}, "spec": spec})
        .to_string()
}

/// Returns a Compose file for services and their images.
fn compose(services: &[(&str, &str)]) -> String {
    // Without a health check, a container that crashes is ready for a moment.
    let service =
        |image| json!({"image": image, "restart": "always", "healthcheck": {"test": "true", "interval": "2s"}});
    json!({"services": Value::from_iter(services.iter().map(|(name, image)| (*name, service(image))))}).to_string()
}

/// The simulated cluster has no gateway that could serve the route.
fn unverified(result: Result<(), String>) {
    assert!(result.as_ref().err().is_none_or(|error| error.contains("is running, but")), "{result:?}");
}

async fn release_with(env: &TestEnv, services: &[(&str, &str)], route: &str) -> Result<(), String> {
    let sites = Vec::from_iter(services.iter().map(|(name, _)| site(name))).join("\n---\n");
    let files = [("compose.yaml", &*compose(services)), GATEWAY, ("sites.yaml", &sites), ("route.yaml", route)];
    try_release(env, &files, &DeployOptions { observe: Duration::from_secs(20), ..options() }).await
}

async fn backend(env: &TestEnv) -> Option<String> {
    let backend = find(env, ROUTE).await?["spec"]["rules"][0]["backendRefs"][0].take();
    Some(format!("{}:{}", backend["name"].as_str()?, backend["port"]))
}

#[test]
fn a_route_is_checked_first_moves_last_and_is_undone_rolled_back_and_deleted() {
    let scenario = async |env: &mut TestEnv| {
        define_gateway_api(env).await;
        let web = ("web", "web:1");
        unverified(release_with(env, &[web], &route("web", 80)).await);

        for route in [route("wbe", 80), route("web", 8000)] {
            let error = release_with(env, &[web], &route).await.expect_err("there is no such backend");
            assert!(
                error.contains("no release was started, because the gateway could not serve httproute/shop"),
                "{error}"
            );
        }

        let mistyped = route("web", 80).replace("public", "publci");
        let error = release_with(env, &[web], &mistyped).await.expect_err("there is no such Gateway");
        assert!(error.contains("would attach to gateway/publci in shop, which does not exist"), "{error}");

        let moved = (GATEWAY.0, &*GATEWAY.1.replace("8080", "9090"));
        let files = [
            ("compose.yaml", &*compose(&[web])),
            moved,
            ("sites.yaml", &site("web")),
            ("route.yaml", &route("wbe", 80)),
        ];
        try_release(env, &files, &options()).await.expect_err("there is no such backend");
        let gateway = find(env, "/apis/gateway.networking.k8s.io/v1/namespaces/shop/gateways/public").await;
        assert_eq!(gateway.expect("found")["spec"]["listeners"][0]["port"], 8080, "a refusal changes nothing");

        let generation = async || find(env, ROUTE).await.expect("found")["metadata"]["generation"].take();
        let before = generation().await;
        let error = release_with(env, &[web, ("api", "web:broken")], &route("api", 80)).await.expect_err("it crashes");
        assert!(error.contains("was undone") && !error.contains("did not restore"), "{error}");
        assert_eq!(generation().await, before, "the route never pointed at the broken Service");

        let with_timeout = route("web", 80).replace(r#""backendRefs""#, r#""timeouts":{"request":"1s"},"backendRefs""#);
        release_with(env, &[("web", "web:broken")], &with_timeout).await.expect_err("it crashes");
        assert_ne!(generation().await, before);
        assert_eq!(find(env, ROUTE).await.expect("found")["spec"]["rules"][0]["timeouts"], Value::Null);

        unverified(release_with(env, &[web, ("api", "web:2")], &route("api", 80)).await);
        assert_eq!(backend(env).await.as_deref(), Some("api-site:80"));
        let api = checkout(env, &[], &Arc::default());
        let history = History { api: &api, namespace: "shop", project: "shop" };
        let result = Box::pin(rollback(history, &RollbackOptions::default(), pending())).await;
        unverified(result.map_err(|error| error.to_string()));
        assert_eq!(backend(env).await.as_deref(), Some("web-site:80"));

        let files = [("compose.yaml", &*compose(&[web])), GATEWAY];
        unverified(try_release(env, &files, &options()).await);
        assert_eq!(backend(env).await, None);
    };
    check(Setup { life: super::life, ..Setup::default() }, scenario, |_| {});
}

#[test]
fn a_removed_route_stays_if_the_user_asks_for_that() {
    let scenario = async |env: &mut TestEnv| {
        define_gateway_api(env).await;
        let compose = compose(&[("web", "web:1")]);
        let route = route("web", 80);
        unverified(
            try_release(
                env,
                &[("compose.yaml", &compose), ("sites.yaml", &site("web")), ("route.yaml", &route)],
                &options(),
            )
            .await,
        );
        let keeping = DeployOptions { kept_objects: vec!["httproute/shop".to_owned()], ..options() };
        release(env, &[("compose.yaml", &compose)], &keeping).await;
        release(env, &[("compose.yaml", &compose)], &options()).await;
        assert_eq!(backend(env).await.as_deref(), Some("web-site:80"));
    };
    check(Setup { life: super::life, ..Setup::default() }, scenario, |_| {});
}
