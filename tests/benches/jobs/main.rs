//! Throughput, latency and CPU time of background jobs, compared with apalis (`--features versus`). The candidates take
//! turns, so that noise affects all of them.
//!
//! ```sh
//! cargo bench -p steersman-job-bench --features versus                         # in memory
//! cargo bench -p steersman-job-bench --features versus -- postgres://…/empty   # in an empty database
//! cargo bench -p steersman-job-bench -- backlog postgres://…/empty             # with a million jobs queued
//! cargo bench -p steersman-job-bench -- soak                                   # memory use over ten million jobs
//! ```

#![allow(clippy::print_stdout, reason = "a benchmark prints its figures")]

mod backlog;
mod steersman;
mod usage;
#[cfg(feature = "versus")]
mod versus;

use futures_util::future::{LocalBoxFuture, join_all};
use std::time::{Duration, Instant};

/// The concurrency limit across all hosts, which is also the number of clients.
const CONCURRENCY: u32 = 64;
/// The number of jobs in one round of the latency measurement.
const LATENCY_JOBS: u32 = 100;
const ROUNDS: usize = 5;

/// A job system under test. Its job takes a number and some text, and returns the number plus the text's length.
trait Candidate {
    fn name(&self) -> &'static str;

    /// Submits jobs one after another through one of the hosts, and then waits for all of their results.
    fn run<'a>(&'a self, client: u32, jobs: u32, text: &'a str) -> LocalBoxFuture<'a, ()>;

    /// Submits one job, and waits until its result is stored.
    fn run_until_stored<'a>(&'a self, client: u32, text: &'a str) -> LocalBoxFuture<'a, ()> {
        self.run(client, 1, text)
    }

    fn stop(self: Box<Self>) -> LocalBoxFuture<'static, ()>;
}

/// One row of the results.
struct Workload {
    /// The length of each job's text.
    bytes: usize,
    /// The number of jobs that each client submits in one round.
    jobs_per_client: u32,
}

#[derive(Default)]
struct Samples {
    jobs_per_second: Vec<f64>,
    own_cpu: Vec<Duration>,
    database_cpu: Vec<Duration>,
    latencies: Vec<Duration>,
}

/// Returns text that does not compress well.
fn text(bytes: usize) -> String {
    let states = std::iter::successors(Some(1_u64), |state| Some(state.wrapping_mul(6_364_136_223_846_793_005) + 1));
    states.take(bytes).map(|state| char::from(b'a' + (state >> 33) as u8 % 26)).collect()
}

async fn run_batch(candidate: &dyn Candidate, jobs_per_client: u32, text: &str) {
    join_all((0..CONCURRENCY).map(|client| candidate.run(client, jobs_per_client, text))).await;
}

async fn measure(candidate: &dyn Candidate, workload: &Workload, samples: &mut Samples) {
    let text = text(workload.bytes);
    let jobs = CONCURRENCY * workload.jobs_per_client;
    let own_cpu = usage::own_cpu();
    let database_cpu = usage::database_cpu();
    let start = Instant::now();
    run_batch(candidate, workload.jobs_per_client, &text).await;
    samples.jobs_per_second.push(f64::from(jobs) / start.elapsed().as_secs_f64());
    // The work after the last result costs CPU time too.
    tokio::time::sleep(Duration::from_millis(500)).await;
    samples.own_cpu.push((usage::own_cpu() - own_cpu) / jobs);
    samples.database_cpu.push(usage::database_cpu().saturating_sub(database_cpu) / jobs);

    for client in 0..LATENCY_JOBS {
        let start = Instant::now();
        candidate.run_until_stored(client, &text).await;
        samples.latencies.push(start.elapsed());
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

fn percentile<T: Copy + PartialOrd>(values: &[T], percent: usize) -> T {
    let mut sorted = values.to_vec();
    sorted.sort_by(|a, b| a.partial_cmp(b).expect("no sample is NaN"));
    sorted[(sorted.len() - 1) * percent / 100]
}

async fn compare(url: Option<&str>, hosts: u32, workloads: &[Workload]) {
    #[cfg_attr(not(feature = "versus"), expect(unused_mut, reason = "only the feature adds candidates"))]
    let mut candidates: Vec<Box<dyn Candidate>> = vec![Box::new(steersman::Jobs::start(url, hosts).await)];
    #[cfg(feature = "versus")]
    candidates.push(versus::start(url, hosts).await);

    for workload in workloads {
        let mut all: Vec<Samples> = candidates.iter().map(|_| Samples::default()).collect();
        for _ in 0..ROUNDS {
            for (candidate, samples) in candidates.iter().zip(&mut all) {
                measure(&**candidate, workload, samples).await;
            }
        }
        for (candidate, samples) in candidates.iter().zip(&all) {
            println!(
                "{hosts} hosts, {} bytes, {}: {:.0} jobs/s, latency {:.2?} (p99 {:.2?}), CPU per job {:.2?} + {:.2?} in PostgreSQL",
                workload.bytes,
                candidate.name(),
                percentile(&samples.jobs_per_second, 50),
                percentile(&samples.latencies, 50),
                percentile(&samples.latencies, 99),
                percentile(&samples.own_cpu, 50),
                percentile(&samples.database_cpu, 50),
            );
        }
    }
    for candidate in candidates {
        candidate.stop().await;
    }
}

async fn soak() {
    const JOBS_PER_CLIENT: u32 = 50;
    let candidate = steersman::Jobs::start(None, 1).await;
    let start = Instant::now();
    let mut jobs = 0;
    for million in 1..=10 {
        while jobs < million * 1_000_000 {
            run_batch(&candidate, JOBS_PER_CLIENT, "").await;
            jobs += CONCURRENCY * JOBS_PER_CLIENT;
        }
        println!("{jobs} jobs after {:.0?}: {} MiB resident", start.elapsed(), usage::resident_bytes() >> 20);
    }
}

#[tokio::main(worker_threads = 2)]
async fn main() {
    const LARGE: usize = 16 << 10;
    let arguments = Vec::from_iter(std::env::args().skip(1).filter(|argument| argument != "--bench"));
    let workloads = |small, large| {
        [Workload { bytes: 0, jobs_per_client: small }, Workload { bytes: LARGE, jobs_per_client: large }]
    };
    match Vec::from_iter(arguments.iter().map(String::as_str))[..] {
        [] => compare(None, 1, &workloads(1000, 50)).await,
        ["soak"] => soak().await,
        ["backlog", url] => backlog::run(url).await,
        [url] => {
            for hosts in [1, 3] {
                compare(Some(url), hosts, &workloads(50, 15)).await;
            }
        }
        _ => panic!("expected no argument, a PostgreSQL URL, `backlog URL` or `soak`"),
    }
}
