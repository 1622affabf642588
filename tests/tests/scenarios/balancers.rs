//! Services of type LoadBalancer: their addresses, and their competition for ports.

use crate::fixture::{Setup, check, key, node_name};
use crate::history::State;
use serde_json::{Value, json};
use steersman_application::client::Propagation;
use steersman_domain::{Kind, Node, Service};

fn balancer(name: &str, mut spec: Value) -> Value {
    (spec["type"], spec["ports"]) = (json!("LoadBalancer"), json!([{"port": 80}]));
    json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": name}, "spec": spec})
}

fn addresses(state: &State, name: &str) -> usize {
    state.get::<Service>(name).map_or(0, |service| service.ingress_addresses().len())
}

fn reason(state: &State, name: &str) -> Value {
    state.json(&key(Kind::Service, name))["status"]["conditions"][0]["reason"].clone()
}

#[test]
fn a_port_of_the_hosts_belongs_to_one_service() {
    check(
        Setup::default(),
        async |env| {
            env.create(balancer("foreign", json!({"loadBalancerClass": "example.com/other"}))).await;
            env.create(balancer("private", json!({"loadBalancerSourceRanges": ["10.0.0.0/8"]}))).await;
            env.create(balancer("web", json!({}))).await;
            let on_all_nodes = |s: &State| addresses(s, "web") > 0 && addresses(s, "web") == s.all::<Node>().count();
            let nodes = addresses(&env.until("web has the addresses of all nodes", on_all_nodes).await, "web");
            env.create(balancer("late", json!({}))).await;
            let state = env.until("late waits", |s| reason(s, "late") == "PortInUse").await;
            assert_eq!(reason(&state, "private"), "SourceRangesUnsupported");
            assert_eq!(["foreign", "private", "late"].map(|name| addresses(&state, name)), [0; 3]);

            env.delete(Kind::Service, "web", Propagation::Background).await;
            env.until("late takes over", |s| addresses(s, "late") == nodes && reason(s, "late").is_null()).await;
            let label = "node.kubernetes.io/exclude-from-external-load-balancers";
            env.edit(Kind::Node, &node_name(0), |node| node["metadata"]["labels"][label] = json!("true")).await;
            env.until("the node is left out", |s| addresses(s, "late") == nodes - 1).await;
        },
        |_| {},
    );
}
