//! A release loses nothing because a file was unreadable or left out, or because a variable was not set.

use super::{client, life};
use crate::fixture::{Setup, TestEnv, check};
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;
use steersman_projects::api::ApiRequest;
use steersman_projects::errors::format_error;
use steersman_projects::memory::{MemoryOutput, MemoryWorkspace};
use steersman_projects::ports::NoImageStore;
use steersman_projects::sources::ComposeOptions;
use steersman_projects::{ApiClient, ApplyOptions, DeployOptions, Environment, Sources, apply, deploy};

type Files<'a> = &'a [(&'a str, &'a str)];

const WEB: (&str, &str) = ("compose.yaml", "services: {web: {image: 'web:1'}}");
const POLICY: &str = "apiVersion: networking.k8s.io/v1\nkind: NetworkPolicy\nmetadata: {name: closed}\n\
                      spec: {podSelector: {}, policyTypes: [Ingress]}\n";
const POLICY_PATH: &str = "/apis/networking.k8s.io/v1/namespaces/shop/networkpolicies/closed";

/// Returns a client in a folder with these files.
pub(super) fn checkout(env: &TestEnv, files: Files<'_>, output: &Arc<MemoryOutput>) -> ApiClient {
    let workspace = files.iter().fold(MemoryWorkspace::new("/shop"), |all, (name, text)| all.with_file(name, *text));
    let mut api = client(env, "", output);
    api.host.workspace = Arc::new(workspace);
    api
}

pub(super) fn options() -> DeployOptions {
    DeployOptions { observe: Duration::ZERO, ..DeployOptions::default() }
}

fn in_production() -> DeployOptions {
    let environment = Environment { name: "production".into(), namespace: "shop".into(), ..Environment::default() };
    DeployOptions { compose: ComposeOptions { environment: Some(environment), ..Default::default() }, ..options() }
}

pub(super) async fn try_release(env: &TestEnv, files: Files<'_>, options: &DeployOptions) -> Result<(), String> {
    let output = Arc::default();
    let api = checkout(env, files, &output);
    let result = Box::pin(deploy(&api, &NoImageStore, options, pending())).await;
    result.map_err(|error| output.take() + &format_error(&error))
}

pub(super) async fn release(env: &TestEnv, files: Files<'_>, options: &DeployOptions) {
    assert_eq!(try_release(env, files, options).await, Ok(()));
}

/// Asserts that a release fails with a text, before it is even recorded.
async fn assert_refused(env: &TestEnv, files: Files<'_>, options: &DeployOptions, expected: &str) {
    let api = checkout(env, &[], &Arc::default());
    let releases = ApiRequest::get("/apis/steersman.io/v1/namespaces/shop/releases");
    let before = api.list(&releases).await.expect("listed").len();
    let error = try_release(env, files, options).await.expect_err(expected);
    assert!(error.contains(expected), "expected {expected:?} for {files:?}: {error}");
    assert_eq!(api.list(&releases).await.expect("listed").len(), before);
}

pub(super) async fn find(env: &TestEnv, path: &str) -> Option<serde_json::Value> {
    checkout(env, &[], &Arc::default()).find(ApiRequest::get(path)).await.expect("answered")
}

#[test]
fn a_manifest_that_cannot_be_read_does_not_count_as_removed() {
    let scenario = async |env: &mut TestEnv| {
        let kind = ("kind.yaml", "apiVersion: kind.x-k8s.io/v1alpha4\nkind: Cluster\n");
        release(env, &[WEB, kind, ("policy.yaml", POLICY)], &options()).await;
        let unclosed = POLICY.replace(']', "");
        for (text, expected) in [
            (unclosed.as_str(), "policy.yaml is malformed"),
            (&POLICY.replace("NetworkPolicy", "NetworkPolcy"), "no matches for kind"),
            (&POLICY.replace("k8s.io", "k8s.oi"), "no matches for kind"),
            (&POLICY.replace("NetworkPolicy\nmetadata", "Policy\nmetdata"), "would delete networkpolicy/closed"),
            ("", "would delete networkpolicy/closed"),
            ("spec: {podSelector: {}}", "would delete networkpolicy/closed"),
        ] {
            assert_refused(env, &[WEB, ("policy.yaml", text)], &options(), expected).await;
        }
        let kustomized = [WEB, ("policy.yaml", POLICY), ("kustomization.yaml", "resources: [policy.yaml]")];
        assert_refused(env, &kustomized, &options(), "is a kustomization").await;
        let only_compose = DeployOptions { files: vec!["compose.yaml".into()], ..options() };
        assert_refused(env, &[WEB, ("policy.yaml", POLICY)], &only_compose, "`--drop-file policy.yaml`").await;

        let files = [("compose.yaml", "services: {added: {image: 'web:1'}}"), ("policy.yaml", &unclosed)];
        let api = checkout(env, &files, &Arc::default());
        let mut sources = Sources::read(&api.host, &[".".into()], false, &Default::default(), None).expect("found");
        apply(&api, &mut sources, None, &NoImageStore, ApplyOptions::PLAIN).await.expect_err("a malformed manifest");
        assert!(find(env, "/apis/apps/v1/namespaces/shop/deployments/added").await.is_none());

        assert!(find(env, POLICY_PATH).await.is_some());
        release(env, &[WEB, kind], &options()).await;
        assert!(find(env, POLICY_PATH).await.is_none());
    };
    check(Setup { life, ..Setup::default() }, scenario, |_| {});
}

#[test]
fn an_override_file_joins_and_leaves_a_release_only_by_name() {
    let scenario = async |env: &mut TestEnv| {
        let files = [WEB, ("compose.override.yaml", "services: {debugger: {image: 'web:1'}}")];
        let has_debugger = async || find(env, "/apis/apps/v1/namespaces/shop/deployments/debugger").await.is_some();
        release(env, &files, &options()).await;
        assert!(!has_debugger().await);

        let named = DeployOptions { files: vec![".".into(), "compose.override.yaml".into()], ..options() };
        release(env, &files, &named).await;
        assert!(has_debugger().await);
        assert_refused(env, &files, &options(), "`-f . -f compose.override.yaml`").await;
        assert_refused(env, &[WEB], &in_production(), "`--drop-file compose.override.yaml`").await;

        release(env, &files, &DeployOptions { dropped_files: vec!["compose.override.yaml".into()], ..options() }).await;
        assert!(!has_debugger().await);
        release(env, &files, &options()).await;
    };
    check(Setup { life, ..Setup::default() }, scenario, |_| {});
}

#[test]
fn a_variable_keeps_its_value_unless_it_is_dropped_by_name() {
    let compose = "
services:
  web:
    image: web:1
    env_file: [names.env, {path: optional.env, required: false}]
    environment:
      - PLAIN=${PLAIN}
      - PASSED
      - NEVER_SET
      - DEFAULTED=${DEFAULTED:-development}
";
    let scenario = async |env: &mut TestEnv| {
        let fixed = [("compose.yaml", compose), ("names.env", "LISTED"), ("optional.env", "EXTRA=1")];
        let all = "PLAIN=1\nPASSED=1\nLISTED=1\nDEFAULTED=1";
        release(env, &[&fixed[..], &[(".env", all)]].concat(), &options()).await;
        for (variables, expected) in [
            ("PASSED=1\nLISTED=1", "not set, and would be deployed as empty text: PLAIN (compose.yaml:7)"),
            ("PLAIN=\nPASSED=1\nLISTED=1", "`--drop-variable PLAIN`"),
            ("PLAIN=1", "`--drop-variable LISTED,PASSED`"),
        ] {
            assert_refused(env, &[&fixed[..], &[(".env", variables)]].concat(), &options(), expected).await;
        }
        assert_refused(env, &[fixed[0], fixed[1], (".env", all)], &options(), "`--drop-variable EXTRA`").await;

        let fewer = [&fixed[..], &[(".env", "PLAIN=1\nLISTED=1")]].concat();
        release(env, &fewer, &DeployOptions { dropped_variables: vec!["PASSED".into()], ..options() }).await;
        release(env, &fewer, &options()).await;
    };
    check(Setup { life, ..Setup::default() }, scenario, |_| {});
}

#[test]
fn a_variable_that_becomes_empty_is_reported_under_its_own_name() {
    let compose = "services:
  web:
    image: web:1
    command: serve --key=${KEY}
    environment:
      PASSWORD: ${DB_PASSWORD:-}
      URL: https://app:${TOKEN}@api
";
    let scenario = async |env: &mut TestEnv| {
        let with = |variables| [("compose.yaml", compose), (".env", variables)];
        release(env, &with("DB_PASSWORD=a\nTOKEN=b\nKEY=c"), &options()).await;
        for (variables, expected) in [
            ("TOKEN=b\nKEY=c", "`--drop-variable DB_PASSWORD`"),
            ("DB_PASSWORD=a\nTOKEN=\nKEY=c", "`--drop-variable TOKEN`"),
            ("DB_PASSWORD=a\nTOKEN=b\nKEY=", "`--drop-variable KEY`"),
        ] {
            assert_refused(env, &with(variables), &options(), expected).await;
        }
        let dropping = DeployOptions { dropped_variables: vec!["DB_PASSWORD".into()], ..options() };
        release(env, &with("TOKEN=b\nKEY=c"), &dropping).await;
        release(env, &with("TOKEN=b\nKEY=c"), &options()).await;
    };
    check(Setup { life, ..Setup::default() }, scenario, |_| {});
}

#[test]
fn an_environments_file_does_not_silently_give_way_to_defaults_or_replace_the_development_file() {
    let compose = "services:\n  web:\n    image: web:1\n    env_file: [{path: .env, required: false}]\n    \
                   environment: {MODE: '${MODE:-development}'}";
    let scenario = async |env: &mut TestEnv| {
        let development = [("compose.yaml", compose), (".env", "SMTP=mail")];
        release(env, &development, &options()).await;
        let without = [development[0], development[1], (".env.production", "MODE=live")];
        assert_refused(env, &without, &in_production(), "`--drop-variable SMTP`").await;

        release(env, &[without[0], without[1], (".env.production", "MODE=live\nSMTP=mail")], &in_production()).await;
        assert_refused(env, &development, &in_production(), "`--drop-variable MODE,SMTP`").await;
        // Removing a line from the environment's own file is an edit like any other.
        release(env, &without, &in_production()).await;
    };
    check(Setup { life, ..Setup::default() }, scenario, |_| {});
}

#[test]
fn a_preview_has_its_own_variables_and_runs_no_schedules() {
    let compose = "services: {web: {image: 'web:${VERSION}', x-steersman: {schedules: {bill: {cron: '0 3 1 6 *', \
                   command: tick}}}}}";
    let scenario = async |env: &mut TestEnv| {
        let live = [("compose.yaml", compose), (".env.production", "VERSION=live")];
        release(env, &live, &in_production()).await;
        let preview = DeployOptions { preview: Some("a".into()), ..in_production() };
        assert_refused(env, &live, &preview, "Set it in .env.preview").await;
        assert!(find(env, "/api/v1/namespaces/shop-preview-a").await.is_none());

        release(env, &[live[0], live[1], (".env.preview", "VERSION=own")], &preview).await;
        for (namespace, image, is_suspended) in [("shop", "web:live", false), ("shop-preview-a", "web:own", true)] {
            let path = format!("/apis/batch/v1/namespaces/{namespace}/cronjobs/web-bill");
            let spec = find(env, &path).await.expect("a CronJob")["spec"].take();
            assert_eq!(spec["jobTemplate"]["spec"]["template"]["spec"]["containers"][0]["image"], image);
            assert_eq!(spec["suspend"] == true, is_suspended);
        }
    };
    check(Setup { life, ..Setup::default() }, scenario, |_| {});
}

#[test]
fn a_manifest_does_not_give_way_to_a_generated_object() {
    let scenario = async |env: &mut TestEnv| {
        let policy = POLICY.replace("closed", "service-web");
        let files = [WEB, ("policy.yaml", &policy)];
        release(env, &[WEB], &options()).await;
        assert_refused(env, &files, &options(), "networkpolicy/service-web is also defined by").await;

        let api = checkout(env, &files, &Arc::default());
        let mut sources = Sources::read(&api.host, &[".".into()], false, &Default::default(), None).expect("found");
        let error =
            apply(&api, &mut sources, Some("shop"), &NoImageStore, ApplyOptions::PLAIN).await.expect_err("a clash");
        assert!(error.to_string().contains("is also defined by"), "{error}");
    };
    check(Setup { life, ..Setup::default() }, scenario, |_| {});
}

#[test]
fn a_removed_grant_stops_the_release_until_it_is_deleted_or_kept() {
    let role =
        |name: &str| format!("apiVersion: rbac.authorization.k8s.io/v1\nkind: Role\nmetadata: {{name: {name}}}\n");
    let limits = "apiVersion: v1\nkind: LimitRange\nmetadata: {name: limits}\nspec: {limits: []}\n";
    let scenario = async |env: &mut TestEnv| {
        let [ann, bob] = ["ann", "bob"].map(role);
        release(env, &[WEB, ("ann.yaml", &ann), ("limits.yaml", limits)], &options()).await;
        // The roles of a failed release are applied too.
        let broken = ("compose.yaml", "services: {web: {image: 'web:crashing'}}");
        let files = [broken, ("ann.yaml", &ann), ("bob.yaml", &bob), ("limits.yaml", limits)];
        try_release(env, &files, &DeployOptions::default()).await.expect_err("undone");
        let command = "`steer delete role.rbac.authorization.k8s.io/bob -n shop -e production`";
        assert_refused(env, &[WEB, ("renamed.yaml", &ann)], &in_production(), command).await;

        let output = Arc::<MemoryOutput>::default();
        let api = checkout(env, &[WEB], &output);
        let path = "/apis/rbac.authorization.k8s.io/v1/namespaces/shop/roles/bob";
        api.json(ApiRequest::delete(path, &serde_json::json!({}))).await.expect("deleted");
        assert_refused(env, &[WEB], &options(), "`--keep-object role/ann`").await;
        let keeping = DeployOptions { kept_objects: vec!["role/ann".into()], ..options() };
        Box::pin(deploy(&api, &NoImageStore, &keeping, pending())).await.expect("released");
        let printed = output.take();
        assert!(printed.contains("stay in the cluster: role/ann, limitrange/limits"), "{printed}");
        release(env, &[WEB], &options()).await;
    };
    check(Setup { life, ..Setup::default() }, scenario, |_| {});
}

#[test]
fn a_preview_gets_the_live_secrets_only_from_files_that_are_named() {
    let compose = "services: {web: {image: 'web:1', secrets: [pw], env_file: [db.env, common.env]}}\n\
                   secrets: {pw: {file: password.txt}}";
    let secret = "apiVersion: v1\nkind: Secret\nmetadata: {name: mail}\nstringData: {token: live-token}\n";
    let scenario = async |env: &mut TestEnv| {
        let fixed = [("compose.yaml", compose), ("common.env", "MODE=production")];
        let live = [("db.env", "DATABASE_URL=postgres://live"), ("password.txt", "live\n"), ("mail.yaml", secret)];
        let own = [("db.env", "DATABASE_URL=postgres://test"), ("password.txt", "test\n"), ("mail.yaml", "")];
        let all_live = [&fixed[..], &live].concat();
        release(env, &all_live, &options()).await;
        let preview = DeployOptions { preview: Some("a".into()), ..options() };
        for (index, (name, _)) in live.iter().enumerate() {
            let mut files = own;
            files[index] = live[index];
            assert_refused(env, &[&fixed[..], &files].concat(), &preview, &format!("`--share-file {name}`")).await;
        }
        assert!(find(env, "/api/v1/namespaces/shop-preview-a").await.is_none());

        release(env, &[&fixed[..], &own].concat(), &preview).await;
        let shared_files = live.iter().map(|(name, _)| name.into()).collect();
        release(env, &all_live, &DeployOptions { shared_files, ..preview }).await;
    };
    check(Setup { life, ..Setup::default() }, scenario, |_| {});
}
