//! The log of a process in the background: its standard error is a file in the data directory.

use parking_lot::Mutex;
use std::io::{self, Write};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::thread;
use std::time::{Duration, Instant};
use steersman_files::rotate_in_place;

/// Size at which the log is rotated, and the interval at which it is measured.
const MAX_BYTES: u64 = 10 << 20;
const ROTATION_INTERVAL: Duration = Duration::from_secs(2);
/// Time for which a thread waits until its line is written.
const WRITE_TIMEOUT: Duration = Duration::from_secs(1);
/// Lines that wait for a disk that hangs. Further ones are dropped.
const MAX_QUEUED_LINES: usize = 1024;

/// Rotates the log until the process ends. The network process writes to the same file.
pub fn keep_rotating(path: PathBuf) -> io::Result<()> {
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

/// The state that the threads share.
#[derive(Debug, Default)]
struct Backlog {
    /// The start of the write in progress.
    writing_since: Mutex<Option<Instant>>,
    dropped_lines: AtomicUsize,
}

/// Writes lines on a thread of its own. A disk that hangs would otherwise stop every thread that logs, and the node
/// could not report that disk. As long as the disk works, a write returns only when it is done, so that an exit loses
/// no line.
#[derive(Debug)]
pub(crate) struct LogWriter {
    lines: SyncSender<Line>,
    backlog: Arc<Backlog>,
}

impl LogWriter {
    pub(crate) fn start(output: impl Write + Send + 'static) -> io::Result<Self> {
        let (lines, queue) = sync_channel(MAX_QUEUED_LINES);
        let backlog = Arc::<Backlog>::default();
        let writer = LogWriter { lines, backlog: backlog.clone() };
        thread::Builder::new().name("log-writer".into()).spawn(move || write_lines(&queue, output, &backlog))?;
        Ok(writer)
    }
}

fn write_lines(queue: &Receiver<Line>, mut output: impl Write, backlog: &Backlog) {
    for line in queue {
        *backlog.writing_since.lock() = Some(Instant::now());
        let _nowhere_to_report = output.write_all(&line.text);
        let dropped = backlog.dropped_lines.swap(0, Ordering::Relaxed);
        if dropped > 0 {
            let _nowhere_to_report =
                writeln!(output, "{dropped} log lines were dropped while the disk was unresponsive");
        }
        *backlog.writing_since.lock() = None;
    }
}

impl Write for &LogWriter {
    fn write(&mut self, text: &[u8]) -> io::Result<usize> {
        let (pending, written) = sync_channel(0);
        let is_stalled = self.backlog.writing_since.lock().is_some_and(|since| since.elapsed() >= WRITE_TIMEOUT);
        if self.lines.try_send(Line { text: text.to_vec(), _pending: pending }).is_err() {
            self.backlog.dropped_lines.fetch_add(1, Ordering::Relaxed);
        } else if !is_stalled {
            let _done_or_stalled = written.recv_timeout(WRITE_TIMEOUT);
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
        // No pipe holds this line. Its first byte shows that the thread has taken it from the queue.
        let long_line = "a".repeat(2 << 20);
        (&writer).write_all(long_line.as_bytes()).expect("it never fails");
        reader.read_exact(&mut [0]).expect("readable");
        for _ in 0..MAX_QUEUED_LINES + 7 {
            (&writer).write_all(b"b").expect("it never fails");
        }
        drop(writer);
        let written = io::read_to_string(reader).expect("readable");
        let note = "7 log lines were dropped while the disk was unresponsive\n";
        assert_eq!(written.strip_prefix(&long_line[1..]), Some(&*format!("{note}{}", "b".repeat(MAX_QUEUED_LINES))));
    }
}
