//! `compose-applications`: runs five applications from their Compose files, with and without root. This module provides
//! the programs, and `tests/conformance/compose_applications.py` does the rest.

use crate::binaries::build_steer;
use crate::run::{root, run, target_dir};
use crate::test_tools::TestTool;
use anyhow::Result;
use std::process::{Command, Stdio};

/// Checks the applications that the options of `compose_applications.py` select.
///
/// # Errors
/// When a package is not available, or the build or an application fails.
pub(crate) fn compose_applications(options: &[&str]) -> Result<()> {
    let mut tests = Command::new("python3");
    tests.arg("-B").arg(root()?.join("tests/conformance/compose_applications.py")).args(options);
    tests.envs(TestTool::Images.fetch()?);
    if !options.contains(&"--steer") {
        tests.arg("--steer").arg(build_steer(&[])?);
    }
    run(tests.arg("--output").arg(target_dir()?.join("compose-applications")).stdin(Stdio::null()))
}
