//! `s3`: runs the test of a new machine with its backups in a bucket. In the suite, that test uses a directory.

use crate::binaries::{Profile, build_steer};
use crate::conda;
use crate::run::capture;
use crate::test_tools::TestTool;
use anyhow::{Context, Result, ensure};
use std::process::{Command, Stdio};

/// The test, in the suite `processes`.
const TEST: &str = "backups::repository::a_new_machine_starts_from_the_scheduled_backups_and_one_key";

/// Runs the test with SeaweedFS on loopback.
///
/// # Errors
/// When a tool is not available, or the build or the test fails.
pub(crate) fn s3() -> Result<()> {
    let mut environment = vec![("STEERSMAN_SEAWEEDFS", conda::seaweedfs()?.into_os_string())];
    for tool in [TestTool::Kubectl, TestTool::Restic] {
        environment.extend(tool.fetch()?);
    }
    environment.push(("STEERSMAN_BIN", build_steer(&[])?.into_os_string()));
    let binary = Profile::Suite.build_tests(&["--test=processes"])?.pop().context("cargo built no tests")?;
    let mut test = Command::new(&binary.program);
    test.current_dir(&binary.dir).args(["--exact", "--nocapture", TEST]).envs(environment);
    let output = capture(test.stdin(Stdio::null()).stderr(Stdio::inherit()))?;
    println!("{output}");
    ensure!(output.contains(" 1 passed"), "there is no test {TEST}");
    Ok(())
}
