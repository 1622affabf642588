//! Database tables of earlier and later versions, and damaged ones.

use super::{keys, put};
use std::path::PathBuf;
use std::sync::Arc;
use steersman::SystemClock;
use steersman_domain::ports::{Consensus as _, ListQuery, Member, Store as _};
use steersman_domain::{ConfigMap, Revision, Secret, Stored};
use steersman_store::{DatabaseGroup, SqlStore};
use steersman_tests::postgres::Postgres;
use steersman_tests::search::files_containing;
use steersman_tests::tree::root;

/// A text that must not be present once a server has migrated the tables.
const CANARY: &str = "Y2FuYXJ5LWluLWEtY29hbC1taW5l";

/// Returns the migration steps, oldest first.
fn migrations() -> Vec<String> {
    let step = |number: usize| root().join(format!("adapters/store/src/sql/postgres/stored_formats/{number}.sql"));
    (1..).map_while(|number| std::fs::read_to_string(step(number)).ok()).collect()
}

/// Creates tables in an old format with data of the first version: two Secrets, one of them
/// deleted, and a changed ConfigMap.
fn make_old(postgres: &Postgres, name: &str, steps: &[String]) {
    let object = |name: &str, key: &str, value: &str| {
        format!(r#"'{{"metadata":{{"name":"{name}","namespace":"ns"}},"data":{{"{key}":"{value}"}}}}'"#)
    };
    let rows = [
        ("Secret", "gone", object("gone", "v", CANARY)),
        ("Secret", "kept", object("kept", "v", CANARY)),
        ("ConfigMap", "map", object("map", "v", "old")),
        ("ConfigMap", "map", object("map", "v", "new")),
        ("Secret", "gone", "NULL".into()),
    ];
    postgres.run(name, &format!("CREATE SCHEMA {name}; {}", steps[0]));
    for ((kind, object, text), revision) in rows.iter().zip(1..) {
        let row = format!("({revision}, {revision}000000, '{kind}', 'ns', '{object}', {text})");
        postgres.run(name, &format!("INSERT INTO steersman_log VALUES {row}"));
    }
    postgres.run(name, "UPDATE steersman_head SET revision = 5, term = 7");
    for step in &steps[1..] {
        postgres.run(name, step);
    }
    postgres.run(name, &format!("UPDATE steersman_head SET format = {}", steps.len()));
    // Flushes everything to files.
    postgres.run(name, "CHECKPOINT");
}

/// Returns the contents of a store at a revision: each object with its value, revision and author.
async fn content(store: &SqlStore, at: Option<Revision>) -> Vec<String> {
    let value = |stored: &Stored| {
        let map = stored.typed::<ConfigMap>().and_then(|map| map.data.get("v")).map(ToString::to_string);
        map.or_else(|| stored.typed::<Secret>()?.data.get("v").map(ToString::to_string)).unwrap_or_default()
    };
    let page = store.list(ListQuery { at, ..ListQuery::default() }).await.expect("readable");
    let describe =
        |stored: &Arc<Stored>| format!("{}={}@{} by {:?}", stored.key.name, value(stored), stored.revision, stored.by);
    page.items.iter().map(describe).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tables_of_each_earlier_version_are_migrated_with_their_data() {
    let postgres = Postgres::start();
    let tables = postgres.data().join("base");
    let steps = migrations();
    assert!(steps.len() >= 4, "{steps:?}");
    for format in 1..=steps.len() {
        let name = format!("format_{format}");
        make_old(&postgres, &name, &steps[..format]);
        assert!(!files_containing(&tables, CANARY).is_empty(), "the search finds plaintext");

        let url = postgres.url(&name);
        let store = SqlStore::postgres(&url, keys(&postgres)).await.expect("steps are made");
        assert_eq!(files_containing(&tables, CANARY), Vec::<PathBuf>::new(), "format {format}: no plaintext remains");
        let map = r#"map=new@4 by """#.to_owned();
        let secret_row = format!(r#"kept={CANARY}@2 by """#);
        assert_eq!(content(&store, None).await, [map.clone(), secret_row.clone()], "format {format}");
        let past = [r#"map=old@3 by """#.to_owned(), format!(r#"gone={CANARY}@1 by """#), secret_row.clone()];
        assert_eq!(content(&store, Some(Revision(3))).await, past, "format {format}: the past too");
        store.commit(vec![put("more")]).await.expect("written");
        store.close().await;

        let again = SqlStore::postgres(&url, keys(&postgres)).await.expect("whole");
        assert_eq!(content(&again, None).await, [r#"more=@6 by "me""#.to_owned(), map, secret_row], "format {format}");
        let member = Member { name: "a".into(), address: "https://a:6443".into() };
        let group = DatabaseGroup::join(&url, member, Arc::new(SystemClock::new())).await.expect("it has its tables");
        assert_eq!(group.leadership().term, 8, "format {format}: the new term is above all earlier ones");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tables_that_are_damaged_or_of_a_later_version_are_refused_and_left_as_they_are() {
    const ALL: &str = "SELECT * FROM steersman_head; SELECT * FROM steersman_log ORDER BY revision";
    let postgres = Postgres::start();
    let refusals = [
        ("UPDATE steersman_head SET format = 99", "has format 99, but this version supports at most"),
        ("DELETE FROM steersman_log WHERE revision = 2", "is damaged: found revision 3, expected 2"),
        (
            "DELETE FROM steersman_log WHERE revision = 3",
            "is damaged: the log ends with revision 2, but 3 was acknowledged",
        ),
        ("UPDATE steersman_log SET object = '{' WHERE revision = 2", "is damaged: revision 2: "),
        ("UPDATE steersman_log SET kind = 'Dragon' WHERE revision = 1", "is damaged: revision 1: unknown kind"),
        ("DELETE FROM steersman_head", "is damaged: a required row is missing"),
        ("ALTER TABLE steersman_log RENAME kind TO sort", "is damaged: column \"kind\" does not exist"),
    ];
    for ((change, expected), number) in refusals.into_iter().zip(1..) {
        let name = format!("refused_{number}");
        let url = postgres.url(&name);
        let store = SqlStore::postgres(&url, keys(&postgres)).await.expect("new");
        store.commit(["a", "b", "c"].map(put).into()).await.expect("written");
        store.close().await;
        postgres.run(&name, change);
        let before = postgres.run(&name, ALL);
        assert_eq!(before.len(), if change.starts_with("DELETE") { 3 } else { 4 });
        let refused = SqlStore::postgres(&url, keys(&postgres)).await.expect_err(expected).to_string();
        assert!(refused.starts_with("the store postgres://127.0.0.1:") && refused.contains(expected), "{refused}");
        assert_eq!(postgres.run(&name, ALL), before, "left as it was: {refused}");
    }
}
