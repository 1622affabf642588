//! Benchmark of the capacity that each built-in profile allocates. It follows the paper on Fragmentation Gradient
//! Descent: pods arrive until 130 % of the capacity, none leaves, and those that do not fit are skipped.
//!
//! `cargo bench -p steersman-application --bench packing -- FOLDER [TRACE | PROFILE]...`. The folder has the files
//! `openb_node_list_gpu_node.csv` and `openb_pod_list_TRACE.csv`.

#![allow(clippy::print_stdout, reason = "a benchmark prints its figures")]
#![allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "a benchmark reads files and the clock")]

mod trace;

use std::path::Path;
use std::time::{Duration, Instant};
use steersman_application::scheduling::{Nodes, SchedulingContext, default_profiles, schedule};
use steersman_domain::Resource as _;
use steersman_domain::ports::Placement;
use trace::Row;

const SEEDS: u32 = 10;
const BATCH: usize = 256;
/// The published method knows the mix of the trace in advance. Here the scheduler sees the trace once before.
const PUBLISHED: &str = "fragmentation-gradient";

/// The allocator of `steer`.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// The input of some runs.
struct Experiment {
    nodes: Vec<Row>,
    pods: Vec<Row>,
    /// The amount of the resource that the load refers to.
    size: fn(&Row) -> i64,
}

/// Sums over runs, in percent.
#[derive(Default)]
struct Sums {
    allocated: f64,
    memory: f64,
    /// The load that had arrived at the first pod that did not fit.
    first_refusal: f64,
    decisions: usize,
    time: Duration,
}

fn main() -> Result<(), String> {
    let words: Vec<String> = std::env::args().skip(1).filter(|word| !word.starts_with('-')).collect();
    let (folder, wanted) = words.split_first().ok_or("name the folder of the traces after `--`")?;
    // Cargo runs benchmarks in the folder of their package.
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(folder);
    let nodes = trace::read(&folder.join("openb_node_list_gpu_node.csv"))?;
    let files = std::fs::read_dir(&folder).map_err(|error| error.to_string())?.flatten();
    let name = |file: &str| Some(file.strip_prefix("openb_pod_list_")?.strip_suffix(".csv")?.to_owned());
    let mut all: Vec<String> = files.filter_map(|file| name(file.file_name().to_str()?)).collect();
    all.sort();
    let built_in: Vec<String> = default_profiles().iter().map(|profile| profile.name.to_string()).collect();
    let (profiles, traces): (Vec<String>, Vec<String>) = wanted.iter().cloned().partition(|it| built_in.contains(it));
    let profiles = if profiles.is_empty() { built_in } else { profiles };
    for name in if traces.is_empty() { all } else { traces } {
        let pods = trace::read(&folder.join(format!("openb_pod_list_{name}.csv")))?;
        let plain = |rows: &[Row]| rows.iter().map(Row::without_gpus).collect();
        let without_gpus = Experiment { nodes: plain(&nodes), pods: plain(&pods), size: |row| row.cpu_milli };
        let with_gpus = Experiment { nodes: nodes.clone(), pods, size: Row::gpus };
        println!("\n{name:<44} allocated   memory   first refusal   decisions/s");
        for profile in &profiles {
            with_gpus.report(profile, "GPUs", false);
            match profile == PUBLISHED {
                true => with_gpus.report(profile, "GPUs, mix known", true),
                false => without_gpus.report(profile, "cpu, no GPUs", false),
            }
        }
    }
    Ok(())
}

#[expect(clippy::cast_precision_loss, reason = "figures for display")]
impl Experiment {
    /// Prints the means of all seeds.
    fn report(&self, profile: &str, variant: &str, knows_mix: bool) {
        let mut sums = Sums::default();
        (0..SEEDS).for_each(|seed| self.run(profile, seed, knows_mix, &mut sums));
        let [allocated, memory, first] =
            [sums.allocated, sums.memory, sums.first_refusal].map(|it| it / f64::from(SEEDS));
        let rate = sums.decisions as f64 / sums.time.as_secs_f64();
        println!("  {profile:<24} {variant:<17} {allocated:>7.2} % {memory:>6.2} % {first:>13.0} % {rate:>13.0}");
    }

    fn run(&self, profile: &str, seed: u32, knows_mix: bool, sums: &mut Sums) {
        let context = SchedulingContext::new(default_profiles(), "process");
        let mut rng = fastrand::Rng::with_seed(seed.into());
        let mut nodes = Nodes::default();
        trace::nodes(&self.nodes, &mut rng).into_iter().for_each(|node| _ = nodes.put_node(node));
        if knows_mix {
            let earlier = schedule(&mut nodes, &trace::pods(&self.pods, profile), &context);
            earlier.iter().for_each(|decision| _ = nodes.remove_pod(&decision.pod.key()));
        }
        let capacity: i64 = self.nodes.iter().map(self.size).sum();
        let arrivals = trace::arrivals(&self.pods, capacity, self.size, &mut rng);
        let pods = trace::pods(&arrivals, profile);
        let began = Instant::now();
        let decisions = pods.chunks(BATCH).flat_map(|batch| schedule(&mut nodes, batch, &context));
        let placed: Vec<bool> = decisions.map(|it| matches!(it.placement, Placement::Node(_))).collect();
        sums.time += began.elapsed();
        sums.decisions += placed.len();
        let rows = || arrivals.iter().zip(&placed);
        let share =
            |of: fn(&Row) -> i64, amount: i64| 100.0 * amount as f64 / self.nodes.iter().map(of).sum::<i64>() as f64;
        let allocated = |of: fn(&Row) -> i64| share(of, rows().filter(|it| *it.1).map(|it| of(it.0)).sum());
        sums.allocated += allocated(self.size);
        sums.memory += allocated(|row| row.memory_mib);
        sums.first_refusal += share(self.size, rows().take_while(|it| *it.1).map(|it| (self.size)(it.0)).sum());
    }
}
