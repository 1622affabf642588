//! Metrics of the in-memory store.

use super::MemoryStore;
use std::time::Duration;
use steersman_domain::meter::{Counter, Gauge, Histogram};
use steersman_domain::ports::{Committed, Family, Meter, Page, Rejected, Value};

const OBJECTS: Family<'_> = Family::gauge("apiserver_storage_objects", "Number of stored objects by kind.");
const REVISION: Family<'_> = Family::gauge("steersman_store_revision", "Newest revision.");
const OLDEST: Family<'_> = Family::gauge("steersman_store_oldest_revision", "Oldest readable revision.");
const COMMITS: Family<'_> = Family::histogram(
    "steersman_store_commit_duration_seconds",
    "Duration of transaction batches, including the journal if there is one.",
);
const TRANSACTIONS: Family<'_> =
    Family::counter("steersman_store_transactions", "Number of transactions, by whether their preconditions held.");
const COMPACTIONS: Family<'_> = Family::counter("steersman_store_compactions", "Number of compactions.");
const WATCHERS: Family<'_> = Family::gauge("steersman_store_watchers", "Number of open watches.");

/// Counters of a store.
#[derive(Debug, Default)]
pub(crate) struct StoreMetrics {
    pub(super) commits: Histogram,
    pub(super) applied: Counter,
    pub(super) rejected: Counter,
    pub(super) compactions: Counter,
    pub(super) watchers: Gauge,
}

impl StoreMetrics {
    /// Records a committed batch of transactions.
    pub(crate) fn record_commit(&self, results: &[Result<Committed, Rejected>], elapsed: Duration) {
        let applied = results.iter().filter(|result| result.is_ok()).count();
        self.applied.add(applied as u64);
        self.rejected.add((results.len() - applied) as u64);
        self.commits.took(elapsed);
    }
}

impl Meter for MemoryStore {
    fn read(&self, page: &mut dyn Page) {
        let (objects, revision, oldest) = {
            let state = self.shared.state.read();
            (state.current.sizes(), state.current.revision, state.oldest)
        };
        let metrics = &self.shared.metrics;
        page.family(&OBJECTS, &mut |series| {
            for (kind, count) in &objects {
                series.put(&[("resource", &kind.qualified_plural())], Value::Count(*count as u64));
            }
        });
        page.family(&COMMITS, &mut |series| series.put(&[], Value::Spread(&metrics.commits.spread())));
        page.family(&TRANSACTIONS, &mut |series| {
            series.put(&[("result", "applied")], Value::Count(metrics.applied.get()));
            series.put(&[("result", "rejected")], Value::Count(metrics.rejected.get()));
        });
        for (family, count) in [
            (&REVISION, revision.0),
            (&OLDEST, oldest.0),
            (&COMPACTIONS, metrics.compactions.get()),
            (&WATCHERS, metrics.watchers.get()),
        ] {
            page.family(family, &mut |series| series.put(&[], Value::Count(count)));
        }
    }
}
