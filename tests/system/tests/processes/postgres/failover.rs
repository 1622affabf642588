//! Databases that continue from an earlier state than the servers have seen, or in another mode.

use super::{keys, put};
use steersman_domain::Revision;
use steersman_domain::ports::{ListQuery, Scope, Store, StoreError};
use steersman_store::SqlStore;
use steersman_tests::postgres::Postgres;

async fn write(store: &SqlStore, name: &str) {
    // Sessions end with their database, and a write that was started before is rejected.
    for _ in 0..3 {
        if store.commit(vec![put(name)]).await.is_ok() {
            return;
        }
    }
    panic!("{name} is not written");
}

async fn names(store: &SqlStore) -> Vec<String> {
    // The first query may use a session that has ended.
    while let Err(error) = store.fresh().await {
        assert!(matches!(error, StoreError::Unavailable(_)), "{error}");
    }
    let page = store.list(ListQuery::default()).await.expect("readable");
    page.items.iter().map(|stored| format!("{} {}", stored.key.name, stored.revision.0)).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_server_discards_writes_that_a_promoted_standby_lacks() {
    let mut postgres = Postgres::start();
    let url = postgres.url("failover");
    let open = async |postgres: &Postgres| SqlStore::postgres(&url, keys(postgres)).await.expect("whole");
    let first = open(&postgres).await;
    write(&first, "kept").await;
    let standby = postgres.copy();
    for lost in ["lost-a", "lost-b"] {
        write(&first, lost).await;
    }
    let mut watch = first.watch(Scope::default(), Revision(3)).await.expect("retained");
    postgres.fail_over(&standby);
    let second = open(&postgres).await;
    for new in ["new-a", "new-b", "new-c"] {
        write(&second, new).await;
    }
    let now = names(&second).await;
    assert_eq!(now, ["kept 1", "new-a 2", "new-b 3", "new-c 4"]);
    assert_eq!(names(&first).await, now, "the old data at these revisions is discarded");
    assert!(matches!(watch.next().await, Err(StoreError::Compacted { .. })), "its watchers have to list again");
    write(&first, "later").await;
    assert_eq!(names(&second).await.last().map(String::as_str), Some("new-c 4"));
    assert_eq!(names(&second).await, names(&first).await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_server_discards_writes_that_a_restored_disk_snapshot_lacks() {
    let mut postgres = Postgres::start();
    let url = postgres.url("snapshot");
    let first = SqlStore::postgres(&url, keys(&postgres)).await.expect("new");
    write(&first, "kept").await;
    let mut watch = first.watch(Scope::default(), Revision(1)).await.expect("retained");
    let snapshot = postgres.copy();
    write(&first, "lost").await;
    assert_eq!(watch.next().await.expect("a restart that loses nothing keeps watches").len(), 1);

    // Unlike a promotion, this does not start a new timeline.
    postgres.crash();
    std::fs::remove_dir_all(postgres.data()).expect("removed");
    std::fs::rename(snapshot, postgres.data()).expect("moved");
    postgres.restart();
    let second = SqlStore::postgres(&url, keys(&postgres)).await.expect("whole");
    write(&second, "new").await;
    assert_eq!(names(&first).await, ["kept 1", "new 2"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writes_resume_after_the_database_was_read_only() {
    let postgres = Postgres::start();
    let store = SqlStore::postgres(&postgres.url("standby"), keys(&postgres)).await.expect("new");
    write(&store, "before").await;
    let end =
        "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE pid <> pg_backend_pid() AND usename = 'postgres'";
    postgres.run("standby", &format!("ALTER ROLE postgres SET default_transaction_read_only = on; {end}"));
    let mut refused = None;
    while refused.is_none() {
        // The first commit may use the session that has just ended.
        refused = match store.commit(vec![put("meanwhile")]).await {
            Err(StoreError::Unavailable(reason)) if reason.contains("the database is a standby or read-only") => {
                Some(reason)
            }
            Err(_) => None,
            Ok(_) => panic!("it takes no writes"),
        };
    }
    postgres.run("standby", "SET TRANSACTION READ WRITE; ALTER ROLE postgres RESET default_transaction_read_only");
    write(&store, "after").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commits_are_synchronous_regardless_of_the_database_default() {
    let postgres = Postgres::start();
    for (default, wanted) in [("off", "on"), ("remote_write", "remote_write")] {
        postgres.run("public", &format!("ALTER ROLE postgres SET synchronous_commit = {default}"));
        let store = SqlStore::postgres(&postgres.url(default), keys(&postgres)).await.expect("new");
        let note = "CREATE TABLE seen (mode text); CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN \
                    INSERT INTO seen VALUES (current_setting('synchronous_commit')); RETURN NULL; END $$; \
                    CREATE TRIGGER note AFTER INSERT ON steersman_log EXECUTE FUNCTION note()";
        postgres.run(default, note);
        write(&store, "a").await;
        assert_eq!(postgres.run(default, "SELECT DISTINCT mode FROM seen"), [wanted]);
    }
}
