//! PostgreSQL stores: the same results as in memory, and the behaviour of a cluster during a
//! database outage.

mod failover;
mod hosts;
mod job_queue;
mod jobs;
mod notifications;
mod outage;
mod pooler;
mod queue_command;
mod redis;
mod repositories;
mod service;
mod tables;

use super::{TIMEOUT, serve, serving, version};
use std::sync::atomic::{AtomicU32, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use steersman::SystemClock;
use steersman_domain::ports::{
    Committed, Consensus as _, Head, ListPage, ListQuery, Member, Op, Rejected, Scope, Store, StoreError, Txn,
    WatchStream,
};
use steersman_domain::testing::store::conformance;
use steersman_domain::testing::{consensus, differential};
use steersman_domain::{ConfigMap, Key, ObjectMeta, Resource as _, Revision, Stored, Time};
use steersman_store::{DatabaseGroup, KeyRing, MemoryStore, SqlStore};
use steersman_tests::load::fetch;
use steersman_tests::manifests::Web;
use steersman_tests::postgres::Postgres;
use steersman_tests::process::Signal;
use steersman_tests::steer::{Options, SteerUp};
use steersman_tests::wait::{eventually, until};

fn keys(postgres: &Postgres) -> KeyRing {
    KeyRing::open(postgres.keys()).expect("readable")
}

/// Three servers with one database. Two write alternately and learn of each other's writes by
/// notification or on demand; the third is only watched.
#[derive(Clone)]
struct Servers {
    stores: Arc<[SqlStore; 3]>,
    turn: Arc<AtomicUsize>,
}

impl Servers {
    async fn open(postgres: &Postgres, name: &str) -> Self {
        let url = postgres.url(name);
        let keys = keys(postgres);
        let open = async || SqlStore::postgres(&url, keys.clone()).await.expect("whole");
        Servers { stores: Arc::new([open().await, open().await, open().await]), turn: Arc::default() }
    }

    async fn close(&self) {
        for store in &*self.stores {
            store.close().await;
        }
    }

    fn writer(&self) -> &SqlStore {
        &self.stores[self.turn.fetch_add(1, Ordering::Relaxed) % 2]
    }

    /// Returns any server after it has caught up.
    async fn reader(&self) -> &SqlStore {
        let store = &self.stores[self.turn.fetch_add(1, Ordering::Relaxed) % 3];
        assert!(store.fresh().await.expect("the database answers"), "there are others");
        store
    }

    async fn seen<T>(&self, done: T) -> T {
        self.stores[2].fresh().await.expect("the database answers");
        done
    }
}

#[async_trait::async_trait]
impl Store for Servers {
    async fn commit(&self, txns: Vec<Txn>) -> Result<Vec<Result<Committed, Rejected>>, StoreError> {
        self.seen(self.writer().commit(txns).await).await
    }
    async fn get(&self, key: &Key, at: Option<Revision>) -> Result<Option<Arc<Stored>>, StoreError> {
        self.reader().await.get(key, at).await
    }
    async fn list(&self, query: ListQuery) -> Result<ListPage, StoreError> {
        self.reader().await.list(query).await
    }
    async fn watch(&self, scope: Scope, after: Revision) -> Result<Box<dyn WatchStream>, StoreError> {
        self.stores[2].watch(scope, after).await
    }
    async fn head(&self) -> Result<Head, StoreError> {
        self.reader().await.head().await
    }
    async fn compact(&self, before: Revision) -> Result<Revision, StoreError> {
        self.seen(self.writer().compact(before).await).await
    }
    async fn revision_at(&self, time: Time) -> Result<Revision, StoreError> {
        self.reader().await.revision_at(time).await
    }
    async fn time_of(&self, revision: Revision) -> Result<Time, StoreError> {
        self.reader().await.time_of(revision).await
    }
    async fn set_term(&self, term: u64) -> Result<(), StoreError> {
        self.writer().set_term(term).await
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn several_servers_behave_like_one_memory_store() {
    let postgres = Postgres::start();
    let count = AtomicU32::new(0);
    conformance(async || {
        let name = format!("conformance_{}", count.fetch_add(1, Ordering::Relaxed));
        Arc::new(Servers::open(&postgres, &name).await) as Arc<dyn Store>
    })
    .await;
    for seed in 0..3 {
        let name = format!("seed_{seed}");
        let last: Mutex<Option<Servers>> = Mutex::default();
        let open = async || {
            let former = last.lock().expect("no holder panics").take();
            if let Some(former) = former {
                former.close().await;
            }
            let servers = Servers::open(&postgres, &name).await;
            *last.lock().expect("no holder panics") = Some(servers.clone());
            Arc::new(servers) as Arc<dyn Store>
        };
        differential(seed, 600, Arc::new(MemoryStore::new()), open).await;
    }
}

fn put(name: &str) -> Txn {
    let metadata = ObjectMeta { name: name.into(), ..ObjectMeta::default() };
    let map = ConfigMap { metadata, ..ConfigMap::default() };
    Txn {
        preconditions: Vec::new(),
        ops: vec![Op::Put(map.key(), ConfigMap::into_object(Arc::new(map)))],
        at: Time::from_secs(9),
        by: "me".into(),
    }
}

/// All servers write as fast as possible. Watches on every server deliver each revision once and in
/// order.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn watches_at_each_server_see_every_revision_once_and_in_order() {
    const EACH: u64 = 100;
    let postgres = Postgres::start();
    let servers = Servers::open(&postgres, "watches").await;
    let watch = async |store: SqlStore| {
        let mut watch = store.watch(Scope::default(), Revision(0)).await.expect("retained");
        let mut seen = Vec::new();
        while seen.len() < EACH as usize * 6 {
            let changes = tokio::time::timeout(TIMEOUT, watch.next()).await.expect("every change is delivered");
            seen.extend(changes.expect("retained").iter().map(|change| change.revision().0));
        }
        assert!(seen.iter().copied().eq(1..=EACH * 6), "{seen:?}");
    };
    let write = async |store: SqlStore, writer: usize| {
        for number in 0..EACH {
            let results = store.commit(vec![put(&format!("{writer}-{number}"))]).await.expect("the database answers");
            results.into_iter().for_each(|response| drop(response.expect("nothing is required")));
        }
    };
    let [a, b, c] = &*servers.stores;
    tokio::join!(
        watch(a.clone()),
        watch(b.clone()),
        watch(c.clone()),
        write(a.clone(), 0),
        write(a.clone(), 1),
        write(b.clone(), 2),
        write(b.clone(), 3),
        write(c.clone(), 4),
        write(c.clone(), 5),
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn servers_elect_a_leader_through_their_database() {
    let postgres = Postgres::start();
    let count = AtomicU32::new(0);
    let join = async |url: &str, name: &str| {
        let member = Member { name: name.into(), address: format!("https://{name}:6443").into() };
        Arc::new(DatabaseGroup::join(url, member, Arc::new(SystemClock::new())).await.expect("the database answers"))
    };
    consensus::conformance(async || {
        let url = postgres.url(&format!("group_{}", count.fetch_add(1, Ordering::Relaxed)));
        SqlStore::postgres(&url, keys(&postgres)).await.expect("new").close().await;
        let mut group: consensus::Group = Vec::new();
        for name in ["a", "b", "c"] {
            group.push(join(&url, name).await);
        }
        group
    })
    .await;

    let url = postgres.url("lease");
    SqlStore::postgres(&url, keys(&postgres)).await.expect("new").close().await;
    let a = join(&url, "a").await;
    let b = join(&url, "b").await;
    let first = b.leadership();
    assert_eq!((first.term, first.leader.map(|leader| leader.name), first.is_self), (1, Some("a".into()), false));
    // A leaving server is replaced immediately, a silent one after its lease expires.
    a.leave().await;
    assert!(!a.leadership().is_self);
    let mut known = b.leadership();
    while !known.is_self {
        known = tokio::time::timeout(TIMEOUT, b.changed(&known)).await.expect("a leader is elected");
    }
    assert_eq!(known.term, 2);
    let began = std::time::Instant::now();
    drop(b);
    let c = join(&url, "c").await;
    let mut known = c.leadership();
    while !known.is_self {
        known = tokio::time::timeout(TIMEOUT, c.changed(&known)).await.expect("a leader is elected");
    }
    assert_eq!((known.term, known.leader.map(|leader| leader.address)), (3, Some("https://c:6443".into())));
    assert!(began.elapsed() > Duration::from_millis(1200), "not while the other may lead: {:?}", began.elapsed());
}

/// A counter value that ends the writers.
const STOP: usize = usize::MAX / 2;

/// Creates objects one at a time and returns the acknowledged ones.
async fn write(store: SqlStore, writer: usize, count: Arc<AtomicUsize>) -> Vec<(Key, Revision)> {
    let mut answered = Vec::new();
    for number in 0.. {
        if count.load(Ordering::Relaxed) >= STOP {
            break;
        }
        let metadata = ObjectMeta { name: format!("{writer}-{number}").into(), ..ObjectMeta::default() };
        let map = ConfigMap { metadata, ..ConfigMap::default() };
        let key = map.key();
        let txn = Txn::create(key.clone(), ConfigMap::into_object(Arc::new(map)), Time::from_secs(9));
        match store.commit(vec![txn]).await {
            Ok(results) => {
                answered.extend(results.into_iter().flatten().map(|made| (key.clone(), made.revision())));
                count.fetch_add(1, Ordering::Relaxed);
            }
            // Avoids a busy loop while the database is down.
            Err(_) => tokio::time::sleep(Duration::from_millis(5)).await,
        }
    }
    answered
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn acknowledged_writes_survive_a_database_crash() {
    let mut postgres = Postgres::start();
    let url = postgres.url("crashes");
    let store = SqlStore::postgres(&url, keys(&postgres)).await.expect("new");
    let other = SqlStore::postgres(&url, keys(&postgres)).await.expect("whole");
    let count = Arc::<AtomicUsize>::default();
    let write = |writer: usize| write([&store, &other][writer % 2].clone(), writer, count.clone());
    let writers: Vec<_> = (0..8).map(|writer| tokio::spawn(write(writer))).collect();
    let results = || count.load(Ordering::Relaxed);
    for _ in 0..3 {
        let enough = results() + 300;
        until(TIMEOUT, "writes go on", || results() >= enough, || results().to_string());
        postgres.crash();
        postgres.restart();
    }
    count.store(STOP, Ordering::Relaxed);
    let mut answered = Vec::new();
    for writer in writers {
        answered.extend(writer.await.expect("it does not panic"));
    }
    // Writes with an unknown outcome become visible once the outcome is known.
    let oldest = store.compact(Revision(1)).await.expect("the database is there");
    assert_eq!(oldest, Revision(1));
    let all = async |store: &SqlStore| {
        let page = store.list(ListQuery::default()).await.expect("readable");
        page.items.iter().map(|stored| (stored.key.clone(), stored.revision)).collect::<Vec<_>>()
    };
    let shown = all(&store).await;
    store.close().await;
    let stored = all(&SqlStore::postgres(&url, keys(&postgres)).await.expect("whole")).await;
    assert_eq!(shown, stored, "the served state matches the database");
    other.fresh().await.expect("the database is there");
    assert_eq!(all(&other).await, stored, "to each server");
    assert!(answered.len() >= 900);
    for one in answered {
        assert!(stored.binary_search(&one).is_ok(), "{} at {} was answered, and is lost", one.0, one.1);
    }
}

#[test]
fn a_cluster_outlives_its_database_and_hands_it_over() {
    let mut postgres = Postgres::start();
    let url = postgres.url("cluster");
    let options = || Options::with(&["--default-runtime", "process", "--store", &url]);
    let mut up = SteerUp::start_with(options());
    let k = up.kubectl();
    let version = version("postgres");
    let address = serve(&k, &Web { version: &version, ..Web::named("web") });
    let served = serving(&version);

    postgres.crash();
    // The first write may have been in progress when the database ended.
    k.fails(&["create", "configmap", "early"], &["the store postgres://"]);
    k.fails(&["create", "configmap", "next"], &["is unreachable"]);
    assert!(fetch(address).is_ok(), "pods serve on");
    postgres.restart();
    k.ok(&["create", "configmap", "late"]);
    assert_eq!(serving(&version), served, "no process was touched");

    let data = up.data();
    up.stop(Signal::KILL);
    let up = SteerUp::start_with(Options { data: Some(data), ..options() });
    up.kubectl().ok(&["get", "configmap", "late"]);
    up.kubectl().wait_for(TIMEOUT, "deployment/web", "{.status.readyReplicas}", "2");
    assert_eq!(serving(&version), served, "they are adopted");
    eventually(TIMEOUT, "the service answers again", || fetch(address).map_err(|reason| format!("{reason:?}")));
}
