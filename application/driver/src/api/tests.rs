//! Tests of use cases and controllers with a store that fails, delays and returns stale data.

use super::logs::LogRegistry;
use super::*;
use crate::controllers::{self, ControllerHost, ReasonLog};
use crate::virtual_time::{Executor, Order};
use serde_json::json;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use steersman_application::controllers as reconcile;
use steersman_domain::ports::{Committed, MockStore, MockWatchStream, Rejected, StoreError};
use steersman_domain::testing::{ManualClock, SeededEntropy};
use steersman_domain::{ConfigMap, Kind, Namespace, Object, Resource as _};

fn api(store: MockStore, clock: Arc<dyn Clock>) -> Api {
    let ports = ApiPorts {
        store: Arc::new(store),
        clock,
        entropy: Arc::new(SeededEntropy::new(1)),
        logs: Arc::new(LogRegistry::default()),
    };
    let service_cidr = ServiceCidr::parse("127.64.0.0/20").expect("a range");
    Api::new(
        ports,
        ApiConfig { default_runtime: "process".into(), service_cidr, patience: EvictionTimeouts::default() },
    )
}

/// Returns a store that contains only the namespace `default`.
fn store() -> MockStore {
    let mut store = MockStore::new();
    store.expect_fresh().returning(|| Ok(false));
    store.expect_get().returning(|key, _| {
        let mut namespace = Namespace::default();
        namespace.metadata.name = key.name.clone();
        let object = Namespace::into_object(Arc::new(namespace));
        Ok((key.kind == Kind::Namespace).then(|| Arc::new(Stored::new(key.clone(), Revision(1), object))))
    });
    store
}

fn config_map() -> Object {
    let mut map = ConfigMap::default();
    (map.metadata.name, map.metadata.namespace) = ("m".into(), "default".into());
    ConfigMap::into_object(Arc::new(map))
}

#[tokio::test]
async fn unconfirmed_write_is_not_reported_as_success() {
    type Answer = fn() -> Result<Vec<Result<Committed, Rejected>>, StoreError>;
    let results: [(&str, Answer); 2] = [
        ("it fails", || Err(StoreError::Unavailable("the disk is full".into()))),
        ("it returns too few results", || Ok(Vec::new())),
    ];
    for (what, answer) in results {
        let mut store = store();
        store.expect_commit().returning(move |_| answer());
        let api = api(store, Arc::new(ManualClock::default()));
        let created = api.create(config_map(), &WriteOptions::default()).await;
        assert!(matches!(created, Err(ApiError::Unavailable(_))), "{what}: {created:?}");
    }
}

#[tokio::test]
async fn retries_of_rejected_commits_are_bounded() {
    let mut store = store();
    let commits = Arc::new(AtomicUsize::new(0));
    let count = commits.clone();
    store.expect_commit().returning(move |txns| {
        count.fetch_add(1, Ordering::Relaxed);
        let moved = Rejected::Conflict {
            key: Key::cluster(Kind::Namespace, "default"),
            expected: Revision(1),
            found: Revision(2),
        };
        Ok(txns.iter().map(|_| Err(moved.clone())).collect())
    });
    let api = api(store, Arc::new(ManualClock::default()));
    let created = api.create(config_map(), &WriteOptions::default()).await;
    assert!(matches!(created, Err(ApiError::Conflict { .. })), "{created:?}");
    let commits = commits.load(Ordering::Relaxed);
    assert!((2..100).contains(&commits), "{commits} commits");
}

#[test]
fn controllers_list_again_after_a_store_that_failed_or_fell_behind() {
    let mut executor = Executor::new(Order::Arrival);
    let clock: Arc<dyn Clock> = Arc::new(executor.clock().clone());
    let mut store = MockStore::new();
    store.expect_fresh().returning(|| Ok(false));
    let lists = Arc::new(AtomicUsize::new(0));
    let count = lists.clone();
    store.expect_list().returning(move |_| match count.fetch_add(1, Ordering::Relaxed) {
        0 | 1 => Err(StoreError::Unavailable("it restarts".into())),
        _ => Ok(ListPage { items: Vec::new(), revision: Revision(7), remaining: 0 }),
    });
    store.expect_watch().returning(|_, _| {
        let mut stream = MockWatchStream::new();
        stream.expect_next().returning(|| Err(StoreError::Compacted { wanted: Revision(7), oldest: Revision(9) }));
        Ok(Box::new(stream))
    });
    let client: Arc<dyn Client> = Arc::new(api(store, clock.clone()));
    let host = ControllerHost::new(reconcile::all(&reconcile::Settings::default()), ReasonLog::default());
    let ran = executor.run(async {
        tokio::select! {
            biased;
            () = controllers::run(host, client, clock.clone()) => {}
            () = clock.sleep(Duration::from_millis(900)) => {}
        }
    });
    ran.expect("it neither hangs nor spins");
    assert_eq!(lists.load(Ordering::Relaxed), 5, "at once, and every 200 ms");
}

#[tokio::test]
async fn pod_that_becomes_ready_during_eviction_is_charged_to_its_budget() {
    let mut store = MockStore::new();
    store.expect_fresh().returning(|| Ok(false));
    let reads = AtomicUsize::new(0);
    store.expect_get().returning(move |key, _| {
        let serves = reads.fetch_add(1, Ordering::Relaxed) > 0;
        let status = if serves { "True" } else { "False" };
        let pod = json!({
            "metadata": {"name": "p", "namespace": "default", "labels": {"app": "web"}},
            "status": {"phase": "Running", "conditions": [{"type": "Ready", "status": status}]},
        });
        let pod = Object::from_value(Kind::Pod, pod).expect("a pod");
        Ok(Some(Arc::new(Stored::new(key.clone(), Revision(if serves { 6 } else { 5 }), pod))))
    });
    store.expect_list().returning(|_| {
        let budget = json!({
            "metadata": {"name": "b", "namespace": "default"},
            "spec": {"minAvailable": 3, "selector": {"matchLabels": {"app": "web"}}},
            "status": {"currentHealthy": 3, "desiredHealthy": 3, "disruptionsAllowed": 0},
        });
        let budget = Object::from_value(Kind::PodDisruptionBudget, budget).expect("a budget");
        let key = Key::new(Kind::PodDisruptionBudget, "default", "b");
        let items = vec![Arc::new(Stored::new(key, Revision(2), budget))];
        Ok(ListPage { items, revision: Revision(6), remaining: 0 })
    });
    store.expect_commit().never();
    let api = api(store, Arc::new(ManualClock::default()));
    let evicted = api.evict(&Key::new(Kind::Pod, "default", "p"), &DeleteOptions::default()).await;
    assert!(matches!(evicted, Err(ApiError::EvictionRefused { .. })), "{evicted:?}");
}

/// A lagging server that cannot reach the others must not report an object as missing or as
/// unchanged.
#[tokio::test]
async fn partitioned_server_does_not_reject_writes_based_on_local_state() {
    let mut store = MockStore::new();
    store.expect_fresh().times(2).returning(|| Err(StoreError::Unavailable("no leader elected".into())));
    store.expect_get().returning(|key, _| {
        let there = key.name == "m";
        Ok(there.then(|| Arc::new(Stored::new(key.clone(), Revision(1), config_map()))))
    });
    store.expect_commit().never();
    let api = api(store, Arc::new(ManualClock::default()));
    let delete = |name: &str| Write::Delete(Key::new(Kind::ConfigMap, "default", name), DeleteOptions::default());
    let same = Write::Update(config_map(), steersman_application::client::Part::Main);
    let writes = || vec![delete("one"), delete("other"), same.clone()];
    for atomic in [false, true] {
        let results = api.write(writes(), &WriteOptions { atomic, ..WriteOptions::default() }).await;
        let unavailable = |answer: &Result<_, ApiError>| matches!(answer, Err(ApiError::Unavailable(_)));
        assert!(results.iter().any(unavailable), "{results:?}");
        assert!(!results.iter().any(|answer| matches!(answer, Ok(_) | Err(ApiError::NotFound(_)))), "{results:?}");
    }
}
