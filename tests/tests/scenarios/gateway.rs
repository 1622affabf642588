//! The routing table of the gateway, in virtual time.

use crate::fixture::{Setup, check};
use crate::history::State;
use serde_json::{Value, json};
use steersman_application::gateway::Entry;
use steersman_domain::{Secret, Service};

fn ingress(namespace: &str) -> Value {
    let paths =
        json!([{"path": "/", "pathType": "Prefix", "backend": {"service": {"name": "web", "port": {"number": 80}}}}]);
    json!({"apiVersion": "networking.k8s.io/v1", "kind": "Ingress", "metadata": {"name": "shop", "namespace": namespace},
        "spec": {"rules": [{"host": "shop.example", "http": {"paths": paths}}]}})
}

/// Returns for each entry its number of rules and of problems.
fn entries(state: &State) -> Vec<[usize; 2]> {
    let all = state.all::<Secret>().filter_map(|secret| Entry::decode(secret).ok());
    let mut all: Vec<_> = all.map(|entry| [entry.rules.len(), entry.problems.len()]).collect();
    all.sort_unstable();
    all
}

#[test]
fn of_two_namespaces_that_claim_a_host_at_once_one_gets_it() {
    check(
        Setup::default(),
        async |env| {
            for namespace in ["default", "kube-public"] {
                let metadata = json!({"name": "web", "namespace": namespace});
                env.create(json!({"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": {"ports": [{"port": 80}]}})).await;
            }
            tokio::join!(env.create(ingress("default")), env.create(ingress("kube-public")));
            let is_exposed = |s: &State| s.all::<Service>().any(|service| service.metadata.name == "steersman-ingress");
            env.until("one has the rule, and the other a problem", |s| entries(s) == [[0, 1], [1, 0]] && is_exposed(s))
                .await;
        },
        |_| {},
    );
}
