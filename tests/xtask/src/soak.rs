//! `soak`: runs three hosts with real containers under churn, and fails if anything still grows. This module provides
//! the programs, and `tests/conformance/soak.py` does the rest.

use crate::binaries::build_steer;
use crate::conformance::unpack_packages;
use crate::kubectl::kubectls;
use crate::run::{root, run, target_dir};
use crate::tools::tools_dir;
use anyhow::{Context, Result};
use std::process::{Command, Stdio};

/// Runs the soak with the options of `soak.py`.
///
/// # Errors
/// When a tool is not available, the build or a round fails, or a series grows.
pub(crate) fn soak(options: &[&str]) -> Result<()> {
    let tools = tools_dir()?.join("soak");
    unpack_packages(&["busybox-static", "nftables"], &tools.join("sysroot"))?;
    let kubectl = kubectls()?.pop().context("there is no kubectl")?;
    let steer = build_steer(&[])?;
    let mut soak = Command::new("python3");
    soak.arg(root()?.join("tests/conformance/soak.py")).arg("--tools").arg(&tools).args(options);
    soak.arg("--output").arg(target_dir()?.join("soak")).arg("--steer").arg(steer).arg("--kubectl").arg(kubectl);
    run(soak.stdin(Stdio::null()))
}
