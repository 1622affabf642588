//! Prints the lines of several runs in the order of their times.

use super::Logs;
use crate::client::Api;
use crate::errors::combine_errors;
use crate::out;
use anyhow::Context as _;
use std::collections::{BTreeMap, VecDeque};
use steersman_domain::pod_logs::{LogRun, PageQuery};
use steersman_domain::{MicroTime, Time};
use steersman_projects::pod_logs;

/// The size from which output is written. A write for each line would take longer than all the rest.
const OUTPUT_BYTES: usize = 16 * 1024;

/// The lines of one run, each of which starts with its time.
pub(super) struct RunLines {
    /// The pod and the container, as in `pod/web/app`.
    name: String,
    /// The time of the last line that was read. Before the first one, a time that no line precedes.
    time: Time,
    text: Vec<u8>,
    /// The length of the part of `text` that was read.
    consumed: usize,
    next_page: Option<PageQuery>,
}

impl RunLines {
    /// Creates the lines of a run, which are fetched when their time comes.
    pub(super) fn of_run(run: &LogRun, since: Option<Time>, tail: Option<u64>) -> Self {
        let query = PageQuery { since: since.map(MicroTime), tail, timestamps: true, ..pod_logs::first_page(run) };
        let lines = Self::of_text(&run.origin.pod, &run.id.container, Vec::new());
        RunLines { time: run.first.0, next_page: Some(query), ..lines }
    }

    /// Creates the lines of a log that has been read.
    pub(super) fn of_text(pod: &str, container: &str, text: Vec<u8>) -> Self {
        RunLines { name: format!("pod/{pod}/{container}"), time: Time::default(), text, consumed: 0, next_page: None }
    }

    async fn next(&mut self, logs: &Logs, api: &Api, namespace: &str) -> anyhow::Result<Option<Vec<u8>>> {
        loop {
            let rest = &self.text[self.consumed..];
            let length = match rest.iter().position(|byte| *byte == b'\n') {
                Some(length) => length,
                None if self.next_page.is_some() => {
                    self.text.drain(..std::mem::take(&mut self.consumed));
                    let read =
                        pod_logs::read_page(api, namespace, logs.hide_secrets, &mut self.next_page, &mut self.text)
                            .await;
                    read.with_context(|| format!("reading the log of {}", self.name))?;
                    continue;
                }
                None if rest.is_empty() => return Ok(None),
                None => rest.len(),
            };
            let line = rest[..length].to_vec();
            self.consumed = self.text.len().min(self.consumed + length + 1);
            self.time = split_time(&line).map_or(self.time, |(time, _)| time);
            return Ok(Some(line));
        }
    }
}

/// Returns the time of a line, and the text after it.
fn split_time(line: &[u8]) -> Option<(Time, &[u8])> {
    let space = line.iter().position(|byte| *byte == b' ')?;
    let time = Time::parse(std::str::from_utf8(&line[..space]).ok()?).ok()?;
    Some((time, &line[space + 1..]))
}

/// A run that has lines left.
struct Waiting {
    lines: RunLines,
    /// Its next line; `None` before the run is read.
    line: Option<Vec<u8>>,
}

/// Prints runs. It reads none before its first line is due, so only the runs that overlap have a page in memory. A run
/// that cannot be read fails the command after the others are printed.
pub(super) async fn print(logs: &Logs, api: &Api, namespace: &str, runs: Vec<RunLines>) -> anyhow::Result<()> {
    let mut queue = BTreeMap::new();
    for (index, lines) in runs.into_iter().enumerate() {
        queue.insert((lines.time, index), Waiting { lines, line: None });
    }
    // With --all-containers, the other output has the last lines of each container too.
    let tail = if logs.all_containers { None } else { logs.tail_lines() };
    let mut last = VecDeque::new();
    let mut unwritten = Vec::new();
    let mut failures = Vec::new();
    while let Some(((_, index), Waiting { mut lines, line })) = queue.pop_first() {
        if let Some(line) = line {
            let prefix = if logs.prefix { format!("[{}] ", lines.name) } else { String::new() };
            let text = match split_time(&line) {
                Some((_, text)) if !logs.timestamps => text,
                _ => &line[..],
            };
            let output = [prefix.as_bytes(), text, b"\n"].concat();
            match tail {
                None => unwritten.extend(output),
                Some(tail) => {
                    last.push_back(output);
                    if last.len() as u64 > tail {
                        last.pop_front();
                    }
                }
            }
        }
        if unwritten.len() >= OUTPUT_BYTES {
            out::print(std::mem::take(&mut unwritten))?;
        }
        match lines.next(logs, api, namespace).await {
            Ok(None) => {}
            Ok(line) => {
                queue.insert((lines.time, index), Waiting { lines, line });
            }
            Err(error) => failures.push(error),
        }
    }
    unwritten.extend(last.into_iter().flatten());
    out::print(unwritten)?;
    combine_errors(failures)
}
