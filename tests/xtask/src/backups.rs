//! `backups`: measures backups in a repository beside restic alone. This module provides the programs, and
//! `tests/conformance/backups.py` does the rest.

use crate::binaries::build_steer;
use crate::conda;
use crate::run::{root, run, target_dir};
use anyhow::{Context, Result};
use std::process::{Command, Stdio};

/// Runs the benchmark with the options of `backups.py`.
///
/// # Errors
/// When restic is not available, or the build, a backup or the restore fails.
pub(crate) fn backups(options: &[&str]) -> Result<()> {
    let restic = conda::programs("restic-0.18", &["restic=0.18"]).context("restic is not available")?;
    let mut bench = Command::new("python3");
    bench.arg("-B").arg(root()?.join("tests/conformance/backups.py")).args(options);
    bench.arg("--output").arg(target_dir()?.join("backups")).arg("--restic").arg(restic);
    if !options.contains(&"--steer") {
        bench.arg("--steer").arg(build_steer(&[])?);
    }
    run(bench.stdin(Stdio::null()))
}
