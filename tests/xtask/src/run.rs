//! Runs commands: the workspace root, errors, and progress reports.
//!
//! Output is only captured on request, so that users see the original messages of each tool.

use crate::stopwatch::Stopwatch;
use anyhow::{Context, Result, bail};
use std::path::PathBuf;
use std::process::{Command, Stdio};

/// The `dev` profile of our workspace, for generated workspaces that should share their builds of third-party crates.
pub(crate) const DEV_PROFILE: &str = r#"
[profile.dev]
debug = false
incremental = false
package."*" = { codegen-units = 1, debug-assertions = false, overflow-checks = false }
"#;

/// Returns the root of the workspace, based on the location of this crate.
///
/// # Errors
/// When there is no `Cargo.toml` two directories above this crate.
pub(crate) fn root() -> Result<PathBuf> {
    let here = PathBuf::from(env!("CARGO_MANIFEST_DIR"));
    let root = here.ancestors().nth(2).map(PathBuf::from).context("tests/xtask has no grandparent folder")?;
    if !root.join("Cargo.toml").is_file() {
        bail!("{} has no Cargo.toml: build xtask again from the workspace it belongs to", root.display());
    }
    Ok(root)
}

/// Returns the absolute target directory of cargo, including `CARGO_TARGET_DIR`.
///
/// # Errors
/// As [`root`].
pub(crate) fn target_dir() -> Result<PathBuf> {
    let root = root()?;
    Ok(std::env::var_os("CARGO_TARGET_DIR").map_or_else(|| root.join("target"), |dir| root.join(dir)))
}

/// Prepares the cargo that started this task, in the workspace root and without standard input.
///
/// # Errors
/// As [`root`].
pub(crate) fn cargo(args: &[&str]) -> Result<Command> {
    let cargo = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    let mut command = Command::new(cargo);
    command.args(args).current_dir(root()?).stdin(Stdio::null());
    // `cargo run` sets variables that describe this package. Build scripts that read them would run
    // again in every nested cargo, and all dependent crates would be compiled again.
    let describes = |name: &str| ["CARGO_PKG_", "CARGO_MANIFEST_"].iter().any(|prefix| name.starts_with(prefix));
    for (name, _) in std::env::vars_os().filter(|(name, _)| name.to_str().is_some_and(describes)) {
        command.env_remove(name);
    }
    Ok(command)
}

/// Runs a command with inherited output.
///
/// # Errors
/// When the program cannot start or fails; the error contains the command.
pub(crate) fn run(command: &mut Command) -> Result<()> {
    let line = command_line(command);
    let status = command.status().with_context(|| format!("cannot start `{line}`"))?;
    if !status.success() {
        bail!("`{line}` failed: {status}");
    }
    Ok(())
}

/// Runs a command and returns its standard output as text.
///
/// # Errors
/// As [`run`], with the standard error of the command.
pub(crate) fn capture(command: &mut Command) -> Result<String> {
    let line = command_line(command);
    let output = command.output().with_context(|| format!("cannot start `{line}`"))?;
    if !output.status.success() {
        bail!("`{line}` failed: {}\n{}", output.status, String::from_utf8_lossy(&output.stderr).trim_end());
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// Runs git in the workspace, and returns its output without the last line break.
///
/// # Errors
/// As [`capture`].
pub(crate) fn git(args: &[&str]) -> Result<String> {
    Ok(capture(Command::new("git").args(args).current_dir(root()?))?.trim_end().to_owned())
}

/// Formats a command line.
fn command_line(command: &Command) -> String {
    std::iter::once(command.get_program())
        .chain(command.get_args())
        .map(|word| word.to_string_lossy().into_owned())
        .collect::<Vec<_>>()
        .join(" ")
}

/// Named steps, which all run even after a failure, so that one run shows all errors.
#[derive(Debug, Default)]
pub(crate) struct Steps {
    failed: Vec<String>,
}

impl Steps {
    /// Runs a step and prints its result and its times on one line.
    pub(crate) fn step(&mut self, name: &str, work: impl FnOnce() -> Result<()>) {
        let stopwatch = Stopwatch::start();
        println!("-- {name}");
        match work() {
            Ok(()) => println!("   {name}: ok ({})", stopwatch.stop()),
            Err(error) => {
                println!("   {name}: FAILED: {error:#}");
                self.failed.push(name.to_owned());
            }
        }
    }

    /// Returns the overall result.
    ///
    /// # Errors
    /// When any step failed; the error names them.
    pub(crate) fn finish(self) -> Result<()> {
        if self.failed.is_empty() {
            return Ok(());
        }
        bail!("failed: {}", self.failed.join(", "))
    }
}

/// Returns whether this task runs as root.
///
/// # Errors
/// When `id` does not run.
pub(crate) fn is_root() -> Result<bool> {
    Ok(capture(Command::new("id").arg("-u"))?.trim() == "0")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_step_runs_and_each_failure_is_named() {
        let mut steps = Steps::default();
        let mut ran = Vec::new();
        steps.step("one", || bail!("broken"));
        steps.step("two", || {
            ran.push("two");
            Ok(())
        });
        steps.step("three", || bail!("broken too"));
        let error = steps.finish().expect_err("two steps failed");
        assert_eq!(ran, ["two"]);
        assert_eq!(error.to_string(), "failed: one, three");
    }

    #[test]
    fn a_failing_command_is_an_error_that_names_it() {
        let error = run(Command::new("false").arg("quite")).expect_err("false fails");
        assert!(error.to_string().contains("`false quite` failed"), "{error}");
        let error = capture(Command::new("/nonexistent/program").arg("x")).expect_err("no such program");
        assert!(error.to_string().contains("cannot start `/nonexistent/program x`"), "{error}");
    }

    #[test]
    fn the_root_holds_the_workspace() {
        let manifest = std::fs::read_to_string(root().expect("root").join("Cargo.toml")).expect("manifest");
        assert!(manifest.contains("[workspace]"));
    }
}
