//! The benchmarks of `docs/benchmarks.md`, measured from outside: a `dist` build of `steer` on an
//! empty data directory, with clients over HTTPS. Server and clients share the cores of the
//! machine.
//!
//! `cargo bench -p steersman-tests --bench figures [-- PART…]` runs the named [`PARTS`], or all.

#![allow(clippy::print_stdout, reason = "a benchmark prints its figures")]

mod api;
mod client;
mod cluster;
mod custom;
mod health;
mod scale;
mod scrape;
mod servers;
mod services;
mod watches;

use std::path::PathBuf;
use std::process::Command;
use steersman_tests::steer::{Options, SteerUp};

fn main() {
    let wanted: Vec<String> = std::env::args().skip(1).filter(|word| !word.starts_with('-')).collect();
    let is_wanted = |name: &str| wanted.is_empty() || wanted.iter().any(|w| w == name);
    if std::env::var_os("STEERSMAN_BIN").is_none() {
        let status = Command::new(env!("CARGO")).args(["build", "--profile", "dist", "-p", "steersman"]).status();
        assert!(status.is_ok_and(|s| s.success()), "the `dist` build of steer fails");
    }
    for (name, run) in PARTS {
        if is_wanted(name) {
            run();
        }
    }
}

/// Each part prints its own lines.
const PARTS: [(&str, fn()); 17] = [
    ("start", cluster::start),
    ("test-cluster", cluster::test_cluster),
    ("idle", cluster::idle),
    ("api", api::throughput),
    ("schedule", cluster::schedule),
    ("heal", cluster::heal),
    ("services", services::versus_direct),
    ("watches", watches::unread),
    ("unready", health::unready),
    ("scrape", scrape::scrape),
    ("watchers", scale::watchers),
    ("list", scale::list),
    ("bind", scale::bind),
    ("servers", servers::shared_database),
    ("failover", servers::failover),
    ("custom", custom::objects),
    ("definitions", custom::definitions),
];

/// Starts a new cluster with the `dist` build.
fn steer(args: &[&str]) -> SteerUp {
    start(Options::with(args))
}

fn start(options: Options) -> SteerUp {
    SteerUp::start_binary(&binary(), options)
}

fn binary() -> PathBuf {
    let dist = concat!(env!("CARGO_MANIFEST_DIR"), "/../target/dist/steer");
    std::env::var_os("STEERSMAN_BIN").unwrap_or_else(|| dist.into()).into()
}

/// Returns the median.
fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values.get(values.len() / 2).copied().unwrap_or(f64::NAN)
}
