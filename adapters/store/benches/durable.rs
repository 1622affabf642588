//! Benchmarks of a durable SQLite store: commits by one writer and by many, the number of commits
//! per write, and the start with 100,000 objects of 1 kB. The file is in the build directory, since
//! temporary directories may be in memory. Run with `cargo bench -p steersman-store --features
//! sqlite --bench durable`.

#![allow(clippy::print_stdout, reason = "a benchmark prints its figures")]

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};
use steersman_domain::ports::{Family, Meter, Page, Series, Store as _, Txn, Value};
use steersman_domain::{ConfigMap, ObjectMeta, Resource as _, Time};
use steersman_store::SqlStore;

const OBJECTS: usize = 100_000;
const ROUND: Duration = Duration::from_secs(5);

fn main() {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build();
    runtime.expect("a runtime").block_on(async {
        let dir = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).expect("a directory");
        for writers in [1, 64, 1, 64] {
            write(&dir.path().join(format!("{writers}.db")), writers).await;
        }
        start(&dir.path().join("start.db")).await;
    });
}

fn create(name: &str) -> Txn {
    let metadata = ObjectMeta { name: name.into(), namespace: "default".into(), ..ObjectMeta::default() };
    let data = [("text", "x".repeat(900).as_str().into())].into_iter().collect();
    let map = ConfigMap { metadata, data, ..ConfigMap::default() };
    Txn::create(map.key(), ConfigMap::into_object(Arc::new(map)), Time::from_secs(1_700_000_000))
}

async fn write(path: &Path, writers: usize) {
    let store = SqlStore::sqlite(path).await.expect("a store");
    let before = groups(&store);
    let begin = Instant::now();
    let first = store.head().await.expect("readable").revision.0;
    let writers_: Vec<_> = (0..writers)
        .map(|writer| {
            let store = store.clone();
            tokio::spawn(async move {
                for number in 0.. {
                    if begin.elapsed() > ROUND {
                        break;
                    }
                    let answers = store.commit(vec![create(&format!("{first}-{writer}-{number}"))]).await;
                    assert!(answers.expect("written").iter().all(Result::is_ok));
                }
            })
        })
        .collect();
    for writer in writers_ {
        writer.await.expect("it does not panic");
    }
    let commits = (store.head().await.expect("readable").revision.0 - first) as f64;
    let rate = commits / begin.elapsed().as_secs_f64();
    let shared = commits / (groups(&store) - before) as f64;
    println!("{writers} writers: {rate:.0} commits/s, {shared:.1} per write");
    store.close().await;
}

/// Returns the number of writes that the store has counted.
fn groups(store: &SqlStore) -> u64 {
    struct Groups(u64);
    struct Count<'a>(&'a mut u64);
    impl Series for Count<'_> {
        fn put(&mut self, _: &[(&str, &str)], value: Value<'_>) {
            if let Value::Count(count) = value {
                *self.0 = count;
            }
        }
    }
    impl Page for Groups {
        fn family(&mut self, family: &Family<'_>, fill: &mut dyn FnMut(&mut dyn Series)) {
            if family.name == "steersman_store_groups" {
                fill(&mut Count(&mut self.0));
            }
        }
    }
    let mut groups = Groups(0);
    store.read(&mut groups);
    groups.0
}

async fn start(path: &Path) {
    let store = SqlStore::sqlite(path).await.expect("a store");
    for first in (0..OBJECTS).step_by(1000) {
        let txns = (first..first + 1000).map(|number| create(&number.to_string())).collect();
        store.commit(txns).await.expect("written");
    }
    store.close().await;
    drop(store);
    for _ in 0..3 {
        let begin = Instant::now();
        let store = SqlStore::sqlite(path).await.expect("a store");
        println!("start with {OBJECTS} objects: {:.0} ms", begin.elapsed().as_secs_f64() * 1e3);
        store.close().await;
    }
}
