//! `cargo xtask suite simulate`: builds the simulator as for the tests, and runs it with the given arguments.

use crate::binaries::build_steer;
use crate::run::run;
use anyhow::Result;
use std::process::Command;

/// Runs the simulator.
///
/// # Errors
/// When the build or a seed fails.
pub(crate) fn simulate(args: &[&str]) -> Result<()> {
    let simulator = build_steer(&["--bin", "steersman-simulator"])?.with_file_name("steersman-simulator");
    run(Command::new(simulator).args(args))
}
