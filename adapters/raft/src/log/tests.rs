//! Crash tests of the log, and openraft's own storage test suite.

use super::*;
use crate::command::{Command, Operation};
use crate::disk::Work;
use crate::state_machine::{PendingResults, SnapshotStore, StateMachine};
use crate::testing::{Fault, SimulatedDisk, host};
use crate::types::log_id;
use openraft::EntryPayload;
use openraft::impls::leader_id_std::LeaderId;
use openraft::storage::RaftLogReader as _;
use openraft::testing::log::{StoreBuilder, Suite};
use std::collections::VecDeque;
use steersman_domain::ports::Entropy as _;
use steersman_domain::testing::SeededEntropy;
use steersman_store::Replica;

struct EmptyStoreBuilder;

impl StoreBuilder<Types, Log, StateMachine> for EmptyStoreBuilder {
    async fn build(&self) -> Result<((), Log, StateMachine), openraft::StorageError<Types>> {
        let disk: Arc<dyn Disk> = Arc::new(SimulatedDisk::new());
        let snapshots = SnapshotStore::open(disk.clone(), None).expect("empty");
        let log = Log::open(disk, None, usize::MAX).expect("empty");
        let machine =
            StateMachine::new(Replica::default(), log.clone(), snapshots, Arc::new(PendingResults::new(1, 1)));
        Ok(((), log, machine))
    }
}

#[tokio::test]
async fn openraft_storage_suite_passes() {
    host(1).run(Box::pin(Suite::test_all(EmptyStoreBuilder))).await.expect("it conforms");
}

/// Work that the test runs by hand, so that writes accumulate.
type WorkQueue = Arc<Mutex<VecDeque<Work>>>;

fn defer(waiting: &WorkQueue) -> impl Fn(IoQueue, Work) + Send + Sync + 'static {
    let waiting = waiting.clone();
    move |_, work| waiting.lock().push_back(work)
}

fn run_queued(waiting: &WorkQueue) {
    loop {
        let next = waiting.lock().pop_front();
        match next {
            Some(work) => work(),
            None => return,
        }
    }
}

/// The log of one member across several crashes.
struct CrashTest {
    rng: SeededEntropy,
    fault: Option<Fault>,
    term: u64,
}

impl CrashTest {
    fn random_below(&self, bound: u64) -> u64 {
        self.rng.random() % bound
    }

    /// Returns a random valid change of the log.
    fn random_change(&mut self, now: &LogCache) -> Vec<Record> {
        let next = now.last().map_or(0, |last| last.index + 1);
        let last = now.last();
        match self.random_below(12) {
            0 => {
                self.term += 1;
                let vote =
                    Vote { leader_id: LeaderId { term: self.term, voted_for: self.random_below(3) }, committed: false };
                vec![Record::Vote(Ballot { vote, granted: Some((self.term, 1)) })]
            }
            1 if !now.index_range().is_empty() => {
                let first = now.index_range().start;
                vec![Record::Truncate(first + self.random_below(next - first + 1))]
            }
            2 | 3 if !now.index_range().is_empty() => {
                let at = now.index_range().start + self.random_below(next - now.index_range().start);
                vec![Record::Purged(now.iter_from(at).next().expect("it is here").log_id)]
            }
            // A snapshot was installed, and the log restarts after it.
            4 if self.random_below(8) == 0 => vec![Record::Purged(log_id(self.term, next + self.random_below(5)))],
            _ => {
                self.term = self.term.max(last.map_or(0, |last| last.leader_id.term));
                let entries = (next..=next + self.random_below(4)).map(|index| {
                    let text = "x".repeat(usize::try_from(self.random_below(300)).expect("small"));
                    let payload = EntryPayload::Normal(Command::new(None, Operation::HostEntry(text.into())));
                    Record::Entry(Entry { log_id: log_id(self.term, index), payload })
                });
                entries.collect()
            }
        }
    }

    /// Changes the log until a power failure. Returns its states since the last acknowledged write.
    fn run_until_crash(&mut self, log: &Log, waiting: &WorkQueue) -> Vec<LogCache> {
        let mut possible = vec![log.0.memory.lock().clone()];
        let mut pending = VecDeque::new();
        loop {
            let change = self.random_change(&possible[possible.len() - 1]);
            let (caller, receiver) = oneshot::channel();
            log.submit(change, Waiter::Caller(caller)).expect("valid records");
            possible.push(log.0.memory.lock().clone());
            pending.push_back(receiver);
            if self.random_below(3) == 0 {
                continue;
            }
            run_queued(waiting);
            for mut receiver in pending.drain(..) {
                match receiver.try_recv().expect("it is done") {
                    Ok(()) => drop(possible.remove(0)),
                    Err(_) => return possible,
                }
            }
        }
    }

    /// Runs the log through crashes and returns an error if acknowledged data is lost.
    fn run(&mut self) -> Result<(), String> {
        let waiting = WorkQueue::default();
        let mut disk = Arc::new(SimulatedDisk::with_executor(defer(&waiting)));
        let mut possible = vec![LogCache::default()];
        for life in 0..6 {
            let log = Log::with_limits(disk.clone(), None, LogLimits { segment: 2000, memory: usize::MAX })
                .map_err(|error| format!("life {life}: {error}"))?;
            let found = log.0.memory.lock().clone();
            if !possible.contains(&found) {
                return Err(format!("life {life}: found {found:?}\nand not one of {possible:?}"));
            }
            disk.inject(Fault::PowerLoss(self.random_below(60)));
            self.fault.into_iter().for_each(|fault| disk.inject(fault));
            possible = self.run_until_crash(&log, &waiting);
            disk = Arc::new(disk.after_crash(&self.rng, defer(&waiting)));
        }
        Ok(())
    }
}

fn run_crash_test(seed: u64, fault: Option<Fault>) -> Result<(), String> {
    CrashTest { rng: SeededEntropy::new(seed), fault, term: 1 }.run()
}

#[test]
fn acknowledged_writes_survive_crashes_atomically() {
    for seed in 0..500 {
        run_crash_test(seed, None).unwrap_or_else(|lost| panic!("seed {seed}: {lost}"));
    }
}

#[test]
fn acknowledgement_before_sync_is_detected() {
    assert!(
        (0..50).any(|seed| run_crash_test(seed, Some(Fault::LyingSync)).is_err()),
        "the test above would not see it"
    );
}

fn open(disk: &Arc<SimulatedDisk>) -> Result<Log, LogError> {
    Log::open(disk.clone(), None, usize::MAX)
}

fn host_entry(text: &str, index: u64) -> Vec<Record> {
    let payload = EntryPayload::Normal(Command::new(None, Operation::HostEntry(text.into())));
    vec![Record::Entry(Entry { log_id: log_id(1, index), payload })]
}

fn append(log: &Log, index: u64) -> io::Result<()> {
    let (caller, mut receiver) = oneshot::channel();
    log.submit(host_entry("it is written", index), Waiter::Caller(caller))?;
    receiver.try_recv().expect("the disk works at once")
}

#[test]
fn damaged_log_is_rejected_and_left_unchanged() {
    let disk = Arc::new(SimulatedDisk::new());
    let log = open(&disk).expect("empty");
    (0..3).for_each(|index| append(&log, index).expect("written"));
    let name = disk.list().expect("readable").remove(0);
    let whole = disk.read(&name, 0, usize::MAX).expect("readable");
    disk.flip_bit(&name, whole.len() / 2);
    let damaged = disk.read(&name, 0, usize::MAX).expect("readable");
    let error = open(&disk).expect_err("damaged").to_string();
    assert!(
        error.contains("in the file log-0000000000000001 starting at byte") && error.contains("new member"),
        "{error}"
    );
    assert_eq!(disk.read(&name, 0, usize::MAX).expect("readable"), damaged);
    disk.flip_bit(&name, whole.len() / 2);
    disk.remove(&name).expect("there");
    assert!(open(&disk).expect("empty").index_range().is_empty());
}

#[test]
fn a_segment_that_is_missing_is_noticed() {
    let disk = Arc::new(SimulatedDisk::new());
    let log = Log::with_limits(disk.clone(), None, LogLimits { segment: 100, memory: usize::MAX }).expect("empty");
    (0..9).for_each(|index| append(&log, index).expect("written"));
    let mut names = disk.list().expect("readable");
    names.sort();
    assert!(names.len() > 3, "{names:?}");
    disk.remove(&names[names.len() - 2]).expect("there");
    let error = open(&disk).expect_err("damaged").to_string();
    assert!(error.contains("entry 0 is missing"), "{error}");
}

#[test]
fn writes_stop_after_a_disk_failure() {
    let disk = Arc::new(SimulatedDisk::new());
    let log = open(&disk).expect("empty");
    append(&log, 0).expect("the disk has space");
    disk.inject(Fault::FailingSync);
    let error = append(&log, 1).expect_err("refused").to_string();
    assert!(error.contains("could not write"), "{error}");
    let before = disk.operations();
    let error = append(&log, 2).expect_err("refused").to_string();
    assert!(error.contains("no more changes until a restart"), "{error}");
    assert_eq!(disk.operations(), before);
    let left = open(&disk).expect("whole").index_range().end;
    assert!((1..=2).contains(&left), "the first entry survives, the second may");
}

#[test]
fn reopening_persists_a_frame_whose_sync_failed() {
    let disk = Arc::new(SimulatedDisk::new());
    let log = open(&disk).expect("empty");
    append(&log, 0).expect("all is well");
    disk.inject(Fault::FailingSync);
    append(&log, 1).expect_err("the sync fails");
    // The process crashes, and the next one reads the page cache.
    let log = open(&disk).expect("whole");
    assert_eq!(log.index_range(), 0..2);
    append(&log, 2).expect("all is well again");
    let found = Arc::new(disk.after_crash(&SeededEntropy::new(1), |_, work| work()));
    assert_eq!(open(&found).expect("whole").index_range(), 0..3);
}

#[test]
fn writes_wait_in_order_while_the_disk_is_full() {
    for free in 0..150 {
        let disk = Arc::new(SimulatedDisk::new());
        let log = open(&disk).expect("empty");
        if free % 2 == 0 {
            append(&log, 0).expect("the disk has space");
        }
        disk.inject(Fault::Full(free));
        let waiting: Vec<_> = (log.index_range().end..5)
            .map(|index| {
                let (caller, receiver) = oneshot::channel();
                log.submit(host_entry("it is written", index), Waiter::Caller(caller)).expect("valid records");
                receiver
            })
            .collect();
        assert!(log.is_full());
        log.retry();
        assert!(log.is_full(), "there is still no space");
        assert_eq!(log.read_range(0..9).expect("in memory").len(), 5, "it can be read meanwhile");
        disk.inject(Fault::Full(usize::MAX));
        log.retry();
        for mut receiver in waiting {
            receiver.try_recv().expect("notified").expect("written");
        }
        append(&log, 5).expect("it goes on");
        assert_eq!(open(&disk).expect("whole").index_range(), 0..6, "space for {free} bytes");
    }
}

#[tokio::test]
async fn evicted_entries_are_read_from_disk() {
    let disk = Arc::new(SimulatedDisk::new());
    let limits = LogLimits { segment: 1000, memory: 500 };
    let mut log = Log::with_limits(disk.clone(), None, limits).expect("empty");
    for first in (0..200).step_by(5) {
        // Some entries are truncated and rewritten.
        let entries = (first..first + 7).flat_map(|index| host_entry(&format!("draft {index}"), index)).collect();
        log.submit(entries, Waiter::Detached).expect("valid records");
        log.submit(vec![Record::Truncate(first)], Waiter::Detached).expect("valid records");
        let entries = (first..first + 5).flat_map(|index| host_entry(&format!("final {index}"), index)).collect();
        log.submit(entries, Waiter::Detached).expect("valid records");
        log.save_committed(Some(log_id(1, first + 4))).await.expect("in memory");
    }
    log.purge(log_id(1, 22)).await.expect("valid records");
    for log in [log.clone(), Log::with_limits(disk, None, limits).expect("whole")] {
        assert!(log.0.memory.lock().first_cached_index() > 150, "most are on the disk alone");
        assert_eq!(log.index_range(), 23..200);
        let mut reader = EntryReader::new(log.clone());
        for (from, to) in [(0, 200), (23, 24), (24, 31), (31, 99), (190, 300), (60, 60), (12, 25)] {
            let found = reader.try_get_log_entries(from..to).await.expect("readable");
            let expected = (from.max(23)..to.min(200)).flat_map(|index| host_entry(&format!("final {index}"), index));
            assert!(found.iter().cloned().map(Record::Entry).eq(expected), "{from}..{to}: {found:?}");
            assert_eq!(log.read_range(from..to).expect("readable"), found);
        }
        let few = reader.limited_get_log_entries(23, 200).await.expect("readable");
        assert!(!few.is_empty() && few[0].log_id.index == 23);
        assert!(log.bytes_from(100) > log.bytes_from(150) && log.bytes_from(150) > 0);
        assert!(log.bytes_from(log.first_index_within(2000)) <= 2000);
    }
}

#[test]
fn queued_writes_share_a_sync() {
    let waiting = WorkQueue::default();
    let disk = Arc::new(SimulatedDisk::with_executor(defer(&waiting)));
    let log = open(&disk).expect("empty");
    for index in 0..100 {
        log.submit(host_entry("it waits", index), Waiter::Detached).expect("valid records");
    }
    run_queued(&waiting);
    assert_eq!(disk.operations(), 3, "an append, and the syncs of the new file and of its name");
    assert_eq!(open(&disk).expect("whole").index_range(), 0..100);
}
