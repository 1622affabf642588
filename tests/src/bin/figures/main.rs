//! The benchmarks of `docs/benchmarks.md`, measured from outside: a `dist` build of `steer` on an
//! empty data directory, with clients over HTTPS. Server and clients share the cores of the
//! machine.
//!
//! `cargo xtask bench PART…` runs the named [`PARTS`].

#![allow(clippy::print_stdout, reason = "a benchmark prints its figures")]

mod agents;
mod api;
mod client;
mod cluster;
mod custom;
mod deployment;
mod health;
mod informer;
mod large;
mod peer;
mod scale;
mod scrape;
mod servers;
mod services;
mod watches;
mod workloads;

use std::path::PathBuf;
use steersman_tests::steer::{Options, SteerUp};

fn main() {
    let find = |wanted: String| match PARTS.iter().find(|(name, _)| *name == wanted) {
        Some((_, run)) => run,
        None => panic!("there is no part {wanted:?}, only {:?}", PARTS.map(|(name, _)| name)),
    };
    let parts: Vec<_> = std::env::args().skip(1).map(find).collect();
    parts.into_iter().for_each(|run| run());
}

/// Each part prints its own lines.
const PARTS: [(&str, fn()); 23] = [
    ("start", cluster::start),
    ("test-cluster", cluster::test_cluster),
    ("idle", cluster::idle),
    ("api", api::throughput),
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
    ("builtin", api::beside_kubernetes),
    ("deployment", deployment::beside_kubernetes),
    ("workloads", deployment::many_beside_kubernetes),
    ("agents", agents::traffic),
    ("large", large::large),
    ("memory", scale::memory),
    ("informer", informer::formats),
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
    std::env::var_os("STEERSMAN_BIN").expect("`cargo xtask bench` sets it").into()
}

/// Returns the median.
fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values.get(values.len() / 2).copied().unwrap_or(f64::NAN)
}
