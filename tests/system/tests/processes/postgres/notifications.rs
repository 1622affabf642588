//! Delay until an idle server learns of another server's writes.

use super::{keys, put};
use crate::TIMEOUT;
use std::time::Duration;
use steersman_domain::Revision;
use steersman_domain::ports::{Scope, Store as _, WatchStream};
use steersman_store::SqlStore;
use steersman_tests::postgres::Postgres;
use steersman_tests::wait::until;

/// Far above the delay of a notification, and far below the interval of the periodic check.
const NOTIFY_TIMEOUT: Duration = Duration::from_secs(3);
/// The periodic check runs every ten seconds.
const POLL_TIMEOUT: Duration = Duration::from_secs(15);

/// The listening sessions of stores. Unlike writing sessions, they do not name their server.
const LISTENERS: &str = "FROM pg_stat_activity WHERE application_name = 'steersman'";

/// Two servers with one database: one writes, the other is idle.
async fn pair(postgres: &Postgres) -> [SqlStore; 2] {
    let url = postgres.url("pair");
    let keys = keys(postgres);
    let writer = SqlStore::postgres(&url, keys.clone()).await.expect("new");
    let silent = SqlStore::postgres(&url, keys).await.expect("whole");
    let listeners = || postgres.run("pair", &format!("SELECT pid {LISTENERS} AND query LIKE 'LISTEN%'"));
    until(TIMEOUT, "both listen", || listeners().len() == 2, || format!("{:?}", listeners()));
    [writer, silent]
}

async fn write(store: &SqlStore, name: &str) {
    let results = store.commit(vec![put(name)]).await.expect("the database answers");
    assert!(results.iter().all(Result::is_ok), "nothing is required");
}

/// Waits for the next change, which must have this revision.
async fn expect_revision(watch: &mut Box<dyn WatchStream>, revision: u64, within: Duration) {
    let received = tokio::time::timeout(within, watch.next()).await;
    let received = received.unwrap_or_else(|_| panic!("revision {revision} is not delivered within {within:?}"));
    let received: Vec<u64> = received.expect("retained").iter().map(|change| change.revision().0).collect();
    assert_eq!(received, [revision]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_server_is_notified_of_writes_even_after_a_reconnect() {
    let postgres = Postgres::start();
    let [writer, silent] = pair(&postgres).await;
    let mut watch = silent.watch(Scope::default(), Revision(0)).await.expect("retained");
    for revision in 1..=5 {
        write(&writer, "a").await;
        expect_revision(&mut watch, revision, NOTIFY_TIMEOUT).await;
    }
    for revision in 6..=8 {
        let ended = postgres.run("pair", &format!("SELECT pg_terminate_backend(pid) {LISTENERS}"));
        assert!(!ended.is_empty(), "a session was listening");
        write(&writer, "a").await;
        expect_revision(&mut watch, revision, NOTIFY_TIMEOUT).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_server_polls_for_writes_without_a_notification() {
    const QUIETLY: &str = "UPDATE steersman_head SET revision = revision + 1; \
        INSERT INTO steersman_log (revision, time, kind, namespace, name, object) \
        SELECT revision, 9000000, 'ConfigMap', 'ns', 'quiet', '{\"metadata\":{\"name\":\"quiet\",\"namespace\":\"ns\"}}' \
        FROM steersman_head";
    let postgres = Postgres::start();
    let [writer, silent] = pair(&postgres).await;
    let mut watch = silent.watch(Scope::default(), Revision(0)).await.expect("retained");
    write(&writer, "a").await;
    expect_revision(&mut watch, 1, NOTIFY_TIMEOUT).await;
    postgres.run("pair", QUIETLY);
    expect_revision(&mut watch, 2, POLL_TIMEOUT).await;
}
