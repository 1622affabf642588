//! Metrics of the scheduler, with the names of kube-scheduler.

use super::queue::QueueLengths;
use std::time::Duration;
use steersman_domain::meter::{Counter, Gauge, Histogram, NamedMetrics};
use steersman_domain::ports::{Family, Meter, Page, Value};

const ATTEMPTS: Family<'_> = Family::counter("scheduler_schedule_attempts", "Number of scheduling attempts by result.");
const DURATION: Family<'_> = Family::histogram(
    "scheduler_scheduling_attempt_duration_seconds",
    "Duration of scheduling attempts, including the bind.",
);
const PENDING: Family<'_> = Family::gauge(
    "scheduler_pending_pods",
    "Number of pending pods by queue: active, backoff (after a failed bind), unschedulable, gated.",
);
const PREEMPTIONS: Family<'_> = Family::counter("scheduler_preemption_attempts", "Number of preemption attempts.");
const VICTIMS: Family<'_> = Family::histogram("scheduler_preemption_victims", "Number of victims per preemption.");

/// Result of a scheduling attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Attempt {
    Scheduled,
    Unschedulable,
    Error,
}

/// Attempts of one profile.
#[derive(Debug, Default)]
struct Attempts {
    scheduled: Histogram,
    unschedulable: Histogram,
    error: Histogram,
}

impl Attempts {
    fn histogram(&self, attempt: Attempt) -> &Histogram {
        match attempt {
            Attempt::Scheduled => &self.scheduled,
            Attempt::Unschedulable => &self.unschedulable,
            Attempt::Error => &self.error,
        }
    }
}

/// Metrics of the schedulers of a cluster, kept across restarts of the scheduler.
#[derive(Debug)]
pub struct SchedulerMeter {
    profiles: NamedMetrics<Attempts>,
    active: Gauge,
    backoff: Gauge,
    unschedulable: Gauge,
    gated: Gauge,
    preemptions: Counter,
    victims: Histogram,
}

impl Default for SchedulerMeter {
    fn default() -> Self {
        SchedulerMeter {
            profiles: NamedMetrics::default(),
            active: Gauge::default(),
            backoff: Gauge::default(),
            unschedulable: Gauge::default(),
            gated: Gauge::default(),
            preemptions: Counter::default(),
            victims: Histogram::of_numbers(&[1, 2, 4, 8, 16, 32, 64]),
        }
    }
}

impl SchedulerMeter {
    /// Counts attempts of a profile and their duration.
    pub(super) fn record_attempts(&self, profile: &str, attempt: Attempt, pods: usize, elapsed: Duration) {
        let micros = u64::try_from(elapsed.as_micros()).unwrap_or(u64::MAX);
        self.profiles.of(profile).histogram(attempt).observe(micros, pods as u64);
    }

    pub(super) fn record_preemption(&self, victims: usize) {
        self.preemptions.inc();
        self.victims.observe(victims as u64, 1);
    }

    pub(super) fn set_pending(&self, queue: QueueLengths, gated: usize) {
        self.active.set(queue.ready);
        self.backoff.set(queue.backing_off);
        self.unschedulable.set(queue.unschedulable);
        self.gated.set(gated);
    }
}

impl Meter for SchedulerMeter {
    fn read(&self, page: &mut dyn Page) {
        let mut all = Vec::new();
        for (profile, attempts) in self.profiles.all() {
            for (attempt, result) in [
                (Attempt::Scheduled, "scheduled"),
                (Attempt::Unschedulable, "unschedulable"),
                (Attempt::Error, "error"),
            ] {
                all.push((profile.clone(), result, attempts.histogram(attempt).spread()));
            }
        }
        page.family(&ATTEMPTS, &mut |series| {
            for (profile, result, buckets) in &all {
                series.put(&[("profile", profile), ("result", result)], Value::Count(buckets.count()));
            }
        });
        page.family(&DURATION, &mut |series| {
            for (profile, result, buckets) in &all {
                series.put(&[("profile", profile), ("result", result)], Value::Spread(buckets));
            }
        });
        page.family(&PENDING, &mut |series| {
            for (queue, gauge) in [
                ("active", &self.active),
                ("backoff", &self.backoff),
                ("unschedulable", &self.unschedulable),
                ("gated", &self.gated),
            ] {
                series.put(&[("queue", queue)], Value::Count(gauge.get()));
            }
        });
        page.family(&PREEMPTIONS, &mut |series| series.put(&[], Value::Count(self.preemptions.get())));
        page.family(&VICTIMS, &mut |series| series.put(&[], Value::Spread(&self.victims.spread())));
    }
}
