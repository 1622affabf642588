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
    let (first, second) = (TestCluster::start(&["--nodes", "2"]), TestCluster::start(&[]));
    let kubectl = first.kubectl();
    assert_eq!(kubectl.ok(&["get", "nodes", "--no-headers"]).matches(" Ready ").count(), 2);
    kubectl.ok(&["create", "deployment", "web", "--image=nginx"]);
    kubectl.wait_for(TIMEOUT, "deployment/web", "{.status.readyReplicas}", "1");
    second.kubectl().fails(&["get", "deployment", "web"], &["NotFound"]);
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
    let (mut pid, mut is_ready) = (None, false);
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
