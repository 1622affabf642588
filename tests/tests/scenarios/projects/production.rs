//! What keeps a released project safe: rollbacks and secrets, migrations and new volumes, and maintenance mode.

use super::{client, life, release};
use crate::fixture::{Setup, TestEnv, check};
use serde_json::Value;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;
use steersman_projects::api::ApiRequest;
use steersman_projects::memory::MemoryOutput;
use steersman_projects::ports::NoImageStore;
use steersman_projects::releases::history::Waivers;
use steersman_projects::releases::{RollbackOptions, SecretChoice, compare};
use steersman_projects::{ApiClient, DeployOptions, History, deploy, maintenance, rollback};

async fn get(api: &ApiClient, path: &str, pointer: &str) -> Value {
    api.json(ApiRequest::get(path)).await.expect("found").pointer(pointer).cloned().unwrap_or_default()
}

fn with_password(version: u32, password: &str) -> String {
    format!(
        "services: {{web: {{image: 'web:{version}', command: [serve, --password, {password}], environment: \
         {{DATABASE_URL: 'postgres://app:{password}@db/shop', LICENCE: key-{version}, MODE: mode-{version}}}}}}}"
    )
}

#[test]
fn a_rollback_names_the_secrets_that_it_reverts_and_can_keep_them() {
    let scenario = async |env: &mut TestEnv| {
        let output = Arc::<MemoryOutput>::default();
        let api = client(env, &with_password(1, "old-hunter"), &output);
        let history = History { api: &api, namespace: "shop", project: "shop" };
        let container = async || {
            get(&api, "/apis/apps/v1/namespaces/shop/deployments/web", "/spec/template/spec/containers/0")
                .await
                .to_string()
        };
        release(&api).await.expect("released");
        release(&client(env, &with_password(2, "new-hunter"), &output)).await.expect("released");
        let diff = compare(history, &[1], false).await.expect("compared").join("\n");
        assert!(
            diff.contains("mode-1 -> mode-2") && diff.contains("DATABASE_URL") && !diff.contains("hunter"),
            "{diff}"
        );

        output.take();
        let keep = RollbackOptions { kept_variables: vec!["LICENCE".into()], ..Default::default() };
        rollback(history, &keep, pending()).await.expect("rolled back");
        let printed = output.take();
        assert!(printed.contains("web:2 -> web:1") && printed.contains("env[MODE].value: changed"), "{printed}");
        let kept = container().await;
        assert!(
            ["web:1", "mode-1", "key-2"].iter().all(|it| kept.contains(it)) && !kept.contains("old-hunter"),
            "{kept}"
        );
        let error = rollback(history, &RollbackOptions::default(), pending()).await.expect_err("version 1 is running");
        assert!(error.to_string().starts_with("release 2 was already rolled back"), "{error}");

        let restore = RollbackOptions { number: Some(1), secrets: SecretChoice::Restore, ..Default::default() };
        rollback(history, &restore, pending()).await.expect("rolled back");
        let printed = output.take();
        assert!(printed.contains("get their old values back: DATABASE_URL, the command line of"), "{printed}");
        assert!(!printed.contains("hunter") && !container().await.contains("new-hunter"), "{printed}");
    };
    check(Setup { life, ..Setup::default() }, scenario, |_| {});
}

#[test]
fn a_migration_runs_again_only_when_its_database_gets_a_new_volume() {
    let scenario = async |env: &mut TestEnv| {
        let output = Arc::<MemoryOutput>::default();
        let mut runs = Vec::new();
        for volume in ["pg15", "pg15", "pg16", "pg16"] {
            let compose = format!(
                "services:
  db: {{image: 'db:1', volumes: ['{volume}:/data']}}
  migrate: {{image: 'migrate:1', depends_on: [db]}}
  web: {{image: 'web:1', depends_on: {{migrate: {{condition: service_completed_successfully}}}}}}
volumes: {{{volume}: }}"
            );
            let api = client(env, &compose, &output);
            let options = DeployOptions { allow_volume_change: true, ..DeployOptions::default() };
            let released = Box::pin(deploy(&api, &NoImageStore, &options, pending())).await;
            released.unwrap_or_else(|error| panic!("{error:#}\n{}", output.take()));
            runs.push(get(&api, "/apis/batch/v1/namespaces/shop/jobs/migrate", "/metadata/uid").await);
        }
        assert!(runs[0] == runs[1] && runs[1] != runs[2] && runs[2] == runs[3], "{runs:?}\n{}", output.take());
    };
    check(Setup { life, ..Setup::default() }, scenario, |_| {});
}

#[test]
fn the_runs_of_a_schedule_do_not_change_the_next_release() {
    let scenario = async |env: &mut TestEnv| {
        let output = Arc::<MemoryOutput>::default();
        let compose =
            "services: {web: {image: 'web:1', x-steersman: {schedules: {tick: {cron: '* * * * *', command: tick}}}}}";
        let api = client(env, compose, &output);
        let template = async || get(&api, "/apis/apps/v1/namespaces/shop/deployments/web", "/spec/template").await;
        release(&api).await.expect("released");
        let before = template().await;
        api.host.clock.sleep(Duration::from_secs(130)).await;
        assert!(get(&api, "/apis/batch/v1/namespaces/shop/jobs", "/items/0").await.is_object(), "the schedule has run");
        release(&api).await.expect("released");
        assert_eq!(template().await, before);
        // The cluster never becomes idle while the schedule exists.
        api.json(ApiRequest::delete("/apis/batch/v1/namespaces/shop/cronjobs/web-tick", &serde_json::json!({})))
            .await
            .expect("deleted");
    };
    check(Setup { life, ..Setup::default() }, scenario, |_| {});
}

#[test]
fn a_schedule_that_someone_else_suspended_does_not_resume_with_its_service() {
    let scenario = async |env: &mut TestEnv| {
        let schedules = "{a: {cron: '0 3 1 1 *', command: tick}, b: {cron: '0 3 1 1 *', command: tick}}";
        let compose = format!("services: {{web: {{image: 'web:1', x-steersman: {{schedules: {schedules}}}}}}}");
        let api = client(env, &compose, &Arc::default());
        let [a, b] = ["a", "b"].map(|name| format!("/apis/batch/v1/namespaces/shop/cronjobs/web-{name}"));
        release(&api).await.expect("released");
        let patch = serde_json::json!({"spec": {"suspend": true}});
        api.json(ApiRequest::patch(a.clone(), steersman_projects::api::MERGE_PATCH, &patch)).await.expect("suspended");

        let project =
            steersman_projects::project::Project { api: api.clone(), name: "shop".into(), namespace: "shop".into() };
        let services = project.services().await.expect("listed");
        project.stop(&Vec::from_iter(&services), None, |_| {}).await.expect("stopped");
        assert_eq!(get(&api, &b, "/spec/suspend").await, true);
        release(&api).await.expect("released");
        assert_eq!([get(&api, &a, "/spec/suspend").await, get(&api, &b, "/spec/suspend").await], [true, false]);
        // The cluster never becomes idle while a schedule is active.
        api.json(ApiRequest::delete(b, &serde_json::json!({}))).await.expect("deleted");
    };
    check(Setup { life, ..Setup::default() }, scenario, |_| {});
}

#[test]
fn a_schedule_runs_on_demand_unless_a_scheduled_run_is_in_progress() {
    let scenario = async |env: &mut TestEnv| {
        let schedules = "{New_Year: {cron: '0 3 1 1 *', command: tick twice, timeout: 2m}, \
                         hang: {cron: '* * * * *', command: wait}}";
        let compose = format!(
            "services: {{db: {{image: 'web:1'}}, web: {{image: 'web:1', x-steersman: {{schedules: {schedules}}}}}}}"
        );
        let api = client(env, &compose, &Arc::default());
        release(&api).await.expect("released");
        let project =
            steersman_projects::project::Project { api: api.clone(), name: "shop".into(), namespace: "shop".into() };
        let run =
            async |service, schedule| project.run_schedule(service, schedule, "now", &<_>::default(), false).await;

        let error = run("web", "yearly").await.expect_err("there is no such schedule");
        assert_eq!(error.to_string(), "service web has no schedule yearly in the cluster, only hang, new-year");
        let error = run("db", "hang").await.expect_err("the schedule belongs to another service");
        assert_eq!(error.to_string(), "service db has no schedule hang in the cluster");
        api.host.clock.sleep(Duration::from_secs(70)).await;
        let error = run("web", "hang").await.expect_err("runs must not overlap");
        assert!(error.to_string().contains("steer delete job/web-hang-"), "{error}");

        run("web", "New_Year").await.expect("started");
        let job = get(&api, "/apis/batch/v1/namespaces/shop/jobs/now", "/spec").await;
        assert_eq!(job["template"]["spec"]["containers"][0]["args"], serde_json::json!(["tick", "twice"]));
        assert_eq!(job["activeDeadlineSeconds"], 120);
        let services = project.services().await.expect("listed");
        assert!(services.iter().any(|service| service.name() == "now" && service.one_off_of() == Some("web")));
        // The cluster never becomes idle while a schedule is active.
        for name in ["web-new-year", "web-hang"] {
            let path = format!("/apis/batch/v1/namespaces/shop/cronjobs/{name}");
            api.json(ApiRequest::delete(path, &serde_json::json!({}))).await.expect("deleted");
        }
    };
    check(Setup { life, ..Setup::default() }, scenario, |_| {});
}

#[test]
fn neither_a_release_nor_a_rollback_changes_maintenance_mode() {
    let scenario = async |env: &mut TestEnv| {
        let output = Arc::<MemoryOutput>::default();
        let site = |seconds: u32| {
            let compose = format!(
                "services: {{web: {{image: 'web:1', x-steersman: {{host: shop.localhost, port: 80, timeout: {seconds}}}}}}}"
            );
            client(env, &compose, &output)
        };
        let api = site(10);
        let history = History { api: &api, namespace: "shop", project: "shop" };
        let ingress = "/apis/networking.k8s.io/v1/namespaces/shop/ingresses/web";
        let page = async || get(&api, ingress, "/metadata/annotations/steersman.io~1maintenance").await;
        let waivers = Waivers { no_site_checks: true, ..Waivers::default() };
        let options = DeployOptions { waivers: waivers.clone(), ..DeployOptions::default() };
        Box::pin(deploy(&api, &NoImageStore, &options, pending())).await.expect("released");

        assert_eq!(maintenance::set_page(history, Some("Back soon")).await.expect("on"), ["web"]);
        Box::pin(deploy(&site(20), &NoImageStore, &options, pending())).await.expect("released");
        assert!(output.take().contains("ingress/web still shows the maintenance page"));
        rollback(history, &RollbackOptions { waivers: waivers.clone(), ..Default::default() }, pending())
            .await
            .expect("back");
        assert_eq!(page().await, "Back soon");

        maintenance::set_page(history, None).await.expect("off");
        rollback(history, &RollbackOptions { number: Some(2), waivers, ..Default::default() }, pending())
            .await
            .expect("back");
        assert_eq!(page().await, Value::Null);
    };
    check(Setup { life, ..Setup::default() }, scenario, |_| {});
}
