//! `cargo xtask simulate`: builds the simulator with optimization and assertions, and runs it with
//! the given arguments.

use crate::run::{cargo, run};
use anyhow::Result;

/// Runs the simulator.
///
/// # Errors
/// When the build or a seed fails.
pub(crate) fn simulate(args: &[&str]) -> Result<()> {
    let command = ["run", "--quiet", "--profile", "simulation", "--package", "steersman-simulator", "--"];
    run(&mut cargo(&[&command, args].concat())?)
}
