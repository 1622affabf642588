//! The Secrets that hold a project's variables, through releases and rollbacks.

use super::{InProcess, life, release};
use crate::fixture::{Setup, TestEnv, check};
use std::future::pending;
use std::sync::Arc;
use steersman_application::hiding::secret_values;
use steersman_domain::Secret;
use steersman_http::{ApiService, ServiceConfig};
use steersman_projects::api::ApiRequest;
use steersman_projects::memory::{MemoryOutput, MemoryWorkspace};
use steersman_projects::project::containers::Container;
use steersman_projects::releases::undo::Undo;
use steersman_projects::releases::{RollbackOptions, SecretChoice, compare};
use steersman_projects::{ApiClient, History, Host, rollback, typed};

const SHOP: &str = "
services:
  web:
    image: web:${TAG}
    restart: always
    command: serve --licence ${LICENCE}
    environment: {STRIPE_SK: '${STRIPE_SK}', URL: 'db://u:${LICENCE}@HOST', TAG: '${TAG}', DEBUG: '${DEBUG}'}
    configs: [rc]
configs: {rc: {content: 'HOST $$ ${LICENCE}'}}
";
const FIRST: &str = "TAG=first\nSTRIPE_SK=old-hunter\nLICENCE=old-sesame\nDEBUG=false";
const SECOND: &str = "TAG=second\nSTRIPE_SK=new-hunter\nLICENCE=new-sesame\nDEBUG=true";

fn client(env: &TestEnv, compose: &str, variables: &str, output: &Arc<MemoryOutput>) -> ApiClient {
    let workspace = MemoryWorkspace::new("/shop").with_file("compose.yaml", compose).with_file(".env", variables);
    let host = Host { clock: env.cluster.clock(), workspace: Arc::new(workspace), output: output.clone() };
    let service = ApiService::builder(env.api.clone(), ServiceConfig::default()).build();
    ApiClient::new(Arc::new(InProcess(service)), "default", host)
}

fn history(api: &ApiClient) -> History<'_> {
    History { api, namespace: "shop", project: "shop" }
}

/// Returns the image, the arguments and the variables that the running container gets.
async fn running(api: &ApiClient) -> String {
    let mut container = Container::all(api).await.expect("listed").pop().expect("a container");
    container.reveal_variables().await.expect("read");
    let spec = &container.pod.spec.containers[0];
    let variables = spec.env.iter().map(|variable| format!("{}={}", variable.name, variable.value));
    format!(
        "{} {} {}",
        spec.image,
        Vec::from_iter(spec.args.iter().map(|word| word.as_str())).join(" "),
        Vec::from_iter(variables).join(" ")
    )
}

async fn secrets(api: &ApiClient) -> Vec<Arc<Secret>> {
    let listed = api.list(&ApiRequest::get("/api/v1/namespaces/shop/secrets")).await.expect("listed");
    listed.iter().map(typed::resource::<Secret>).collect()
}

#[test]
fn a_rollback_restores_the_release_but_keeps_the_current_secrets() {
    let scenario = async |env: &mut TestEnv| {
        let output = Arc::<MemoryOutput>::default();
        let api = client(env, &SHOP.replace("HOST", "db1"), FIRST, &output);
        release(&api).await.expect("released");
        release(&client(env, &SHOP.replace("HOST", "db2"), SECOND, &output)).await.expect("released");
        let diff = compare(history(&api), &[1], false).await.expect("compared").join("\n");
        assert!(diff.contains("env[STRIPE_SK].value: changed") && diff.contains("web:first -> web:second"), "{diff}");
        let shown = compare(history(&api), &[1], true).await.expect("compared").join("\n");
        assert!(shown.contains("env[STRIPE_SK].value: old-hunter -> new-hunter"), "{shown}");

        rollback(history(&api), &RollbackOptions::default(), pending()).await.expect("rolled back");
        let printed = output.take() + &diff;
        assert!(printed.contains("keep their current values: LICENCE, STRIPE_SK. To get"), "{printed}");
        assert!(printed.contains("--restore-secrets") && !printed.contains("hunter") && !printed.contains("sesame"));
        assert_eq!(
            running(&api).await,
            "web:first serve --licence new-sesame DEBUG=false STRIPE_SK=new-hunter TAG=first URL=db://u:new-sesame@db1"
        );
        let config = secrets(&api).await.into_iter().find(|it| it.metadata.name == "rc.config").expect("a config");
        assert!(secret_values(&config).contains(&("rc".into(), "db1 $ new-sesame".into())));

        let first = RollbackOptions { number: Some(1), ..RollbackOptions::default() };
        let error = rollback(history(&api), &first, pending()).await.expect_err("only secrets differ").to_string();
        assert!(error.starts_with("nothing was rolled back") && error.contains("--restore-secrets"), "{error}");
        let one = RollbackOptions { restored_variables: vec!["STRIPE_SK".into()], ..first.clone() };
        rollback(history(&api), &one, pending()).await.expect("rolled back");
        assert!(running(&api).await.contains("new-sesame DEBUG=false STRIPE_SK=old-hunter"));
        let all = RollbackOptions { secrets: SecretChoice::Restore, ..first };
        rollback(history(&api), &all, pending()).await.expect("rolled back");
        assert!(!running(&api).await.contains("new-"));
    };
    check(Setup { life, ..Setup::default() }, scenario, |_| {});
}

#[test]
fn the_undo_of_a_workload_keeps_the_current_secrets() {
    let scenario = async |env: &mut TestEnv| {
        let output = Arc::<MemoryOutput>::default();
        let api = client(env, SHOP, FIRST, &output);
        let mut templates = Vec::new();
        for variables in [FIRST, SECOND, &SECOND.replace("new-hunter", "next-hunter")] {
            release(&client(env, SHOP, variables, &output)).await.expect("released");
            let web = api.json(ApiRequest::get("/apis/apps/v1/namespaces/shop/deployments/web")).await.expect("found");
            templates.push(web["spec"]["template"].clone());
        }
        let undo = Undo { api: &api, namespace: "shop", kind: "Deployment", name: "web" };
        let mut undone = templates[0].clone();
        let note = undo.keep_secrets(&templates[2], &mut undone).await.expect("kept").expect("a note");
        assert!(note.contains("values: LICENCE, STRIPE_SK. To get") && note.contains("--restore-secrets"), "{note}");
        let variable = |template: &serde_json::Value, name: &str| {
            let variables = template["spec"]["containers"][0]["env"].as_array().expect("a list");
            variables.iter().find(|variable| variable["name"] == name).expect("a variable").clone()
        };
        for (name, revision) in [("STRIPE_SK", 2), ("STEER_VAR_LICENCE", 2), ("DEBUG", 0), ("TAG", 0)] {
            assert_eq!(variable(&undone, name), variable(&templates[revision], name));
        }
        let error = undo.keep_secrets(&templates[2], &mut templates[1].clone()).await.expect_err("only secrets differ");
        assert!(error.to_string().starts_with("nothing was rolled back"), "{error}");
    };
    check(Setup { life, ..Setup::default() }, scenario, |_| {});
}

#[test]
fn a_failed_release_is_undone_with_its_variables() {
    let scenario = async |env: &mut TestEnv| {
        let output = Arc::<MemoryOutput>::default();
        let api = client(env, SHOP, FIRST, &output);
        release(&api).await.expect("released");
        let before = running(&api).await;
        release(&client(env, SHOP, &SECOND.replace("second", "crashing"), &output)).await.expect_err("a bad release");
        assert_eq!(running(&api).await, before);
        let status = history(&api).list().await.expect("listed").pop().and_then(|release| release.status);
        for text in [output.take(), serde_json::json!(status).to_string()] {
            assert!(text.contains("env[STRIPE_SK]") && !text.contains("hunter") && !text.contains("sesame"), "{text}");
        }
    };
    check(Setup { life, ..Setup::default() }, scenario, |_| {});
}

#[test]
fn a_rollback_to_a_release_with_written_values_keeps_those_that_are_now_secrets() {
    let scenario = async |env: &mut TestEnv| {
        let output = Arc::<MemoryOutput>::default();
        let compose = |image: &str, value: &str| {
            format!(
                "services: {{web: {{image: '{image}', restart: always, command: 'cli -a {value}', environment: \
                 {{DSN: 'x-{value}', SK: '{value}'}}}}}}"
            )
        };
        let api = client(env, &compose("web:1", "old-hunter"), "", &output);
        release(&api).await.expect("released");
        release(&client(env, &compose("web:2", "${SK}"), "SK=new-hunter", &output)).await.expect("released");
        let diff = compare(history(&api), &[1], false).await.expect("compared").join("\n");
        rollback(history(&api), &RollbackOptions::default(), pending()).await.expect("rolled back");
        assert_eq!(running(&api).await, "web:1 cli -a new-hunter DSN=x-new-hunter SK=new-hunter");
        let web = api.json(ApiRequest::get("/apis/apps/v1/namespaces/shop/deployments/web")).await.expect("found");
        let public = format!("{diff}{}{web}", output.take());
        assert!(!public.contains("hunter"), "{public}");

        // A value that has not changed stays in its Secret, even if the rollback restores secrets.
        release(&client(env, &compose("web:3", "${SK}"), "SK=old-hunter", &output)).await.expect("released");
        let restore = RollbackOptions { number: Some(1), secrets: SecretChoice::Restore, ..RollbackOptions::default() };
        rollback(history(&api), &restore, pending()).await.expect("rolled back");
        assert_eq!(running(&api).await, "web:1 cli -a old-hunter DSN=x-old-hunter SK=old-hunter");
        let web = api.json(ApiRequest::get("/apis/apps/v1/namespaces/shop/deployments/web")).await.expect("found");
        assert!(!web.to_string().contains("hunter"), "{web}");
    };
    check(Setup { life, ..Setup::default() }, scenario, |_| {});
}

#[test]
fn a_rollback_to_a_config_with_written_values_keeps_those_that_are_now_secrets() {
    let scenario = async |env: &mut TestEnv| {
        let output = Arc::<MemoryOutput>::default();
        let compose = |mode: &str, value: &str| {
            format!(
                "services: {{web: {{image: web, restart: always, configs: [rc]}}}}\n\
                 configs: {{rc: {{content: \"mode={mode}\\npassword={value}\"}}}}"
            )
        };
        let api = client(env, &compose("a", "old-hunter"), "", &output);
        let mounted = async || {
            let container = Container::all(&api).await.expect("listed").pop().expect("a container");
            let source = container.pod.spec.volumes.iter().find_map(|volume| volume.secret.as_ref()).expect("a mount");
            let secret = secrets(&api).await.into_iter().find(|it| it.metadata.name == source.secret_name);
            let public = api.json(ApiRequest::get("/api/v1/namespaces/shop/configmaps")).await.expect("listed");
            assert!(!public.to_string().contains("hunter"), "{public}");
            secret_values(&secret.expect("a config")).into_iter().find(|(key, _)| key == "rc").expect("a file").1
        };
        release(&api).await.expect("released");
        let second = client(env, &compose("b", "${PW}"), "PW=new-hunter", &output);
        release(&second).await.expect("released");
        rollback(history(&api), &RollbackOptions::default(), pending()).await.expect("rolled back");
        let printed = output.take();
        assert!(printed.contains("keep their current values: PW.") && !printed.contains("hunter"), "{printed}");
        assert_eq!(mounted().await, "mode=a\npassword=new-hunter");

        let restore = RollbackOptions { number: Some(1), secrets: SecretChoice::Restore, ..RollbackOptions::default() };
        rollback(history(&api), &restore, pending()).await.expect("rolled back");
        assert_eq!(mounted().await, "mode=a\npassword=old-hunter");
        release(&second).await.expect("released");
        assert_eq!(mounted().await, "mode=b\npassword=new-hunter");
    };
    check(Setup { life, ..Setup::default() }, scenario, |_| {});
}

#[test]
fn a_secret_with_variables_stays_only_while_a_revision_uses_it() {
    let scenario = async |env: &mut TestEnv| {
        let output = Arc::<MemoryOutput>::default();
        let compose = "services: {web: {image: 'web:1', restart: always, environment: [TOKEN]}}";
        let api = client(env, compose, "", &output);
        let tokens = async || {
            let all = secrets(&api).await.into_iter().filter(|it| it.metadata.name.starts_with("web.variables."));
            let mut tokens = Vec::from_iter(all.flat_map(|it| secret_values(&it)).map(|(_, value)| value));
            tokens.sort();
            tokens
        };
        for token in ["TOKEN=a", "TOKEN=b"] {
            release(&client(env, compose, token, &output)).await.expect("released");
        }
        assert_eq!(tokens().await, ["a", "b"], "`rollout undo` needs the first");

        let web = "/apis/apps/v1/namespaces/shop/deployments/web";
        let no_history = serde_json::json!({"spec": {"revisionHistoryLimit": 0}});
        api.json(ApiRequest::patch(web, "application/merge-patch+json", &no_history)).await.expect("patched");
        env.advance(std::time::Duration::from_secs(5)).await;
        release(&client(env, compose, "TOKEN=b", &output)).await.expect("released");
        assert_eq!(tokens().await, ["b"]);
        release(&client(env, "services: {api: {image: 'web:1', restart: always}}", "", &output))
            .await
            .expect("released");
        assert_eq!(tokens().await, [""; 0]);
    };
    check(Setup { life, ..Setup::default() }, scenario, |_| {});
}
