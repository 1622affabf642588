//! `develop`: measures `steer up` and `--watch` on a Compose file that buildah builds. This module provides the
//! programs, and `tests/conformance/develop.py` does the rest.

use crate::binaries::build_steer;
use crate::packages::with_libraries;
use crate::run::{root, run, target_dir};
use crate::test_tools::TestTool;
use anyhow::Result;
use std::process::{Command, Stdio};

/// Runs the benchmark with the options of `develop.py`.
///
/// # Errors
/// When a package is not available, a build fails, or a saved line does not reach the service.
pub(crate) fn develop(options: &[&str]) -> Result<()> {
    let mut script = Command::new("python3");
    script.arg("-B").arg(root()?.join("tests/conformance/develop.py")).args(options);
    script.arg("--buildah").arg(with_libraries("buildah")?).envs(TestTool::Images.fetch()?);
    if !options.contains(&"--steer") {
        script.arg("--steer").arg(build_steer(&[])?);
    }
    run(script.arg("--output").arg(target_dir()?.join("develop")).stdin(Stdio::null()))
}
