//! Replacement of a pod by another one with the same name.

use crate::fixture::{TestEnv, pod};
use serde_json::json;
use std::sync::Arc;
use steersman_application::client::{ApiError, Client as _, Write, WriteOptions};
use steersman_domain::{Key, Kind, NodeLedger, Object, Pod, PodPhase};

/// Creates the same pod again for another node.
fn replacement(old: &Pod, node: &str) -> Object {
    let mut new = Pod::default();
    (new.metadata.name, new.metadata.namespace) = (old.metadata.name.clone(), old.metadata.namespace.clone());
    new.spec = old.spec.clone();
    new.spec.node_name = node.into();
    Object::Pod(Arc::new(new))
}

async fn allocated(env: &TestEnv, node: &str) -> i64 {
    use steersman_domain::ports::Store as _;
    let stored = env.store.get(&Key::cluster(Kind::NodeLedger, node), None).await.expect("the store answers");
    stored.and_then(|s| s.typed::<NodeLedger>().cloned()).map_or(0, |ledger| ledger.allocated.cpu_milli)
}

#[tokio::test]
async fn a_replacement_is_atomic_and_passes_normal_admission() {
    let env = TestEnv::new().await;
    for (name, cpu) in [("n1", 1000), ("n2", 500), ("n3", 100)] {
        env.node(name, cpu).await;
    }
    let mut value = pod("moody", 400);
    value["spec"]["nodeName"] = json!("n1");
    let old = env.create(Kind::Pod, value).await.typed::<Pod>().cloned().expect("a pod");
    let uid = old.metadata.uid.clone();
    let mut watch = env.watch("/api/v1/namespaces/default/pods?watch=1&resourceVersion=0", "").await;
    assert_eq!(watch.line().await, "ADDED moody");

    let small = env.write(vec![Write::Replace(replacement(&old, "n3"), uid.clone())]).await.remove(0);
    assert!(small.as_ref().is_err_and(|e| e.to_string().contains("enough resource: cpu")), "{small:?}");
    let at = |revision| {
        let mut new = replacement(&old, "n2");
        new.meta_mut().resource_version = revision;
        vec![Write::Replace(new, uid.clone())]
    };
    let current = old.metadata.resource_version;
    let stale = env.write(at(steersman_domain::Revision(current.0 - 1))).await.remove(0);
    assert!(stale.as_ref().is_err_and(|e| e.to_string().contains("has been modified")), "{stale:?}");
    let atomic = WriteOptions { atomic: true, ..WriteOptions::default() };
    for options in [WriteOptions { dry_run: true, ..WriteOptions::default() }, atomic] {
        let is_dry_run = options.dry_run;
        let revision = env.api.head().await.expect("there").revision;
        let result = env.api.write(at(current), &options).await.remove(0);
        let new = result.expect("it fits").typed::<Pod>().cloned().expect("a pod");
        assert_eq!((new.spec.node_name.as_str(), new.status.phase), ("n2", PodPhase::Pending));
        assert!(new.metadata.uid != uid);
        assert_eq!(env.api.head().await.expect("there").revision == revision, is_dry_run);
        let expected_cpu = if is_dry_run { [400, 0] } else { [0, 400] };
        assert_eq!([allocated(&env, "n1").await, allocated(&env, "n2").await], expected_cpu);
    }
    let again = env.write(vec![Write::Replace(replacement(&old, "n1"), uid)]).await.remove(0);
    assert!(matches!(again, Err(ApiError::Conflict { .. })), "{again:?}");
    assert_eq!([watch.line().await, watch.line().await], ["DELETED moody", "ADDED moody"], "watchers see two pods");
}
