//! `moves`: measures the outage of a database whose volume moves. This module provides the programs, and
//! `tests/conformance/moves.py` does the rest.

use crate::binaries::build_steer;
use crate::conda;
use crate::run::{root, run, target_dir};
use anyhow::Result;
use std::process::{Command, Stdio};

/// Runs the benchmark with the options of `moves.py`.
///
/// # Errors
/// When restic is not available, the build or a move fails, or a commit is lost.
pub(crate) fn moves(options: &[&str]) -> Result<()> {
    let restic = conda::programs("restic-0.18", &["restic=0.18"])?.join("restic");
    let mut moves = Command::new("python3");
    moves.arg("-B").arg(root()?.join("tests/conformance/moves.py")).arg("--restic").arg(restic).args(options);
    if !options.contains(&"--steer") {
        moves.arg("--steer").arg(build_steer(&[])?);
    }
    run(moves.arg("--output").arg(target_dir()?.join("moves")).stdin(Stdio::null()))
}
