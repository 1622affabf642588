//! Metrics of the controllers: queue depth, duration, writes and errors.

use std::sync::Arc;
use std::time::Duration;
use steersman_domain::Str;
use steersman_domain::meter::{Counter, Gauge, Histogram, NamedMetrics};
use steersman_domain::ports::{Clock, Family, Meter, Page, Value};

const DEPTH: Family<'_> = Family::gauge("workqueue_depth", "Number of queued objects by controller.");
const WORK: Family<'_> =
    Family::histogram("workqueue_work_duration_seconds", "Duration of reconciliations, excluding writes.");
const RETRIES: Family<'_> = Family::counter("workqueue_retries", "Number of retries after failed writes.");
const WRITES: Family<'_> = Family::counter("steersman_controller_writes", "Number of writes sent by controllers.");
const REFUSALS: Family<'_> =
    Family::counter("steersman_controller_refusals", "Number of rejected writes, excluding conflicts.");
const PASSES: Family<'_> = Family::histogram(
    "steersman_controller_pass_duration_seconds",
    "Duration of a pass over all controllers, including writes.",
);

/// Counters of one controller.
#[derive(Debug, Default)]
pub(super) struct ControllerCounters {
    pub(super) depth: Gauge,
    pub(super) work: Histogram,
    retries: Counter,
    writes: Counter,
    refusals: Counter,
}

impl ControllerCounters {
    /// Counts a reconciled object and its writes.
    pub(super) fn record(&self, writes: usize, failed: bool, rejected: bool) {
        self.writes.add(writes as u64);
        self.retries.add(failed.into());
        self.refusals.add(rejected.into());
    }
}

/// Metrics of all controllers of a cluster, kept across restarts of the controllers.
pub struct ControllerMeter {
    clock: Arc<dyn Clock>,
    controllers: NamedMetrics<ControllerCounters>,
    pub(super) passes: Histogram,
}

impl std::fmt::Debug for ControllerMeter {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ControllerMeter").field("controllers", &self.controllers).finish_non_exhaustive()
    }
}

impl ControllerMeter {
    /// Creates an empty meter that measures durations with this clock.
    pub fn new(clock: Arc<dyn Clock>) -> Self {
        ControllerMeter { clock, controllers: NamedMetrics::default(), passes: Histogram::default() }
    }

    /// Returns the number of reconciliations by all controllers.
    pub fn reconciliations(&self) -> u64 {
        self.controllers.all().iter().map(|(_, counters)| counters.work.spread().count()).sum()
    }

    pub(super) fn monotonic(&self) -> Duration {
        self.clock.monotonic()
    }

    pub(super) fn counters(&self, controller: &str) -> Arc<ControllerCounters> {
        self.controllers.of(controller)
    }
}

impl Meter for ControllerMeter {
    fn read(&self, page: &mut dyn Page) {
        let all: Vec<(Str, Arc<ControllerCounters>)> = self.controllers.all();
        let mut counts = |family: &Family<'_>, label: &str, count: fn(&ControllerCounters) -> u64| {
            page.family(family, &mut |series| {
                all.iter().for_each(|(name, counters)| series.put(&[(label, name)], Value::Count(count(counters))));
            });
        };
        counts(&DEPTH, "name", |counters| counters.depth.get());
        counts(&RETRIES, "name", |counters| counters.retries.get());
        counts(&WRITES, "controller", |counters| counters.writes.get());
        counts(&REFUSALS, "controller", |counters| counters.refusals.get());
        page.family(&WORK, &mut |series| {
            all.iter()
                .for_each(|(name, counters)| series.put(&[("name", name)], Value::Spread(&counters.work.spread())));
        });
        page.family(&PASSES, &mut |series| series.put(&[], Value::Spread(&self.passes.spread())));
    }
}
