//! Logs where collectors look for them.

use crate::{cluster, pod, shell, shell_until, start};
use serde_json::json;
use steersman_tests::kubectl::Kubectl;

#[test]
#[ignore = "needs root"]
fn collectors_find_the_logs_of_the_node() {
    let (_up, k) = cluster();
    check_collector(&k);
    let process = json!({"command": ["/bin/sh", "-c", "echo from a process; exec sleep 600"]});
    start(&k, &[pod("process", json!({"runtimeClassName": "process"}), process)]);
    shell_until(&k, "collector", "cat /var/log/containers/process_*", "stdout F from a process");
}

pub(crate) fn check_collector(k: &Kubectl) {
    let of_host = || ["pods", "containers"].map(|name| std::fs::read_dir(format!("/var/log/{name}")).is_ok());
    let before = of_host();
    let volumes = json!([{"name": "all", "hostPath": {"path": "/var/log"}},
        {"name": "pods", "hostPath": {"path": "/var/log/pods", "type": "DirectoryOrCreate"}}]);
    let mounts =
        json!([{"name": "all", "mountPath": "/var/log", "readOnly": true}, {"name": "pods", "mountPath": "/pods"}]);
    let reader = json!({"volumeMounts": mounts, "securityContext": {"runAsUser": 70, "runAsGroup": 0}});
    start(k, &[pod("collector", json!({"volumes": volumes}), reader)]);
    // It starts after the collector, and writes more than one file holds.
    let script = "echo hello; until [ -e /go ]; do sleep 0.1; done; yes $(printf %09999d 0) | head -n 1100; echo rotated; sleep 600";
    start(k, &[pod("web", json!({}), json!({"command": ["sh", "-c", script]}))]);
    let uid = k.json(&["get", "pod", "web"])["metadata"]["uid"].as_str().unwrap().to_owned();
    let file = format!("pods/{}_web_{uid}/main/0.log", k.namespace());
    shell_until(k, "collector", &format!("cat /var/log/{file}"), "Z stdout F hello\n");
    let link = format!(
        "/var/log/containers/$(ls /var/log/containers | grep -E '^web_{}_main-[0-9a-f]{{64}}.log$')",
        k.namespace()
    );
    assert_eq!(shell(k, "collector", &format!("readlink {link}")), format!("/var/log/{file}"));
    shell(k, "web", "touch /go");
    shell_until(k, "collector", &format!("tail -n 1 {link}"), "stdout F rotated");
    shell_until(k, "collector", &format!("head -n 1 /{file}.1"), "stdout F hello");
    k.ok(&["delete", "pod", "web"]);
    shell_until(k, "collector", "ls /var/log/pods /var/log/containers | grep -q web_ || echo gone", "gone");
    assert_eq!(of_host(), before);
}
