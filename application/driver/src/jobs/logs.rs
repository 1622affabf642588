//! The logs of the jobs that ran in this process. They are kept in memory, and the oldest are dropped first.

use parking_lot::Mutex;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use steersman_domain::jobs::{JobLog, JobRecord};
use steersman_domain::{MicroTime, Str};

/// How many finished runs keep their logs, and how much memory those may take.
const MAX_RUNS: usize = 10_000;
const MAX_BYTES: usize = 32 << 20;

/// How many of a job's latest runs are shown.
const MAX_SHOWN_RUNS: u32 = 100;

/// Identifies a run. An idempotency key can be used again, so the ID alone is not enough.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct RunKey {
    submitted_at: MicroTime,
    id: Str,
    number: u32,
    namespace: Str,
}

impl RunKey {
    /// Returns the key of a job's latest run.
    pub(super) fn of(namespace: &Str, job: &JobRecord) -> Self {
        RunKey {
            submitted_at: job.submitted_at,
            id: job.id.clone(),
            number: job.details.runs,
            namespace: namespace.clone(),
        }
    }
}

#[derive(Default)]
struct Logs {
    running: BTreeMap<RunKey, Arc<dyn JobLog>>,
    /// Oldest first.
    finished: VecDeque<(RunKey, Str)>,
    bytes: usize,
}

#[derive(Default)]
pub(super) struct RunLogs(Mutex<Logs>);

impl RunLogs {
    pub(super) fn start(&self, run: RunKey, log: Arc<dyn JobLog>) {
        self.0.lock().running.insert(run, log);
    }

    pub(super) fn finish(&self, run: &RunKey) {
        let mut logs = self.0.lock();
        let Some((run, log)) = logs.running.remove_entry(run) else { return };
        let text = Str::from(log.text());
        logs.bytes += text.len();
        logs.finished.push_back((run, text));
        while (logs.finished.len() > MAX_RUNS || logs.bytes > MAX_BYTES)
            && let Some((_, text)) = logs.finished.pop_front()
        {
            logs.bytes -= text.len();
        }
    }

    /// Drops the log of a run whose host is gone.
    pub(super) fn discard(&self, run: &RunKey) {
        self.0.lock().running.remove(run);
    }

    /// Returns the logs of a job's runs, oldest first.
    pub(super) fn of(&self, namespace: &Str, job: &JobRecord) -> String {
        let logs = self.0.lock();
        let latest = RunKey::of(namespace, job);
        let hidden = latest.number.saturating_sub(MAX_SHOWN_RUNS);
        let mut text =
            if hidden > 0 { format!("(the logs of the first {hidden} runs are not shown)\n") } else { String::new() };
        for number in hidden + 1..=latest.number {
            let run = RunKey { number, ..latest.clone() };
            let finished = || logs.finished.iter().rev().find(|(key, _)| *key == run).map(|(_, text)| text.to_string());
            text += &match logs.running.get(&run).map(|log| log.text()).or_else(finished) {
                Some(log) => log,
                None if number == latest.number => {
                    format!("(the log of run {number} on node {} is unavailable)\n", job.details.node)
                }
                None => format!("(the log of run {number} is unavailable)\n"),
            };
        }
        text
    }
}
