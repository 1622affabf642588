//! Journal of the in-memory store: one line of JSON for each committed transaction, written before
//! it is acknowledged. A journal that has grown long is rewritten to start with a snapshot of all
//! objects. Secrets are encrypted.

use super::current_state::CurrentState;
use super::entry::{DecodeError, Entry, write_entry};
use super::state::State;
use super::stored_formats::{FORMAT, Header, save_if_outdated};
use crate::keys::KeyRing;
use crate::lines::{JournalError, LineFile, Reader, Syncer};
use serde::Deserialize;
use std::path::Path;
use std::sync::Arc;
use steersman_domain::ports::{Committed, Op, Precondition, RequestId, StoreError, Txn};
use steersman_domain::{Key, Object, Revision, Stored, Time};

/// Minimum length in bytes before a journal is rewritten as a snapshot. It must also be four times
/// as long as its last snapshot.
const MIN_REWRITE_BYTES: u64 = 16 << 20;

/// A transaction, or a new term.
#[derive(Deserialize)]
struct Line {
    #[serde(default)]
    revision: u64,
    #[serde(default)]
    time: i64,
    /// ID of the request that it belongs to.
    request: Option<u64>,
    #[serde(default)]
    ops: Vec<Entry>,
    term: Option<u64>,
}

/// An open journal.
#[derive(Debug)]
pub(super) struct Journal {
    lines: LineFile,
    /// Lines of the current batch.
    buffer: Vec<u8>,
    /// Length of the last snapshot in bytes.
    snapshot_bytes: u64,
    keys: KeyRing,
}

impl Journal {
    /// Opens or creates the file and returns the state that it contains.
    pub(super) fn open(path: &Path, keys: KeyRing) -> Result<(Self, State), JournalError> {
        let (lines, state) = LineFile::open(path, |lines| read_state(lines, &keys))?;
        save_if_outdated(path, &state, &keys)?;
        Ok((Self::rewritten(lines, keys, &state)?, state))
    }

    /// Creates the file with an initial state.
    pub(super) fn create(path: &Path, keys: KeyRing, state: &State) -> Result<Self, JournalError> {
        let (lines, ()) = LineFile::open(path, |_| Ok(()))?;
        Self::rewritten(lines, keys, state)
    }

    fn rewritten(lines: LineFile, keys: KeyRing, state: &State) -> Result<Self, JournalError> {
        keys.ready()?;
        let mut journal = Journal { lines, buffer: Vec::new(), snapshot_bytes: 0, keys };
        journal.rewrite(state)?;
        Ok(journal)
    }

    pub(super) fn syncer(&self) -> Arc<Syncer> {
        self.lines.syncer()
    }

    /// Returns an error if the journal accepts no writes.
    pub(super) fn check_writable(&self) -> Result<(), StoreError> {
        self.lines.check_writable().map_err(StoreError::Unavailable)
    }

    /// Adds a transaction to the current batch.
    pub(super) fn push(&mut self, committed: &Committed, time: Time, request: Option<RequestId>) {
        let Some(first) = committed.results.first() else { return };
        let head = format!("{{\"revision\":{},\"time\":{}", first.revision, time.micros());
        self.buffer.extend_from_slice(head.as_bytes());
        if let Some(request) = request {
            self.buffer.extend_from_slice(format!(",\"request\":{}", request.get()).as_bytes());
        }
        self.buffer.extend_from_slice(b",\"ops\":[");
        for (n, stored) in committed.results.iter().enumerate() {
            if n > 0 {
                self.buffer.push(b',');
            }
            write_entry(&mut self.buffer, Some(&self.keys), stored, committed.removed.get(n).copied().unwrap_or(false));
        }
        self.buffer.extend_from_slice(b"]}\n");
    }

    /// Writes the current batch atomically.
    pub(super) fn write(&mut self) -> Result<(), StoreError> {
        if self.buffer.is_empty() {
            return Ok(());
        }
        let written = self.lines.append(&self.buffer);
        self.buffer.clear();
        written.map_err(StoreError::Unavailable)
    }

    /// Writes a new term.
    pub(super) fn write_term(&mut self, term: u64) -> Result<(), StoreError> {
        self.check_writable()?;
        self.buffer.extend_from_slice(format!("{{\"term\":{term}}}\n").as_bytes());
        self.write()
    }

    /// Rewrites the journal if it has grown long.
    pub(super) fn compact(&mut self, state: &State) -> Result<(), StoreError> {
        self.check_writable()?;
        if self.lines.length() < MIN_REWRITE_BYTES.max(self.snapshot_bytes * 4) {
            return Ok(());
        }
        self.rewrite(state).map_err(|error| StoreError::Unavailable(format!("{error}: the journal was not compacted")))
    }

    /// Rewrites the journal with Secrets encrypted by a new key.
    pub(super) fn rotate_keys(&mut self, state: &State) -> Result<(), StoreError> {
        self.check_writable()?;
        self.keys.rotate().map_err(|error| StoreError::Unavailable(error.to_string()))?;
        self.rewrite(state).map_err(|error| StoreError::Unavailable(error.to_string()))
    }

    fn rewrite(&mut self, state: &State) -> Result<(), JournalError> {
        let objects = state.current.objects().count();
        let mut text = format!(
            "{{\"format\":{FORMAT},\"revision\":{},\"term\":{},\"time\":{},\"objects\":{objects}}}\n",
            state.current.revision,
            state.current.term,
            state.current.time.micros()
        )
        .into_bytes();
        for stored in state.current.objects() {
            write_entry(&mut text, Some(&self.keys), stored, false);
            text.push(b'\n');
        }
        self.lines.replace(&text)?;
        self.snapshot_bytes = self.lines.length();
        Ok(())
    }
}

/// Restores the state from a journal.
fn read_state(lines: &mut Reader<'_>, keys: &KeyRing) -> Result<State, JournalError> {
    let Some(first) = lines.line()? else { return Ok(State::default()) };
    let header: Header = serde_json::from_str(&first).map_err(|e| lines.damaged(e))?;
    lines.check_format(header.format, FORMAT)?;
    let mut current = CurrentState::default();
    for _ in 0..header.objects {
        let line = lines.line()?.ok_or_else(|| lines.damaged("truncated snapshot"))?;
        let entry: Entry = serde_json::from_str(&line).map_err(|e| lines.damaged(e))?;
        let by = entry.by.clone();
        let (key, object) = decode(lines, keys, &entry)?;
        let object = object.ok_or_else(|| lines.damaged("a snapshot cannot contain deletions"))?;
        let revision = object.meta().resource_version;
        current.insert(Stored::new(key, revision, object).written_by(&by));
    }
    (current.revision, current.term, current.time) =
        (Revision(header.revision), header.term, Time::from_micros(header.time));
    let mut state = State::restored(current);
    while let Some(line) = lines.line()? {
        let line: Line = serde_json::from_str(&line).map_err(|e| lines.damaged(e))?;
        replay(lines, keys, &mut state, line)?;
    }
    Ok(state)
}

fn replay(lines: &Reader<'_>, keys: &KeyRing, state: &mut State, line: Line) -> Result<(), JournalError> {
    if let Some(term) = line.term {
        state.current.term = term;
        return Ok(());
    }
    if line.revision != state.current.revision.0 + 1 {
        let expected = state.current.revision.0 + 1;
        return Err(lines.damaged(format!("found revision {}, expected {expected}", line.revision)));
    }
    let mut ops = Vec::with_capacity(line.ops.len());
    let by = line.ops.first().map(|entry| entry.by.clone()).unwrap_or_default();
    for entry in line.ops {
        let (key, object) = decode(lines, keys, &entry)?;
        ops.push(match object {
            Some(object) => Op::Put(key, object),
            None => Op::Delete(key),
        });
    }
    let preconditions = line.request.map(|request| Precondition::Once(RequestId::new(request)));
    let txn = Txn { preconditions: preconditions.into_iter().collect(), ops, at: Time::from_micros(line.time), by };
    state.apply(txn).map(|_| ()).map_err(|e| lines.damaged(e))
}

fn decode(lines: &Reader<'_>, keys: &KeyRing, entry: &Entry) -> Result<(Key, Option<Object>), JournalError> {
    entry.read(Some(keys)).map_err(|unreadable| match unreadable {
        DecodeError::Invalid(reason) => lines.damaged(reason),
        DecodeError::Sealed(error) => error.into(),
    })
}

#[cfg(test)]
mod tests {
    use super::super::MemoryStore;
    use super::*;
    use std::fs::File;
    use steersman_domain::ports::{ListQuery, Store};
    use steersman_domain::{ConfigMap, Kind, ObjectMeta, Resource, Str};

    async fn put(store: &MemoryStore, name: &str) -> Revision {
        let metadata = ObjectMeta { name: name.into(), namespace: "ns".into(), ..ObjectMeta::default() };
        let map = ConfigMap { metadata, ..ConfigMap::default() };
        let txn = Txn {
            preconditions: vec![],
            ops: vec![Op::Put(map.key(), ConfigMap::into_object(Arc::new(map)))],
            at: Time::from_secs(9),
            by: "me".into(),
        };
        store.commit(vec![txn]).await.expect("written").remove(0).expect("applied").revision()
    }

    async fn names(store: &MemoryStore) -> Vec<String> {
        let page = store.list(ListQuery::default()).await.expect("readable");
        page.items.iter().map(|s| format!("{}@{} by {}", s.key.name, s.revision, s.by)).collect()
    }

    #[tokio::test]
    async fn acknowledged_writes_survive_reopening() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("journal");
        let store = MemoryStore::open(&path).expect("a new journal");
        put(&store, "a").await;
        put(&store, "b").await;
        let gone = Txn {
            preconditions: vec![],
            ops: vec![Op::Delete(Key::new(Kind::ConfigMap, "ns", "a"))],
            at: Time::from_secs(10),
            by: "me".into(),
        };
        store.commit(vec![gone]).await.expect("written").remove(0).expect("applied");
        store.set_term(4).await.expect("written");
        // Simulates a crash. Destructors do not matter, since everything was written before it was
        // acknowledged.
        for _ in 0..2 {
            let again = MemoryStore::open(&path).expect("a whole journal");
            assert_eq!(names(&again).await, ["b@2 by me"]);
            assert_eq!(again.head().await.expect("head").revision, Revision(3));
            assert_eq!(again.shared.state.read().current.term, 4);
        }
        let again = MemoryStore::open(&path).expect("a whole journal");
        assert_eq!(put(&again, "c").await, Revision(4));
    }

    #[tokio::test]
    async fn a_write_is_acknowledged_only_after_a_sync() {
        let dir = tempfile::tempdir().expect("a directory");
        let store = MemoryStore::open(&dir.path().join("journal")).expect("a new journal");
        put(&store, "a").await;
        // This device does not support syncing.
        let syncer = store.shared.journal.as_ref().expect("it has one").lock().syncer();
        syncer.follow(&File::open("/dev/null").expect("always there")).expect("a second descriptor");
        put(&store.clone().without_sync(), "b").await;
        let error = store.set_term(2).await.expect_err("it is not on the disk").to_string();
        assert!(error.contains("syncing the journal"), "{error}");
        assert!(store.commit(Vec::new()).await.is_err(), "no more writes until a restart");
    }

    #[tokio::test]
    async fn failed_write_is_rolled_back() {
        let dir = tempfile::tempdir().expect("a directory");
        let store = MemoryStore::open(&dir.path().join("journal")).expect("a new journal");
        put(&store, "a").await;
        // A read-only file simulates a full disk.
        let journal = store.shared.journal.as_ref().expect("it has one");
        let writable =
            std::mem::replace(&mut journal.lock().lines.file, File::open("/dev/null").expect("always there"));
        let key = Key::new(Kind::ConfigMap, "ns", "a");
        let gone = || Txn {
            preconditions: vec![],
            ops: vec![Op::Delete(key.clone())],
            at: Time::from_secs(10),
            by: Str::default(),
        };
        assert!(matches!(store.commit(vec![gone()]).await, Err(StoreError::Unavailable(_))));
        assert_eq!(names(&store).await, ["a@1 by me"], "readers see the previous state");
        assert_eq!(store.head().await.expect("head").revision, Revision(1));
        {
            let mut held = journal.lock();
            (held.lines.file, held.lines.failure) = (writable, None);
        }
        assert_eq!(put(&store, "b").await, Revision(2), "and it goes on where it was");
    }

    #[tokio::test]
    async fn a_torn_tail_is_cut_and_damage_is_refused() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("journal");
        let store = MemoryStore::open(&path).expect("a new journal");
        put(&store, "a").await;
        put(&store, "b").await;
        let whole = std::fs::read(&path).expect("readable");
        std::fs::write(&path, &whole[..whole.len() - 5]).expect("writable");
        assert_eq!(names(&MemoryStore::open(&path).expect("cut")).await, ["a@1 by me"]);
        let text = String::from_utf8(whole)
            .expect("text")
            .replace("\"kind\":\"ConfigMap\",\"namespace\"", "\"kind\":\"Nothing\",\"namespace\"");
        std::fs::write(&path, &text).expect("writable");
        let error = MemoryStore::open(&path).expect_err("damaged").to_string();
        assert!(error.contains("damaged at line 2: unknown kind \"Nothing\""), "{error}");
        assert_eq!(std::fs::read_to_string(&path).expect("readable"), text, "left as it was");
        std::fs::write(&path, text.replace("\"format\":2", "\"format\":9")).expect("writable");
        assert!(matches!(MemoryStore::open(&path), Err(JournalError::Format { found: 9, .. })));
    }
}
