//! The metrics of a node: a real Prometheus scrapes them as the published chart does.

use crate::{TIMEOUT, apply, options, pod, start};
use serde_json::{Value, json};
use steersman_tests::kubectl::Kubectl;
use steersman_tests::prometheus::Prometheus;
use steersman_tests::steer::SteerUp;
use steersman_tests::wait::eventually;

/// Returns the token of a new service account that may read these resources.
fn token(k: &Kubectl, name: &str, resources: &str) -> String {
    let api_version = "rbac.authorization.k8s.io/v1";
    let rule = json!({"apiGroups": [""], "resources": resources.split(',').collect::<Vec<_>>(), "verbs": ["get"]});
    apply(k, &[json!({"apiVersion": api_version, "kind": "ClusterRole", "metadata": {"name": name}, "rules": [rule]})]);
    k.ok(&["create", "serviceaccount", name]);
    let account = format!("{}:{name}", k.namespace());
    k.ok(&["create", "clusterrolebinding", name, "--clusterrole", name, "--serviceaccount", &account]);
    k.ok(&["create", "token", name]).trim().to_owned()
}

/// Returns a job that scrapes a path of a node at the address which the discovery of nodes finds.
/// Debian's Prometheus is built without that discovery.
fn job(node: &Value, name: &str, path: &str, token: &str) -> Value {
    let address = node["status"]["addresses"].as_array().unwrap().iter().find(|a| a["type"] == "InternalIP").unwrap();
    let port = &node["status"]["daemonEndpoints"]["kubeletEndpoint"]["Port"];
    let target = format!("{}:{port}", address["address"].as_str().unwrap());
    json!({"job_name": name, "scheme": "https", "metrics_path": path, "tls_config": {"insecure_skip_verify": true},
        "authorization": {"credentials": token}, "static_configs": [{"targets": [target]}]})
}

#[test]
#[ignore = "needs root"]
fn prometheus_scrapes_nodes_and_containers() {
    let up = SteerUp::start_with(options(&["--usage-window", "1"]));
    let k = up.kubectl();
    let limits = json!({"resources": {"limits": {"cpu": "50m", "memory": "64Mi"}},
        "command": ["sh", "-c", "while :; do nslookup kubernetes.default >/dev/null; done"]});
    start(&k, &[pod("busy", json!({}), limits)]);
    let token = token(&k, "prometheus", "nodes/metrics");
    let node = k.json(&["get", "pod", "busy"])["spec"]["nodeName"].as_str().unwrap().to_owned();
    let object = k.json(&["get", "node", &node]);
    let jobs = [("nodes", "/metrics"), ("cadvisor", "/metrics/cadvisor"), ("resource", "/metrics/resource")];
    let prometheus = Prometheus::start(&json!(jobs.map(|(name, path)| job(&object, name, path, &token))));
    let becomes = |expression: &str, wanted: fn(f64) -> bool| prometheus.wait_for(TIMEOUT, expression, wanted);
    becomes("sum(up)", |targets| targets == 3.0);
    becomes("kubelet_running_containers{job='nodes',container_state='running'}", |count| count == 1.0);
    becomes("process_resident_memory_bytes{job='nodes'}", |bytes| bytes > 1e6);
    becomes("machine_cpu_cores", |cores| cores >= 1.0);
    becomes("node_memory_working_set_bytes{job='resource'}", |bytes| bytes > 1e6);
    becomes("container_cpu_usage_seconds_total{job='resource',pod='busy',container='main'}", |used| used > 0.0);
    let of_container = |name: &str| format!("{name}{{job='cadvisor',pod='busy',container='main',image!=''}}");
    becomes(&of_container("container_memory_working_set_bytes"), |bytes| bytes > 0.0);
    becomes(&of_container("container_spec_memory_limit_bytes"), |bytes| bytes == 67_108_864.0);
    becomes(&of_container("container_spec_cpu_quota"), |micros| micros == 5000.0);
    becomes(&of_container("container_cpu_cfs_periods_total"), |periods| periods > 0.0);
    becomes("container_network_transmit_bytes_total{pod='busy'}", |bytes| bytes > 0.0);

    eventually(TIMEOUT, "the summary is complete", || {
        let text = k.ok(&["get", "--raw", &format!("/api/v1/nodes/{node}/proxy/stats/summary")]);
        let summary: Value = serde_json::from_str(&text).unwrap();
        let pod = &summary["pods"][0];
        let memory = &pod["containers"][0]["memory"];
        assert_eq!(summary["node"]["nodeName"], node);
        assert_eq!(pod["podRef"]["name"], "busy");
        assert_eq!(memory["availableBytes"].as_u64().unwrap() + memory["workingSetBytes"].as_u64().unwrap(), 64 << 20);
        assert!(pod["network"]["txBytes"].as_u64() > Some(0) && !text.contains("null"), "{text}");
        let expected = [
            "/node/memory/availableBytes",
            "/node/fs/capacityBytes",
            "/node/rlimit/curproc",
            "/pods/0/ephemeral-storage/usedBytes",
            "/pods/0/containers/0/logs/inodesUsed",
            "/pods/0/containers/0/cpu/usageNanoCores",
        ];
        match expected.iter().find(|path| summary.pointer(path).and_then(Value::as_u64) <= Some(0)) {
            Some(path) => Err(format!("no {path} in {text}")),
            None => Ok(()),
        }
    });
}
