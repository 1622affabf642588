//! `kubernetes`: runs the mirror and the library against a real Kubernetes. This module provides the programs, and
//! `tests/conformance/mirror.py` does the rest.

use crate::binaries::{Profile, build_steer};
use crate::run::{root, run, target_dir};
use anyhow::{Context, Result};
use std::process::{Command, Stdio};

/// Runs the tests with the options of `mirror.py`.
///
/// # Errors
/// When a tool is not available, or a build or a test fails.
pub(crate) fn kubernetes(options: &[&str]) -> Result<()> {
    let installed = std::env::var_os("PATH").unwrap_or_default();
    let path = [crate::conda::kubernetes()?].into_iter().chain(std::env::split_paths(&installed));
    let steer = build_steer(&[])?;
    let library =
        Profile::Suite.build_tests(&["--test", "embedding"])?.pop().context("cargo built no tests of the library")?;
    let mut tests = Command::new("python3");
    tests.arg(root()?.join("tests/conformance/mirror.py")).arg("--library").arg(library.program);
    tests.arg("--output").arg(target_dir()?.join("kubernetes")).arg("--steer").arg(steer);
    run(tests.args(options).env("PATH", std::env::join_paths(path)?).stdin(Stdio::null()))
}
