//! Tests of encryption at rest: no part of a Secret is readable outside the key file, whatever
//! operation was applied, and no store opens without its keys.

use super::*;
use sqlx::{AssertSqlSafe, ConnectOptions as _, Connection as _, Executor as _};
use std::fs;
use std::path::{Path, PathBuf};
use steersman_domain::ports::Op;
use steersman_domain::{ConfigMap, Kind, ObjectMeta, Resource as _, Secret};

/// Secret text, as clients send it, that must not be found, and control text that must be.
const CANARY: &str = "Y2FuYXJ5LWluLWEtY29hbC1taW5l";
const CONTROL: &str = "a-sparrow-that-everybody-may-see";

struct Fixture {
    dir: tempfile::TempDir,
}

impl Fixture {
    fn new() -> Self {
        Fixture { dir: tempfile::tempdir().expect("a directory") }
    }

    fn file(&self) -> PathBuf {
        self.dir.path().join("objects.db")
    }

    fn keys(&self) -> PathBuf {
        self.dir.path().join("encryption.keys")
    }

    async fn open(&self) -> Result<SqlStore, SqlError> {
        SqlStore::sqlite(&self.file()).await
    }

    /// Returns the files that contain a text unencrypted.
    fn files_with(&self, text: &str) -> Vec<String> {
        let files = fs::read_dir(self.dir.path()).expect("readable").map(|file| file.expect("readable").path());
        let holds =
            |path: &PathBuf| fs::read(path).expect("readable").windows(text.len()).any(|w| w == text.as_bytes());
        files.filter(holds).map(|path| path.file_name().expect("a name").to_string_lossy().into_owned()).collect()
    }

    /// Converts the file to the first format, which had no encryption.
    async fn make_plain(&self) {
        type Row = (i64, i64, String, String, String, Option<String>);
        let keys = KeyRing::open(self.keys()).expect("readable");
        let mut raw = raw(&self.file()).await;
        let rows = sqlx::query_as("SELECT revision, time, kind, namespace, name, object FROM log");
        let rows: Vec<Row> = rows.fetch_all(&mut raw).await.expect("readable");
        raw.close().await.expect("it was only read");
        fs::remove_file(self.file()).expect("there");
        let mut raw = self::raw(&self.file()).await;
        let first = "PRAGMA journal_mode = wal; PRAGMA application_id = 1400137074; PRAGMA user_version = 1;";
        raw.execute(sqlx::raw_sql(AssertSqlSafe(format!("{first}{}", include_str!("sqlite/stored_formats/1.sql")))))
            .await
            .expect("writable");
        for (revision, time, kind, namespace, name, written) in rows {
            let key = Key::new(if kind == "Secret" { Kind::Secret } else { Kind::ConfigMap }, &namespace, &name);
            let plain = written.map(|written| keys.unseal(&key, written.as_bytes()).expect("its own").into_owned());
            let plain = plain.map(|plain| String::from_utf8(plain).expect("text"));
            let insert = sqlx::query("INSERT INTO log VALUES (?, ?, ?, ?, ?, ?)").bind(revision).bind(time).bind(kind);
            raw.execute(insert.bind(namespace).bind(name).bind(plain)).await.expect("writable");
        }
        // A deleted Secret remains in free pages.
        let delete = format!(
            "INSERT INTO log VALUES (99, 9, 'Secret', 'ns', 'z', '{CANARY}'); DELETE FROM log WHERE revision = 99;"
        );
        raw.execute(sqlx::raw_sql(AssertSqlSafe(delete))).await.expect("writable");
        raw.close().await.expect("written");
        fs::remove_file(self.keys()).expect("there");
    }
}

async fn raw(file: &Path) -> sqlx::SqliteConnection {
    sqlx::sqlite::SqliteConnectOptions::new()
        .filename(file)
        .create_if_missing(true)
        .connect()
        .await
        .expect("a file of SQLite")
}

fn secret(name: &str) -> Txn {
    let metadata = ObjectMeta { name: name.into(), namespace: "ns".into(), ..ObjectMeta::default() };
    let data = [("password", CANARY.into())].into_iter().collect();
    let secret = Secret { metadata, data, ..Secret::default() };
    let op = Op::Put(secret.key(), Secret::into_object(Arc::new(secret)));
    Txn { preconditions: Vec::new(), ops: vec![op], at: Time::from_secs(9), by: "me".into() }
}

fn map() -> Txn {
    let metadata = ObjectMeta { name: "map".into(), namespace: "ns".into(), ..ObjectMeta::default() };
    let data = [("seen", CONTROL.into())].into_iter().collect();
    let map = ConfigMap { metadata, data, ..ConfigMap::default() };
    let op = Op::Put(map.key(), ConfigMap::into_object(Arc::new(map)));
    Txn { preconditions: Vec::new(), ops: vec![op], at: Time::from_secs(9), by: "me".into() }
}

/// Writes three Secrets, of which one is then changed and one deleted.
async fn fill(store: &dyn Store) {
    let delete = Op::Delete(Key::new(Kind::Secret, "ns", "a"));
    let delete = Txn { preconditions: Vec::new(), ops: vec![delete], at: Time::from_secs(9), by: "me".into() };
    let txns = vec![secret("a"), secret("b"), secret("c"), map(), secret("c"), delete];
    for result in store.commit(txns).await.expect("written") {
        result.expect("nothing is required");
    }
}

/// Returns how many Secrets are readable with their original content, now or at a revision.
async fn count_readable(store: &dyn Store, at: Option<Revision>) -> usize {
    let query = ListQuery { scope: Scope::kind(Kind::Secret), at, ..ListQuery::default() };
    let page = store.list(query).await.expect("readable");
    let intact = |stored: &Arc<Stored>| {
        stored.typed::<Secret>().and_then(|secret| secret.data.get("password")).is_some_and(|intact| intact == CANARY)
    };
    page.items.iter().filter(|stored| intact(stored)).count()
}

#[tokio::test]
async fn secrets_never_appear_in_plain_text() {
    let fixture = Fixture::new();
    let store = fixture.open().await.expect("new");
    fill(&store).await;
    for _ in 0..2 {
        assert!(!fixture.files_with(CONTROL).is_empty(), "the search finds unencrypted text");
        assert_eq!(fixture.files_with(CANARY), Vec::<String>::new());
        store.close().await;
    }
    let again = fixture.open().await.expect("whole");
    assert_eq!(
        (count_readable(&again, None).await, count_readable(&again, Some(Revision(3))).await),
        (2, 3),
        "the history too"
    );
}

#[tokio::test]
async fn new_and_old_journals_are_encrypted() {
    let fixture = Fixture::new();
    let journal = fixture.dir.path().join("journal");
    let store = MemoryStore::open(&journal).expect("new");
    fill(&store).await;
    assert_eq!((fixture.files_with(CONTROL), fixture.files_with(CANARY)), (vec!["journal".to_owned()], Vec::new()));
    let object = format!(
        r#"{{"metadata":{{"name":"a","namespace":"ns","resourceVersion":"1"}},"data":{{"password":"{CANARY}"}}}}"#
    );
    let old = format!(
        "{{\"format\":1,\"revision\":1,\"term\":1,\"time\":9,\"objects\":1}}\n\
         {{\"kind\":\"Secret\",\"namespace\":\"ns\",\"name\":\"a\",\"object\":{object}}}\n"
    );
    fs::write(&journal, &old).expect("writable");
    assert_eq!(count_readable(&MemoryStore::open(&journal).expect("old"), None).await, 1);
    assert_eq!(fixture.files_with(CANARY), Vec::<String>::new());
    // A journal from before the migration to SQLite is still in plain text.
    fs::write(fixture.dir.path().join("journal.before-sqlite"), &old).expect("writable");
    let keys = KeyRing::beside(&journal).expect("readable");
    let store = SqlStore::sqlite_after(&fixture.file(), &journal, keys).await.expect("whole");
    assert_eq!((count_readable(&store, None).await, fixture.files_with(CANARY)), (1, Vec::new()));
}

#[tokio::test]
async fn plain_secrets_are_encrypted_and_wiped_at_startup() {
    let fixture = Fixture::new();
    let store = fixture.open().await.expect("new");
    fill(&store).await;
    store.close().await;
    fixture.make_plain().await;
    assert_eq!(fixture.files_with(CANARY), ["objects.db"]);
    let store = fixture.open().await.expect("taken over");
    assert_eq!(fixture.files_with(CANARY), Vec::<String>::new());
    assert_eq!(count_readable(&store, None).await, 2);
    store.close().await;
    assert_eq!(count_readable(&fixture.open().await.expect("whole"), None).await, 2);
}

#[tokio::test]
async fn without_its_keys_a_store_is_refused_and_left_as_it_is() {
    let fixture = Fixture::new();
    let store = fixture.open().await.expect("new");
    fill(&store).await;
    store.close().await;
    let original = fs::read(fixture.file()).expect("readable");
    let key_file = fs::read(fixture.keys()).expect("readable");
    fs::remove_file(fixture.keys()).expect("there");
    let message = fixture.open().await.expect_err("no keys").to_string();
    assert!(message.contains("encryption.keys: restore the key file"), "{message}");
    assert!(!fixture.keys().exists(), "no new keys are created");
    KeyRing::open(fixture.keys()).and_then(|keys| keys.ready()).expect("writable");
    assert!(matches!(fixture.open().await, Err(SqlError::Keys(KeyError::Missing { .. }))), "wrong keys");
    assert_eq!(fs::read(fixture.file()).expect("readable"), original);
    fs::write(fixture.keys(), key_file).expect("writable");
    assert_eq!(count_readable(&fixture.open().await.expect("its own"), None).await, 2);
}

#[tokio::test]
async fn old_key_is_not_needed_after_rotation() {
    let fixture = Fixture::new();
    let store = fixture.open().await.expect("new");
    fill(&store).await;
    let former = KeyRing::open(fixture.keys()).and_then(|keys| keys.ready()).expect("there");
    assert!(!fixture.files_with(&former).is_empty());
    store.rotate_keys().await.expect("written");
    store.commit(vec![secret("d")]).await.expect("written");
    store.close().await;
    // An interrupted rotation is completed by the next start.
    for left in [3, 3] {
        let text = fs::read_to_string(fixture.keys()).expect("readable");
        let first = text.lines().find(|line| !line.starts_with('#')).expect("a key").to_owned();
        fs::write(fixture.keys(), first).expect("writable");
        let store = fixture.open().await.expect("the newest key is sufficient");
        assert_eq!((count_readable(&store, None).await, count_readable(&store, Some(Revision(3))).await), (left, 3));
        store.close().await;
        KeyRing::open(fixture.keys()).and_then(|keys| keys.rotate()).expect("writable");
        fixture.open().await.expect("whole").close().await;
    }
}
