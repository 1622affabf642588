//! `deploy --dry-run` prints the plan and the refusals of a real release, and changes nothing.

use super::omissions::{checkout, find, options, release};
use crate::fixture::{Setup, TestEnv, check};
use serde_json::json;
use std::future::pending;
use std::sync::Arc;
use steersman_projects::api::{ApiRequest, MERGE_PATCH};
use steersman_projects::errors::format_error;
use steersman_projects::memory::MemoryOutput;
use steersman_projects::ports::NoImageStore;
use steersman_projects::releases::history::Waivers;
use steersman_projects::sources::ComposeOptions;
use steersman_projects::{ApplyOptions, DeployOptions, Sources, apply, deploy};

fn shop(version: u32, host: &str, volume: &str) -> String {
    format!(
        "services:
  migrate: {{image: 'migrate:1', environment: {{VERSION: {version}}}}}
  db: {{image: 'web:{version}', volumes: ['{volume}:/data']}}
  web:
    image: web:{version}
    x-steersman: {{host: {host}, port: 80}}
    depends_on: {{migrate: {{condition: service_completed_successfully}}}}
volumes: {{{volume}: }}
"
    )
}

/// The simulated cluster has no gateway that could serve the site.
fn unchecked() -> DeployOptions {
    DeployOptions { waivers: Waivers { no_site_checks: true, ..Waivers::default() }, ..options() }
}

/// Returns the versions of all objects that a release could write.
async fn versions(env: &TestEnv) -> Vec<String> {
    let api = checkout(env, &[], &Arc::default());
    let core = ["namespaces", "secrets", "services", "persistentvolumeclaims"].map(|it| format!("/api/v1/{it}"));
    let others = [
        "apps/v1/deployments",
        "apps/v1/statefulsets",
        "batch/v1/jobs",
        "apiextensions.k8s.io/v1/customresourcedefinitions",
    ];
    let mut versions = Vec::new();
    for path in core.into_iter().chain(others.map(|it| format!("/apis/{it}"))) {
        let objects = api.list(&ApiRequest::get(path)).await.expect("listed");
        versions.extend(
            objects.iter().map(|it| format!("{} {}", it["metadata"]["name"], it["metadata"]["resourceVersion"])),
        );
    }
    versions
}

/// Returns the output, which is an error if the dry run fails.
async fn dry_run(env: &TestEnv, compose: &str, namespace: Option<&str>) -> Result<String, String> {
    env.advance(std::time::Duration::from_secs(5)).await;
    let before = versions(env).await;
    let output = Arc::<MemoryOutput>::default();
    let api = checkout(env, &[("compose.yaml", compose)], &output);
    let options = DeployOptions { dry_run: true, namespace: namespace.map(str::to_owned), ..options() };
    let result = Box::pin(deploy(&api, &NoImageStore, &options, pending())).await;
    assert_eq!(versions(env).await, before);
    result.map(|()| output.take()).map_err(|error| output.take() + &format_error(&error))
}

fn assert_has_all(text: &str, expected: &[&str]) {
    assert!(expected.iter().all(|part| text.contains(part)), "expected {expected:?} in {text}");
}

#[test]
fn a_dry_run_lists_fields_migrations_and_downtime() {
    let scenario = async |env: &mut TestEnv| {
        let first = shop(1, "shop.localhost", "data");
        let printed = dry_run(env, &first, None).await.expect("planned");
        assert_has_all(&printed, &["release shop-1 would make", "creates namespace/shop", "runs job/migrate"]);
        assert!(find(env, "/api/v1/namespaces/shop").await.is_none());

        release(env, &[("compose.yaml", &first)], &unchecked()).await;
        assert_has_all(&dry_run(env, &first, None).await.expect("planned"), &["release shop-2 would change nothing"]);
        let printed = dry_run(env, &shop(2, "shop2.localhost", "data"), None).await.expect("planned");
        let expected = [
            "runs job/migrate",
            "changes deployment/web: containers[web].image",
            "downtime for statefulset/db",
            "stops serving https://shop.localhost/",
        ];
        assert_has_all(&printed, &expected);
    };
    check(Setup { life: super::life, ..Setup::default() }, scenario, |_| {});
}

#[test]
fn a_dry_run_fails_if_the_release_would_be_refused() {
    let scenario = async |env: &mut TestEnv| {
        let first = shop(1, "shop.localhost", "data");
        release(env, &[("compose.yaml", &first)], &unchecked()).await;
        let error = dry_run(env, &shop(1, "shop.localhost", "other"), None).await.expect_err("the data would be lost");
        assert_has_all(&error, &["--allow-volume-change"]);
        let error = dry_run(env, &first, Some("absent")).await.expect_err("nothing creates that namespace");
        assert_has_all(&error, &["the namespace absent was not found"]);
        let error = dry_run(env, &first, Some("default")).await.expect_err("the hostname is taken");
        assert_has_all(&error, &["would be refused", "host shop.localhost belongs to Ingress shop/web"]);
    };
    check(Setup { life: super::life, ..Setup::default() }, scenario, |_| {});
}

#[test]
fn a_project_keeps_and_obeys_the_pod_security_level_that_was_applied_to_its_namespace() {
    const LEVEL: &str = "pod-security.kubernetes.io/enforce";
    let scenario = async |env: &mut TestEnv| {
        let apply_file = async |name: &str, text: &str| {
            let api = checkout(env, &[(name, text)], &Arc::default());
            let mut sources =
                Sources::read(&api.host, &[name.into()], false, &ComposeOptions::default(), None).expect("valid");
            apply(&api, &mut sources, None, &NoImageStore, ApplyOptions::PLAIN).await.expect("applied");
        };
        let metadata = async || find(env, "/api/v1/namespaces/shop").await.expect("found")["metadata"].take();
        let namespace = json!({"apiVersion": "v1", "kind": "Namespace",
            "metadata": {"name": "shop", "labels": {LEVEL: "privileged"}, "annotations": {"team": "a"}}});
        apply_file("namespace.yaml", &namespace.to_string()).await;
        // A later change must not be reverted to the applied value either.
        let stricter = json!({"metadata": {"labels": {LEVEL: "baseline"}}});
        let patch = ApiRequest::patch("/api/v1/namespaces/shop".to_owned(), MERGE_PATCH, &stricter);
        checkout(env, &[], &Arc::default()).json(patch).await.expect("patched");

        let plain = "services: {web: {image: 'web:1'}}";
        apply_file("compose.yaml", plain).await;
        release(env, &[("compose.yaml", plain)], &options()).await;
        let kept = metadata().await;
        assert_eq!((&kept["labels"][LEVEL], &kept["annotations"]["team"]), (&json!("baseline"), &json!("a")));

        let privileged = "services: {web: {image: 'web:1', privileged: true}}";
        let error = dry_run(env, privileged, None).await.expect_err("the level forbids it");
        assert_has_all(&error, &["would be refused, because deployment/web violates PodSecurity"]);

        apply_file("namespace.yaml", "{apiVersion: v1, kind: Namespace, metadata: {name: shop}}").await;
        assert!(metadata().await["labels"][LEVEL].is_null(), "the Namespace's own manifest still removes the label");
    };
    check(Setup { life: super::life, ..Setup::default() }, scenario, |_| {});
}
