//! The log of a process in the background: its standard error is a file in the data directory.

use std::io::{self, Write};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{RecvTimeoutError, SyncSender, sync_channel};
use std::thread;
use std::time::Duration;
use steersman_files::rotate_in_place;

/// Size at which the log is rotated, and the interval at which it is measured.
const MAX_BYTES: u64 = 10 << 20;
const ROTATION_INTERVAL: Duration = Duration::from_secs(2);
/// Time for which a thread waits until its line is written.
const WRITE_TIMEOUT: Duration = Duration::from_secs(1);
/// Lines that wait for a disk that hangs. Further ones are dropped.
const MAX_QUEUED_LINES: usize = 1024;

/// Rotates the log until the process ends. The network process writes to the same file.
pub(super) fn keep_rotating(path: PathBuf) -> io::Result<()> {
    let rotate = move || {
        loop {
            thread::sleep(ROTATION_INTERVAL);
            // The node reports a disk that is full or fails, and the log could not.
            let _tried_again = rotate_in_place(&path, MAX_BYTES);
        }
    };
    thread::Builder::new().name("log-rotation".into()).spawn(rotate).map(drop)
}

struct Line {
    text: Vec<u8>,
    /// Dropped once the line is written.
    _pending: SyncSender<()>,
}

/// Writes lines on a thread of its own. A disk that hangs would otherwise stop every thread that logs, and the node
/// could not report that disk. As long as the disk works, a write returns only when it is done, so that an exit loses
/// no line.
#[derive(Debug)]
pub(super) struct LogWriter {
    lines: SyncSender<Line>,
    is_stalled: Arc<AtomicBool>,
}

impl LogWriter {
    pub(super) fn start(mut output: impl Write + Send + 'static) -> io::Result<Self> {
        let (lines, queue) = sync_channel::<Line>(MAX_QUEUED_LINES);
        let is_stalled = Arc::new(AtomicBool::new(false));
        let writer = LogWriter { lines, is_stalled: is_stalled.clone() };
        thread::Builder::new().name("log-writer".into()).spawn(move || {
            for line in queue {
                let _nowhere_to_report = output.write_all(&line.text);
                is_stalled.store(false, Ordering::Relaxed);
            }
        })?;
        Ok(writer)
    }
}

impl Write for &LogWriter {
    fn write(&mut self, text: &[u8]) -> io::Result<usize> {
        let (pending, written) = sync_channel(0);
        let is_queued = self.lines.try_send(Line { text: text.to_vec(), _pending: pending }).is_ok();
        if is_queued
            && !self.is_stalled.load(Ordering::Relaxed)
            && written.recv_timeout(WRITE_TIMEOUT) == Err(RecvTimeoutError::Timeout)
        {
            self.is_stalled.store(true, Ordering::Relaxed);
        }
        Ok(text.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Read as _;

    #[test]
    fn an_output_that_hangs_loses_the_latest_lines_and_stops_no_writer() {
        let (mut reader, output) = io::pipe().expect("a pipe");
        let writer = LogWriter::start(output).expect("a thread");
        // No pipe holds this line, and nothing reads yet.
        let long_line = vec![b'a'; 2 << 20];
        (&writer).write_all(&long_line).expect("it never fails");
        for _ in 0..2 * MAX_QUEUED_LINES {
            (&writer).write_all(b"b").expect("it never fails");
        }
        drop(writer);
        let mut written = Vec::new();
        reader.read_to_end(&mut written).expect("readable");
        let queued = written.strip_prefix(&long_line[..]).expect("the first line is complete").len();
        // The thread may have been too late to take the first line from the queue.
        assert!((MAX_QUEUED_LINES - 1..=MAX_QUEUED_LINES).contains(&queued), "{queued}");
    }
}
