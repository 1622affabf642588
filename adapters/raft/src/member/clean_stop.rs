//! Clean-stop marker: records the last log entry when a member stops in order. A log that is
//! truncated at a frame boundary looks complete, so only a separate file can reveal missing
//! entries.

use crate::disk::Disk;
use crate::log::Log;
use crate::types::{LogId, log_id};
use serde::{Deserialize, Serialize};
use std::io;

/// Name of the marker file. Removing it accepts the log as it is.
pub(crate) const FILE: &str = "stopped";
/// Temporary name while the file is written.
const TEMP_FILE: &str = "stopping";

/// End of the log at a clean stop.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct CleanStop {
    /// Start count of the member. The marker is valid until the next start.
    started: u64,
    /// Term and index of the last entry.
    last: (u64, u64),
    /// Revision of the store.
    pub(crate) revision: u64,
}

impl CleanStop {
    /// Creates the marker for a log that is no longer written to. Returns `None` if the log is
    /// empty.
    pub(crate) fn new(log: &Log, revision: u64) -> Option<Self> {
        let last = log.last()?;
        Some(CleanStop { started: log.start_count(), last: (last.leader_id.term, last.index), revision })
    }

    /// Reads the marker from a disk. An invalid one is ignored.
    pub(crate) fn read(disk: &dyn Disk) -> io::Result<Option<Self>> {
        if !disk.list()?.iter().any(|name| name == FILE) {
            return Ok(None);
        }
        Ok(serde_json::from_slice(&disk.read(FILE, 0, usize::MAX)?).ok())
    }

    /// Atomically replaces the marker.
    pub(crate) fn write(&self, disk: &dyn Disk) -> io::Result<()> {
        if disk.list()?.iter().any(|name| name == TEMP_FILE) {
            disk.remove(TEMP_FILE)?;
        }
        disk.append(TEMP_FILE, &serde_json::to_vec(self)?)?;
        disk.sync(TEMP_FILE)?;
        disk.rename(TEMP_FILE, FILE)?;
        disk.sync_dir()
    }

    /// Returns the last entry at the clean stop if the log has lost it since.
    pub(crate) fn lost_entry(&self, log: &Log) -> Option<LogId> {
        let started = log.start_count();
        let last = log_id(self.last.0, self.last.1);
        (started < self.started || started == self.started && log.last() < Some(last)).then_some(last)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log::Record;
    use crate::testing::SimulatedDisk;
    use crate::types::Entry;
    use openraft::EntryPayload;
    use std::sync::Arc;

    #[tokio::test]
    async fn marker_reveals_a_truncated_log() {
        let disk = Arc::new(SimulatedDisk::new());
        let open = || Log::open(disk.clone(), None, 0).expect("whole");
        let log = open();
        assert_eq!((CleanStop::new(&log, 0), CleanStop::read(&*disk).expect("readable")), (None, None));
        log.record_start().await.expect("written");
        for index in 0..3 {
            let entry = Entry { log_id: log_id(1, index), payload: EntryPayload::Blank };
            log.submit_and_sync(vec![Record::Entry(entry)]).await.expect("written");
        }
        for revision in [6, 7] {
            CleanStop::new(&log, revision).expect("it has entries").write(&*disk).expect("written");
        }
        let mark = CleanStop::read(&*disk).expect("readable").expect("there");
        assert_eq!((mark.revision, mark.lost_entry(&open())), (7, None));
        let whole = disk.read("log-0000000000000001", 0, usize::MAX).expect("there");
        let end = frames_end(&whole);
        for cut in [end - 1, end / 2, 0] {
            disk.truncate("log-0000000000000001", cut).expect("there");
            assert_eq!(mark.lost_entry(&open()), Some(log_id(1, 2)), "{cut} of {end} bytes are left");
        }
        disk.append("log-0000000000000001", &whole).expect("there");
        open().record_start().await.expect("written");
        assert_eq!(mark.lost_entry(&open()), None, "it counts until the next start");
    }

    /// Returns the offset at which preallocated space begins.
    fn frames_end(bytes: &[u8]) -> u64 {
        bytes.iter().rposition(|byte| *byte != 0).map_or(0, |last| last as u64 + 1)
    }
}
