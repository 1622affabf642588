//! A rollback does not open up a site that was protected after the release that it returns to.

use super::{client, life};
use crate::fixture::{Setup, TestEnv, check};
use serde_json::{Value, json};
use std::future::pending;
use std::sync::Arc;
use steersman_domain::views::ingress::{ALLOWLIST, AUTH_SECRET};
use steersman_projects::api::{ApiRequest, MERGE_PATCH};
use steersman_projects::memory::MemoryOutput;
use steersman_projects::ports::NoImageStore;
use steersman_projects::releases::RollbackOptions;
use steersman_projects::releases::history::Waivers;
use steersman_projects::{ApiClient, DeployOptions, Error, History, deploy, rollback};

const INGRESS: &str = "/apis/networking.k8s.io/v1/namespaces/shop/ingresses/web";
const SECRET: &str = "/api/v1/namespaces/shop/secrets/web-auth";
const LOGIN: &str = ", username: team, password: sesame";

fn shop(version: u32, keys: &str) -> String {
    format!("services:\n  web: {{image: 'web:{version}', x-steersman: {{host: shop.localhost, port: 80{keys}}}}}\n")
}

async fn annotations(api: &ApiClient) -> Value {
    api.json(ApiRequest::get(INGRESS)).await.expect("found")["metadata"]["annotations"].take()
}

async fn has_secret(api: &ApiClient) -> bool {
    api.find(ApiRequest::get(SECRET)).await.expect("read").is_some()
}

/// The simulated cluster has no gateway that could serve the site.
fn waivers() -> Waivers {
    Waivers { no_site_checks: true, ..Waivers::default() }
}

async fn release(api: &ApiClient) -> Result<(), Error> {
    let options = DeployOptions { waivers: waivers(), ..DeployOptions::default() };
    Box::pin(deploy(api, &NoImageStore, &options, pending())).await
}

async fn roll_back(api: &ApiClient, number: u64, restores_access: bool) -> Result<(), Error> {
    let options =
        RollbackOptions { number: Some(number), restores_access, waivers: waivers(), ..RollbackOptions::default() };
    Box::pin(rollback(History { api, namespace: "shop", project: "shop" }, &options, pending())).await
}

#[test]
fn a_password_from_the_file_stays_until_a_deploy_or_a_flag_removes_it() {
    let scenario = async |env: &mut TestEnv| {
        let output = Arc::<MemoryOutput>::default();
        let api = client(env, &shop(1, ""), &output);
        release(&api).await.expect("released");
        release(&client(env, &shop(2, LOGIN), &output)).await.expect("released");
        output.take();
        roll_back(&api, 1, false).await.expect("rolled back");
        assert!(output.take().contains("keep their current access rules: ingress/web"));
        assert!(annotations(&api).await[AUTH_SECRET] == "web-auth" && has_secret(&api).await);

        let error = roll_back(&api, 1, false).await.expect_err("nothing else differs");
        assert!(error.to_string().contains("--restore-access"), "{error}");
        roll_back(&api, 1, true).await.expect("rolled back");
        assert!(annotations(&api).await[AUTH_SECRET].is_null() && !has_secret(&api).await);

        roll_back(&api, 2, false).await.expect("the password comes back");
        roll_back(&api, 1, false).await.expect("rolled back");
        assert!(annotations(&api).await[AUTH_SECRET] == "web-auth" && has_secret(&api).await);
        release(&api).await.expect("released");
        assert!(annotations(&api).await[AUTH_SECRET].is_null() && !has_secret(&api).await);
    };
    check(Setup { life, ..Setup::default() }, scenario, |_| {});
}

#[test]
fn an_allowlist_that_was_added_by_hand_survives_a_rollback_and_the_next_deploy() {
    let scenario = async |env: &mut TestEnv| {
        let output = Arc::<MemoryOutput>::default();
        let api = client(env, &shop(1, ""), &output);
        release(&api).await.expect("released");
        let patch = json!({"metadata": {"annotations": {ALLOWLIST: "192.0.2.0/24"}}});
        api.json(ApiRequest::patch(INGRESS.to_owned(), MERGE_PATCH, &patch)).await.expect("annotated");
        release(&client(env, &shop(2, ""), &output)).await.expect("released");
        roll_back(&api, 1, false).await.expect("rolled back");
        assert_eq!(annotations(&api).await[ALLOWLIST], "192.0.2.0/24");
        release(&client(env, &shop(3, ""), &output)).await.expect("released");
        assert_eq!(annotations(&api).await[ALLOWLIST], "192.0.2.0/24");
    };
    check(Setup { life, ..Setup::default() }, scenario, |_| {});
}

#[test]
fn a_rollback_does_not_hand_a_protected_path_to_an_open_site() {
    let scenario = async |env: &mut TestEnv| {
        let output = Arc::<MemoryOutput>::default();
        let api = client(env, &shop(1, ""), &output);
        release(&api).await.expect("released");
        let admin = format!(
            "  admin: {{image: 'web:1', x-steersman: {{host: shop.localhost, port: 80, path: /admin{LOGIN}}}}}"
        );
        release(&client(env, &(shop(1, "") + &admin), &output)).await.expect("released");
        let error = roll_back(&api, 1, false).await.expect_err("/admin would be open").to_string();
        assert!(error.contains("ingress/admin") && error.contains("--restore-access"), "{error}");
        roll_back(&api, 1, true).await.expect("rolled back");
    };
    check(Setup { life, ..Setup::default() }, scenario, |_| {});
}
