//! The log of a function: the last lines of one run, in memory, with a size limit. Dropped lines
//! are counted and reported. The log is lost with the pod.

use bytes::Bytes;
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::jobs::JobLog;
use steersman_domain::ports::{LogQuery, LogStream, RuntimeError};
use steersman_domain::{MicroTime, Time};
use tokio::sync::watch;

/// Maximum length of a line in bytes. Longer ones are truncated.
const MAX_LINE: usize = 16 * 1024;
/// Approximate memory overhead per line.
const LINE_COST: usize = 48;
/// Maximum size of one read.
const MAX_READ: usize = 64 * 1024;

#[derive(Default)]
struct Lines {
    /// Number of the first retained line.
    first: u64,
    retained: VecDeque<(Time, Box<str>)>,
    bytes: usize,
}

/// Lines within the resolution of the clock get increasing timestamps. A larger step back means
/// that the clock was set, and timestamps follow it.
const CLOCK_STEP: Duration = Duration::from_secs(1);

/// Returns the timestamp of a line at `now`, given that of the previous line.
fn next_timestamp(last: Time, now: Time) -> Time {
    if last >= now && last.since(now) < CLOCK_STEP { last.after(Duration::from_micros(1)) } else { now }
}

/// The log of one run.
pub(crate) struct Log {
    lines: Mutex<Lines>,
    /// Maximum size in bytes.
    limit: usize,
    /// Notified of every line. `true` once the run has ended.
    changed: watch::Sender<bool>,
}

impl fmt::Debug for Log {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Log").field("limit", &self.limit).finish_non_exhaustive()
    }
}

impl Log {
    pub(crate) fn new(limit: usize) -> Self {
        Log { lines: Mutex::default(), limit, changed: watch::Sender::new(false) }
    }

    /// Appends text of one or more lines.
    pub(crate) fn write(&self, now: Time, text: &str) {
        {
            let mut lines = self.lines.lock();
            let mut at = now;
            for line in text.trim_end_matches('\n').split('\n') {
                at = lines.retained.back().map_or(at, |(last, _)| next_timestamp(*last, at));
                let end = (0..=line.len().min(MAX_LINE)).rev().find(|at| line.is_char_boundary(*at)).unwrap_or(0);
                lines.bytes += end + LINE_COST;
                lines.retained.push_back((at, line[..end].into()));
            }
            while lines.bytes > self.limit
                && let Some((_, line)) = lines.retained.pop_front()
            {
                lines.bytes -= line.len() + LINE_COST;
                lines.first += 1;
            }
        }
        self.changed.send_modify(|_| {});
    }

    /// Marks the log as complete.
    pub(crate) fn close(&self) {
        self.changed.send_replace(true);
    }

    pub(crate) fn read(self: &Arc<Self>, query: &LogQuery) -> Box<dyn LogStream> {
        let next = {
            let lines = self.lines.lock();
            let retained = lines.retained.len();
            let tail = query.tail.map_or(retained, |n| usize::try_from(n).unwrap_or(usize::MAX).min(retained));
            lines.first + u64::try_from(retained - tail).unwrap_or(u64::MAX)
        };
        Box::new(Reader {
            changed: self.changed.subscribe(),
            log: Arc::clone(self),
            next,
            follow: query.follow,
            since: query.since,
            timestamps: query.timestamps,
            remaining: query.limit_bytes.map_or(usize::MAX, |n| usize::try_from(n).unwrap_or(usize::MAX)),
        })
    }
}

impl JobLog for Log {
    fn text(&self) -> String {
        let lines = self.lines.lock();
        let dropped = (lines.first > 0).then(|| format!("({} earlier lines were dropped)\n", lines.first));
        let mut text = dropped.unwrap_or_default();
        text.extend(lines.retained.iter().flat_map(|(_, line)| [&**line, "\n"]));
        text
    }
}

struct Reader {
    log: Arc<Log>,
    changed: watch::Receiver<bool>,
    /// Number of the next line.
    next: u64,
    follow: bool,
    since: Option<Time>,
    timestamps: bool,
    remaining: usize,
}

impl Reader {
    fn next_chunk(&mut self) -> Vec<u8> {
        let mut text = Vec::new();
        let lines = self.log.lines.lock();
        if self.next < lines.first {
            let missing = lines.first - self.next;
            text.extend(format!("[{missing} earlier lines were dropped: the log exceeded its size limit]\n").bytes());
            self.next = lines.first;
        }
        let skip = usize::try_from(self.next - lines.first).unwrap_or(usize::MAX);
        for (at, line) in lines.retained.iter().skip(skip) {
            if text.len() > MAX_READ {
                break;
            }
            self.next += 1;
            if self.since.is_some_and(|since| *at < since) {
                continue;
            }
            if self.timestamps {
                text.extend(format!("{} ", MicroTime(*at)).bytes());
            }
            text.extend(line.bytes());
            text.push(b'\n');
        }
        drop(lines);
        text.truncate(self.remaining);
        self.remaining -= text.len();
        text
    }
}

#[async_trait::async_trait]
impl LogStream for Reader {
    async fn next(&mut self) -> Result<Option<Bytes>, RuntimeError> {
        loop {
            if self.remaining == 0 {
                return Ok(None);
            }
            // Read before the lines, so that a line in between is found in the next round.
            let closed = *self.changed.borrow_and_update();
            let before = self.next;
            let text = self.next_chunk();
            if !text.is_empty() {
                return Ok(Some(text.into()));
            }
            if self.next > before {
                continue;
            }
            // A dropped sender means that the pod was removed.
            if closed || !self.follow || self.changed.changed().await.is_err() {
                return Ok(None);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::task::{Context, Poll, Waker};

    fn poll(stream: &mut dyn LogStream) -> Poll<Option<String>> {
        let mut next = stream.next();
        let text = next.as_mut().poll(&mut Context::from_waker(Waker::noop()));
        text.map(|text| text.expect("readable").map(|bytes| String::from_utf8_lossy(&bytes).into_owned()))
    }

    fn all(log: &Arc<Log>, query: &LogQuery) -> String {
        match poll(&mut *log.read(query)) {
            Poll::Ready(text) => text.unwrap_or_default(),
            Poll::Pending => panic!("waits without following"),
        }
    }

    #[test]
    fn the_last_lines_are_kept_within_the_bound() {
        let log = Arc::new(Log::new(10 * (LINE_COST + 1)));
        for n in 0..25 {
            log.write(Time::from_secs(n), &(n % 10).to_string());
        }
        assert_eq!(all(&log, &LogQuery::default()), "5\n6\n7\n8\n9\n0\n1\n2\n3\n4\n");
        assert_eq!(all(&log, &LogQuery { tail: Some(2), ..LogQuery::default() }), "3\n4\n");
        assert_eq!(all(&log, &LogQuery { since: Some(Time::from_secs(24)), ..LogQuery::default() }), "4\n");
        assert_eq!(all(&log, &LogQuery { limit_bytes: Some(3), ..LogQuery::default() }), "5\n6");
        let stamped = all(&log, &LogQuery { tail: Some(1), timestamps: true, ..LogQuery::default() });
        assert_eq!(stamped, "1970-01-01T00:00:24.000000Z 4\n");
    }

    #[test]
    fn lines_of_one_write_have_increasing_timestamps() {
        let log = Arc::new(Log::new(1 << 10));
        log.write(Time::from_secs(1), "a\nb");
        log.write(Time::from_secs(1), "c");
        let stamped = all(&log, &LogQuery { timestamps: true, ..LogQuery::default() });
        let times: Vec<&str> = stamped.lines().filter_map(|line| line.split(' ').next()).collect();
        assert!(times.len() == 3 && times.is_sorted_by(|a, b| a < b), "{times:?}");
    }

    #[test]
    fn a_follower_gets_new_lines_and_a_count_of_dropped_ones() {
        let log = Arc::new(Log::new(3 * (LINE_COST + 1)));
        let mut reader = log.read(&LogQuery { follow: true, ..LogQuery::default() });
        assert_eq!(poll(&mut *reader), Poll::Pending);
        log.write(Time::default(), "a\nb\n");
        assert_eq!(poll(&mut *reader), Poll::Ready(Some("a\nb\n".into())));
        log.write(Time::default(), "c\nd\ne\nf");
        let missed = poll(&mut *reader);
        assert!(
            matches!(&missed, Poll::Ready(Some(text)) if text.starts_with("[1 earlier") && text.ends_with("d\ne\nf\n")),
            "{missed:?}"
        );
        log.close();
        assert_eq!(poll(&mut *reader), Poll::Ready(None));
    }
}
