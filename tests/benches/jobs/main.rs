//! Throughput, latency and CPU time of empty background jobs, compared with apalis (`--features versus`). The candidates
//! take turns, so that noise affects all of them.
//!
//! ```sh
//! cargo bench -p steersman-job-bench --features versus                         # in memory
//! cargo bench -p steersman-job-bench --features versus -- postgres://…/empty   # in an empty database
//! cargo bench -p steersman-job-bench -- soak                                   # memory use over a million jobs
//! ```

#![allow(clippy::print_stdout, reason = "a benchmark prints its figures")]

mod steersman;
mod usage;
#[cfg(feature = "versus")]
mod versus;

use futures_util::future::{LocalBoxFuture, join_all};
use std::time::{Duration, Instant};

/// How many jobs may run at the same time, and how many clients submit them.
const CONCURRENCY: u32 = 64;
/// The number of jobs that each client submits in one round.
const JOBS_PER_CLIENT: u32 = 50;
/// The number of jobs in one round of the latency measurement.
const LATENCY_JOBS: u32 = 100;
const ROUNDS: usize = 5;

/// A job system under test. Its job adds one to a number.
trait Candidate {
    fn name(&self) -> &'static str;

    /// Submits these jobs one after another, and then waits for all of their results.
    fn run(&self, numbers: std::ops::Range<u32>) -> LocalBoxFuture<'_, ()>;
}

#[derive(Default)]
struct Samples {
    jobs_per_second: Vec<f64>,
    own_cpu: Vec<Duration>,
    database_cpu: Vec<Duration>,
    latencies: Vec<Duration>,
}

async fn run_batch(candidate: &dyn Candidate) {
    join_all((0..CONCURRENCY).map(|_| candidate.run(0..JOBS_PER_CLIENT))).await;
}

async fn measure(candidate: &dyn Candidate, samples: &mut Samples) {
    let jobs = CONCURRENCY * JOBS_PER_CLIENT;
    let own_cpu = usage::own_cpu();
    let database_cpu = usage::database_cpu();
    let start = Instant::now();
    run_batch(candidate).await;
    samples.jobs_per_second.push(f64::from(jobs) / start.elapsed().as_secs_f64());
    // The cleanup after the last result costs CPU time too.
    tokio::time::sleep(Duration::from_millis(500)).await;
    samples.own_cpu.push((usage::own_cpu() - own_cpu) / jobs);
    samples.database_cpu.push(usage::database_cpu().saturating_sub(database_cpu) / jobs);

    for number in 0..LATENCY_JOBS {
        let start = Instant::now();
        candidate.run(number..number + 1).await;
        samples.latencies.push(start.elapsed());
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

fn percentile<T: Copy + PartialOrd>(values: &[T], percent: usize) -> T {
    let mut sorted = values.to_vec();
    sorted.sort_by(|a, b| a.partial_cmp(b).expect("no sample is NaN"));
    sorted[(sorted.len() - 1) * percent / 100]
}

async fn compare(url: Option<&str>) {
    #[cfg_attr(not(feature = "versus"), expect(unused_mut, reason = "only the feature adds candidates"))]
    let mut candidates: Vec<Box<dyn Candidate>> = vec![Box::new(steersman::Jobs::start(url).await)];
    #[cfg(feature = "versus")]
    candidates.push(versus::start(url).await);

    let mut all: Vec<Samples> = candidates.iter().map(|_| Samples::default()).collect();
    for _ in 0..ROUNDS {
        for (candidate, samples) in candidates.iter().zip(&mut all) {
            measure(&**candidate, samples).await;
        }
    }
    for (candidate, samples) in candidates.iter().zip(&all) {
        println!(
            "{}: {:.0} jobs/s, latency {:.2?} (p99 {:.2?}), CPU per job {:.2?} + {:.2?} in PostgreSQL",
            candidate.name(),
            percentile(&samples.jobs_per_second, 50),
            percentile(&samples.latencies, 50),
            percentile(&samples.latencies, 99),
            percentile(&samples.own_cpu, 50),
            percentile(&samples.database_cpu, 50),
        );
    }
}

async fn soak() {
    let candidate = steersman::Jobs::start(None).await;
    let start = Instant::now();
    let mut jobs = 0;
    for tenth in 1..=10 {
        while jobs < tenth * 100_000 {
            run_batch(&candidate).await;
            jobs += CONCURRENCY * JOBS_PER_CLIENT;
        }
        println!("{jobs} jobs after {:.0?}: {} MiB resident", start.elapsed(), usage::resident_bytes() >> 20);
    }
}

#[tokio::main(worker_threads = 2)]
async fn main() {
    match std::env::args().skip(1).find(|argument| argument != "--bench").as_deref() {
        Some("soak") => soak().await,
        url => compare(url).await,
    }
}
