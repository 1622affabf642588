//! Pods after a shutdown or a power failure of their host.

use crate::{TIMEOUT, cluster, has, options, pod, shell, shell_until, start, wait_for_status};
use serde_json::{Value, json};
use std::fs;
use std::path::{Path, PathBuf};
use steersman_tests::kubectl::Kubectl;
use steersman_tests::process::{self, Signal};
use steersman_tests::steer::{Options, SteerUp};
use steersman_tests::wait::eventually;

/// Returns a pod that never restarts, and appends a line to a file in a directory at each start.
fn counting(directory: &Path) -> Value {
    let spec = json!({"restartPolicy": "Never", "volumes": [{"name": "host", "hostPath": {"path": directory}}]});
    let command = ["sh", "-c", "echo started; echo run >> /host/runs; exec sleep 600"];
    pod("once", spec, json!({"command": command, "volumeMounts": [{"name": "host", "mountPath": "/host"}]}))
}

fn check_ran_once(k: &Kubectl, directory: &Path) {
    let status = wait_for_status(k, "once", |status| status["phase"] == "Failed");
    assert_eq!(status["containerStatuses"][0]["restartCount"], 0);
    assert_eq!(fs::read_to_string(directory.join("runs")).unwrap(), "run\n");
    let read = || Some(k.run(&["logs", "once"]).stdout).filter(|log| !log.is_empty()).ok_or(String::new());
    assert_eq!(eventually(TIMEOUT, "the log", read), "started\n");
}

fn start_counting(k: &Kubectl, directory: &Path) {
    start(k, &[counting(directory)]);
    shell_until(k, "once", "cat /host/runs", "run");
    eventually(TIMEOUT, "the log", || k.ok(&["logs", "once"]).contains("started").then_some(()).ok_or(String::new()));
}

fn directory_of(up: &SteerUp, k: &Kubectl, name: &str) -> PathBuf {
    let pod = k.json(&["get", "pod", name]);
    let node = up.data().path().join("nodes").join(pod["spec"]["nodeName"].as_str().unwrap());
    node.join("containers/pods").join(pod["metadata"]["uid"].as_str().unwrap())
}

#[test]
#[ignore = "needs root"]
fn a_shutdown_fails_a_pod_that_never_restarts() {
    let (mut up, k) = cluster();
    let host = tempfile::tempdir().unwrap();
    start_counting(&k, host.path());
    up.stop(Signal::TERM);
    let up = SteerUp::start_with(Options { data: Some(up.data()), ..options(&[]) });
    check_ran_once(&up.kubectl(), host.path());
}

#[test]
#[ignore = "needs root"]
fn an_empty_dir_lasts_as_long_as_its_pod() {
    let (mut up, k) = cluster();
    k.ok(&["create", "secret", "generic", "key", "--from-literal=key=hidden"]);
    let mounts = json!([{"name": "disk", "mountPath": "/disk"}, {"name": "key", "mountPath": "/key"}]);
    let volumes = json!([{"name": "disk", "emptyDir": {}}, {"name": "key", "secret": {"secretName": "key"}}]);
    let main = json!({"volumeMounts": mounts, "command": ["sh", "-c", "echo -n run >> /disk/runs; exec sleep 600"]});
    start(&k, &[pod("web", json!({"volumes": volumes}), main)]);
    shell_until(&k, "web", "cat /disk/runs", "run");
    let web = directory_of(&up, &k, "web");
    let kept = web.parent().unwrap().with_file_name("kept").join(web.file_name().unwrap());

    up.stop(Signal::TERM);
    assert!(kept.join(".volumes/disk").exists() && !kept.join(".volumes/key").exists());
    let up = SteerUp::start_with(Options { data: Some(up.data()), ..options(&[]) });
    let k = up.kubectl();
    wait_for_status(&k, "web", |status| {
        status["containerStatuses"][0]["restartCount"] == 1 && status["containerStatuses"][0]["ready"] == true
    });
    shell_until(&k, "web", "cat /disk/runs /key/key", "runrunhidden");
    k.ok(&["delete", "pod", "web"]);
    eventually(TIMEOUT, "its files are gone", || (!kept.exists() && !web.exists()).then_some(()).ok_or(String::new()));
}

#[test]
#[ignore = "needs root"]
fn after_a_power_failure_pods_start_over() {
    let (mut up, k) = cluster();
    let host = tempfile::tempdir().unwrap();
    start_counting(&k, host.path());
    let mounts = json!([{"name": "memory", "mountPath": "/memory"}, {"name": "disk", "mountPath": "/disk"}]);
    let script = "echo -n init >> /memory/runs; echo -n init >> /disk/runs";
    let init = json!({"name": "init", "image": "busybox:1", "command": ["sh", "-c", script], "volumeMounts": mounts});
    let volumes = json!([{"name": "memory", "emptyDir": {"medium": "Memory"}}, {"name": "disk", "emptyDir": {}}]);
    let main = json!({"volumeMounts": mounts, "resources": {"limits": {"memory": "20Mi"}}});
    start(&k, &[pod("web", json!({"initContainers": [init], "volumes": volumes}), main)]);
    let web = directory_of(&up, &k, "web");
    let once = directory_of(&up, &k, "once");

    up.stop(Signal::KILL);
    eventually(TIMEOUT, "the end of all pods", || {
        let mut left = process::using_dir(up.data().path());
        left.retain(|pid| process::signal(*pid, Signal::KILL));
        if left.is_empty() { Ok(()) } else { Err(format!("{left:?}")) }
    });
    assert!(std::process::Command::new("umount").arg(web.join("volumes/memory/data")).status().unwrap().success());
    for file in ["hosts", "resolv.conf", "hostname", "shim.json", "volumes/disk/volume.json"] {
        fs::write(web.join(file), "").unwrap();
    }
    fs::write(once.join("containers/main/0/container.json"), "").unwrap();
    // The last boot had no cgroups.
    let mut sandbox: Value = serde_json::from_slice(&fs::read(web.join("sandbox.json")).unwrap()).unwrap();
    sandbox["cgroups"]["hierarchies"] = json!([]);
    fs::write(web.join("sandbox.json"), sandbox.to_string()).unwrap();

    let up = SteerUp::start_with(Options { data: Some(up.data()), ..options(&[]) });
    let k = up.kubectl();
    check_ran_once(&k, host.path());
    wait_for_status(&k, "web", |status| {
        status["containerStatuses"][0]["restartCount"] == 1 && status["containerStatuses"][0]["ready"] == true
    });
    assert_eq!(
        shell(&k, "web", "echo $(cat /memory/runs) $(cat /disk/runs) $(cat /etc/hostname)"),
        "init initinit web"
    );
    has(&shell(&k, "web", "cat /etc/hosts"), "localhost");
    has(&shell(&k, "web", "cat /etc/resolv.conf"), "cluster.local");
    let limit = "cat /sys/fs/cgroup/memory.max /sys/fs/cgroup/memory/memory.limit_in_bytes 2> /dev/null; true";
    assert_eq!(shell(&k, "web", limit), "20971520");
    k.ok(&["delete", "pods", "--all"]);
}
