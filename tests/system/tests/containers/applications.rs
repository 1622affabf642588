//! Manifests as they are published, with the names of the official images.

use crate::catalog::publish_applications;
use crate::{TIMEOUT, cluster, get_until, has, options, shell, shell_until, wait_until_ready};
use std::path::Path;
use std::process::Command;
use steersman_tests::kubectl::Kubectl;
use steersman_tests::steer::{SteerUp, binary};
use steersman_tests::wait::until;

const DIRECTORY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/containers");

fn apply(k: &Kubectl, name: &str) {
    k.ok(&["apply", "-f", &format!("{DIRECTORY}/manifests/{name}.yaml")]);
}

#[test]
#[ignore = "needs root"]
fn steer_up_serves_nginx() {
    publish_applications();
    let up = SteerUp::start_with(options(&[
        "--wait",
        "-f",
        concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/examples/nginx.yaml"),
    ]));
    until(TIMEOUT, "all ready", || up.output().contains("all ready"), || up.output());
    let k = up.kubectl();
    get_until(k.service_address("nginx", 8080), "Welcome to nginx!");
    let logs = || k.ok(&["logs", "--selector", "app=nginx", "--tail=-1"]);
    until(TIMEOUT, "the access log", || logs().contains("GET / HTTP/1.0"), logs);
    // The other pod may have served the request, while this one has not forked its workers yet.
    shell_until(&k, "deploy/nginx", "ps -o user,args | grep '[w]orker'", "nginx    nginx: worker");

    let pod = k.ok(&["get", "pods", "--output", "jsonpath={.items[0].metadata.name}"]);
    let following = k.start(&["logs", "--follow", &pod]);
    following.wait_for_output(TIMEOUT, "start worker");
    k.ok(&["delete", "pod", &pod]);
    has(&following.finish(TIMEOUT).stdout, "(SIGQUIT) received");
}

#[test]
#[ignore = "needs root"]
fn steer_apply_serves_nginx() {
    publish_applications();
    let (up, k) = cluster();
    let mut apply = Command::new(binary());
    apply.args(["apply", "-f", "docs/examples/nginx.yaml"]).current_dir(steersman_tests::tree::root());
    let output = apply.env_clear().env("HOME", up.data().path()).env("KUBECONFIG", up.kubeconfig()).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    get_until(k.service_address("nginx", 8080), "Welcome to nginx!");
}

#[test]
#[ignore = "needs root"]
fn a_front_end_counts_in_a_replicated_redis() {
    publish_applications();
    let (_up, k) = cluster();
    apply(&k, "redis");
    apply(&k, "counter");
    get_until(k.service_address("counter", 8000), "visit 3");
    let replicas = k.ok(&["get", "pods", "--selector", "role=replica", "--output", "name"]);
    assert_eq!(replicas.lines().count(), 2);
    for replica in replicas.lines() {
        shell_until(&k, replica, "redis-cli get visits", "3");
    }
    assert_eq!(
        shell(&k, "deploy/redis-master", "echo $(stat -c %U /proc/1/status) $(redis-cli role | head -1)"),
        "redis master"
    );
}

/// Checks that a database keeps its data when its pod is replaced.
pub(crate) fn check_postgres(k: &Kubectl) {
    apply(k, "postgres");
    let query = |sql: &str| format!("PGPASSWORD=example psql -h postgres-0.postgres -U postgres -At -c \"{sql}\"");
    wait_until_ready(k, "postgres-0");
    shell_until(k, "postgres-0", &query("create table t as select 'kept' as word"), "SELECT 1");
    k.delete_returning_pod("postgres-0");
    shell_until(k, "postgres-0", &query("select word from t"), "kept");
    has(&k.ok(&["logs", "postgres-0"]), "database system was shut down at");
}

#[test]
#[ignore = "needs root"]
fn postgres_keeps_its_data_on_a_claim() {
    publish_applications();
    let (_up, k) = cluster();
    check_postgres(&k);
}

#[test]
#[ignore = "needs root"]
fn a_hardened_chart_installs_and_passes_its_test() {
    publish_applications();
    let (up, _) = cluster();
    let tools = std::env::var_os("STEERSMAN_CLIENT_TOOLS").expect("run `cargo xtask test --all`, which fetches Helm");
    for args in [&["install", "cache", &format!("{DIRECTORY}/chart"), "--wait"][..], &["test", "cache"]] {
        let mut helm = Command::new(Path::new(&tools).join("helm"));
        helm.args(args)
            .arg("--timeout=80s")
            .env_clear()
            .env("HOME", up.data().path())
            .env("KUBECONFIG", up.kubeconfig());
        let output = helm.output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    }
}
