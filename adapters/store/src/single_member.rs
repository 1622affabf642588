//! Consensus port for a single server. It elects itself in a new term at each start, and its log
//! entries are committed as soon as they are written. With a file, log and term survive restarts.

use crate::lines::{JournalError, LineFile, Reader};
use parking_lot::Mutex;
use serde::Deserialize;
use serde_json::Value;
use std::collections::VecDeque;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::Str;
use steersman_domain::ports::{
    Clock, Consensus, ConsensusError, ConsensusRole, ConsensusState, Leadership, LogEntry, Member,
};

/// Version of the file format.
const FORMAT: u32 = 1;
/// Number of entries to keep: enough for recent decisions, and a limit for callers that read all of
/// them.
const MAX_ENTRIES: usize = 10_000;
/// Maximum bytes of kept entries, however few they are.
const MAX_LOG_BYTES: usize = 16 << 20;
/// Maximum size of an entry, in bytes.
const MAX_ENTRY_BYTES: usize = 1 << 20;
/// The file is rewritten when it exceeds twice the size of the kept entries by this many bytes.
const REWRITE_SLACK_BYTES: u64 = 1 << 20;

/// Reported election timeout. A single server never waits for it, but a cluster that grows from it
/// starts with this value.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(5);

/// A single-member cluster.
///
/// It keeps the newest 10,000 entries of its log, up to 16 MiB. An entry is on the disk before it is acknowledged.
pub struct SingleMemberGroup {
    member: Str,
    clock: Arc<dyn Clock>,
    log: Mutex<Log>,
}

impl std::fmt::Debug for SingleMemberGroup {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SingleMemberGroup").field("member", &self.member).finish_non_exhaustive()
    }
}

#[derive(Debug, Default)]
struct Log {
    term: u64,
    /// Index of the last entry.
    last: u64,
    /// Entries with their lines in the file.
    entries: VecDeque<(LogEntry, String)>,
    /// Total length of the lines in bytes.
    bytes: usize,
    file: Option<LineFile>,
}

/// First line of the file.
#[derive(Deserialize)]
struct Header {
    format: u32,
    term: u64,
}

fn line(entry: &LogEntry) -> String {
    format!("{{\"term\":{},\"index\":{},\"data\":{}}}\n", entry.term, entry.index, entry.data)
}

impl Log {
    fn read(lines: &mut Reader<'_>) -> Result<Self, JournalError> {
        let mut log = Log::default();
        let Some(first) = lines.line()? else { return Ok(log) };
        let header: Header = serde_json::from_str(&first).map_err(|e| lines.damaged(e))?;
        lines.check_format(header.format, FORMAT)?;
        log.term = header.term;
        while let Some(text) = lines.line()? {
            let entry: LogEntry = serde_json::from_str(&text).map_err(|e| lines.damaged(e))?;
            if !log.entries.is_empty() && entry.index != log.last + 1 {
                return Err(lines.damaged(format!("found entry {}, expected {}", entry.index, log.last + 1)));
            }
            log.push(entry, text + "\n");
        }
        Ok(log)
    }

    fn push(&mut self, entry: LogEntry, line: String) {
        self.last = entry.index;
        self.bytes += line.len();
        self.entries.push_back((entry, line));
        while self.entries.len() > MAX_ENTRIES || self.bytes > MAX_LOG_BYTES {
            let evicted = self.entries.pop_front();
            self.bytes -= evicted.map_or(0, |(_, line)| line.len());
        }
    }

    fn oldest(&self) -> u64 {
        self.entries.front().map_or(0, |(entry, _)| entry.index)
    }

    /// Adds an entry, and returns its index.
    fn append(&mut self, data: Value) -> Result<u64, ConsensusError> {
        let entry = LogEntry { term: self.term, index: self.last + 1, data };
        let index = entry.index;
        let line = line(&entry);
        if line.len() > MAX_ENTRY_BYTES {
            return Err(ConsensusError::TooLarge { bytes: line.len(), most: MAX_ENTRY_BYTES });
        }
        if let Some(file) = &mut self.file {
            file.append(line.as_bytes()).map_err(ConsensusError::Unavailable)?;
        }
        self.push(entry, line);
        if self.needs_rewrite() {
            // The entry is already written. A failed rewrite is retried with the next entry.
            let _ = self.rewrite();
        }
        Ok(index)
    }

    /// Rewrites the file with the kept entries.
    fn rewrite(&mut self) -> Result<(), JournalError> {
        let Some(file) = &mut self.file else { return Ok(()) };
        let mut text = format!("{{\"format\":{FORMAT},\"term\":{}}}\n", self.term);
        text.extend(self.entries.iter().map(|(_, line)| line.as_str()));
        file.replace(text.as_bytes())
    }

    fn needs_rewrite(&self) -> bool {
        self.file.as_ref().is_some_and(|file| file.length() > 2 * self.bytes as u64 + REWRITE_SLACK_BYTES)
    }
}

impl SingleMemberGroup {
    /// Creates a cluster whose log is only in memory.
    pub fn new(member: &str, clock: Arc<dyn Clock>) -> Self {
        Self::elect_self(member, clock, Log::default())
    }

    /// Opens the cluster whose log is in this file, and creates the file if it does not exist.
    ///
    /// # Errors
    /// If the file cannot be read or written, or is damaged before its last line. It then stays
    /// unchanged.
    pub fn open(path: &Path, member: &str, clock: Arc<dyn Clock>) -> Result<Self, JournalError> {
        let (file, log) = LineFile::open(path, Log::read)?;
        let group = Self::elect_self(member, clock, Log { file: Some(file), ..log });
        // The vote must be durable before it counts.
        group.log.lock().rewrite()?;
        Ok(group)
    }

    /// Starts a term after `term`, for objects that come from another cluster and have seen its
    /// leaders.
    ///
    /// # Errors
    /// If the vote cannot be written.
    pub fn start_term_after(&self, term: u64) -> Result<(), JournalError> {
        let mut log = self.log.lock();
        if log.term > term {
            return Ok(());
        }
        log.term = term + 1;
        log.rewrite()
    }

    /// Elects itself at the start: a single vote is a majority.
    fn elect_self(member: &str, clock: Arc<dyn Clock>, mut log: Log) -> Self {
        log.term += 1;
        SingleMemberGroup { member: member.into(), clock, log: Mutex::new(log) }
    }
}

#[async_trait::async_trait]
impl Consensus for SingleMemberGroup {
    async fn state(&self) -> ConsensusState {
        let log = self.log.lock();
        ConsensusState {
            member: self.member.clone(),
            role: ConsensusRole::Leader,
            term: log.term,
            voted_for: Some(self.member.clone()),
            votes: [self.member.clone()].into(),
            leader: Some(self.member.clone()),
            commit_index: log.last,
            last_applied: log.last,
            oldest: log.oldest(),
            election_timeout: ELECTION_TIMEOUT,
            last_heard: self.clock.now(),
        }
    }

    fn leadership(&self) -> Leadership {
        let leader = Member { name: self.member.clone(), address: Str::default() };
        Leadership { term: self.log.lock().term, leader: Some(leader), is_self: true }
    }

    async fn changed(&self, known: &Leadership) -> Leadership {
        let now = self.leadership();
        // The leader never changes.
        if now == *known { std::future::pending().await } else { now }
    }

    async fn members(&self) -> Vec<Member> {
        self.leadership().leader.into_iter().collect()
    }

    async fn append(&self, data: Value) -> Result<u64, ConsensusError> {
        let index = self.log.lock().append(data)?;
        let syncer = self.log.lock().file.as_ref().map(LineFile::syncer);
        if let Some(syncer) = syncer {
            syncer.sync().await.map_err(|error| ConsensusError::Unavailable(error.to_string()))?;
        }
        Ok(index)
    }

    async fn entries(&self, after: u64, limit: usize) -> Result<Vec<LogEntry>, ConsensusError> {
        let log = self.log.lock();
        let oldest = log.oldest();
        let next = after.saturating_add(1);
        if next < oldest {
            return Err(ConsensusError::Compacted { oldest });
        }
        let skipped = usize::try_from(next - oldest.max(1)).unwrap_or(usize::MAX);
        Ok(log.entries.iter().skip(skipped).take(limit).map(|(entry, _)| entry.clone()).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;
    use steersman_domain::testing::ManualClock;
    use steersman_domain::testing::consensus::{Group, conformance};

    fn clock() -> Arc<dyn Clock> {
        Arc::new(ManualClock::default())
    }

    fn one(member: SingleMemberGroup) -> Group {
        vec![Arc::new(member)]
    }

    #[tokio::test]
    async fn conforms() {
        conformance(async || one(SingleMemberGroup::new("a", clock()))).await;
    }

    #[tokio::test]
    async fn conforms_with_a_file_and_survives_reopening() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("consensus");
        // Each part of the suite continues with the log of the previous one.
        let open = async || one(SingleMemberGroup::open(&path, "a", clock()).expect("whole"));
        conformance(open).await;
        let group = SingleMemberGroup::open(&path, "b", clock()).expect("whole");
        let state = group.state().await;
        assert_eq!((state.term, state.commit_index, state.voted_for), (6, 8, Some("b".into())), "five starts before");
        assert_eq!(group.append(json!(1)).await, Ok(9));
        let log = group.entries(7, 9).await.expect("kept");
        assert_eq!(log.iter().map(|e| (e.index, e.term)).collect::<Vec<_>>(), [(8, 4), (9, 6)]);
    }

    #[tokio::test]
    async fn term_starts_after_earlier_leaders() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("consensus");
        let open = || SingleMemberGroup::open(&path, "a", clock()).expect("whole");
        let group = open();
        group.start_term_after(7).expect("written");
        group.start_term_after(3).expect("written");
        assert_eq!(group.leadership().term, 8);
        assert_eq!(open().leadership().term, 9, "it is durable");
    }

    #[tokio::test]
    async fn a_torn_tail_is_cut_and_a_gap_is_damage() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("consensus");
        let group = SingleMemberGroup::open(&path, "a", clock()).expect("new");
        for number in 0..3 {
            group.append(json!(number)).await.expect("written");
        }
        let whole = std::fs::read_to_string(&path).expect("readable");
        std::fs::write(&path, &whole[..whole.len() - 3]).expect("writable");
        assert_eq!(SingleMemberGroup::open(&path, "a", clock()).expect("cut").state().await.commit_index, 2);
        std::fs::write(&path, whole.replace("\"index\":2", "\"index\":7")).expect("writable");
        let error = SingleMemberGroup::open(&path, "a", clock()).expect_err("damaged").to_string();
        assert!(error.contains("damaged at line 3: found entry 7, expected 2"), "{error}");
    }

    #[tokio::test]
    async fn the_log_and_its_file_are_bounded() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("consensus");
        let group = SingleMemberGroup::open(&path, "a", clock()).expect("new");
        let large = "x".repeat(MAX_ENTRY_BYTES / 2);
        for _ in 0..80 {
            group.append(json!(large)).await.expect("written");
        }
        let state = group.state().await;
        assert_eq!((state.oldest, state.commit_index), (50, 80), "31 halves and their marks are 16 MiB at most");
        assert_eq!(group.entries(48, 1).await, Err(ConsensusError::Compacted { oldest: 50 }));
        assert_eq!(group.entries(49, 1).await.expect("kept").len(), 1);
        let length = std::fs::metadata(&path).expect("there").len();
        assert!(length < 36 << 20, "{length}");
        let too_large = group.append(json!("x".repeat(MAX_ENTRY_BYTES))).await;
        assert!(matches!(too_large, Err(ConsensusError::TooLarge { .. })));
        assert_eq!(SingleMemberGroup::open(&path, "a", clock()).expect("whole").state().await.commit_index, 80);
    }

    #[tokio::test]
    async fn failed_append_leaves_the_log_unchanged() {
        let dir = tempfile::tempdir().expect("a directory");
        let group = SingleMemberGroup::open(&dir.path().join("consensus"), "a", clock()).expect("new");
        // A read-only file simulates a full disk.
        let full = std::fs::File::open("/dev/null").expect("always there");
        group.log.lock().file.as_mut().expect("it has one").file = full;
        assert!(matches!(group.append(json!(1)).await, Err(ConsensusError::Unavailable(_))));
        assert_eq!(group.state().await.commit_index, 0);
    }
}
