//! Conformance tests for every log, and tests of damaged SQLite files.

use super::log::LogError;
use super::*;
use crate::KeyRing;
use crate::MemoryStore;
use crate::memory::TimedChange;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::sync::atomic::{AtomicU32, Ordering};
use steersman_domain::ports::{Op, Precondition};
use steersman_domain::testing::differential;
use steersman_domain::testing::store::conformance;
use steersman_domain::{ConfigMap, ObjectMeta, Resource as _};

/// A file that the test reopens repeatedly.
struct File {
    path: PathBuf,
    last: Mutex<Option<SqlStore>>,
    _dir: tempfile::TempDir,
}

impl File {
    fn new() -> Self {
        let dir = tempfile::tempdir().expect("a directory");
        File { path: dir.path().join("objects.db"), last: Mutex::default(), _dir: dir }
    }

    /// Opens the store, after closing the previous one.
    async fn open(&self) -> Result<SqlStore, SqlError> {
        let last = self.last.lock().expect("no holder panics").take();
        if let Some(last) = last {
            last.close().await;
        }
        let store = SqlStore::sqlite(&self.path).await?;
        *self.last.lock().expect("no holder panics") = Some(store.clone());
        Ok(store)
    }
}

fn keys(store: &Path) -> KeyRing {
    KeyRing::beside(store).expect("readable")
}

fn put(name: &str, value: &str) -> Txn {
    let metadata = ObjectMeta { name: name.into(), namespace: "ns".into(), ..ObjectMeta::default() };
    let data = [("v", value.into())].into_iter().collect();
    let map = ConfigMap { metadata, data, ..ConfigMap::default() };
    let op = Op::Put(map.key(), ConfigMap::into_object(Arc::new(map)));
    Txn { preconditions: Vec::new(), ops: vec![op], at: Time::from_secs(9), by: "me".into() }
}

async fn commit(store: &SqlStore, txn: Txn) -> Result<Revision, StoreError> {
    let answers = store.commit(vec![txn]).await?;
    Ok(answers.into_iter().next().expect("one answer").expect("nothing is required").revision())
}

async fn names(store: &SqlStore) -> Vec<String> {
    let page = store.list(ListQuery::default()).await.expect("readable");
    page.items.iter().map(|stored| format!("{}@{}", stored.key.name, stored.revision)).collect()
}

#[tokio::test]
async fn conforms() {
    let dir = tempfile::tempdir().expect("a directory");
    let count = AtomicU32::new(0);
    conformance(async || {
        let number = count.fetch_add(1, Ordering::Relaxed);
        Arc::new(SqlStore::sqlite(&dir.path().join(number.to_string())).await.expect("new")) as Arc<dyn Store>
    })
    .await;
}

#[tokio::test]
async fn matches_the_in_memory_store() {
    for seed in 0..5 {
        let file = File::new();
        let open = async || Arc::new(file.open().await.expect("whole")) as Arc<dyn Store>;
        differential(seed, 600, Arc::new(MemoryStore::new()), open).await;
    }
}

#[tokio::test]
async fn file_is_locked_until_the_store_closes() {
    let file = File::new();
    let first = file.open().await.expect("new");
    commit(&first, put("a", "1")).await.expect("written");
    let error = SqlStore::sqlite(&file.path).await.expect_err("it is taken").to_string();
    assert!(error.contains("objects.db is in use by another server: stop it"), "{error}");
    commit(&first, put("b", "1")).await.expect("the first goes on");
    first.close().await;
    assert!(matches!(commit(&first, put("c", "1")).await, Err(StoreError::Unavailable(_))));
    assert_eq!(names(&first).await, ["a@1", "b@2"], "a closed store is still readable");
    assert_eq!(names(&SqlStore::sqlite(&file.path).await.expect("free again")).await, ["a@1", "b@2"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn store_migrates_to_another_file_during_writes_and_watches() {
    const EACH: u64 = 300;
    let file = File::new();
    let store = file.open().await.expect("new");
    commit(&store, put("a", "1")).await.expect("written");
    let occupied = file.path.with_file_name("occupied.db");
    let other = SqlStore::sqlite(&occupied).await.expect("new");
    commit(&other, put("a", "1")).await.expect("written");
    other.close().await;

    let write = async |writer: u64| {
        for number in 0..EACH {
            commit(&store, put(&format!("{writer}-{number}"), "1")).await.expect("it waits, and is written");
        }
    };
    let watch = async {
        let mut watch = store.watch(Scope::default(), Revision(1)).await.expect("retained");
        let mut seen = Vec::new();
        while (seen.len() as u64) < 2 * EACH {
            seen.extend(watch.next().await.expect("it goes on").iter().map(|change| change.revision().0));
        }
        assert!(seen.iter().copied().eq(2..=2 * EACH + 1), "each once, and in order");
    };
    let next = file.path.with_file_name("next.db");
    let relocate = async {
        let refused = store.move_to_sqlite(&occupied, || Ok(())).await.expect_err("it has objects");
        assert!(matches!(refused, SqlError::Occupied { .. }), "{refused}");
        let refused = store.move_to_sqlite(&next, || Err(io::Error::other("no"))).await.expect_err("not noted");
        assert!(refused.to_string().contains("nothing was moved"), "{refused}");
        store.move_to_sqlite(&next, || Ok(())).await.expect("it has nothing");
    };
    tokio::join!(write(0), write(1), watch, relocate);

    let known = names(&store).await;
    store.close().await;
    let left = names(&SqlStore::sqlite(&file.path).await.expect("whole, and free")).await;
    let moved = SqlStore::sqlite(&next).await.expect("whole, and free");
    assert_eq!(names(&moved).await, known);
    assert_eq!(moved.head().await.expect("readable").oldest, Revision(0), "with its past");
    assert!(left.len() <= known.len(), "the old file has no later writes");
}

#[tokio::test]
async fn foreign_file_is_rejected_and_left_unchanged() {
    let file = File::new();
    let store = file.open().await.expect("new");
    for number in 0..200 {
        commit(&store, put(&format!("map-{number}"), &"x".repeat(500))).await.expect("written");
    }
    store.close().await;
    let whole = fs::read(&file.path).expect("readable");
    let refused = async |bytes: &[u8]| {
        fs::write(&file.path, bytes).expect("writable");
        let error = SqlStore::sqlite(&file.path).await.expect_err("refused");
        assert_eq!(fs::read(&file.path).expect("readable"), bytes, "left as it was: {error}");
        error
    };
    let text = refused("these are notes and not a database, so they must stay unchanged\n".repeat(20).as_bytes()).await;
    assert!(matches!(text, SqlError::Foreign { .. }), "{text}");
    // By SQLite's documentation, the header has the user version at offset 60 and the application
    // ID at 68.
    let with = |at: usize, number: u32| {
        let mut bytes = whole.clone();
        bytes[at..at + 4].copy_from_slice(&number.to_be_bytes());
        bytes
    };
    let newer = refused(&with(60, 99)).await;
    assert!(matches!(newer, SqlError::Newer { found: 99, .. }), "{newer}");
    let foreign = refused(&with(68, 7)).await;
    assert!(matches!(foreign, SqlError::Foreign { .. }), "{foreign}");
    let cut = refused(&whole[..whole.len() / 2]).await;
    assert!(matches!(cut, SqlError::Damaged { .. }), "{cut}");
    let mut scratched = whole.clone();
    let middle = whole.len() / 2;
    scratched[middle..middle + 4096].fill(0x5a);
    let scratched = refused(&scratched).await;
    assert!(matches!(scratched, SqlError::Damaged { .. }), "{scratched}");
    fs::write(&file.path, &whole).expect("writable");
    assert_eq!(names(&file.open().await.expect("whole")).await.len(), 200);
}

#[tokio::test]
async fn a_file_of_an_earlier_version_is_brought_up_to_date() {
    let file = File::new();
    commit(&file.open().await.expect("new"), put("a", "1")).await.expect("written");
    file.open().await.expect("whole").close().await;
    let (mut log, _) = sqlite::open(&file.path, keys(&file.path)).await.expect("whole");
    log.downgrade_schema().await;
    log.close().await;
    let copy = format!("{}.format-2.state", file.path.display());
    // A directory blocks the path of the copy.
    fs::create_dir_all(format!("{copy}/full")).expect("made");
    let refused = file.open().await.expect_err("no migration without a copy").to_string();
    assert!(refused.contains("older format 2") && refused.contains(&copy), "{refused}");
    fs::remove_dir_all(&copy).expect("removed");
    let store = file.open().await.expect("migrated");
    let saved = crate::StateFile::read(&fs::read_to_string(&copy).expect("saved before")).expect("whole");
    assert_eq!(saved.objects.len(), 1);
    commit(&store, put("b", "1")).await.expect("written");
    let page = file.open().await.expect("whole").list(ListQuery::default()).await.expect("readable");
    let authors: Vec<_> = page.items.iter().map(|stored| format!("{} by {:?}", stored.key.name, stored.by)).collect();
    assert_eq!(authors, [r#"a by """#, r#"b by "me""#]);
}

#[tokio::test]
async fn many_commits_share_a_write() {
    let file = File::new();
    let store = file.open().await.expect("new");
    let writers = (0..64).map(|writer| {
        let store = store.clone();
        tokio::spawn(async move {
            for number in 0..10 {
                commit(&store, put(&format!("{writer}-{number}"), "1")).await.expect("written");
            }
        })
    });
    for writer in writers.collect::<Vec<_>>() {
        writer.await.expect("it does not panic");
    }
    let groups = store.metrics.batches.get();
    assert!(groups <= 640 / 16, "640 commits took {groups} writes");
    assert_eq!(file.open().await.expect("whole").head().await.expect("readable").revision, Revision(640));
}

#[tokio::test]
async fn large_transaction_is_stored_completely() {
    let file = File::new();
    let store = file.open().await.expect("new");
    let ops = (0..1000).flat_map(|number| put(&format!("{number:04}"), "1").ops).collect();
    let txn = Txn { preconditions: vec![Precondition::Term(0)], ops, at: Time::from_secs(9), by: "me".into() };
    assert_eq!(commit(&store, txn).await, Ok(Revision(1000)));
    assert_eq!(names(&file.open().await.expect("whole")).await.len(), 1000);
}

#[tokio::test]
async fn compacted_rows_are_deleted() {
    let file = File::new();
    let store = file.open().await.expect("new");
    let txns = (0..3000).map(|number| put("a", &number.to_string())).collect();
    store.commit(txns).await.expect("written");
    store.compact(Revision(2990)).await.expect("written");
    // The process may end before all rows are removed. Later starts continue.
    for _ in 0..9 {
        file.open().await.expect("whole").close().await;
    }
    let (mut log, loaded) = sqlite::open(&file.path, keys(&file.path)).await.expect("whole");
    assert_eq!((loaded.superseded.len(), loaded.state.oldest), (0, Revision(2990)));
    assert_eq!(log.rows().await, 11, "the oldest revision and later ones");
}

#[tokio::test]
async fn imports_a_journal() {
    let file = File::new();
    let journal = file.path.with_file_name("journal");
    let before = MemoryStore::open(&journal).expect("new");
    for number in 0..1000 {
        before.commit(vec![put(&format!("{:03}", number % 700), "1")]).await.expect("written");
    }
    before.set_term(7).await.expect("written");
    for start in 0..2 {
        let store = SqlStore::sqlite_after(&file.path, &journal, keys(&journal)).await.expect("whole");
        let now = store.view.current_state();
        assert!(now == before.current_state(), "start {start}: nothing is lost");
        assert_eq!((now.revision, now.term), (Revision(1000), 7));
        assert!(!journal.exists(), "the imported journal is renamed");
        assert!(MemoryStore::open(&journal.with_extension("before-sqlite")).expect("kept").current_state() == now);
        store.close().await;
    }
    // A damaged journal must not lead to an empty store.
    let other = file.path.with_file_name("other.db");
    fs::write(&journal, "notes\n").expect("writable");
    assert!(matches!(SqlStore::sqlite_after(&other, &journal, keys(&journal)).await, Err(SqlError::Journal(_))));
    assert_eq!(fs::read(&journal).expect("left as it is"), b"notes\n");
}

/// A log with injected errors.
struct FailingLog(Arc<Mutex<Vec<LogError>>>);

#[async_trait]
impl Log for FailingLog {
    async fn append(&mut self, _: &[TimedChange]) -> Result<(), LogError> {
        self.0.lock().expect("no holder panics").pop().map_or(Ok(()), Err)
    }
    async fn set_term(&mut self, _: u64) -> Result<(), LogError> {
        Ok(())
    }
    async fn set_oldest(&mut self, _: Revision, _: Time) -> Result<(), LogError> {
        Ok(())
    }
    async fn delete_rows(&mut self, _: &[Revision]) -> Result<(), LogError> {
        Ok(())
    }
    async fn rotate_key(&mut self) -> Result<(), LogError> {
        Ok(())
    }
    async fn close(self) {}
}

#[tokio::test]
async fn failed_writes_are_invisible_and_a_disk_failure_stops_writing() {
    let errors = Arc::new(Mutex::new(vec![LogError::Fatal("fsync failed".into()), LogError::Refused("full".into())]));
    let dir = tempfile::tempdir().expect("a directory");
    let loaded = load::LoadedState::since(Revision(0), Time::default(), 0, keys(&dir.path().join("none")));
    let store = SqlStore::start(FailingLog(errors), loaded);
    let unavailable = |reason: &str| Err(StoreError::Unavailable(reason.into()));
    let unknown = Err(StoreError::Late("fsync failed".into()));
    assert_eq!(commit(&store, put("a", "1")).await, unavailable("full"));
    assert_eq!(names(&store).await, Vec::<String>::new(), "readers see the previous state");
    let mut next = put("a", "1");
    next.preconditions.push(Precondition::Absent(next.ops[0].key().clone()));
    assert_eq!(commit(&store, next).await, unknown, "it could be tried again, and may be there after a restart");
    for _ in 0..2 {
        assert_eq!(commit(&store, put("a", "1")).await, unavailable("fsync failed"), "the write is not attempted");
    }
    assert!(store.set_term(1).await.is_err());
    assert_eq!(store.head().await.expect("reads go on").revision, Revision(0));
}

#[tokio::test]
async fn full_disk_rejects_writes_until_space_is_freed() {
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("objects.db");
    let (mut log, loaded) = sqlite::open(&path, keys(&path)).await.expect("new");
    let pages = log.set_max_pages(20).await;
    let store = SqlStore::start(log, loaded);
    let mut written = 0;
    let refused = loop {
        match commit(&store, put(&written.to_string(), &"x".repeat(1000))).await {
            Ok(_) => written += 1,
            Err(error) => break error,
        }
    };
    let message = refused.to_string();
    assert!(message.contains("is full") && message.contains("free disk space and retry"), "{message}");
    assert_eq!(names(&store).await.len(), written, "reads go on");
    store.close().await;
    let (mut log, loaded) = sqlite::open(&path, keys(&path)).await.expect("whole");
    assert_eq!(loaded.revision(), Revision(written as u64), "exactly the acknowledged writes exist");
    log.set_max_pages(pages).await;
    commit(&SqlStore::start(log, loaded), put("more", "1")).await.expect("the disk has space");
}
