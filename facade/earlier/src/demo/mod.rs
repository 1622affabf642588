//! `steer demo`: demonstrates features on clusters inside this process.

mod cluster;
mod k4s;

use clap::{Args, Subcommand};

/// Available demonstrations.
#[derive(Debug, Subcommand)]
pub enum Demo {
    /// A seven-part demo of workers that are addressed by name
    K4s(K4s),
    /// A demo of nodes, pods, deployments and services, using kclone commands
    Kclone,
}

/// The arguments of `demo k4s`.
#[derive(Debug, Args)]
pub struct K4s {
    /// Parts to show, from 1 to 7. Default: all
    #[arg(value_name = "PART", value_parser = clap::value_parser!(u8).range(1..=7), conflicts_with = "example")]
    parts: Vec<u8>,
    /// Show the step-by-step example on a single cluster instead
    #[arg(long)]
    example: bool,
}

/// Runs a demonstration.
///
/// # Errors
/// When a part fails.
pub fn run(demo: Demo) -> anyhow::Result<()> {
    let executor = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    executor.block_on(async {
        match demo {
            Demo::K4s(k4s) if k4s.example => k4s::example().await,
            Demo::K4s(k4s) => k4s::parts(&k4s.parts).await,
            Demo::Kclone => super::kclone::demo::run().await,
        }
    })
}
