//! `steer deploy`, `releases` and `rollback` with the rights of a grant. `life` has them under requests.

use super::project::Project;
use crate::{TIMEOUT, cluster, has};
use serde_json::{Value, json};
use steersman_tests::steer::SteerUp;
use steersman_tests::wait::until;

const SHOP: &str = r#"
name: shop
x-app: &app {image: "busybox:1", stop_grace_period: 0s, env_file: release}
services:
  migrate:
    <<: *app
    command: sh -c '[ $$VERSION != bad ] || { echo "ERROR no such table"; exit 3; }'
  web:
    <<: *app
    command: sleep 600
    secrets: [token]
    volumes: ["data:/data"]
    depends_on: {migrate: {condition: service_completed_successfully}}
secrets: {token: {file: token}}
volumes: {data: }
"#;
const DEPLOY: &str = "deploy --observe 0 --kubeconfig ci";

fn with_grants(up: &SteerUp, compose_file: &str) -> Project {
    let project = Project::new(up, compose_file);
    up.kubectl().ok(&["create", "namespace", "shop"]);
    project.write("ci", &project.ok("access grant ci --role edit -n shop"));
    project.write("viewer", &project.ok("access grant viewer --role view -n shop"));
    project
}

fn set_version(project: &Project, version: &str) {
    project.write("release", &format!("VERSION={version}"));
    project.write("token", &format!("token-{version}"));
}

#[track_caller]
fn assert_in_web(project: &Project, namespace: &str, script: &str, expected: &str) {
    let line = format!("exec web-0 -n {namespace} --kubeconfig ci -- sh -c");
    let printed = || String::from_utf8_lossy(&project.run(&line, &[script], "").stdout).trim_end().to_owned();
    until(TIMEOUT, expected, || printed() == expected, printed);
}

#[test]
#[ignore = "needs root"]
fn a_grant_releases_compares_previews_and_rolls_back() {
    let (up, _) = cluster();
    let project = with_grants(&up, SHOP);
    set_version(&project, "one");
    has(&project.ok(DEPLOY), "release shop-1 has succeeded");
    assert_in_web(&project, "shop", "echo kept > /data/file; echo $VERSION", "one");
    has(&project.ok(DEPLOY), "release shop-2: changes nothing");

    set_version(&project, "bad");
    let error = project.error(DEPLOY);
    ["job/migrate: pod", "exited with 3", "ERROR no such table", "shop-3 is undone"]
        .iter()
        .for_each(|it| has(&error, it));
    assert_in_web(&project, "shop", "echo $VERSION; cat /run/secrets/token", "one\ntoken-one");
    assert_eq!(project.ok("get services,jobs -n shop -o name"), "service/web");

    set_version(&project, "two");
    project.ok(DEPLOY);
    let diff = project.ok("releases --diff 1 --kubeconfig ci");
    has(&diff, "env[VERSION].value: one -> two");
    has(&diff, "~ secret/token\n    data.token: changed");
    let listed = project.ok("releases -o json --kubeconfig viewer");
    let releases: Value = serde_json::from_str(&listed).unwrap();
    assert_eq!(releases["items"][3]["spec"]["author"], "system:serviceaccount:steersman-access:ci");
    has(&project.error("rollback --kubeconfig viewer"), "forbidden");
    has(&project.error("rollback 3 --kubeconfig ci"), "release 3 has not succeeded");

    has(&project.ok("rollback --kubeconfig ci"), "release shop-5 returns to release 2");
    assert_in_web(&project, "shop", "echo $VERSION; cat /data/file /run/secrets/token", "one\nkept\ntoken-one");

    has(&project.ok(&format!("{DEPLOY} --preview a")), "has the namespace shop-preview-a");
    assert_in_web(&project, "shop-preview-a", "echo $VERSION; ls /data", "two");
    assert_in_web(&project, "shop", "echo $VERSION", "one");
}

fn deployment(name: &str) -> String {
    let container = json!({"name": "main", "image": "busybox:1", "command": ["sleep", "600"]});
    let spec = json!({"terminationGracePeriodSeconds": 0, "containers": [container]});
    let template = json!({"metadata": {"labels": {"app": name}}, "spec": spec});
    let spec = json!({"selector": {"matchLabels": {"app": name}}, "template": template});
    json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": name}, "spec": spec}).to_string()
}

#[test]
#[ignore = "needs root"]
fn a_folder_of_manifests_is_a_project_that_loses_what_it_drops() {
    let (up, _) = cluster();
    let project = with_grants(&up, "");
    project.write("k8s/web.json", &deployment("web"));
    project.write("k8s/worker.json", &deployment("worker"));
    project.ok(&format!("{DEPLOY} -f k8s"));
    has(&project.ok(&format!("{DEPLOY} -f k8s/web.json")), "release k8s-2: deletes deployment/worker");
    assert_eq!(project.ok("get deployments -n shop -o name"), "deployment.apps/web");

    project.write("other/k8s/api.json", &deployment("api"));
    has(&project.error(&format!("{DEPLOY} -f other/k8s")), "would delete deployment/web");
    project.ok("rollback --project k8s --kubeconfig ci");
    assert_eq!(project.ok("get deployments -n shop -o name"), "deployment.apps/web\ndeployment.apps/worker");
}
