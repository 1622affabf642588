//! Cost and reaction time of controllers: a pass over many autoscalers, heartbeats of many nodes,
//! one silent node, and failing functions.
//!
//! `cargo bench -p steersman-tests --bench controllers [-- autoscalers|signs|silence|crash]`; runs
//! all parts by default.

#![allow(clippy::print_stdout, reason = "a benchmark prints its figures")]

mod autoscalers;
#[path = "../scheduler/bare.rs"]
mod bare;
mod crash;
mod heartbeats;

fn main() {
    let wanted: Vec<String> = std::env::args().skip(1).filter(|word| !word.starts_with('-')).collect();
    let parts: [(&str, fn()); 4] = [
        ("autoscalers", autoscalers::measure),
        ("signs", || run(heartbeats::cost())),
        ("silence", || run(heartbeats::silence())),
        ("crash", || run(crash::measure())),
    ];
    for (name, part) in parts {
        if wanted.is_empty() || wanted.iter().any(|w| w == name) {
            part();
        }
    }
}

/// Runs a part on an executor with two threads.
fn run(part: impl Future<Output = ()>) {
    let executor = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build();
    executor.expect("an executor").block_on(part);
}
