//! Reads container runs line by line, and merges them by time.

use super::{first_page, read_page};
use crate::api::ApiClient;
use crate::errors::{Error, Result, WithContext as _};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use steersman_domain::pod_logs::{LogRun, PageQuery};
use steersman_domain::{MicroTime, Str, Time};

/// A container of a pod.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct LogSource {
    pub pod: Str,
    pub container: Str,
}

impl LogSource {
    pub(super) fn of(run: &LogRun) -> Self {
        LogSource { pod: run.origin.pod.clone(), container: run.id.container.clone() }
    }
}

impl std::fmt::Display for LogSource {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "pod/{}/{}", self.pod, self.container)
    }
}

/// A log line, without its line feed.
pub struct LogLine {
    pub source: LogSource,
    pub time: Time,
    /// The timestamp, followed by the bytes that the program wrote.
    pub stamped: Vec<u8>,
    text_start: usize,
}

impl LogLine {
    /// Parses a line's timestamp. A line without one gets the time of the `previous` line.
    pub(super) fn parse(source: LogSource, stamped: Vec<u8>, previous: Time) -> Self {
        let (time, text_start) = parse_timestamp(&stamped).unwrap_or((previous, 0));
        LogLine { source, time, stamped, text_start }
    }

    /// Returns the bytes that the program wrote.
    pub fn text(&self) -> &[u8] {
        &self.stamped[self.text_start..]
    }
}

/// Returns a line's time, and the offset of the text after it.
fn parse_timestamp(line: &[u8]) -> Option<(Time, usize)> {
    let space = line.iter().position(|byte| *byte == b' ')?;
    Some((Time::parse(std::str::from_utf8(&line[..space]).ok()?).ok()?, space + 1))
}

/// Where logs are read from.
#[derive(Clone, Copy)]
pub struct LogAccess<'a> {
    pub api: &'a ApiClient,
    pub namespace: &'a str,
    /// True to have the server hide the Secret values that the user cannot know.
    pub hides_secrets: bool,
}

/// The lines of one run.
pub struct RunLines {
    source: LogSource,
    /// The time of the last line that was read. Before the first one, a time that no line precedes.
    time: Time,
    text: Vec<u8>,
    /// The length of the part of `text` that was read.
    consumed: usize,
    next_page: Option<PageQuery>,
}

impl RunLines {
    /// Selects the lines of a run. They are fetched page by page, as they are needed.
    pub fn of_run(run: &LogRun, since: Option<Time>, until: Option<Time>, tail: Option<u64>) -> Self {
        let since = since.map(MicroTime);
        let query = PageQuery { since, until: until.map(MicroTime), tail, timestamps: true, ..first_page(run) };
        RunLines { time: run.first.0, next_page: Some(query), ..Self::of_text(LogSource::of(run), Vec::new()) }
    }

    /// Wraps a log with timestamps that has already been read.
    pub fn of_text(source: LogSource, text: Vec<u8>) -> Self {
        RunLines { source, time: Time::default(), text, consumed: 0, next_page: None }
    }

    pub(super) async fn next(&mut self, access: LogAccess<'_>) -> Result<Option<LogLine>> {
        let mut searched = 0;
        loop {
            let rest = &self.text[self.consumed..];
            let length = match rest[searched..].iter().position(|byte| *byte == b'\n') {
                Some(offset) => searched + offset,
                None if self.next_page.is_some() => {
                    searched = rest.len();
                    self.text.drain(..std::mem::take(&mut self.consumed));
                    let LogAccess { api, namespace, hides_secrets } = access;
                    let read = read_page(api, namespace, hides_secrets, &mut self.next_page, &mut self.text).await;
                    read.with_context(|| format!("reading the log of {}", self.source))?;
                    continue;
                }
                None if rest.is_empty() => return Ok(None),
                None => rest.len(),
            };
            let line = LogLine::parse(self.source.clone(), rest[..length].to_vec(), self.time);
            self.consumed = self.text.len().min(self.consumed + length + 1);
            self.time = line.time;
            return Ok(Some(line));
        }
    }
}

/// A run that has lines left.
struct Waiting {
    lines: RunLines,
    /// Its next line; `None` before the run is read.
    line: Option<LogLine>,
}

/// The lines of several runs in time order. No run is read before its first line is due, so only the runs that overlap
/// have a page in memory.
pub struct MergedLines<'a> {
    access: LogAccess<'a>,
    queue: BTreeMap<(Time, usize), Waiting>,
    /// The errors of the runs that could not be read to their end. The other runs continue.
    pub failures: Vec<Error>,
}

impl<'a> MergedLines<'a> {
    pub fn new(access: LogAccess<'a>, runs: Vec<RunLines>) -> Self {
        let waiting =
            runs.into_iter().enumerate().map(|(index, lines)| ((lines.time, index), Waiting { lines, line: None }));
        MergedLines { access, queue: waiting.collect(), failures: Vec::new() }
    }

    pub async fn next(&mut self) -> Option<LogLine> {
        loop {
            let ((_, index), Waiting { mut lines, line: due }) = self.queue.pop_first()?;
            match lines.next(self.access).await {
                Ok(None) => {}
                Ok(line) => _ = self.queue.insert((lines.time, index), Waiting { lines, line }),
                Err(error) => self.failures.push(error),
            }
            if due.is_some() {
                return due;
            }
        }
    }
}
