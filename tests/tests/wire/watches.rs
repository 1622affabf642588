//! Watches: initial events, changes and termination.

use crate::fixture::{CONFIG_MAPS, TestEnv};
use http::{Method, header};
use serde_json::json;
use std::time::Duration;
use steersman_domain::ports::Store as _;

fn pair(kind: &str, name: &str) -> (String, String) {
    (kind.to_owned(), name.to_owned())
}

async fn revision(env: &TestEnv) -> String {
    env.get(CONFIG_MAPS).await.expect(200)["metadata"]["resourceVersion"].as_str().expect("a revision").to_owned()
}

#[tokio::test]
async fn changes_come_in_order() {
    let env = TestEnv::new().await;
    env.config_map("before", "x").await;
    let from = revision(&env).await;
    let mut frames = env.watch(&format!("{CONFIG_MAPS}?watch=1&resourceVersion={from}")).await;
    assert!(frames.poll().is_none());
    let created = env.config_map("a", "x").await;
    env.patch(&format!("{CONFIG_MAPS}/a"), "merge", &json!({"data": {"k": "w"}})).await.expect(200);
    env.delete(&format!("{CONFIG_MAPS}/a")).await.expect(200);
    assert_eq!(frames.ready(), json!({"type": "ADDED", "object": created}));
    let modified = frames.ready();
    assert_eq!((&modified["type"], &modified["object"]["data"]["k"]), (&json!("MODIFIED"), &json!("w")));
    let deleted = frames.ready();
    assert_eq!(deleted["type"], "DELETED");
    let number = |v: &serde_json::Value| v["metadata"]["resourceVersion"].as_str().and_then(|r| r.parse::<u64>().ok());
    assert!(number(&deleted["object"]) > number(&modified["object"]), "the removal has a revision of its own");
    assert!(frames.poll().is_none());
}

#[tokio::test]
async fn a_watch_without_a_revision_starts_with_existing_objects() {
    let env = TestEnv::new().await;
    env.config_map("a", "x").await;
    for query in ["watch=true", "watch=1&resourceVersion=0"] {
        let mut frames = env.watch(&format!("{CONFIG_MAPS}?{query}")).await;
        assert_eq!(frames.short(), pair("ADDED", "a"), "{query}");
        assert!(frames.poll().is_none(), "{query}");
    }
}

#[tokio::test]
async fn the_end_of_initial_events_is_marked() {
    let env = TestEnv::new().await;
    env.config_map("a", "x").await;
    env.config_map("b", "x").await;
    let newest = revision(&env).await;
    let query = "watch=1&sendInitialEvents=true&resourceVersionMatch=NotOlderThan&allowWatchBookmarks=true";
    let mut frames = env.watch(&format!("{CONFIG_MAPS}?{query}&resourceVersion=1")).await;
    assert_eq!((frames.short(), frames.short()), (pair("ADDED", "a"), pair("ADDED", "b")));
    let mark = frames.ready();
    assert_eq!((&mark["type"], &mark["object"]["kind"]), (&json!("BOOKMARK"), &json!("ConfigMap")));
    let meta = &mark["object"]["metadata"];
    assert_eq!(meta["annotations"], json!({"k8s.io/initial-events-end": "true"}));
    assert_eq!(meta["resourceVersion"], json!(newest));
    env.config_map("c", "x").await;
    assert_eq!(frames.short(), pair("ADDED", "c"));

    let path = format!("{CONFIG_MAPS}?watch=1&sendInitialEvents=true");
    env.get(&path).await.failure(422, "Invalid");
}

#[tokio::test]
async fn objects_enter_and_leave_a_selection() {
    let env = TestEnv::new().await;
    let mut frames = env.watch(&format!("{CONFIG_MAPS}?watch=1&labelSelector=app%3Dx")).await;
    env.config_map("a", "y").await;
    let label = |app: &str| json!({"metadata": {"labels": {"app": app}}});
    let path = format!("{CONFIG_MAPS}/a");
    for app in ["x", "y"] {
        env.patch(&path, "merge", &label(app)).await.expect(200);
    }
    assert_eq!((frames.short(), frames.short()), (pair("ADDED", "a"), pair("DELETED", "a")));
    assert!(frames.poll().is_none());

    let mut one = env.watch(&format!("{path}?watch=1")).await;
    assert_eq!(one.short(), pair("ADDED", "a"));
    env.config_map("b", "x").await;
    assert!(one.poll().is_none(), "only the named object is watched");
}

#[tokio::test]
async fn a_watch_sends_bookmarks_and_times_out() {
    let env = TestEnv::new().await;
    let query = "watch=1&allowWatchBookmarks=true&timeoutSeconds=300&fieldSelector=metadata.name%3Dnone";
    let mut frames = env.watch(&format!("{CONFIG_MAPS}?{query}")).await;
    assert!(frames.poll().is_none());
    env.config_map("a", "x").await;
    assert!(frames.poll().is_none());
    env.clock.advance(Duration::from_secs(61));
    let mark = frames.ready();
    assert_eq!(mark["type"], "BOOKMARK");
    assert_eq!(mark["object"]["metadata"]["resourceVersion"], json!(revision(&env).await));
    env.clock.advance(Duration::from_secs(240));
    assert_eq!(frames.poll(), Some(None), "the watch has lasted as long as it may");
}

#[tokio::test]
async fn a_watch_from_a_compacted_revision_requires_a_relist() {
    let env = TestEnv::new().await;
    let from = revision(&env).await;
    env.config_map("a", "x").await;
    let newest = env.store.head().await.expect("the store is there").revision;
    let mut frames = env.watch(&format!("{CONFIG_MAPS}?watch=1&resourceVersion={from}")).await;
    env.store.compact(newest).await.expect("the store is there");
    env.get(&format!("{CONFIG_MAPS}?watch=1&resourceVersion={from}")).await.failure(410, "Expired");
    // A watch either delivers all changes or ends with an error, never with a gap.
    let frame = frames.ready();
    match frame["type"].as_str() {
        Some("ADDED") => assert_eq!(frame["object"]["metadata"]["name"], "a"),
        Some("ERROR") => {
            assert_eq!((&frame["object"]["code"], &frame["object"]["reason"]), (&json!(410), &json!("Expired")));
            assert_eq!(frames.poll(), Some(None));
        }
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn a_watch_waits_for_a_revision_that_is_still_to_come() {
    let env = TestEnv::new().await;
    let newest: u64 = revision(&env).await.parse().expect("a number");
    let mut frames = env.watch(&format!("{CONFIG_MAPS}?watch=1&resourceVersion={}", newest + 1)).await;
    env.config_map("a", "x").await;
    assert!(frames.poll().is_none(), "that revision is known to the client");
    env.config_map("b", "x").await;
    assert_eq!(frames.short(), pair("ADDED", "b"));
    env.get(&format!("{CONFIG_MAPS}?resourceVersion=99999")).await.failure(504, "Timeout");
    env.get(&format!("{CONFIG_MAPS}?timeoutSeconds=abc")).await.failure(400, "BadRequest");
}

#[tokio::test]
async fn legacy_watch_paths_work() {
    let env = TestEnv::new().await;
    env.config_map("a", "x").await;
    env.config_map("b", "x").await;
    let mut all = env.watch("/api/v1/watch/configmaps").await;
    assert_eq!((all.short(), all.short()), (pair("ADDED", "a"), pair("ADDED", "b")));
    let mut one = env.watch("/api/v1/watch/namespaces/default/configmaps/b").await;
    assert_eq!(one.short(), pair("ADDED", "b"));
    assert!(one.poll().is_none());
}

#[tokio::test]
async fn a_table_names_its_columns_once() {
    let env = TestEnv::new().await;
    env.config_map("a", "x").await;
    env.config_map("b", "x").await;
    let response = env
        .request(Method::GET, &format!("{CONFIG_MAPS}?watch=1&timeoutSeconds=1"))
        .header(header::ACCEPT, "application/json;as=Table;v=v1;g=meta.k8s.io")
        .open()
        .await;
    env.clock.advance(Duration::from_secs(2));
    let bytes = response.into_body().collect_all().await.expect("the watch ends in order");
    let frames: Vec<serde_json::Value> = bytes
        .split(|b| *b == b'\n')
        .filter(|l| !l.is_empty())
        .map(|l| serde_json::from_slice(l).expect("JSON"))
        .collect();
    assert_eq!(frames.len(), 2);
    let columns = |at: usize| frames[at]["object"]["columnDefinitions"].as_array().map_or(0, Vec::len);
    assert!(columns(0) > 0);
    assert_eq!(columns(1), 0, "columns are named in the first frame alone");
    assert_eq!(frames[1]["object"]["rows"][0]["object"]["metadata"]["name"], "b");
}

#[tokio::test]
async fn watches_end_when_the_server_stops() {
    let env = TestEnv::new().await;
    let mut frames = env.watch(&format!("{CONFIG_MAPS}?watch=1")).await;
    assert!(frames.poll().is_none());
    env.service.stop();
    assert_eq!(frames.poll(), Some(None));
    assert_eq!(env.anonymous(Method::GET, "/readyz").send().await.code, 503);
}
