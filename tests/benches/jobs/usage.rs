//! CPU time and memory use, from `/proc`.

use std::path::Path;
use std::time::Duration;

/// Returns a process's name and CPU time, including that of the children it has reaped.
fn process(directory: &Path) -> Option<(String, Duration)> {
    let stat = std::fs::read_to_string(directory.join("stat")).ok()?;
    let (name, fields) = stat.split_once('(')?.1.rsplit_once(')')?;
    let ticks: u64 = fields.split_whitespace().skip(11).take(4).filter_map(|field| field.parse::<u64>().ok()).sum();
    Some((name.to_owned(), Duration::from_millis(ticks * 1000 / rustix::param::clock_ticks_per_second())))
}

pub(crate) fn own_cpu() -> Duration {
    process(Path::new("/proc/self")).expect("/proc is mounted").1
}

/// Returns the CPU time of all PostgreSQL processes on this machine.
pub(crate) fn database_cpu() -> Duration {
    let entries = std::fs::read_dir("/proc").expect("/proc is mounted").flatten();
    entries.filter_map(|entry| process(&entry.path())).filter(|(name, _)| name == "postgres").map(|(_, cpu)| cpu).sum()
}

pub(crate) fn resident_bytes() -> usize {
    let statm = std::fs::read_to_string("/proc/self/statm").expect("/proc is mounted");
    let pages: usize =
        statm.split(' ').nth(1).and_then(|pages| pages.parse().ok()).expect("the second field is a number");
    pages * rustix::param::page_size()
}
