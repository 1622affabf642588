//! `steer simulate`: simulates manifests, jobs and node failures on a cluster with the given nodes.
//! It runs the production engine in virtual time.

// A closed standard error must not end the process: see `out::eprintln`.
#![warn(clippy::print_stderr)]

mod compare;
mod csv;
mod faults;
mod gpus;
mod import;
mod jobs;
mod nodes;
mod progress;
mod report;
mod runner;
mod stats;
mod svg;
mod table;
#[cfg(test)]
mod tests;

use anyhow::{Context as _, ensure};
use clap::{Args, ValueEnum};
use faults::Fault;
use import::Import;
use report::Report;
use runner::Script;
use std::path::PathBuf;
use std::time::Duration;
use steersman_cli::client::ClientFlags;
use steersman_cli::{dump, out};
use steersman_core::Scheduling;
use steersman_core::application::scheduling::Profile;
use steersman_domain::spans;

/// The arguments of `simulate`.
#[derive(Debug, Args)]
pub struct Simulate {
    /// Manifest or directory to apply at the start, `-` for standard input, or a cluster dump; can be repeated
    #[arg(short, long = "filename", value_name = "FILE|DIR|-", required_unless_present_any = ["trace", "from_cluster"])]
    files: Vec<PathBuf>,
    /// Include subdirectories
    #[arg(short = 'R', long)]
    recursive: bool,
    /// Nodes to simulate, as YAML (`nodes: [{name: a, count: 3, cpu: 4, memory: 16Gi}]` or the output of `kubectl get
    /// nodes -o yaml`), a table (.csv) or a cluster dump
    #[arg(long, value_name = "FILE", required_unless_present = "from_cluster")]
    nodes: Option<PathBuf>,
    /// Start from the current state of the cluster in your kubeconfig. The cluster is not modified
    #[arg(long)]
    from_cluster: bool,
    #[command(flatten)]
    client: ClientFlags,
    /// Jobs that arrive over time, as a table with a header row (name, creation_time, duration, cpu_milli, memory_mib,
    /// …)
    #[arg(long, value_name = "FILE.csv")]
    trace: Option<PathBuf>,
    /// Cut power to a node, or to all nodes matching LABEL=VALUE, at the given time. The outage is permanent unless you
    /// add `+SPAN`; can be repeated
    #[arg(long, value_name = "NODE@TIME[+SPAN]")]
    fail: Vec<Fault>,
    /// Drain a node, or all nodes matching LABEL=VALUE, at the given time; can be repeated
    #[arg(long, value_name = "NODE@TIME")]
    drain: Vec<Fault>,
    /// Run once for each of these scheduler profiles, applying it to all pods, and show the results side by side
    #[arg(long, value_name = "PROFILE,PROFILE", value_delimiter = ',', value_parser = compare::profile)]
    compare: Vec<Profile>,
    /// Exit with 1 unless everything fits at the end
    #[arg(long)]
    exit_code: bool,
    /// Stop after this much simulated time. Default: when nothing more can happen
    #[arg(long = "for", value_name = "SPAN", value_parser = spans::read)]
    span: Option<Duration>,
    /// Random seed. The same seed always produces the same run
    #[arg(long, value_name = "N", default_value_t = 0)]
    seed: u64,
    /// Time between node heartbeats. A node that misses five is considered lost [default: 10s if nodes fail or
    /// autoscalers read pod usage, otherwise 10m]. Longer intervals speed up multi-day simulations with many nodes
    #[arg(long, value_name = "SPAN", value_parser = parse_heartbeat)]
    heartbeat: Option<Duration>,
    /// Report format
    #[arg(short, long, value_name = "FORMAT", default_value = "table")]
    output: Format,
    /// Write the timeline to this SVG file
    #[arg(long, value_name = "FILE.svg")]
    svg: Option<PathBuf>,
}

/// Format of the report.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Format {
    Table,
    Json,
}

impl Format {
    fn render(self, data: &impl serde::Serialize, table: impl FnOnce() -> String) -> serde_json::Result<String> {
        match self {
            Format::Table => Ok(table()),
            Format::Json => Ok(serde_json::to_string_pretty(data)? + "\n"),
        }
    }
}

fn parse_heartbeat(text: &str) -> Result<Duration, String> {
    let interval = spans::read(text)?;
    let fits = interval >= Duration::from_secs(1) && interval <= Duration::from_secs(24 * 3600);
    if fits { Ok(interval) } else { Err("must be from 1s to 24h".into()) }
}

/// Runs `simulate`.
///
/// # Errors
/// When an input cannot be read, or the cluster rejects it.
pub fn run(simulate: Simulate) -> anyhow::Result<()> {
    let mut manifests =
        if simulate.files.is_empty() { Vec::new() } else { dump::documents(&simulate.files, simulate.recursive)? };
    let is_named = simulate.client.is_set();
    ensure!(simulate.from_cluster || !is_named, "--kubeconfig and --context need --from-cluster");
    if simulate.from_cluster {
        manifests.extend(steersman_cli::run_client(import::fetch(&simulate.client))?);
    }
    let import = Import::take(&mut manifests);
    steersman_cli::check::documents(&manifests)?;
    let heartbeat = simulate.heartbeat.unwrap_or_else(|| runner::default_heartbeat(&manifests, &simulate.fail));
    let nodes = match &simulate.nodes {
        Some(path) if import.nodes.is_empty() || !simulate.files.contains(path) => nodes::read(path)?,
        _ => nodes::to_specs(import.nodes.clone())?,
    };
    ensure!(
        simulate.drain.iter().all(|drain| drain.duration.is_none()),
        "--drain does not take a duration: write NODE@TIME"
    );
    let script = Script {
        faults: faults::resolve("--fail", simulate.fail, &nodes)?,
        drains: faults::resolve("--drain", simulate.drain, &nodes)?,
        nodes,
        import,
        manifests,
        jobs: simulate.trace.as_deref().map(jobs::read).transpose()?.unwrap_or_default(),
        seed: simulate.seed,
        heartbeat,
        span: simulate.span,
    };
    ensure!(script.span != Some(Duration::ZERO), "--for 0s: the simulated time must be above 0");
    let write_svg = |render: &dyn Fn() -> String| match &simulate.svg {
        Some(path) => std::fs::write(path, render()).with_context(|| format!("cannot write {}", path.display())),
        None => Ok(()),
    };
    let fits = if simulate.compare.is_empty() {
        let result = runner::run(&script, Scheduling::default())?;
        let report = Report::of(&script, &result);
        write_svg(&|| svg::render(&report, &result))?;
        out::print(&simulate.output.render(&report, || table::render(&report, out::coloured()))?)?;
        report.fits
    } else {
        let all = compare::run(&script, &simulate.compare)?;
        write_svg(&|| svg::render_comparison(&all))?;
        out::print(&simulate.output.render(&all, || compare::table(&all, out::coloured()))?)?;
        all.iter().all(|it| it.report.fits)
    };
    ensure!(fits || !simulate.exit_code, "the simulation ended with pending, missing or undrained pods");
    Ok(())
}
