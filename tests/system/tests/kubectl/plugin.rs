//! `kubectl why`, and the commands that read `~/.kube/config` unasked.

use crate::{TIMEOUT, cluster, has};
use std::path::Path;
use std::process::Command;
use steersman_tests::kubectl::{Output, Running, binaries};
use steersman_tests::steer::binary;

/// A home directory whose `.kube/config` selects the shared cluster.
struct Home(tempfile::TempDir);

impl Home {
    fn new() -> Self {
        let home = Home(tempfile::tempdir().expect("a directory"));
        home.write(".kube/config", &std::fs::read_to_string(cluster().kubeconfig()).expect("readable"));
        // With this file, a service of the machine that runs the test is not taken for the local cluster.
        home.write(".local/state/steersman/lock", "");
        home
    }

    fn write(&self, file: &str, text: &str) {
        let path = self.0.path().join(file);
        std::fs::create_dir_all(path.parent().expect("a directory")).expect("created");
        std::fs::write(path, text).expect("written");
    }

    fn run(&self, program: &Path, line: &str, variables: &[(&str, &str)]) -> Output {
        let mut command = Command::new(program);
        command.args(line.split(' ')).current_dir(&self.0).env_clear().envs(variables.iter().copied());
        command.env("HOME", self.0.path()).env("PATH", self.0.path());
        Running::start(command).finish(TIMEOUT)
    }
}

#[test]
fn only_commands_that_read_fall_back_and_they_name_the_cluster() {
    let home = Home::new();
    for line in ["why namespace/default", "get namespaces", "history clusterrole/view", "events"] {
        let output = home.run(binary(), line, &[]);
        assert!(output.status == Some(0) && !output.stdout.contains("note:"), "{output}");
        assert_eq!(output.stderr.matches("note: using context").count(), 1, "{output}");
        has(&output.stderr, cluster().url());
    }
    home.write("a.yaml", "{apiVersion: v1, kind: ConfigMap, metadata: {name: a}}");
    for line in
        ["apply -f a.yaml", "delete pod a", "scale deploy/a --replicas=0", "rollout undo deploy/a", "exec a -- ls"]
    {
        has(&home.run(binary(), line, &[]).stderr, ".kube/config unless you specify it");
    }
    for variable in ["KUBECONFIG", "STEERSMAN_DATA_DIR"] {
        let output = home.run(binary(), "get namespaces", &[(variable, "absent")]);
        assert!(output.status == Some(1) && output.stderr.contains("absent"), "{output}");
    }
}

#[test]
fn the_plugin_reads_the_cluster_of_kubectl_and_steer_its_own() {
    let home = Home::new();
    home.write(".local/state/steersman/kubeconfig", "current-context: local");
    has(&home.run(binary(), "why", &[]).stderr, r#"context "local" not found"#);
    let steer = binary().canonicalize().expect("it exists");
    std::os::unix::fs::symlink(steer, home.0.path().join("kubectl-why")).expect("linked");
    for kubectl in binaries() {
        let output = home.run(kubectl, "why -n default namespace/default -o json", &[]);
        assert!(output.stdout.contains("findings") && output.stderr.contains(cluster().url()), "{output}");
        has(&home.run(kubectl, "why --help", &[]).stdout, "Usage: kubectl why");
    }
}
