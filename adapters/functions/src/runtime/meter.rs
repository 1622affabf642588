//! Metrics of functions and their mailboxes, by function.

use super::super::state::RunTotals;
use super::TaskRuntime;
use std::collections::BTreeMap;
use steersman_domain::Str;
use steersman_domain::ports::{Family, Meter, Page, Value};

const RUNS: Family<'_> = Family::gauge("steersman_function_runs", "Number of pods that run a function.");
const WAITING: Family<'_> =
    Family::gauge("steersman_function_mailbox_messages", "Number of messages waiting in mailboxes.");
const MESSAGES: Family<'_> =
    Family::counter("steersman_function_messages", "Number of messages and requests picked up by functions.");
const BUSY: Family<'_> =
    Family::counter("steersman_function_busy_seconds", "Total time in seconds that functions have held a thread.");
#[derive(Clone, Copy, Default)]
struct Sum {
    runs: u64,
    waiting: u64,
    totals: RunTotals,
}

impl TaskRuntime {
    fn sums(&self) -> BTreeMap<Str, Sum> {
        let state = self.0.state.lock();
        let past = state
            .ended_totals
            .iter()
            .map(|(function, totals)| (function.clone(), Sum { totals: *totals, ..Sum::default() }));
        let mut sums: BTreeMap<Str, Sum> = past.collect();
        for sandbox in state.sandboxes.values() {
            for container in sandbox.containers.iter().filter(|c| c.record.exit.is_none()) {
                let sum = sums.entry(container.function.clone()).or_default();
                sum.runs += 1;
                sum.totals.add(&container.activity);
                if container.record.name == sandbox.spec.main_container {
                    sum.waiting += sandbox.slot.waiting() as u64;
                }
            }
        }
        sums
    }
}

impl Meter for TaskRuntime {
    fn read(&self, page: &mut dyn Page) {
        let sums = self.sums();
        let mut export = |family: &Family<'_>, value: fn(&Sum) -> Value<'static>| {
            page.family(family, &mut |series| {
                sums.iter().for_each(|(function, sum)| series.put(&[("function", function)], value(sum)));
            });
        };
        export(&RUNS, |sum| Value::Count(sum.runs));
        export(&WAITING, |sum| Value::Count(sum.waiting));
        export(&MESSAGES, |sum| Value::Count(sum.totals.messages));
        export(&BUSY, |sum| Value::Amount(sum.totals.busy_nanos as f64 / 1e9));
    }
}
