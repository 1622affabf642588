//! Fails on any warning in the `suite` build, which `tests/xtask/rustc-wrapper` compiles with clippy.
//!
//! Cargo replays the warnings of crates that are up to date, so this compiles only what the tests do not need.

use crate::binaries::{Profile, TASK_PROGRAMS};
use crate::run::Steps;
use anyhow::{Context, Result, ensure};
use serde::Deserialize;
use std::process::{Command, Stdio};

/// Checks every target of the workspace.
///
/// # Errors
/// Names the failed steps; all steps run.
pub(crate) fn check_suite_build() -> Result<()> {
    let mut steps = Steps::default();
    // `--lib` adds the libraries that have `test = false`.
    steps.step("clippy on the libraries and tests", || {
        deny_warnings(&mut Profile::Suite.cargo(&["test", "--no-run", "--lib", "--tests"])?)
    });
    // This is a separate build, because the feature would recompile every test that uses `steersman-tests`.
    steps.step("clippy on the programs, examples and benchmarks", || {
        deny_warnings(&mut Profile::Suite.cargo(&["build", "--bins", "--examples", "--bench=*", TASK_PROGRAMS])?)
    });
    steps.finish()
}

fn deny_warnings(build: &mut Command) -> Result<()> {
    build.args(["--quiet", "--message-format=json"]).stderr(Stdio::inherit());
    let output = build.output().context("cannot start cargo")?;
    let diagnostics = diagnostics(&output.stdout)?;
    eprint!("{}", diagnostics.concat());
    ensure!(output.status.success(), "the build failed");
    ensure!(diagnostics.is_empty(), "the build has warnings");
    Ok(())
}

/// A line of cargo's JSON output.
#[derive(Debug, Deserialize)]
struct Line {
    message: Option<Diagnostic>,
}

#[derive(Debug, Deserialize)]
struct Diagnostic {
    rendered: String,
}

/// Returns the compiler's errors and warnings as text.
fn diagnostics(cargo_output: &[u8]) -> Result<Vec<String>> {
    let mut diagnostics = Vec::new();
    for line in serde_json::Deserializer::from_slice(cargo_output).into_iter::<Line>() {
        let line = line.context("cannot parse cargo's output")?;
        diagnostics.extend(line.message.map(|message| message.rendered));
    }
    Ok(diagnostics)
}

#[cfg(test)]
mod tests {
    use super::*;

    const ARTIFACT: &str = r#"{"reason":"compiler-artifact","fresh":true}"#;
    const WARNING: &str = r#"{"reason":"compiler-message","message":{"level":"warning","rendered":"warning: x\n"}}"#;

    fn fake_cargo(output: &[&str], status: u8) -> Command {
        let mut shell = Command::new("sh");
        shell.args(["-c", &format!("printf %s \"$0\"; exit {status}"), &output.join("\n")]);
        shell
    }

    #[test]
    fn only_a_successful_build_without_warnings_passes() {
        deny_warnings(&mut fake_cargo(&[ARTIFACT], 0)).unwrap();
        let error = deny_warnings(&mut fake_cargo(&[ARTIFACT, WARNING], 0)).unwrap_err();
        assert_eq!(error.to_string(), "the build has warnings");
        let error = deny_warnings(&mut fake_cargo(&[ARTIFACT], 101)).unwrap_err();
        assert_eq!(error.to_string(), "the build failed");
    }
}
