//! An agent whose disk becomes read-only, recovers, and then gives errors.

use super::{serve, serving, version};
use std::process::Command;
use std::time::Duration;
use steersman_tests::agent::{Agent, token};
use steersman_tests::disk::LOSE_POWER;
use steersman_tests::manifests::Web;
use steersman_tests::process::write_script;
use steersman_tests::steer::{Options, SteerUp, binary};
use steersman_tests::wait::until;

/// A node notices a change of its disk within 15 seconds.
const TIMEOUT: Duration = Duration::from_secs(90);
const READY_REASON: &str = r#"{.status.conditions[?(@.type=="Ready")].reason}"#;
const ENDPOINTS_READY: &str = "jsonpath={.items[*].endpoints[*].conditions.ready}";

/// Starts `steer` in a mount namespace and with a `/dev` of its own, and with ext4 at its last argument, the data
/// directory. The file system goes with the last process of the namespace.
const ON_OWN_DISK: &str = r#"#!/bin/sh -e
[ -n "$INSIDE" ] || INSIDE=1 exec unshare --mount "$0" "$@"
for data; do :; done
home=$(dirname "$0")
echo $$ > "$home/pid"
mkdir "$home/dev" && mount -t tmpfs none "$home/dev"
cp -a /dev/null /dev/zero /dev/urandom /dev/loop-control "$home/dev"
for number in $(seq 0 63); do mknod "$home/dev/loop$number" b 7 "$number"; done
mount --bind "$home/dev" /dev
truncate -s 100M "$home/image" && mkfs.ext4 -q -F "$home/image" && mount -o loop "$home/image" "$data"
exec {steer} "$@"
"#;

/// Returns the output of `steer why` for the whole cluster.
pub(crate) fn why(up: &SteerUp) -> String {
    let output = Command::new(binary()).args(["why", "--kubeconfig"]).arg(up.kubeconfig()).output().expect("it starts");
    String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
}

#[test]
#[ignore = "needs root"]
fn a_node_is_not_ready_while_its_disk_fails() {
    let up = SteerUp::start_command("server", Options::default());
    let k = up.kubectl();
    let home = tempfile::tempdir().expect("a temporary folder");
    let script = home.path().join("steer");
    write_script(&script, &ON_OWN_DISK.replace("{steer}", &binary().display().to_string()));
    let agent = Agent::start_binary(&script, up.url(), &token(&up), "worker");
    k.wait_for(TIMEOUT, "node/worker", READY_REASON, "KubeletReady");
    let version = version("failing-disk");
    serve(&k, &Web { version: &version, replicas: 1, ..Web::named("web") });
    let pid = std::fs::read_to_string(home.path().join("pid")).expect("the script has written it");
    let on_data_directory = |command: &[&str]| {
        let mut nsenter = Command::new("nsenter");
        let status = nsenter.args(["--mount", "--target", pid.trim()]).args(command).arg(agent.data()).status();
        assert!(status.expect("nsenter starts").success(), "{command:?}");
    };
    let endpoints = ["get", "endpointslices", "--selector=kubernetes.io/service-name=web", "--output", ENDPOINTS_READY];
    let wait_for_failure = |error: &str| {
        k.wait_for(TIMEOUT, "node/worker", READY_REASON, "DiskFailure");
        k.wait_for_output(TIMEOUT, &endpoints, &["false"]);
        k.wait_for_output(TIMEOUT, &["get", "node/worker", "--output=jsonpath={.spec.taints}"], &["not-ready"]);
        let report = why(&up);
        assert!(report.contains("Error node/worker") && report.contains(error), "{report}");
    };

    // A file system with open files cannot be remounted, so a read-only view covers it.
    on_data_directory(&["mount", "--bind", "-o", "ro", agent.data().to_str().expect("UTF-8")]);
    wait_for_failure("Read-only file system");
    on_data_directory(&["umount", "--lazy"]);
    k.wait_for(TIMEOUT, "node/worker", READY_REASON, "KubeletReady");
    k.wait_for_output(TIMEOUT, &endpoints, &["true"]);

    on_data_directory(&["perl", "-e", LOSE_POWER]);
    wait_for_failure("Input/output error");
    k.ok(&["delete", "pods", "--selector=app=web", "--timeout=90s"]);
    until(TIMEOUT, "the process of the deleted pod has ended", || serving(&version).is_empty(), || why(&up));
    k.wait_for_output(TIMEOUT, &["get", "pods", "--output=jsonpath={.items[*].status.conditions}"], &["Unschedulable"]);
}
