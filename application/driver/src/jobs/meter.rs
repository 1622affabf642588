//! The metrics of the jobs that ran in this process. See `api/queue_metrics.rs` for those of whole queues.

use std::time::Duration;
use steersman_domain::jobs::{QueueId, RunOutcome};
use steersman_domain::meter::{Counter, Histogram};
use steersman_domain::ports::{Family, Page, Value};

const RUNS: Family<'_> = Family::counter("steersman_job_runs", "Number of job runs on this host by outcome.");
const RUN_DURATION: Family<'_> =
    Family::histogram("steersman_job_run_duration_seconds", "How long job functions ran on this host.");
const WAIT_DURATION: Family<'_> =
    Family::histogram("steersman_job_wait_duration_seconds", "How long jobs were due before this host started them.");

const OUTCOMES: [&str; 6] = ["succeeded", "rejected", "failed", "timed-out", "interrupted", "unreadable"];

/// Buckets from 1 ms to 1 hour, in microseconds.
const BUCKETS: &[u64] =
    &[1_000, 10_000, 50_000, 250_000, 1_000_000, 5_000_000, 15_000_000, 60_000_000, 300_000_000, 3_600_000_000];

#[derive(Debug)]
pub(super) struct QueueMeter {
    runs: [Counter; OUTCOMES.len()],
    run_duration: Histogram,
    wait_duration: Histogram,
}

impl Default for QueueMeter {
    fn default() -> Self {
        QueueMeter {
            runs: Default::default(),
            run_duration: Histogram::of_durations(BUCKETS),
            wait_duration: Histogram::of_durations(BUCKETS),
        }
    }
}

impl QueueMeter {
    pub(super) fn record_start(&self, waited: Duration) {
        self.wait_duration.took(waited);
    }

    pub(super) fn record_outcome(&self, outcome: &RunOutcome, took: Duration) {
        let index = match outcome {
            RunOutcome::Succeeded(_) => 0,
            RunOutcome::Rejected(_) => 1,
            RunOutcome::Failed { .. } | RunOutcome::InvalidResult(_) => 2,
            RunOutcome::TimedOut(_) => 3,
            RunOutcome::Interrupted | RunOutcome::ClusterUnavailable(_) => 4,
            RunOutcome::Unreadable(_) => 5,
        };
        self.runs[index].inc();
        self.run_duration.took(took);
    }
}

pub(super) fn read(meters: &[(&QueueId, &QueueMeter)], page: &mut dyn Page) {
    if meters.is_empty() {
        return;
    }
    page.family(&RUNS, &mut |series| {
        for (queue, meter) in meters {
            for (outcome, count) in OUTCOMES.iter().zip(&meter.runs) {
                let labels = [("namespace", &*queue.namespace), ("queue", &*queue.name), ("outcome", outcome)];
                series.put(&labels, Value::Count(count.get()));
            }
        }
    });
    let mut histogram = |family: &Family<'_>, select: fn(&QueueMeter) -> &Histogram| {
        page.family(family, &mut |series| {
            for (queue, meter) in meters {
                let labels = [("namespace", &*queue.namespace), ("queue", &*queue.name)];
                series.put(&labels, Value::Spread(&select(meter).spread()));
            }
        });
    };
    histogram(&RUN_DURATION, |meter| &meter.run_duration);
    histogram(&WAIT_DURATION, |meter| &meter.wait_duration);
}
