//! A server that starts with other nodes than before.

use super::TIMEOUT;
use std::path::Path;
use steersman_tests::process::{self, Signal};
use steersman_tests::steer::{Options, SteerUp};
use steersman_tests::wait::until;

const POD_WITH_A_CLAIM: &str = "
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: data}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
---
apiVersion: v1
kind: Pod
metadata: {name: keeper}
spec:
  runtimeClassName: process
  volumes: [{name: data, persistentVolumeClaim: {claimName: data}}]
  containers: [{name: a, command: [sleep, 'SECONDS'], volumeMounts: [{name: data, mountPath: /var/run/data}]}]
";

#[test]
fn a_renamed_node_keeps_its_labels_volumes_and_pods() {
    let mut up = SteerUp::start_with(Options::with(&["--node-name=old", "--leave-pods"]));
    let k = up.kubectl();
    let seconds = format!("98742.{}", std::process::id());
    let sleeps = || process::find_by_args(|words| words.last() == Some(&seconds));
    k.ok_with(&["apply", "-f", "-"], &POD_WITH_A_CLAIM.replace("SECONDS", &seconds));
    k.wait_for(TIMEOUT, "pod/keeper", "{.status.phase}", "Running");
    k.ok(&["label", "node", "old", "disk=fast"]);
    let path = ["get", "persistentvolumes", "-o", "jsonpath={.items[0].spec.local.path}"];
    std::fs::create_dir_all(k.ok(&path)).expect("made");
    std::fs::write(Path::new(&k.ok(&path)).join("file"), "kept").expect("written");
    let before = sleeps();
    assert!(up.stop(Signal::TERM).success() && before.len() == 1, "{before:?}");

    let up = SteerUp::start_with(Options { data: Some(up.data()), ..Options::with(&["--node-name=new"]) });
    let k = up.kubectl();
    let nodes = "jsonpath={range .items[*]}{.metadata.name} {.metadata.labels.disk}{end}";
    assert_eq!(k.ok(&["get", "nodes", "-o", nodes]), "new fast");
    assert!(!process::is_running(before[0]), "two pods must not share the volume");
    k.wait_for(TIMEOUT, "pod/keeper", "{.spec.nodeName} {.status.phase}", "new Running");
    assert_eq!(std::fs::read_to_string(Path::new(&k.ok(&path)).join("file")).expect("moved"), "kept");

    // The volume takes new pods, and is removed with its claim.
    k.ok(&["delete", "pod", "keeper"]);
    k.ok_with(&["apply", "-f", "-"], &POD_WITH_A_CLAIM.replace("SECONDS", &seconds));
    k.wait_for(TIMEOUT, "pod/keeper", "{.status.phase}", "Running");
    let directory = k.ok(&path);
    k.ok(&["delete", "pod/keeper", "persistentvolumeclaim/data"]);
    until(TIMEOUT, "its directory is removed", || !Path::new(&directory).exists(), || up.output());
}

#[test]
fn a_node_that_is_not_started_again_is_not_ready() {
    let options = |nodes| Options::with(&["--node-name=n", "--provisioner=none", "--nodes", nodes]);
    let ready = r#"{.status.conditions[?(@.type=="Ready")].reason}"#;
    let mut up = SteerUp::start_with(options("2"));
    up.kubectl().wait_for(TIMEOUT, "node/n-2", ready, "KubeletReady");
    up.stop(Signal::TERM);
    let mut up = SteerUp::start_with(Options { data: Some(up.data()), ..options("1") });
    assert_eq!(up.kubectl().ok(&["get", "node/n-2", "-o", &format!("jsonpath={ready}")]), "NotStarted");
    up.stop(Signal::TERM);
    let up = SteerUp::start_with(Options { data: Some(up.data()), ..options("2") });
    up.kubectl().wait_for(TIMEOUT, "node/n-2", ready, "KubeletReady");
}
