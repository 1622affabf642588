//! Who may read the pages of nodes, at their endpoints and through the API.

use super::{Options, SteerUp, TIMEOUT};
use serde_json::json;
use steersman_tests::agent::Agent;
use steersman_tests::kubectl::{Kubectl, Output};
use steersman_tests::process::Signal;
use steersman_tests::wait::eventually;

const TOKENS: &str = "metrics,metrics,1,system:monitoring\nstats,stats,2\nproxy,proxy,3\n";

fn allow(k: &Kubectl, user: &str) {
    let role = json!({"apiVersion": "rbac.authorization.k8s.io/v1", "kind": "ClusterRole", "metadata": {"name": user},
        "rules": [{"apiGroups": [""], "resources": [format!("nodes/{user}")], "verbs": ["get"]}]});
    k.ok_with(&["apply", "-f", "-"], &role.to_string());
    k.ok(&["create", "clusterrolebinding", user, "--clusterrole", user, "--user", user]);
}

fn get(k: &Kubectl, server: &str, token: &str, path: &str) -> Output {
    let client = ["--kubeconfig", "/dev/null", "--insecure-skip-tls-verify", "--server", server, "--token", token];
    k.run(&[&client[..], &["get", "--raw", path]].concat())
}

#[track_caller]
fn get_until(k: &Kubectl, server: &str, token: &str, path: &str, text: &str) {
    eventually(TIMEOUT, &format!("{token} gets {text} at {server}{path}"), || {
        let output = get(k, server, token, path).to_string();
        if output.contains(text) { Ok(()) } else { Err(output) }
    });
}

#[test]
fn each_node_serves_its_pages_to_authorized_users() {
    let dir = tempfile::tempdir().expect("a folder");
    let tokens = dir.path().join("tokens.csv");
    std::fs::write(&tokens, TOKENS).expect("written");
    let mut up =
        SteerUp::start_with(Options::with(&["--nodes", "2", "--token-auth-file", tokens.to_str().expect("a text")]));
    let k = up.kubectl();
    let _far = Agent::join(&up, "far");
    allow(&k, "stats");
    allow(&k, "proxy");
    let nodes = eventually(TIMEOUT, "three nodes have endpoints", || {
        let list = k.json(&["get", "nodes"]);
        let endpoint = |node: &serde_json::Value| {
            let port = node["status"]["daemonEndpoints"]["kubeletEndpoint"]["Port"].as_u64()?;
            Some((node["metadata"]["name"].as_str()?.to_owned(), format!("https://127.0.0.1:{port}")))
        };
        let nodes: Vec<_> = list["items"].as_array().expect("a list").iter().filter_map(endpoint).collect();
        if nodes.len() == 3 { Ok(nodes) } else { Err(list.to_string()) }
    });
    for (node, endpoint) in &nodes {
        let named = format!("kubelet_node_name{{node=\"{node}\"}} 1");
        let proxied = format!("/api/v1/nodes/{node}:10250/proxy/metrics");
        get_until(&k, endpoint, "metrics", "/metrics", &named);
        get_until(&k, endpoint, "stats", "/stats/summary", &format!("\"nodeName\":\"{node}\""));
        get_until(&k, up.url(), "proxy", &proxied, &named);
        get_until(&k, endpoint, "metrics", "/stats/summary", "cannot get resource \"nodes/stats\"");
        get_until(&k, endpoint, "proxy", "/metrics/cadvisor", "cannot get resource \"nodes/metrics\"");
        get_until(&k, up.url(), "metrics", &proxied, "cannot get resource \"nodes/proxy\"");
        get_until(&k, up.url(), "proxy", &format!("/api/v1/nodes/{node}/proxy/pods"), "\"kind\":\"PodList\"");
        get_until(&k, endpoint, "stats", "/pods", "cannot get resource \"nodes/pods\"");
        get_until(&k, endpoint, "wrong", "/metrics", "Unauthorized");
    }
    k.fails(&["get", "--raw", "/api/v1/nodes/far/proxy/logs"], &["a node serves only /metrics"]);
    k.fails(&["get", "--raw", "/api/v1/nodes/far:22/proxy/metrics"], &["remove the port"]);
    let as_node = ["--as", "system:node:other", "--as-group", "system:nodes"];
    k.fails(
        &[&as_node[..], &["get", "--raw", "/api/v1/nodes/far/proxy/metrics"]].concat(),
        &["may not access the proxy"],
    );

    let (_, far) = nodes.iter().find(|(node, _)| node == "far").expect("it has joined");
    k.ok(&["delete", "clusterrolebinding", "stats"]);
    get_until(&k, far, "stats", "/stats/summary", "cannot get resource");
    up.stop(Signal::TERM);
    get_until(&k, far, "metrics", "/metrics", "kubelet_node_name");
    get_until(&k, far, "stats", "/stats/summary", "needs a server");
}
