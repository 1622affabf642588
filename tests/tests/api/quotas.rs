//! Quotas and limit ranges: the recorded usage equals the sum over all objects, at every revision
//! and with concurrent writers.

use crate::fixture::{TestEnv, config, key, object, pod};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;
use steersman_application::client::{ApiError, Client as _, DeleteOptions, Part, Write, WriteOptions};
use steersman_domain::ports::{Change, Scope, Store as _};
use steersman_domain::quota::{charge, is_counted};
use steersman_domain::{
    Key, Kind, Object, Pod, PodPhase, QuotaLedger, Resource as _, ResourceQuota, Revision, Service,
};
use steersman_driver::api::Api;

fn quota(name: &str, hard: Value) -> Value {
    json!({"apiVersion": "v1", "kind": "ResourceQuota", "metadata": {"name": name}, "spec": {"hard": hard}})
}

async fn used(env: &TestEnv, name: &str) -> String {
    let quota = env.typed::<ResourceQuota>(&key(Kind::ResourceQuota, name)).await.expect("there");
    let each = quota.status.used.iter().map(|(name, used)| format!("{name}={used}"));
    each.collect::<Vec<_>>().join(" ")
}

fn no_grace() -> DeleteOptions {
    DeleteOptions { grace_period_seconds: Some(0), ..DeleteOptions::default() }
}

#[tokio::test]
async fn a_quota_tracks_existing_objects() {
    let env = TestEnv::new().await;
    let a = env.pod("a", 300).await;
    let b = env.pod("b", 400).await;
    env.update::<Pod>(&b, Part::Status, |p| p.status.phase = PodPhase::Succeeded).await.expect("ends");
    let hard = json!({"requests.cpu": "1", "pods": "5", "count/pods": "9", "configmaps": "1"});
    env.create(Kind::ResourceQuota, quota("all", hard)).await;
    assert_eq!(used(&env, "all").await, "configmaps=0 count/pods=2 pods=1 requests.cpu=300m");
    let c = env.pod("c", 700).await;
    let refused = env.try_create(Kind::Pod, pod("d", 1)).await.expect_err("full").to_string();
    assert_eq!(
        refused,
        "pods \"d\" is forbidden: exceeded quota: all, requested: requests.cpu=1m, used: requests.cpu=1, limited: requests.cpu=1"
    );
    env.api.delete(&a, &no_grace()).await.expect("goes");
    env.create(Kind::Pod, pod("d", 300)).await;
    env.create(Kind::ConfigMap, config("one")).await;
    assert_eq!(used(&env, "all").await, "configmaps=1 count/pods=3 pods=2 requests.cpu=1");
    // New and changed quotas find the same usage.
    env.create(Kind::ResourceQuota, quota("late", json!({"cpu": "500m"}))).await;
    assert_eq!(used(&env, "late").await, "cpu=1");
    let wider = |q: &mut ResourceQuota| q.spec.hard.insert("memory", "1Gi".parse_quantity());
    env.update::<ResourceQuota>(&key(Kind::ResourceQuota, "late"), Part::Main, |q| drop(wider(q))).await.expect("may");
    assert_eq!(used(&env, "late").await, "cpu=1 memory=0");
    env.api.delete(&c, &no_grace()).await.expect("goes");
    assert_eq!(used(&env, "late").await, "cpu=300m memory=0", "usage above the quota may shrink");
    for name in ["all", "late"] {
        env.delete(&key(Kind::ResourceQuota, name)).await.expect("goes");
    }
    let ledger = env.store.get(&Key::cluster(Kind::QuotaLedger, "default"), None).await.expect("an answer");
    assert!(ledger.is_none(), "a namespace without a quota has no ledger");
}

trait ParseQuantity {
    fn parse_quantity(&self) -> steersman_domain::Quantity;
}

impl ParseQuantity for str {
    fn parse_quantity(&self) -> steersman_domain::Quantity {
        steersman_domain::Quantity::parse(self).expect("a quantity")
    }
}

#[tokio::test]
async fn growth_is_charged_and_dry_runs_are_not() {
    let env = TestEnv::new().await;
    env.create(Kind::ResourceQuota, quota("q", json!({"services.nodeports": "1", "pods": "1", "cpu": "1"}))).await;
    let service = |kind: &str| json!({"metadata": {"name": "web"}, "spec": {"type": kind, "ports": [{"port": 1}, {"port": 2, "name": "b"}]}});
    let mut plain = service("ClusterIP");
    plain["spec"]["ports"][0]["name"] = json!("a");
    env.create(Kind::Service, plain).await;
    let web = key(Kind::Service, "web");
    let grown = env.update::<Service>(&web, Part::Main, |s| s.spec.kind = "NodePort".into()).await;
    let message = grown.expect_err("one too many").to_string();
    assert!(
        message.ends_with("requested: services.nodeports=2, used: services.nodeports=0, limited: services.nodeports=1"),
        "{message}"
    );
    env.update::<Service>(&web, Part::Main, |s| {
        s.spec.kind = "NodePort".into();
        s.spec.ports.pop();
    })
    .await
    .expect("one is left");
    assert_eq!(used(&env, "q").await, "cpu=0 pods=0 services.nodeports=1");

    let silent = json!({"metadata": {"name": "p"}, "spec": {"containers": [{"name": "c", "image": "i"}]}});
    let message = env.try_create(Kind::Pod, silent).await.expect_err("silent").to_string();
    assert_eq!(message, "pods \"p\" is forbidden: failed quota: q: must specify cpu for: c");
    let dry_run = WriteOptions { dry_run: true, ..WriteOptions::default() };
    for _ in 0..2 {
        env.api.create(object(Kind::Pod, pod("p", 600)), &dry_run).await.expect("it would fit");
    }
    assert!(env.api.create(object(Kind::Pod, pod("p", 1600)), &dry_run).await.is_err());
    assert_eq!(used(&env, "q").await, "cpu=0 pods=0 services.nodeports=1");
    let status = |q: &mut ResourceQuota| drop(q.status.used.insert("pods", "0".parse_quantity()));
    env.update::<ResourceQuota>(&key(Kind::ResourceQuota, "q"), Part::Status, status).await.expect("nothing changes");
    let status = |q: &mut ResourceQuota| drop(q.status.used.insert("pods", "7".parse_quantity()));
    env.update::<ResourceQuota>(&key(Kind::ResourceQuota, "q"), Part::Status, status).await.expect("corrected at once");
    assert_eq!(used(&env, "q").await, "cpu=0 pods=0 services.nodeports=1");

    let other =
        json!({"metadata": {"name": "r", "namespace": "kube-public"}, "spec": {"hard": {"serviceaccounts.x/y": "1"}}});
    let imagined = env.api.create(object(Kind::ResourceQuota, other), &dry_run).await.expect("imagined");
    assert_eq!(imagined.typed::<ResourceQuota>().expect("a quota").status.used.len(), 1);
    let ledger = env.store.get(&Key::cluster(Kind::QuotaLedger, "kube-public"), None).await.expect("an answer");
    assert!(ledger.is_none(), "a rehearsal leaves nothing");
}

#[tokio::test]
async fn a_batch_fills_a_quota_and_no_more() {
    let env = TestEnv::new().await;
    env.node("n1", 10_000).await;
    env.create(Kind::ResourceQuota, quota("q", json!({"pods": "3"}))).await;
    let mut writes: Vec<Write> = (0..5).map(|n| Write::Create(object(Kind::Pod, pod(&format!("p{n}"), 1)))).collect();
    writes.push(Write::Create(object(Kind::ConfigMap, config("c"))));
    let results = env.write(writes).await;
    let done: Vec<bool> = results.iter().map(Result::is_ok).collect();
    assert_eq!(done, [true, true, true, false, false, true]);
    assert!(matches!(&results[3], Err(ApiError::QuotaExceeded { .. })), "{results:?}");
    // The end of a pod frees node capacity and quota in one transaction.
    let bind =
        |n: usize| Write::Bind { pod: key(Kind::Pod, &format!("p{n}")), uid: Default::default(), node: "n1".into() };
    assert!(env.write((0..3).map(bind).collect()).await.iter().all(Result::is_ok));
    let ends = (0..3).map(|n| Write::Delete(key(Kind::Pod, &format!("p{n}")), no_grace())).collect();
    assert!(env.write(ends).await.iter().all(Result::is_ok));
    assert_eq!(used(&env, "q").await, "pods=0");
    let forbidden = env.request("POST", "/api/v1/namespaces/default/pods", pod("a", 1)).await;
    assert_eq!(forbidden.code, 201);
    let response =
        env.request("PUT", "/api/v1/namespaces/default/resourcequotas/q", quota("q", json!({"pods": "0"}))).await;
    assert_eq!((response.code.as_u16(), response.json()["status"]["used"]["pods"].as_str()), (200, Some("1")));
    let refused = env.request("POST", "/api/v1/namespaces/default/pods", pod("b", 1)).await;
    assert_eq!((refused.code.as_u16(), refused.json()["reason"].as_str()), (403, Some("Forbidden")));
}

#[tokio::test]
async fn a_limit_range_completes_pods_and_refuses_others() {
    let env = TestEnv::new().await;
    let range = json!({"apiVersion": "v1", "kind": "LimitRange", "metadata": {"name": "l"}, "spec": {"limits": [
        {"type": "Container", "max": {"cpu": "1"}, "defaultRequest": {"cpu": "200m"}}]}});
    let made = env.request("POST", "/api/v1/namespaces/default/limitranges", range).await;
    assert_eq!(made.json()["spec"]["limits"][0]["default"], json!({"cpu": "1"}), "{made:?}");
    env.create(Kind::ResourceQuota, quota("q", json!({"requests.cpu": "300m", "limits.cpu": "2"}))).await;
    let silent =
        |name: &str| json!({"metadata": {"name": name}, "spec": {"containers": [{"name": "c", "image": "i"}]}});
    let stored = env.create(Kind::Pod, silent("a")).await;
    let stored = stored.typed::<Pod>().expect("a pod");
    let resources = serde_json::to_value(&stored.spec.containers[0].resources).expect("JSON");
    assert_eq!(resources, json!({"limits": {"cpu": "1"}, "requests": {"cpu": "200m"}}));
    assert_eq!(stored.status.qos_class, "Burstable", "defaults count");
    assert_eq!(used(&env, "q").await, "limits.cpu=1 requests.cpu=200m");
    let mut greedy = silent("b");
    greedy["spec"]["containers"][0]["resources"] = json!({"limits": {"cpu": "2"}});
    let message = env.try_create(Kind::Pod, greedy).await.expect_err("greedy").to_string();
    assert_eq!(message, "pods \"b\" is forbidden: maximum cpu usage per Container is 1, but limit is 2");
    assert!(env.try_create(Kind::Pod, silent("c")).await.expect_err("full").to_string().contains("exceeded quota: q"));
}

/// A linear congruential generator (Knuth's constants).
struct Rng(u64);

impl Rng {
    fn below(&mut self, bound: u64) -> u64 {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) % bound
    }
}

const HARD: [&str; 5] = ["pods", "requests.cpu", "count/pods", "services.nodeports", "configmaps"];

/// Creates, changes, ends and removes objects and quotas at random, and ignores rejections.
async fn churn(api: Arc<Api>, mut rng: Rng, turns: usize) {
    let none = WriteOptions::default();
    let changed = async |key: &Key, part: Part, change: &(dyn Fn(&mut Object) + Send + Sync)| {
        if let Ok(stored) = api.get(key).await {
            let mut object = stored.object.clone();
            change(&mut object);
            drop(api.update(object, part, &none).await);
        }
    };
    for _ in 0..turns {
        let name = format!("o{}", rng.below(12));
        let amount = rng.below(8);
        let scope = rng.below(3);
        match rng.below(12) {
            0..=3 => {
                let some = (0..=rng.below(3)).map(|at| {
                    let mut value = pod(&format!("{name}-{at}"), 100 * i64::try_from(amount).expect("small"));
                    if scope == 0 {
                        value["spec"]["activeDeadlineSeconds"] = json!(5);
                    }
                    Write::Create(object(Kind::Pod, value))
                });
                api.write(some.collect(), &none).await;
            }
            4 | 5 => {
                let pod = key(Kind::Pod, &format!("{name}-0"));
                drop(api.delete(&pod, &no_grace()).await);
            }
            6 => {
                let ends = |object: &mut Object| {
                    if let Object::Pod(pod) = object {
                        Arc::make_mut(pod).status.phase = PodPhase::Failed;
                    }
                };
                changed(&key(Kind::Pod, &format!("{name}-0")), Part::Status, &ends).await;
            }
            7 => drop(api.create(object(Kind::ConfigMap, config(&name)), &none).await),
            8 => drop(api.delete(&key(Kind::ConfigMap, &name), &no_grace()).await),
            9 => {
                let service =
                    json!({"metadata": {"name": name}, "spec": {"type": "NodePort", "ports": [{"port": 80}]}});
                drop(api.create(object(Kind::Service, service), &none).await);
                drop(api.delete(&key(Kind::Service, &format!("o{amount}")), &no_grace()).await);
            }
            10 => {
                let mut value = quota(&format!("q{}", amount % 3), json!({}));
                for resource in HARD.iter().take(if scope == 0 { 2 } else { 5 }) {
                    value["spec"]["hard"][resource] = json!(rng.below(9).to_string());
                }
                if scope == 0 {
                    value["spec"]["scopes"] = json!(["Terminating"]);
                }
                let object = object(Kind::ResourceQuota, value);
                if api.create(object.clone(), &none).await.is_err() {
                    drop(api.update(object, Part::Main, &none).await);
                }
            }
            _ => drop(api.delete(&key(Kind::ResourceQuota, &format!("q{}", amount % 3)), &no_grace()).await),
        }
    }
}

/// The state after a revision.
#[derive(Default)]
struct State {
    objects: BTreeMap<Key, Object>,
    /// Quotas after the previous transaction.
    before: BTreeMap<Key, Arc<ResourceQuota>>,
    /// True if the current transaction creates an object.
    creates: bool,
    checked: usize,
}

impl State {
    fn apply(&mut self, change: &Change) {
        match change {
            Change::Put { before, after } => {
                self.creates |= before.is_none();
                self.objects.insert(after.key.clone(), after.object.clone());
            }
            Change::Delete { last, .. } => drop(self.objects.remove(&last.key)),
        }
    }

    /// Every namespace with a quota has a ledger, both match the actual usage, and no new object
    /// exceeds a quota.
    fn check(&mut self, at: Revision) {
        let ledger = self.objects.get(&Key::cluster(Kind::QuotaLedger, "default")).and_then(QuotaLedger::from_object);
        let mut sum = QuotaLedger::default();
        let mut quotas = BTreeMap::new();
        for (key, object) in self.objects.iter().filter(|(key, _)| key.namespace == "default") {
            if is_counted(key.kind, "default") {
                sum.enter(&charge(object));
            }
            quotas.extend(ResourceQuota::from_object(object).map(|quota| (key.clone(), quota.clone())));
        }
        let counted = ledger.filter(|ledger| ledger.counted);
        assert!(quotas.is_empty() || counted.is_some(), "revision {at}: there is a quota and no ledger");
        if let Some(ledger) = counted {
            assert_eq!((&ledger.pods, &ledger.others), (&sum.pods, &sum.others), "revision {at}");
        }
        for (key, quota) in &quotas {
            self.checked += 1;
            assert_eq!(quota.status, sum.status(quota), "revision {at}: {key}");
            let before = self.before.get(key).filter(|before| self.creates && before.spec == quota.spec);
            for (name, hard) in before.iter().flat_map(|_| quota.spec.hard.iter()) {
                let used = |quota: &ResourceQuota| quota.status.used.get(name).expect("usage is recorded").amount();
                let grown = before.is_some_and(|before| used(quota) > used(before));
                assert!(!grown || used(quota) <= hard.amount(), "revision {at}: {key} has no quota left for {name}");
            }
        }
        (self.before, self.creates) = (quotas, false);
    }
}

/// Checks the whole history and returns the number of quotas checked.
async fn check_history(env: &TestEnv) -> usize {
    let newest = env.store.head().await.expect("a head").revision;
    let ends = env.store.ends.lock().expect("no holder panics").clone();
    let mut watch = env.store.watch(Scope::default(), Revision(0)).await.expect("a watch");
    let mut present = State::default();
    let mut seen = Revision(0);
    while seen < newest {
        for change in watch.next().await.expect("changes") {
            seen = change.revision();
            present.apply(&change);
            if ends.contains(&seen) {
                present.check(seen);
            }
        }
    }
    present.checked
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn usage_equals_the_sum_at_every_revision() {
    for seed in 0..12 {
        let env = TestEnv::new().await;
        let lives = (0..4).map(|who| tokio::spawn(churn(env.api.clone(), Rng(seed * 100 + who), 150)));
        for life in lives.collect::<Vec<_>>() {
            life.await.unwrap_or_else(|error| panic!("seed {seed}: {error}"));
        }
        assert!(check_history(&env).await > 100, "seed {seed}: there were quotas");
    }
}
