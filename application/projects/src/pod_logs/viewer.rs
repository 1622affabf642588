//! Searches, pages through and follows the merged logs of several pods, with confidential values masked.

use super::follow::new_lines;
use super::merge::{LogAccess, LogLine, LogSource, MergedLines, RunLines};
use super::{gaps, list, list_request, read_live};
use crate::api::{ApiClient, ApiRequest, encode, path_of};
use crate::errors::{Error, Result, format_causes};
use crate::hiding::Filter;
use futures_util::stream::BoxStream;
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::pod_logs::{LogRun, RunId};
use steersman_domain::{Kind, MicroTime, Str, Time};

/// The length from which a line is cut for display. A search still covers the whole line.
const MAX_SHOWN_BYTES: usize = 4096;
/// The number of containers that are followed, or read without a list of their runs. Each needs a stream.
const MAX_LIVE_CONTAINERS: usize = 50;

/// Selects log lines.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct LogQuery {
    pub namespace: String,
    /// The workloads whose pods are selected, including deleted ones, each as `Kind/name`.
    pub owners: Vec<Str>,
    /// Further pods to select.
    pub pods: Vec<Str>,
    /// The containers that have started, in the selected pods that still exist.
    pub live: Vec<LogSource>,
    /// The only container name to select, unless it is empty.
    pub container: Str,
    /// The only run to select.
    pub run: Option<RunId>,
    pub since: Option<MicroTime>,
    pub until: Option<MicroTime>,
    /// The text that lines must contain, in any case.
    pub search: String,
}

/// A line for display.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct ShownLine {
    #[serde(flatten)]
    pub source: LogSource,
    pub time: MicroTime,
    pub text: String,
    /// The length of the part that was cut off.
    pub omitted_bytes: usize,
}

/// Masks lines, and selects those that match a search.
#[derive(Clone)]
pub struct LineFilter {
    lowercase_search: String,
    secrets: Arc<Filter>,
}

impl LineFilter {
    pub(super) fn new(search: &str, secrets: Arc<Filter>) -> Self {
        LineFilter { lowercase_search: search.to_lowercase(), secrets }
    }

    /// Returns a line's masked text, if it matches. A masked value never matches, or a search could confirm a guess.
    pub fn text(&self, line: &LogLine) -> Option<String> {
        let text = String::from_utf8_lossy(line.text());
        // Masking takes much longer than searching, so only the candidates are masked.
        self.matches(&text)
            .then(|| self.secrets.text(text.trim_end_matches('\r')))
            .filter(|masked| self.matches(masked))
    }

    /// Searches the text as the reader sees it, without its colour codes.
    fn matches(&self, text: &str) -> bool {
        let search = &self.lowercase_search;
        search.is_empty() || anstream::adapter::strip_str(text).to_string().to_lowercase().contains(search)
    }

    pub(super) fn show(&self, line: &LogLine) -> Option<ShownLine> {
        let text = self.text(line)?;
        let (shown, rest) = text.split_at(text.floor_char_boundary(MAX_SHOWN_BYTES));
        let source = line.source.clone();
        Some(ShownLine { source, time: MicroTime(line.time), text: shown.to_owned(), omitted_bytes: rest.len() })
    }
}

/// The end of a merged log.
#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Tail {
    /// The lines, oldest first.
    pub lines: Vec<ShownLine>,
    pub has_earlier: bool,
    /// The time of the last line that was read from each container, whether or not it matched.
    #[serde(skip)]
    positions: BTreeMap<LogSource, Time>,
    /// Lines before this time were not needed.
    #[serde(skip)]
    floor: Option<Time>,
}

/// The logs that a query selects.
pub struct LogViewer<'a> {
    access: LogAccess<'a>,
    query: &'a LogQuery,
    pub filter: LineFilter,
    /// The runs of the selected pods, oldest first, whichever container and run the query asks for.
    pub runs: Vec<LogRun>,
    /// A sentence for each reason why lines may be missing.
    pub gaps: Vec<String>,
}

impl<'a> LogViewer<'a> {
    /// Asks the nodes which runs they have.
    ///
    /// # Errors
    /// When the server cannot be reached.
    pub async fn open(api: &'a ApiClient, query: &'a LogQuery, secrets: Arc<Filter>) -> Result<Self> {
        let mut namespace = String::new();
        encode(&query.namespace, &mut namespace);
        let request = match (&query.owners[..], &query.pods[..]) {
            ([owner], []) => list_request(&namespace).query("owner", owner.as_str()),
            ([], [pod]) => list_request(&namespace).query("pod", pod.as_str()),
            _ => list_request(&namespace),
        };
        let request = request.query("sinceTime", query.since.map(|time| time.to_string()).unwrap_or_default());
        let mut found = list(api, request).await?.unwrap_or_default();
        found.runs.retain(|run| {
            let is_owned = run.origin.owners.iter().any(|owner| query.owners.contains(owner));
            (is_owned || query.pods.contains(&run.origin.pod)) && query.until.is_none_or(|until| run.first <= until)
        });
        let access = LogAccess { api, namespace: &query.namespace, hides_secrets: true };
        let filter = LineFilter::new(&query.search, secrets);
        Ok(LogViewer { access, query, filter, gaps: gaps(&found), runs: found.runs })
    }

    /// Returns up to `count` matching lines that come before the last `skip` ones.
    ///
    /// # Errors
    /// When the user may not read logs. A run that cannot be read is only added to [`Self::gaps`].
    pub async fn tail(&mut self, count: usize, skip: usize) -> Result<Tail> {
        // One more line shows whether there are earlier ones.
        let wanted = count + skip + 1;
        // A node can also return the line that is exactly at `self.end()`.
        let limit = self.query.search.is_empty().then_some(wanted as u64 + 1);
        let mut tail = Tail { floor: self.query.since.map(|time| time.0), ..Tail::default() };
        let mut newest = BTreeMap::new();
        let mut unlisted = self.read_unlisted(limit).await?.into_iter().enumerate();
        let mut runs = Vec::from_iter(self.selected_runs().cloned().enumerate());
        runs.sort_by_key(|(_, run)| Reverse(run.last));
        let mut runs = runs.into_iter();
        loop {
            // Once there are enough lines, the runs that ended before the oldest one need not be read.
            let run = runs.next().filter(|(_, run)| tail.floor.is_none_or(|floor| run.last.0 >= floor));
            let next = run.map(|(index, run)| (index, RunLines::of_run(&run, tail.floor, self.end(), limit)));
            let Some((index, mut lines)) = next.or_else(|| unlisted.next().map(|(at, lines)| (usize::MAX - at, lines)))
            else {
                break;
            };
            for number in 0_u64.. {
                let line = lines.next(self.access).await.unwrap_or_else(|error| {
                    self.gaps.push(format_causes(&error));
                    None
                });
                let Some(line) = line else { break };
                let position = tail.positions.entry(line.source.clone()).or_default();
                *position = line.time.max(*position);
                if self.is_in_period(&line) {
                    newest.extend(self.filter.show(&line).map(|shown| ((line.time, index, number), shown)));
                }
                if newest.len() > wanted {
                    newest.pop_first();
                }
            }
            if newest.len() == wanted {
                tail.floor = newest.keys().next().map(|(time, ..)| *time);
            }
        }
        tail.has_earlier = newest.len() == wanted;
        tail.lines = newest.into_values().rev().skip(skip).take(count).collect();
        tail.lines.reverse();
        Ok(tail)
    }

    /// Returns all lines in time order. Pass each one through [`Self::is_in_period`] and [`Self::filter`].
    ///
    /// # Errors
    /// When the user may not read logs.
    pub async fn all_lines(&mut self) -> Result<MergedLines<'a>> {
        let since = self.query.since.map(|time| time.0);
        let mut runs = self.read_unlisted(None).await?;
        runs.extend(self.selected_runs().map(|run| RunLines::of_run(run, since, self.end(), None)));
        Ok(MergedLines::new(self.access, runs))
    }

    /// Returns whether a line is within the query's period.
    pub fn is_in_period(&self, line: &LogLine) -> bool {
        self.query.until.is_none_or(|until| line.time <= until.0)
    }

    /// Returns a stream for each of the `running` containers, with the matching lines that come after a tail.
    pub async fn follow(&mut self, running: &[LogSource], tail: &Tail) -> Vec<BoxStream<'static, Vec<ShownLine>>> {
        let mut streams = Vec::new();
        for source in self.limited(running.iter(), "new lines come") {
            let after = tail.positions.get(&source).copied().max(tail.floor).unwrap_or_default();
            let request = self.live_request(&source, Some(after)).query("follow", "true");
            match self.access.api.stream(&request).await {
                Ok(log) => streams.push(new_lines(log, source, after, self.filter.clone())),
                Err(error) => self.note_unreadable(&source, &error),
            }
        }
        streams
    }

    fn selected_runs(&self) -> impl Iterator<Item = &LogRun> {
        let is_chosen = |run: &LogRun| self.query.run.as_ref().is_none_or(|id| run.id == *id);
        self.runs.iter().filter(move |run| run.bytes > 0 && self.selects(&run.id.container) && is_chosen(run))
    }

    fn selects(&self, container: &str) -> bool {
        self.query.container.is_empty() || self.query.container == container
    }

    /// Returns the end of the period for a node, whose timestamps have nanoseconds.
    fn end(&self) -> Option<Time> {
        self.query.until.map(|until| until.0.after(Duration::from_micros(1)))
    }

    /// Reads the live containers whose runs no node lists, such as functions and the pods of a mirror.
    async fn read_unlisted(&mut self, tail: Option<u64>) -> Result<Vec<RunLines>> {
        let query = self.query;
        if query.run.is_some() {
            return Ok(Vec::new());
        }
        let listed = BTreeSet::from_iter(self.runs.iter().map(LogSource::of));
        // This API has no end time, so the last lines before one can be anywhere in the log.
        let tail = if query.until.is_some() { None } else { tail };
        let mut logs = Vec::new();
        for source in self.limited(query.live.iter().filter(|source| !listed.contains(source)), "these lines come") {
            let request = self.live_request(&source, query.since.map(|time| time.0));
            let request = request.query("tailLines", tail.map(|lines| lines.to_string()).unwrap_or_default());
            match read_live(self.access.api, request).await {
                Ok(text) => logs.push(RunLines::of_text(source, text)),
                Err(error) if error.has_status(403) => return Err(error),
                Err(error) => self.note_unreadable(&source, &error),
            }
        }
        Ok(logs)
    }

    /// Returns the first of the selected containers, and adds a gap if there are more.
    fn limited<'s>(&mut self, sources: impl Iterator<Item = &'s LogSource>, what: &str) -> Vec<LogSource> {
        let mut selected = Vec::from_iter(sources.filter(|source| self.selects(&source.container)).cloned());
        if selected.len() > MAX_LIVE_CONTAINERS {
            self.gaps.push(format!("{what} from only {MAX_LIVE_CONTAINERS} of {} containers", selected.len()));
            selected.truncate(MAX_LIVE_CONTAINERS);
        }
        selected
    }

    /// Adds a gap, unless the container has no log because it has not started or is gone.
    fn note_unreadable(&mut self, source: &LogSource, error: &Error) {
        let gap = format!("cannot read the log of {source}: {}", format_causes(error));
        if !error.has_status(400) && !error.has_status(404) && !self.gaps.contains(&gap) {
            self.gaps.push(gap);
        }
    }

    fn live_request(&self, source: &LogSource, since: Option<Time>) -> ApiRequest {
        let mut path = format!("{}/", path_of(Kind::Pod, Some(&self.query.namespace)));
        encode(&source.pod, &mut path);
        let request = ApiRequest::get(path + "/log").accept("*/*").hide_secrets(true);
        let request = request.query("container", source.container.as_str()).query("timestamps", "true");
        request.query("sinceTime", since.map(|time| MicroTime(time).to_string()).unwrap_or_default())
    }
}

#[cfg(test)]
mod tests;
