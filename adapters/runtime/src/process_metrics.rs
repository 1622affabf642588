//! Resource usage of this process, under the standard metric names of Prometheus client libraries.
//! Source: proc(5).

use std::fs;
use steersman_domain::ports::{Family, Meter, Page, Value};

const BUILD: Family<'_> = Family::gauge("steersman_build_info", "Version of Steersman. The value is always 1.");
const CPU: Family<'_> = Family::counter("process_cpu_seconds", "Total CPU time of the process in seconds.");
const RESIDENT: Family<'_> = Family::gauge("process_resident_memory_bytes", "Resident memory of the process in bytes.");
const VIRTUAL: Family<'_> = Family::gauge("process_virtual_memory_bytes", "Virtual memory of the process in bytes.");
const START: Family<'_> =
    Family::gauge("process_start_time_seconds", "Start time of the process in seconds since 1970.");
const THREADS: Family<'_> = Family::gauge("process_threads", "Number of threads in the process.");
const OPEN: Family<'_> = Family::gauge("process_open_fds", "Number of open file descriptors.");
const MAX_OPEN: Family<'_> = Family::gauge("process_max_fds", "Maximum number of open file descriptors.");

/// Metrics of this process. On systems without `/proc`, only its version.
#[derive(Clone, Copy, Debug)]
pub struct ProcessMetrics {
    version: &'static str,
}

/// The relevant fields of `/proc/self/stat`.
#[derive(Clone, Copy, Debug, PartialEq)]
struct Stat {
    cpu_seconds: f64,
    threads: u64,
    /// Start time in seconds after boot.
    start_seconds: f64,
    virtual_bytes: u64,
    resident_bytes: u64,
}

impl ProcessMetrics {
    /// Creates the metrics for a process of this version.
    pub fn new(version: &'static str) -> Self {
        ProcessMetrics { version }
    }
}

fn stat(text: &str) -> Option<Stat> {
    // The process name, in parentheses, may contain any characters. The state follows it, as the
    // third field of proc(5).
    let fields: Vec<&str> = text.rsplit_once(')')?.1.split_whitespace().collect();
    let number = |at: usize| fields.get(at - 3)?.parse::<u64>().ok();
    let ticks = rustix::param::clock_ticks_per_second().max(1) as f64;
    Some(Stat {
        cpu_seconds: (number(14)? + number(15)?) as f64 / ticks,
        threads: number(20)?,
        start_seconds: number(22)? as f64 / ticks,
        virtual_bytes: number(23)?,
        resident_bytes: number(24)? * rustix::param::page_size() as u64,
    })
}

/// Returns the number after a word at the start of a line.
fn read_field(path: &str, word: &str) -> Option<u64> {
    let text = fs::read_to_string(path).ok()?;
    text.lines().find_map(|line| line.strip_prefix(word)?.split_whitespace().next()?.parse().ok())
}

impl Meter for ProcessMetrics {
    fn read(&self, page: &mut dyn Page) {
        page.family(&BUILD, &mut |series| series.put(&[("version", self.version)], Value::Count(1)));
        let mut export = |family: &Family<'_>, value: Option<Value<'_>>| {
            if let Some(value) = value {
                page.family(family, &mut |series| series.put(&[], value));
            }
        };
        if let Some(stat) = fs::read_to_string("/proc/self/stat").ok().as_deref().and_then(stat) {
            export(&CPU, Some(Value::Amount(stat.cpu_seconds)));
            export(&THREADS, Some(Value::Count(stat.threads)));
            export(&VIRTUAL, Some(Value::Count(stat.virtual_bytes)));
            export(&RESIDENT, Some(Value::Count(stat.resident_bytes)));
            let booted = read_field("/proc/stat", "btime ");
            export(&START, booted.map(|at| Value::Amount(at as f64 + stat.start_seconds)));
        }
        // One of them is the directory that is being read.
        let open = fs::read_dir("/proc/self/fd").ok().map(|open| open.count().saturating_sub(1) as u64);
        export(&OPEN, open.map(Value::Count));
        export(&MAX_OPEN, read_field("/proc/self/limits", "Max open files").map(Value::Count));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn proc_stat_fields_are_parsed() {
        let text = "7 (a) b) S 1 7 7 0 -1 4194560 1 2 3 4 250 50 0 0 20 0 9 0 12300 4096000 100 18446744073709551615 1";
        let ticks = rustix::param::clock_ticks_per_second() as f64;
        let expected = Stat {
            cpu_seconds: 300.0 / ticks,
            threads: 9,
            start_seconds: 12300.0 / ticks,
            virtual_bytes: 4_096_000,
            resident_bytes: 100 * rustix::param::page_size() as u64,
        };
        assert_eq!(stat(text), Some(expected));
        assert_eq!(stat("7 (a"), None);
    }

    #[test]
    fn metrics_of_this_process_are_exported() {
        steersman_domain::testing::meter::conformance(&ProcessMetrics::new("1"));
        let record = steersman_domain::meter::MetricsSnapshot::of([&ProcessMetrics::new("1") as &dyn Meter]);
        assert_eq!(record.len(), 8, "{record:?}");
    }
}
