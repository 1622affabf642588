//! The history over HTTP: past objects and lists, changes of an object, and differences between two
//! revisions.

use crate::fixture::{CONFIG_MAPS, TestEnv};
use http::Method;
use serde_json::{Value, json};
use std::time::Duration;
use steersman_domain::Revision;
use steersman_domain::ports::Store as _;
use steersman_http::User;

const REVISIONS: &str = "/apis/steersman.io/v1/revisions";
const CHANGES: &str = "/apis/steersman.io/v1/changes";

fn revision(object: &Value) -> u64 {
    object["metadata"]["resourceVersion"].as_str().and_then(|text| text.parse().ok()).expect("a revision")
}

async fn set(env: &TestEnv, value: &str) -> Value {
    env.patch(&format!("{CONFIG_MAPS}/a"), "merge", &json!({"data": {"k": value}})).await.expect(200)
}

#[tokio::test]
async fn objects_are_read_as_they_were() {
    let env = TestEnv::new().await;
    let made = env.config_map("a", "x").await;
    set(&env, "w").await;
    env.delete(&format!("{CONFIG_MAPS}/a")).await.expect(200);
    let at = |revision: u64| format!("{CONFIG_MAPS}/a?resourceVersion={revision}&resourceVersionMatch=Exact");
    assert_eq!(env.get(&at(revision(&made))).await.expect(200), made);
    assert_eq!(env.get(&at(revision(&made) + 1)).await.expect(200)["data"]["k"], "w");
    env.get(&at(revision(&made) - 1)).await.failure(404, "NotFound");
    env.get(&at(revision(&made) + 99)).await.failure(504, "Timeout");
    env.store.compact(Revision(revision(&made) + 1)).await.expect("the store is there");
    let refused = env.get(&at(revision(&made))).await.failure(410, "Expired");
    assert!(refused.contains(&format!("the oldest retained is {}, of 20", revision(&made) + 1)), "{refused}");
}

#[tokio::test]
async fn a_history_lists_change_time_and_author() {
    let env = TestEnv::new().await;
    let made = env.config_map("a", "x").await;
    env.clock.advance(Duration::from_secs(10));
    let path = format!("{CONFIG_MAPS}/a?fieldManager=editor");
    let ask = env.request(Method::PATCH, &path).body("application/merge-patch+json", r#"{"data":{"k":"w"}}"#);
    ask.send().await.expect(200);
    env.config_map("b", "x").await;
    let history = env.get(&format!("{CONFIG_MAPS}/a/history")).await.expect(200);
    let items = history["items"].as_array().expect("a list");
    let words: Vec<_> = items.iter().map(|item| (item["type"].as_str(), item["by"].as_str())).collect();
    assert_eq!(words, [(Some("ADDED"), Some("admin")), (Some("MODIFIED"), Some("admin (editor)"))]);
    assert_eq!(items[0]["resourceVersion"], made["metadata"]["resourceVersion"]);
    assert_eq!(items[1]["differences"], json!([{"path": "data.k", "from": "v", "to": "w"}]));
    let newest = env.get(&format!("{CONFIG_MAPS}/a/history?limit=1")).await.expect(200);
    assert_eq!((&newest["items"][0], &newest["metadata"]["remainingItemCount"]), (&items[1], &json!(1)));
    // An object without changes in the retained history has an empty result; one that never existed
    // is not found.
    env.store.compact(Revision(u64::MAX)).await.expect("the store is there");
    assert_eq!(env.get(&format!("{CONFIG_MAPS}/a/history")).await.expect(200)["items"], json!([]));
    env.get(&format!("{CONFIG_MAPS}/c/history")).await.failure(404, "NotFound");
}

#[tokio::test]
async fn revisions_are_found_by_time_and_differences_between_them() {
    let env = TestEnv::new().await;
    let time = |response: &Value| response["newest"]["time"].as_str().expect("a time").to_owned();
    env.clock.advance(Duration::from_secs(60));
    let first = revision(&env.config_map("a", "x").await);
    let then = time(&env.get(REVISIONS).await.expect(200));
    env.clock.advance(Duration::from_secs(60));
    set(&env, "w").await;
    env.config_map("short", "x").await;
    env.delete(&format!("{CONFIG_MAPS}/short")).await.expect(200);
    let found = env.get(&format!("{REVISIONS}?at={then}")).await.expect(200);
    assert_eq!(found["at"]["resourceVersion"], first.to_string());
    let summarize = |changes: &Value| -> Vec<String> {
        let items = changes["items"].as_array().expect("a list").iter();
        items.map(|item| format!("{} {}", item["type"], item["object"]["name"]).replace('"', "")).collect()
    };
    let by_time = env.get(&format!("{CHANGES}?from={then}")).await.expect(200);
    assert_eq!(summarize(&by_time), ["MODIFIED a"], "short-lived objects are omitted");
    set(&env, "v").await;
    assert!(
        summarize(&env.get(&format!("{CHANGES}?from={first}")).await.expect(200)).is_empty(),
        "it is again as it was"
    );
    let all = env.get(&format!("{CHANGES}?from={}&to={first}&resource=configmaps", first - 1)).await.expect(200);
    assert_eq!(summarize(&all), ["ADDED a"]);
    assert!(summarize(&env.get(&format!("{CHANGES}?from=1&resource=pods")).await.expect(200)).is_empty());
    for (query, code, reason) in [
        ("", 422, "Invalid"),
        ("?from=yesterday", 422, "Invalid"),
        ("?from=1&resource=pots", 422, "Invalid"),
        ("?from=9&to=8", 400, "BadRequest"),
    ] {
        env.get(&format!("{CHANGES}{query}")).await.failure(code, reason);
    }
    env.store.compact(Revision(u64::MAX)).await.expect("the store is there");
    let refused = env.get(&format!("{CHANGES}?from={then}")).await.failure(410, "Expired");
    assert!(refused.contains("is before the retained history: the oldest readable revision is"), "{refused}");
}

#[tokio::test]
async fn the_cluster_history_requires_full_read_access() {
    let env = TestEnv::new().await;
    env.config_map("a", "x").await;
    let node = User::new("system:node:n", &["system:nodes"]);
    let unprivileged = User::new("somebody", &[]);
    for user in [node, unprivileged] {
        env.request_as(user.clone(), Method::GET, REVISIONS).send().await.expect(200);
        for path in [format!("{CHANGES}?from=1"), format!("{CONFIG_MAPS}/a/history")] {
            env.request_as(user.clone(), Method::GET, &path).send().await.failure(403, "Forbidden");
        }
    }
    env.post(CHANGES, &json!({})).await.failure(405, "MethodNotAllowed");
}
