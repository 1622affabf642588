//! `steer test-cluster`.

use crate::{TIMEOUT, has, ok, run, steer};
use rustix::process::Signal;
use std::io::{BufRead as _, BufReader, Read as _};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use steersman_tests::kubectl::{Kubectl, Running, binaries};
use steersman_tests::process;
use steersman_tests::wait::until;

/// A running `steer test-cluster`; dropping it kills it.
pub(crate) struct TestCluster {
    process: Child,
    /// Directory with the kubeconfig, for further files of the test.
    pub(crate) dir: tempfile::TempDir,
}

impl TestCluster {
    pub(crate) fn start(args: &[&str]) -> Self {
        let mut process = steer(&["test-cluster"]).args(args).stdout(Stdio::piped()).spawn().expect("steer starts");
        let mut kubeconfig = String::new();
        process.stdout.take().expect("piped").read_to_string(&mut kubeconfig).expect("text");
        let cluster = TestCluster { process, dir: tempfile::tempdir().expect("a directory") };
        has(&kubeconfig, "server: https://127.0.0.1:");
        std::fs::write(cluster.kubeconfig(), kubeconfig).expect("written");
        cluster
    }

    pub(crate) fn kubeconfig(&self) -> PathBuf {
        self.dir.path().join("kubeconfig")
    }

    /// Returns the newest kubectl.
    pub(crate) fn kubectl(&self) -> Kubectl {
        Kubectl::new(binaries().last().expect("a kubectl"), &self.kubeconfig())
    }
}

impl Drop for TestCluster {
    fn drop(&mut self) {
        // An error means that it has already ended.
        let _killed = self.process.kill();
        let _waited = self.process.wait();
    }
}

#[test]
fn clusters_are_isolated_and_their_pods_become_ready() {
    let first = TestCluster::start(&["--nodes", "2"]);
    let second = TestCluster::start(&[]);
    let kubectl = first.kubectl();
    assert_eq!(kubectl.ok(&["get", "nodes", "--no-headers"]).matches(" Ready ").count(), 2);
    kubectl.ok(&["create", "deployment", "web", "--image=nginx"]);
    kubectl.wait_for(TIMEOUT, "deployment/web", "{.status.readyReplicas}", "1");
    second.kubectl().fails(&["get", "deployment", "web"], &["NotFound"]);
}

#[test]
fn pods_have_their_own_addresses_and_the_token_volume() {
    let cluster = TestCluster::start(&["--nodes", "2"]);
    let kubectl = cluster.kubectl();
    kubectl.ok(&["create", "deployment", "web", "--image=nginx", "--replicas=4"]);
    kubectl.wait_for(TIMEOUT, "deployment/web", "{.status.readyReplicas}", "4");
    let get = |path: &str| kubectl.ok(&["get", "pods", "-o", &format!("jsonpath={{.items[*].{path}}}")]);
    assert_eq!(get("status.podIP").split(' ').collect::<std::collections::BTreeSet<_>>().len(), 4);
    assert_eq!(get("spec.volumes[0].projected.sources[0].serviceAccountToken.path"), "token token token token");
    let overrides = r#"--overrides={"apiVersion": "v1", "spec": {"automountServiceAccountToken": false}}"#;
    assert_eq!(kubectl.ok(&["run", "p", "--image=nginx", overrides, "-o", "jsonpath={.spec.volumes}"]), "");
}

#[test]
fn the_default_service_cidr_and_the_status_of_a_quota_are_restored() {
    let cluster = TestCluster::start(&[]);
    let kubectl = cluster.kubectl();
    let state = "{.spec.cidrs[0]} {.status.conditions[0].status}";
    for _ in 0..2 {
        kubectl.wait_for(TIMEOUT, "servicecidr/kubernetes", state, "10.96.0.0/12 True");
        kubectl.ok(&["delete", "servicecidr/kubernetes", "--wait=false"]);
    }
    kubectl.ok(&["create", "quota", "q", "--hard=pods=5"]);
    let patch = r#"--patch={"status": {"hard": {"pods": "9"}}}"#;
    assert_eq!(
        kubectl.ok(&["patch", "quota/q", "--subresource=status", patch, "-o", "jsonpath={.status.hard.pods}"]),
        "9"
    );
    kubectl.wait_for(TIMEOUT, "quota/q", "{.status.hard.pods}", "5");
}

#[test]
fn pods_of_another_runtime_are_simulated_on_request() {
    let cluster = TestCluster::start(&["--runtime-handler", "runsc"]);
    let kubectl = cluster.kubectl();
    let class = "apiVersion: node.k8s.io/v1\nkind: RuntimeClass\nmetadata: {name: sandbox}\nhandler: runsc";
    kubectl.ok_with(&["create", "-f", "-"], class);
    kubectl.ok(&["run", "p", "--image=nginx", r#"--overrides={"spec": {"runtimeClassName": "sandbox"}}"#]);
    kubectl.wait_for(TIMEOUT, "pod/p", "{.status.phase} {.metadata.generation}", "Running 1");
}

#[test]
fn api_only_has_no_nodes_and_no_default_account() {
    let cluster = TestCluster::start(&["--api-only"]);
    assert_eq!(cluster.kubectl().ok(&["get", "nodes,serviceaccounts,services", "-o", "name"]), "service/kubernetes\n");
}

#[test]
fn a_command_gets_the_kubeconfig_and_sets_the_exit_code() {
    let binary = steersman_tests::steer::binary().to_str().expect("UTF-8");
    let script = r#""$0" get service -o name && echo "$KUBECONFIG" && exit 7"#;
    let output = run(steer(&["test-cluster", "--", "sh", "-c", script, binary]));
    assert_eq!(output.status, Some(7), "{output}");
    let (service, kubeconfig) = output.stdout.trim().split_once('\n').expect("two lines");
    assert_eq!(service, "service/kubernetes");
    assert!(!std::path::Path::new(kubeconfig).exists(), "the credentials are removed");
    has(&run(steer(&["test-cluster", "--", "/nonexistent"])).stderr, "cannot run /nonexistent");
    assert_eq!(ok(steer(&["test-cluster", "--", "true"])), "");
}

#[test]
fn a_stop_signal_reaches_the_command() {
    let running = Running::start(steer(&["test-cluster", "--", "sh", "-c", "echo started; exec sleep 600"]));
    running.wait_for_output(TIMEOUT, "started");
    assert!(process::signal(running.pid(), Signal::TERM));
    assert_eq!(running.finish(TIMEOUT).status, Some(128 + 15));
}

#[test]
fn the_cluster_ends_with_its_parent() {
    let mut shell = Command::new("sh");
    shell.args(["-c", r#""$0" test-cluster & echo "pid $!"; wait"#]).arg(steersman_tests::steer::binary());
    let mut parent = shell.stdout(Stdio::piped()).spawn().expect("sh starts");
    let mut pid = None;
    let mut is_ready = false;
    let mut lines = BufReader::new(parent.stdout.take().expect("piped")).lines();
    while pid.is_none() || !is_ready {
        let line = lines.next().expect("a kubeconfig").expect("text");
        pid = pid.or(line.strip_prefix("pid ").and_then(|pid| pid.parse::<u32>().ok()));
        is_ready |= line.starts_with("current-context:");
    }
    let pid = pid.expect("printed");
    assert!(process::is_running(pid));
    parent.kill().expect("killed");
    parent.wait().expect("ended");
    until(TIMEOUT, "the cluster ends", || !process::is_running(pid), || format!("process {pid} runs"));
}

/// A home directory whose test clusters are stopped when it is dropped.
struct Home(tempfile::TempDir);

impl Home {
    /// Runs a step of a CI job, in which `$STEER` is the tested program.
    fn step(&self, script: &str) -> steersman_tests::kubectl::Output {
        let mut shell = Command::new("sh");
        shell.args(["-ec", script]).current_dir(self.0.path()).env("STEER", steersman_tests::steer::binary());
        shell.env("HOME", self.0.path()).env_remove("XDG_STATE_HOME");
        run(shell)
    }
}

impl Drop for Home {
    fn drop(&mut self) {
        self.step(r#""$STEER" test-cluster --stop; "$STEER" test-cluster --stop --name other"#);
    }
}

#[test]
fn a_detached_cluster_outlives_its_step_until_it_is_stopped() {
    let home = Home(tempfile::tempdir().expect("a directory"));
    let started = home.step(r#""$STEER" test-cluster --detach --nodes 2 > kubeconfig"#);
    has(&started.stderr, "stop it with: steer test-cluster --stop\n");
    let nodes = || home.step(r#""$STEER" get nodes --kubeconfig kubeconfig"#);
    assert_eq!(nodes().stdout.matches(" Ready ").count(), 2);

    let again = home.step(r#""$STEER" test-cluster --detach"#);
    assert!(again.status == Some(1) && again.stderr.contains("choose another --name"), "{again}");
    // The pipe ends although the cluster runs on.
    has(&home.step(r#""$STEER" test-cluster --detach --name other --api-only | cat"#).stdout, "current-context:");
    has(&home.step(r#""$STEER" test-cluster --stop --name other"#).stdout, "`other` has stopped");
    assert_eq!(nodes().status, Some(0));

    let dir = home.0.path().join(".local/state/steersman-test/default");
    let pid: u32 = std::fs::read_to_string(dir.join("steer.pid")).expect("a PID file").trim().parse().expect("a PID");
    has(&home.step(r#""$STEER" test-cluster --stop"#).stdout, "`default` has stopped");
    until(TIMEOUT, "the cluster ends", || !process::is_running(pid), || format!("process {pid} runs"));
    assert!(!dir.exists(), "the credentials are removed");
    assert_eq!(home.step(r#""$STEER" test-cluster --stop"#).status, Some(0));
    for invalid in ["--name a", "--detach --stop", "--detach -- true", "--stop --nodes 2", "--stop --name ../a"] {
        assert_eq!(home.step(&format!(r#""$STEER" test-cluster {invalid}"#)).status, Some(2), "{invalid}");
    }
}
