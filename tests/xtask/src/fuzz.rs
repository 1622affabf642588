//! `fuzz`: repeats the tests whose names begin with `fuzz_`, with new seeds. See `domain/src/testing/fuzz.rs`.

use crate::binaries::Profile;
use crate::run::capture;
use anyhow::{Context, Result, bail, ensure};
use std::process::Command;
use std::time::{Duration, Instant, SystemTime};

/// Runs each such test for some seconds.
///
/// # Errors
/// When an option is invalid, a build fails, or a parser panics or hangs.
pub(crate) fn fuzz(options: &[&str]) -> Result<()> {
    let duration = Duration::from_secs(match options {
        [] => 180,
        ["--seconds", number] => number.parse().context("--seconds")?,
        _ => bail!("the only option is --seconds N"),
    });
    let first = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH)?.as_secs() * 1000;
    for binary in Profile::Suite.build_tests(&["--tests"])? {
        let listed = capture(Command::new(&binary.program).args(["--list", "::fuzz_"]))?;
        for test in listed.lines().filter_map(|line| line.strip_suffix(": test")) {
            let started = Instant::now();
            let mut seed = first;
            while started.elapsed() < duration {
                let mut run = Command::new("timeout");
                run.arg("60").arg(&binary.program).args(["--exact", test]).env("STEERSMAN_FUZZ_SEED", seed.to_string());
                let output = run.output().context("cannot start timeout")?;
                let printed = String::from_utf8_lossy(&output.stdout);
                ensure!(
                    output.status.success(),
                    "{printed}\n{test} with STEERSMAN_FUZZ_SEED={seed}: {}",
                    output.status
                );
                seed += 1;
            }
            println!("{test}: {} seeds passed", seed - first);
        }
    }
    Ok(())
}
