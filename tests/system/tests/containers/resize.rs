//! The subresource `resize` changes the cgroups of running containers.

use crate::{TIMEOUT, cluster, has, pod, shell, start, wait_for_status};
use serde_json::{Value, json};
use steersman_tests::kubectl::Kubectl;
use steersman_tests::wait::eventually;

fn resize(k: &Kubectl, pod: &str, resources: &Value) {
    let path = format!("/api/v1/namespaces/{}/pods/{pod}/resize", k.namespace());
    let mut object = k.json(&["get", "pod", pod]);
    object["metadata"]["resourceVersion"].take();
    object["spec"]["containers"][0]["resources"] = resources.clone();
    k.ok_with(&["replace", "--raw", &path, "-f", "-"], &object.to_string());
}

/// Waits until the pod runs with these resources, and returns the status of its container.
fn enacted(k: &Kubectl, pod: &str, resources: &Value) -> Value {
    let has_them = |status: &Value| {
        let container = &status["containerStatuses"][0];
        container["resources"] == *resources && container["ready"] == true && !status.to_string().contains("PodResize")
    };
    wait_for_status(k, pod, has_them)["containerStatuses"][0].take()
}

/// Waits for the CPU quota and the memory limit, as the node reads them from the cgroups.
fn wait_for_limits(k: &Kubectl, pod: &str, quota: u64, mebibytes: u64) {
    let node = k.json(&["get", "pod", pod])["spec"]["nodeName"].as_str().unwrap().to_owned();
    eventually(TIMEOUT, "the limits of the cgroups", || {
        let page = k.ok(&["get", "--raw", &format!("/api/v1/nodes/{node}/proxy/metrics/cadvisor")]);
        let value = |name: &str| {
            let line = page.lines().find(|line| line.starts_with(name) && line.contains(&format!("pod=\"{pod}\"")))?;
            line.rsplit(' ').next()?.parse::<u64>().ok()
        };
        let found = ["container_spec_cpu_quota", "container_spec_memory_limit_bytes"].map(value);
        if found == [Some(quota), Some(mebibytes << 20)] { Ok(()) } else { Err(format!("{found:?}")) }
    });
    let uid = k.ok(&["get", "pod", pod, "--output", "jsonpath={.metadata.uid}"]);
    let limits = ["/sys/fs/cgroup/steersman", "/sys/fs/cgroup/memory/steersman"]
        .into_iter()
        .flat_map(|root| std::fs::read_dir(root).into_iter().flatten().flatten())
        .flat_map(|node| ["memory.max", "memory.limit_in_bytes"].map(|it| node.path().join(format!("pod-{uid}/{it}"))));
    let limits: String = limits.filter_map(|file| std::fs::read_to_string(file).ok()).collect();
    assert_eq!(limits, format!("{}\n", mebibytes << 20), "the limit of the whole pod");
}

#[test]
#[ignore = "needs root"]
fn limits_change_in_place_or_by_a_restart() {
    let (_up, k) = cluster();
    let requests = json!({"cpu": "10m", "memory": "1Mi"});
    let limited = |cpu: &str, memory: &str| json!({"requests": requests, "limits": {"cpu": cpu, "memory": memory}});
    let policy = json!([{"resourceName": "memory", "restartPolicy": "RestartContainer"}]);
    let volumes = json!({"volumes": [{"name": "memory", "emptyDir": {"medium": "Memory"}}]});
    let mounts = json!([{"name": "memory", "mountPath": "/memory"}]);
    start(
        &k,
        &[
            pod("same", volumes, json!({"resources": {"requests": requests}, "volumeMounts": mounts})),
            pod("anew", json!({}), json!({"resources": limited("200m", "64Mi"), "resizePolicy": policy})),
        ],
    );
    for (cpu, memory, quota, mebibytes) in [("300m", "64Mi", 30_000, 64), ("500m", "128Mi", 50_000, 128)] {
        resize(&k, "same", &limited(cpu, memory));
        assert_eq!(enacted(&k, "same", &limited(cpu, memory))["restartCount"], 0);
        wait_for_limits(&k, "same", quota, mebibytes);
    }
    shell(&k, "same", "head -c 40000000 /dev/zero > /memory/file");
    resize(&k, "same", &limited("500m", "32Mi"));
    let status = wait_for_status(&k, "same", |status| status.to_string().contains("'s current usage"));
    has(&status["containerStatuses"][0]["resources"].to_string(), "128Mi");
    shell(&k, "same", "rm /memory/file");
    assert_eq!(enacted(&k, "same", &limited("500m", "32Mi"))["restartCount"], 0);
    wait_for_limits(&k, "same", 50_000, 32);

    resize(&k, "anew", &limited("400m", "64Mi"));
    assert_eq!(enacted(&k, "anew", &limited("400m", "64Mi"))["restartCount"], 0);
    resize(&k, "anew", &limited("400m", "96Mi"));
    assert_eq!(enacted(&k, "anew", &limited("400m", "96Mi"))["restartCount"], 1);
    wait_for_limits(&k, "anew", 40_000, 96);
}
