//! The in-memory store as the state machine of a replicated log. All servers apply the same
//! transactions in the same order and reach the same state, including the retained history. A
//! snapshot is taken in constant time and written while transactions continue. A restored snapshot
//! replaces the whole state at once. The order of transactions is decided elsewhere.

use super::current_state::CurrentState;
use super::entry::write_entry;
use super::snapshot_reader::{FORMAT, SnapshotReader};
use super::{InitialState, MemoryStore};
use crate::keys::KeyRing;
use parking_lot::Mutex;
use std::io;
use std::sync::{Arc, OnceLock, Weak};
use steersman_domain::ports::{Change, Committed, Rejected, Scope, Txn};
use steersman_domain::{Revision, Time};

/// Number of past changes to copy per lock: commits wait for less than a millisecond.
const CHANGES_PER_LOCK: usize = 1024;

/// A state that only a log changes. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct Replica {
    view: MemoryStore,
    /// The histories of snapshots that may not have been written yet.
    pending: Arc<Mutex<Vec<Weak<History>>>>,
}

impl Replica {
    /// Returns the state for reads and watches. Writing to it directly would diverge from the log.
    pub fn view(&self) -> &MemoryStore {
        &self.view
    }

    /// Applies transactions in order, each atomically.
    pub fn commit(&self, txns: Vec<Txn>) -> Vec<Result<Committed, Rejected>> {
        self.view.commit_now(txns).expect("only a journal can fail, and this store has none")
    }

    /// Compacts the history before a revision and returns the oldest one that is left.
    pub fn compact(&self, before: Revision) -> Revision {
        self.preserve_snapshots();
        self.view.compact_now(before).expect("only a journal can fail, and this store has none")
    }

    /// Copies the history that snapshots still need, before it is dropped.
    ///
    /// The history also records which requests have completed. If a snapshot had less of it than the state had at that
    /// log entry, replaying the next entries would apply a retried request twice, and the state would diverge.
    fn preserve_snapshots(&self) {
        let pending = std::mem::take(&mut *self.pending.lock());
        for history in pending.iter().filter_map(Weak::upgrade) {
            history.changes();
        }
    }

    /// Sets the controllers' term, which never decreases.
    pub fn set_term(&self, term: u64) {
        self.view.set_term_now(term).expect("only a journal can fail, and this store has none");
    }

    /// Returns the newest revision.
    pub fn revision(&self) -> Revision {
        self.view.shared.state.read().current.revision
    }

    /// Returns a snapshot of the current state. Later transactions do not change it.
    pub fn snapshot(&self) -> ReplicaSnapshot {
        let state = self.view.shared.state.read();
        let history = Arc::new(History {
            oldest: state.oldest,
            oldest_time: state.time_of(state.oldest).unwrap_or_default(),
            newest: state.current.revision,
            view: self.view.clone(),
            copied: OnceLock::new(),
        });
        let mut pending = self.pending.lock();
        pending.retain(|earlier| earlier.strong_count() > 0);
        pending.push(Arc::downgrade(&history));
        ReplicaSnapshot { current: state.current.clone(), history }
    }

    /// Replaces the whole state with a restored snapshot. Watches continue if the snapshot's
    /// history contains all changes that they have not seen. Otherwise they get a compaction error.
    pub fn replace(&self, restored: SnapshotReader) {
        self.preserve_snapshots();
        let newest = restored.state.current.revision;
        *self.view.shared.state.write() = restored.state;
        self.view.shared.newest.notify_all(newest.0);
    }
}

impl From<InitialState> for Replica {
    /// Creates a state with the content of another store.
    fn from(initial: InitialState) -> Self {
        Replica { view: MemoryStore::from_parts(initial.0, None), pending: Arc::default() }
    }
}

/// Two replicas are equal if all readers of the current state see the same.
impl PartialEq for Replica {
    fn eq(&self, other: &Self) -> bool {
        let ours = self.snapshot();
        let theirs = other.snapshot();
        ours.current == theirs.current
    }
}

/// Snapshot of a state.
#[derive(Clone, Debug)]
pub struct ReplicaSnapshot {
    current: CurrentState,
    history: Arc<History>,
}

/// The changes that a snapshot retains. They are copied on first use, so that taking a snapshot takes constant time.
#[derive(Debug)]
struct History {
    oldest: Revision,
    oldest_time: Time,
    newest: Revision,
    view: MemoryStore,
    copied: OnceLock<Vec<(Time, Change)>>,
}

impl History {
    fn changes(&self) -> &[(Time, Change)] {
        self.copied.get_or_init(|| {
            let mut copied = Vec::new();
            let mut cursor = self.oldest;
            while cursor < self.newest {
                let state = self.view.shared.state.read();
                let (changes, complete) = state.changes(&Scope::default(), cursor, CHANGES_PER_LOCK);
                let included = changes.into_iter().take_while(|change| change.revision() <= self.newest);
                copied.extend(included.map(|change| (state.time_of(change.revision()).unwrap_or_default(), change)));
                cursor = complete;
            }
            copied
        })
    }
}

impl ReplicaSnapshot {
    /// Returns the newest revision in the snapshot.
    pub fn revision(&self) -> Revision {
        self.current.revision
    }

    /// Writes the snapshot as lines of JSON, without line breaks. The first line contains the
    /// number of the others. With keys, Secrets are encrypted.
    ///
    /// # Errors
    /// Errors of `line`.
    pub fn write(&self, keys: Option<&KeyRing>, mut line: impl FnMut(&[u8]) -> io::Result<()>) -> io::Result<()> {
        let History { oldest, oldest_time: time, .. } = *self.history;
        let history = self.history.changes();
        // An object at the oldest revision still exists, or was replaced later.
        let replaced = history.iter().filter_map(|(_, change)| match change {
            Change::Put { before, .. } => before.as_ref(),
            Change::Delete { before, .. } => Some(before),
        });
        let first = self.current.objects().chain(replaced).filter(|stored| stored.revision <= oldest);
        let header = format!(
            "{{\"format\":{FORMAT},\"oldest\":{oldest},\"time\":{},\"term\":{},\"newest\":{},\"objects\":{}}}",
            time.micros(),
            self.current.term,
            self.current.revision,
            first.clone().count()
        );
        line(header.as_bytes())?;
        let mut text = Vec::new();
        for stored in first {
            text.clear();
            write_entry(&mut text, keys, stored, false);
            line(&text)?;
        }
        for (time, change) in history {
            text.clear();
            text.extend_from_slice(format!("{{\"time\":{},", time.micros()).as_bytes());
            if let Some(request) = self.current.requests.at(change.revision()) {
                text.extend_from_slice(format!("\"request\":{},", request.get()).as_bytes());
            }
            text.extend_from_slice(b"\"change\":");
            match change {
                Change::Put { after, .. } => write_entry(&mut text, keys, after, false),
                Change::Delete { last, .. } => write_entry(&mut text, keys, last, true),
            }
            text.push(b'}');
            line(&text)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use steersman_domain::ports::{Op, Store, StoreError};
    use steersman_domain::testing::differential;
    use steersman_domain::{ConfigMap, ObjectMeta, Resource as _};

    fn lines(replica: &Replica) -> Vec<Vec<u8>> {
        lines_of(&replica.snapshot())
    }

    fn lines_of(snapshot: &ReplicaSnapshot) -> Vec<Vec<u8>> {
        let mut lines = Vec::new();
        let written = snapshot.write(None, |line| {
            lines.push(line.to_vec());
            Ok(())
        });
        written.expect("memory takes everything");
        lines
    }

    fn restored(lines: &[Vec<u8>]) -> Result<SnapshotReader, String> {
        let mut restored = SnapshotReader::default();
        lines.iter().try_for_each(|line| restored.read_line(line))?;
        restored.finished()
    }

    fn put(replica: &Replica, name: &str) -> Revision {
        put_at(replica, name, Time::from_secs(9))
    }

    fn put_at(replica: &Replica, name: &str, at: Time) -> Revision {
        let metadata = ObjectMeta { name: name.into(), namespace: "ns".into(), ..ObjectMeta::default() };
        let map = ConfigMap { metadata, ..ConfigMap::default() };
        let ops = vec![Op::Put(map.key(), ConfigMap::into_object(Arc::new(map)))];
        let txn = Txn { preconditions: Vec::new(), ops, at, by: "me".into() };
        replica.commit(vec![txn]).remove(0).expect("nothing is required").revision()
    }

    #[tokio::test]
    async fn snapshot_preserves_all_readable_state() {
        for seed in 0..5 {
            // Each opening restores the snapshot of the previous one.
            let last = std::cell::RefCell::new(Replica::default());
            let open = async || {
                let next = Replica::default();
                next.replace(restored(&lines(&last.borrow())).expect("whole"));
                assert!(next == *last.borrow());
                last.replace(next.clone());
                Arc::new(next.view().clone()) as Arc<dyn Store>
            };
            differential(seed, 600, Arc::new(MemoryStore::new()), open).await;
        }
    }

    #[tokio::test]
    async fn snapshot_is_point_in_time_with_retained_history() {
        let replica = Replica::default();
        for number in 0..3000 {
            put(&replica, &format!("{}", number % 10));
        }
        replica.compact(Revision(100));
        let expected = lines(&replica);
        let snapshot = replica.snapshot();
        put(&replica, "later");
        replica.compact(Revision(2990));
        let written = lines_of(&snapshot);
        assert!(written == expected, "a later compaction changed the snapshot");
        let other = Replica::default();
        other.replace(restored(&written).expect("whole"));
        let head = other.view().head().await.expect("in memory");
        assert_eq!((head.revision, head.oldest), (Revision(3000), Revision(100)));
    }

    #[test]
    fn lines_in_groups_of_any_size_give_the_same_state() {
        let replica = Replica::default();
        for number in 0..400 {
            put(&replica, &format!("{}", number % 150));
        }
        replica.compact(Revision(200));
        let written = lines(&replica);
        let mut all: Vec<&[u8]> = written.iter().map(Vec::as_slice).collect();
        for size in [1, 70, 100, 151, 200, 1000] {
            let mut restored = SnapshotReader::default();
            all.chunks(size).try_for_each(|group| restored.read_lines(group)).expect("valid");
            let other = Replica::default();
            other.replace(restored.finished().expect("whole"));
            assert_eq!(lines(&other), written, "groups of {size}");
        }
        all[340] = b"{";
        SnapshotReader::default().read_lines(&all).expect_err("a line of the second thread is invalid");
    }

    #[tokio::test]
    async fn times_survive_a_compaction_during_the_write_of_a_snapshot() {
        for compacted in [500, 1000, 1001] {
            let replica = Replica::default();
            for second in 1..=1000 {
                put_at(&replica, "a", Time::from_secs(second));
            }
            let snapshot = replica.snapshot();
            put_at(&replica, "a", Time::from_secs(1001));
            let mut restored = SnapshotReader::default();
            let state = &replica.view.shared.state;
            std::thread::scope(|scope| {
                let held = state.write();
                let writer =
                    scope.spawn(|| snapshot.write(None, |line| restored.read_line(line).map_err(io::Error::other)));
                // The other thread is copying the history when the compaction begins. The result must be right in any order.
                std::thread::sleep(std::time::Duration::from_millis(20));
                parking_lot::RwLockWriteGuard::unlock_fair(held);
                replica.compact(Revision(compacted));
                writer.join().expect("no panic").expect("whole");
            });
            let other = Replica::default();
            other.replace(restored.finished().expect("whole"));
            let kept = compacted.min(1000);
            let time = other.view().time_of(Revision(kept)).await.expect("retained");
            assert_eq!(time, Time::from_secs(kept.cast_signed()), "after a compaction up to {compacted}");
        }
    }

    #[tokio::test]
    async fn watches_continue_or_report_compaction_after_restore() {
        let ahead = Replica::default();
        let behind = Replica::default();
        let first = put(&behind, "a");
        put(&ahead, "a");
        let watch = async || behind.view().watch(Scope::default(), first).await.expect("retained");
        let mut one = watch().await;
        let mut other = watch().await;
        put(&ahead, "b");
        behind.replace(restored(&lines(&ahead)).expect("whole"));
        assert_eq!(one.next().await.expect("retained").len(), 1);
        put(&ahead, "c");
        ahead.compact(Revision(3));
        behind.replace(restored(&lines(&ahead)).expect("whole"));
        assert!(matches!(other.next().await, Err(StoreError::Compacted { .. })));
    }

    #[test]
    fn invalid_snapshot_is_rejected() {
        let replica = Replica::default();
        put(&replica, "a");
        let mut lines = lines(&replica);
        assert!(restored(&lines[..1]).expect_err("cut").contains("ends at revision 0 instead of 1"));
        lines[0] = String::from_utf8(lines[0].clone()).expect("text").replace("\"format\":1", "\"format\":9").into();
        assert!(restored(&lines).expect_err("newer").contains("format 9"));
        assert!(restored(&[]).is_err());
    }
}
