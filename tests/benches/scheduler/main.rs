//! Single-threaded benchmark of the scheduler core without a store: decisions per second on
//! clusters that are 80 % full, compared with a plain ordered index that only finds the best fit.
//! Every result has a checksum of the placements, which must be the same in every run. Another part
//! measures the time from creation to binding through the whole cluster.
//!
//! `cargo bench -p steersman-tests --bench scheduler [--
//! room|large|rules|preempt|gangs|bound|durable|many|millions]`. By default it runs all except
//! `millions`, which needs 20 GB of memory and some minutes.

#![allow(clippy::print_stdout, reason = "a benchmark prints its figures")]

mod bare;
mod bound;
mod fixture;
mod index;

use fixture::BenchCluster;
use serde_json::{Value, json};

/// The allocator of `steer`.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() {
    let wanted: Vec<String> = std::env::args().skip(1).filter(|word| !word.starts_with('-')).collect();
    let parts: [(&str, fn()); 9] = [
        ("room", resource_fit),
        ("large", large),
        ("rules", rules),
        ("preempt", preempt),
        ("gangs", gangs),
        ("bound", || bound::measure(5000, 50_000)),
        ("durable", bound::durable),
        ("many", || bound::measure(6100, 500_000)),
        ("millions", || bound::measure(6100, 2_000_000)),
    ];
    for (name, run) in parts {
        if wanted.is_empty() && name != "millions" || wanted.iter().any(|w| w == name) {
            run();
        }
    }
}

/// Pods with 64 different resource requests.
fn shapes(profile: &str) -> Vec<Value> {
    (0..64).map(|n| fixture::shape(n, profile)).collect()
}

/// Pods per round.
const BATCH: usize = 1000;

/// Decisions per second.
fn measure(name: &str, nodes: usize, shapes: &[Value], rounds: usize) -> f64 {
    measure_interleaved(name, nodes, shapes, rounds, &mut || {})
}

/// Like [`measure`], with another function that runs after each round.
fn measure_interleaved(
    name: &str,
    nodes: usize,
    shapes: &[Value],
    rounds: usize,
    after_round: &mut dyn FnMut(),
) -> f64 {
    let mut cluster = BenchCluster::new(nodes, &fixture::plain());
    cluster.fill(80);
    cluster.templates(shapes);
    let mut decided = 0;
    let mut times = Vec::new();
    let mut placed = 0;
    for _ in 0..rounds {
        let batch = cluster.batch(BATCH);
        let (there, time) = cluster.timed(&batch);
        placed += there;
        times.push(time);
        decided += batch.len();
        cluster.end_random(batch.len());
        after_round();
    }
    let rate = fixture::rate(BATCH, times);
    println!(
        "{name:<34} {rate:>10.0} decisions/s  {:>6.2} µs each, {placed} of {decided} placed, checksum {:016x}",
        1e6 / rate,
        cluster.checksum
    );
    rate
}

fn resource_fit() {
    for profile in ["default-scheduler", "bin-packing"] {
        let shapes = shapes(profile);
        let mut reference = index::Reference::new(5000, &shapes);
        let after_round = &mut || reference.round(BATCH);
        let rate = measure_interleaved(&format!("5,000 nodes, {profile}"), 5000, &shapes, 300, after_round);
        let bare = fixture::rate(BATCH, reference.times);
        println!(
            "{:<34} {bare:>10.0} decisions/s  the scheduler reaches {:.2} of it",
            "  a bare ordered best fit",
            rate / bare
        );
    }
}

fn large() {
    for profile in ["default-scheduler", "bin-packing"] {
        let shapes = shapes(profile);
        let small = measure(&format!("5,000 nodes, {profile}"), 5000, &shapes, 200);
        let large = measure(&format!("100,000 nodes, {profile}"), 100_000, &shapes, 200);
        println!("{:<34} {:.2} times dearer per decision", "  on 100,000 nodes", small / large);
    }
}

fn rules() {
    let term = json!([{"labelSelector": {"matchLabels": {"app": "a0"}}, "topologyKey": "kubernetes.io/hostname"}]);
    let anti = json!({"affinity": {"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": term}}});
    measure("5,000 nodes, anti-affinity", 5000, &[fixture::with(0, anti)], 4);
    for (key, name) in [("topology.kubernetes.io/zone", "zone"), ("kubernetes.io/hostname", "host")] {
        let spread = json!({"topologySpreadConstraints": [{"maxSkew": 1, "topologyKey": key,
            "whenUnsatisfiable": "DoNotSchedule", "labelSelector": {"matchLabels": {"app": "a0"}}}]});
        measure(&format!("5,000 nodes, spread over {name}s"), 5000, &[fixture::with(0, spread)], 20);
    }
}

/// High-priority pods in a full cluster; their victims end before the next batch.
fn preempt() {
    let mut cluster = BenchCluster::new(5000, &fixture::plain());
    cluster.fill_up();
    let high: Vec<Value> = (0..16)
        .map(|size| {
            let mut shape = fixture::with(size, json!({}));
            shape["spec"]["priority"] = 1000.into();
            shape
        })
        .collect();
    cluster.templates(&high);
    let mut decided = 0;
    let mut times = Vec::new();
    let mut preempted = 0;
    let mut victims = 0;
    for _ in 0..40 {
        let batch = cluster.batch(250);
        let (ended, time) = cluster.preempt(&batch);
        times.push(time);
        decided += batch.len();
        preempted += ended.len();
        for preemption in ended {
            victims += preemption.victims.len();
            cluster.end(&preemption.victims);
        }
    }
    let rate = fixture::rate(250, times);
    println!(
        "{:<34} {rate:>10.0} decisions/s, {preempted} of {decided} preempted {victims} pods, checksum {:016x}",
        "5,000 nodes without room, preempting", cluster.checksum
    );
}

/// Gangs of eight.
fn gangs() {
    let mut cluster = BenchCluster::new(5000, &fixture::plain());
    cluster.fill(80);
    cluster.templates(&(0..16).map(|size| fixture::with(size, json!({}))).collect::<Vec<_>>());
    let mut decided = 0;
    let mut times = Vec::new();
    let mut placed = 0;
    for _ in 0..100 {
        let batch = cluster.gangs(BATCH / 8, 8);
        let (there, time) = cluster.timed(&batch);
        placed += there;
        times.push(time);
        decided += batch.len();
        cluster.end_random(batch.len());
    }
    let rate = fixture::rate(BATCH, times);
    println!(
        "{:<34} {rate:>10.0} decisions/s, {placed} of {decided} placed, checksum {:016x}",
        "5,000 nodes, gangs of eight", cluster.checksum
    );
}
