//! `copies`: saves the volumes of busy databases under faults, and checks each copy. This module provides the programs,
//! and `tests/conformance/copies.py` does the rest.

use crate::binaries::build_steer;
use crate::postgres::postgres;
use crate::run::{root, run, target_dir};
use anyhow::Result;
use std::process::{Command, Stdio};

/// Makes the copies with the options of `copies.py`.
///
/// # Errors
/// When PostgreSQL is not available, the build fails, a copy is wrong, or a container stays frozen.
pub(crate) fn copies(options: &[&str]) -> Result<()> {
    let postgres = postgres()?;
    let steer = build_steer(&[])?;
    let mut copies = Command::new("python3");
    copies.arg("-B").arg(root()?.join("tests/conformance/copies.py")).args(options);
    copies.arg("--output").arg(target_dir()?.join("copies")).arg("--steer").arg(steer).arg("--postgres").arg(postgres);
    run(copies.stdin(Stdio::null()))
}
