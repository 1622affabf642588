//! Pods that use up the disk, the memory or the process IDs of their host.

use crate::{TIMEOUT, apply, has, options, pod, shell, start, wait_for_status};
use serde_json::{Value, json};
use std::sync::Arc;
use steersman_tests::disk::Disk;
use steersman_tests::kubectl::Kubectl;
use steersman_tests::steer::{Options, SteerUp};
use steersman_tests::wait::eventually;

fn guaranteed() -> Value {
    pod("guaranteed", json!({}), json!({"resources": {"limits": {"cpu": "100m", "memory": "64Mi"}}}))
}

fn script(name: &str, text: &str, mut container: Value) -> Value {
    container["command"] = json!(["sh", "-c", text]);
    container["volumeMounts"] = json!([{"name": "scratch", "mountPath": "/scratch"}]);
    pod(name, json!({"volumes": [{"name": "scratch", "emptyDir": {}}]}), container)
}

/// Waits for the eviction of a pod, and returns its status.
fn evicted(k: &Kubectl, name: &str) -> String {
    wait_for_status(k, name, |status| status["phase"] == "Failed" && status["reason"] == "Evicted").to_string()
}

fn wait_for_taints(k: &Kubectl, expected: &str) {
    eventually(TIMEOUT, "the taints of the node", || {
        let taints = k.ok(&["get", "nodes", "--output", "jsonpath={.items[0].spec.taints[*].key}"]);
        if taints == expected { Ok(()) } else { Err(taints) }
    });
}

fn assert_untouched(k: &Kubectl) {
    assert_eq!(shell(k, "guaranteed", "echo here"), "here");
    assert_eq!(k.json(&["get", "pod", "guaranteed"])["status"]["containerStatuses"][0]["restartCount"], 0);
}

/// Checks that root, volumes and logs count, also in a directory that only the container's user can read.
pub(crate) fn check_storage_limits(k: &Kubectl) {
    let limit = json!({"resources": {"limits": {"ephemeral-storage": "1Mi"}}});
    let write = "head -c 400000 /dev/urandom";
    let all = format!("{write} > /tmp/f; mkdir -m 700 /scratch/d; {write} > /scratch/d/f; {write} | base64; sleep 600");
    let mut over = script("over", &all, limit.clone());
    over["spec"]["securityContext"] = json!({"runAsUser": 1001});
    start(k, &[script("within", &format!("{write} > /f; sleep 600"), limit)]);
    apply(k, &[over]);
    let status = evicted(k, "over");
    has(&status, "Pod ephemeral local storage usage exceeds the total limit of containers 1Mi");
    assert!(!status.contains("DisruptionTarget"), "the pod itself is at fault: {status}");
    assert_eq!(shell(k, "within", "wc -c < /f"), "400000");
}

#[test]
#[ignore = "needs root"]
fn a_pod_above_its_storage_limit_is_evicted() {
    let up = SteerUp::start_with(options(&["--usage-window", "1"]));
    check_storage_limits(&up.kubectl());
}

#[test]
#[ignore = "needs root"]
fn the_pod_that_fills_the_disk_is_evicted() {
    let disk = Disk::new(200);
    let data = Some(Arc::new(tempfile::tempdir_in(disk.path()).unwrap()));
    let up = SteerUp::start_with(Options { data, ..options(&["--eviction-pressure-transition-period", "0"]) });
    let k = up.kubectl();
    start(&k, &[guaranteed()]);
    let fill = "while :; do cat /dev/zero >> /scratch/f; cat /dev/zero >> /f; sleep 0.1; done";
    apply(&k, &[script("filler", fill, json!({}))]);
    let status = evicted(&k, "filler");
    has(&status, "The node was low on resource: ephemeral-storage");
    has(&status, "TerminationByKubelet");
    // The store notices the free space within a second.
    eventually(TIMEOUT, "objects can be created", || {
        let output = k.run_with(&["apply", "-f", "-"], &pod("later", json!({}), json!({})).to_string(), &[]);
        if output.status == Some(0) { Ok(()) } else { Err(output.to_string()) }
    });
    wait_for_status(&k, "later", |status| status["phase"] == "Running");
    assert_untouched(&k);
}

/// Returns a pod whose two init containers each leave a file of this size in a memory volume of their own.
pub(crate) fn hoarder(mebibytes: u32, resources: &Value) -> Value {
    let names = ["a", "b"];
    let volumes = names.map(|name| json!({"name": name, "emptyDir": {"medium": "Memory"}}));
    let fill = format!("df -k /m > /dev/termination-log; exec dd if=/dev/zero of=/m/file bs=1M count={mebibytes}");
    let fillers = names.map(|name| {
        json!({"name": name, "image": "busybox:1", "command": ["sh", "-c", fill], "resources": resources,
            "volumeMounts": [{"name": name, "mountPath": "/m"}]})
    });
    let spec = json!({"restartPolicy": "Never", "volumes": volumes, "initContainers": fillers});
    pod("hoarder", spec, json!({"resources": resources}))
}

#[test]
#[ignore = "needs root"]
fn the_pod_that_takes_reserved_memory_is_evicted() {
    let meminfo = std::fs::read_to_string("/proc/meminfo").unwrap();
    let total: u64 = meminfo.split_whitespace().nth(1).unwrap().parse().unwrap();
    // Leaves 100 MiB for pods, beside the threshold.
    let up = SteerUp::start_with(options(&["--system-reserved", &format!("memory={}Ki", total - 200 * 1024)]));
    let k = up.kubectl();
    start(&k, &[guaranteed()]);
    apply(&k, &[script("greedy", "head -c 150m /dev/zero | tail -c 150m | sleep 600", json!({}))]);
    has(&evicted(&k, "greedy"), "The node was low on resource: memory");
    wait_for_taints(&k, "node.kubernetes.io/memory-pressure");
    // Its running container uses next to nothing. With a request and a toleration, it starts despite the pressure.
    let mut hoarder = hoarder(60, &json!({"requests": {"memory": "8Mi"}}));
    hoarder["spec"]["tolerations"] = json!([{"key": "node.kubernetes.io/memory-pressure", "operator": "Exists"}]);
    apply(&k, &[hoarder]);
    has(&evicted(&k, "hoarder"), "The node was low on resource: memory");
    assert_untouched(&k);
}

#[test]
#[ignore = "needs root"]
fn a_node_without_process_ids_starts_no_pod() {
    let up = SteerUp::start_with(options(&["--eviction-hard", "pid.available<100%"]));
    let k = up.kubectl();
    wait_for_taints(&k, "node.kubernetes.io/pid-pressure");
    apply(&k, &[pod("tolerant", json!({"tolerations": [{"operator": "Exists"}]}), json!({}))]);
    wait_for_status(&k, "tolerant", |status| status.to_string().contains("has PIDPressure: the pod will start once"));
}
