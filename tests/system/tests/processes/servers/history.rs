//! Servers with different limits on the history.

use super::{Backend, TIMEOUT, wait_for_leader};
use serde_json::json;
use steersman_tests::wait::eventually;

#[test]
fn a_raft_follower_keeps_the_history_within_its_own_size() {
    check_smallest_size_holds(&Backend::Raft);
}

#[test]
fn a_database_follower_keeps_the_history_within_its_own_size() {
    check_smallest_size_holds(&Backend::on_postgres("sizes"));
}

fn check_smallest_size_holds(backend: &Backend) {
    let large = backend.first(&["--history-size", "128Mi"]);
    let on_large = large.kubectl();
    wait_for_leader(&[&on_large]);
    let small = backend.another(&large, &["--history-size", "1Mi"]);
    let on_small = small.kubectl();

    let create = |name: &str| {
        let data = json!({"text": "x".repeat(400 << 10)});
        let map = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}, "data": data});
        on_large.ok_with(&["create", "-f", "-", "-o", "jsonpath={.metadata.resourceVersion}"], &map.to_string())
    };
    let revisions = ["a", "b", "c", "d"].map(create);
    let list_at = |revision: &str| {
        format!("/api/v1/namespaces/default/secrets?resourceVersionMatch=Exact&resourceVersion={revision}")
    };
    for kubectl in [&on_small, &on_large] {
        eventually(TIMEOUT, "the first revision is compacted", || {
            // A consistent read makes a server of a database learn of the compaction.
            kubectl.ok(&["get", "--raw", "/api/v1/namespaces"]);
            let output = kubectl.run(&["get", "--raw", &list_at(&revisions[0])]);
            if output.stderr.contains("Expired") { Ok(()) } else { Err(output.to_string()) }
        });
        kubectl.ok(&["get", "--raw", &list_at(&revisions[3])]);
    }
}
