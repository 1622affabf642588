//! `gateway`: runs the conformance suite of the Gateway API on two hosts. This module provides the
//! programs, and `tests/conformance/gateway_api.py` does the rest.

use crate::binaries::build_steer;
use crate::clients::GO;
use crate::conda;
use crate::conformance::unpack_packages;
use crate::run::{root, run, target_dir};
use crate::tools::tools_dir;
use anyhow::Result;
use std::process::{Command, Stdio};

/// Runs the tests that the options of `gateway_api.py` select.
///
/// # Errors
/// When a tool is not available, or a build or a test fails.
pub(crate) fn gateway(options: &[&str]) -> Result<()> {
    let tools = tools_dir()?.join("gateway");
    let installed = std::env::var_os("PATH").unwrap_or_default();
    let path =
        std::env::join_paths([conda::kubernetes()?, GO.dir()?].into_iter().chain(std::env::split_paths(&installed)))?;
    unpack_packages(&["docker-registry"], &tools.join("sysroot"))?;
    let steer = build_steer(&[])?;
    let mut tests = Command::new("python3");
    tests.arg(root()?.join("tests/conformance/gateway_api.py")).arg("--tools").arg(&tools).args(options);
    tests.arg("--output").arg(target_dir()?.join("gateway")).arg("--steer").arg(steer);
    run(tests.env("PATH", &path).stdin(Stdio::null()))
}
