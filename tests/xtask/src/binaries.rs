//! Test binaries built by cargo.

use crate::run::{capture, cargo, root, run, target_dir};
use anyhow::{Context, Result};
use serde_json::Value;
use std::path::PathBuf;
use std::process::{Command, Stdio};

/// A build of the tests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Profile {
    /// The first tier: no optimization, and none of the dependencies that only the second tier has.
    Test,
    /// The whole workspace with optimised libraries. The second tier and all other tasks share it.
    Suite,
}

impl Profile {
    /// Prepares a command of cargo on this build. It always selects the same packages, since cargo unifies the features
    /// of the selected ones, and would otherwise compile the same crates again.
    ///
    /// # Errors
    /// When the root of the workspace is unknown.
    pub(crate) fn cargo(self, args: &[&str]) -> Result<Command> {
        let mut command = cargo(args)?;
        command.arg("--workspace");
        match self {
            Self::Test => command.arg("--exclude=steersman-system-tests"),
            Self::Suite => {
                command.arg("--profile=suite").env("RUSTC_WORKSPACE_WRAPPER", root()?.join("tests/xtask/rustc-wrapper"))
            }
        };
        Ok(command)
    }

    /// Builds the tests of some targets and returns their programs, including those that were up to date.
    ///
    /// # Errors
    /// When a build fails.
    pub(crate) fn build_tests(self, targets: &[&str]) -> Result<Vec<Binary>> {
        let mut build = self.cargo(&["test", "--no-run", "--message-format", "json-render-diagnostics"])?;
        let messages = capture(build.args(targets).stderr(Stdio::inherit()))?;
        let mut binaries: Vec<Binary> =
            messages.lines().filter_map(|line| parse(line).transpose()).collect::<Result<_>>()?;
        binaries.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(binaries)
    }
}

/// A test program built by cargo.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Binary {
    /// The directory of its package and its target, such as `tests: api`.
    pub(crate) name: String,
    /// The argument of cargo that selects it, such as `--test=api`.
    pub(crate) target: String,
    pub(crate) program: PathBuf,
    /// Directory of its package, in which cargo runs tests.
    pub(crate) dir: PathBuf,
}

/// The feature of the programs that only their tasks run, as an argument of cargo.
pub(crate) const TASK_PROGRAMS: &str = "--features=steersman-tests/task-programs";

/// Builds `steer` and further targets in the profile `suite`. Returns `steer`; other programs are beside it.
///
/// # Errors
/// When the build fails.
pub(crate) fn build_steer(further: &[&str]) -> Result<PathBuf> {
    // A test among the targets selects the features of the tests.
    run(Profile::Suite.cargo(&["build", "--quiet", "--bin", "steer", "--test", "architecture"])?.args(further))?;
    Ok(target_dir()?.join("suite/steer"))
}

/// Returns the argument of cargo that selects a target of its JSON output.
pub(crate) fn target_argument(target: &Value) -> String {
    let name = target["name"].as_str().unwrap_or_default();
    match target["kind"][0].as_str() {
        Some(kind @ ("bench" | "bin" | "example" | "test")) => format!("--{kind}={name}"),
        _ => "--lib".to_owned(),
    }
}

/// Parses a message of cargo; most do not concern a test program.
fn parse(message: &str) -> Result<Option<Binary>> {
    let message: Value = serde_json::from_str(message).context("cargo wrote a message that is not JSON")?;
    let (Some(program), Some(manifest)) = (message["executable"].as_str(), message["manifest_path"].as_str()) else {
        return Ok(None);
    };
    if message["profile"]["test"] != true {
        return Ok(None);
    }
    let dir = PathBuf::from(manifest).parent().context("the manifest has no parent directory")?.to_owned();
    let package = dir.file_name().unwrap_or_default().to_string_lossy();
    let name = format!("{package}: {}", message["target"]["name"].as_str().unwrap_or_default());
    Ok(Some(Binary { name, target: target_argument(&message["target"]), program: program.into(), dir }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn programs_are_read_from_messages() {
        let test = r#"{"reason":"compiler-artifact","manifest_path":"/w/tests/Cargo.toml",
            "target":{"name":"api","kind":["test"]},
            "profile":{"test":true},"executable":"/w/target/debug/deps/api-1"}"#;
        let binary = parse(test).expect("JSON").expect("a program");
        assert_eq!((binary.name.as_str(), binary.target.as_str()), ("tests: api", "--test=api"));
        assert_eq!(binary.dir, PathBuf::from("/w/tests"));
        let library = r#"{"reason":"compiler-artifact","manifest_path":"/w/Cargo.toml","executable":null}"#;
        assert_eq!(parse(library).expect("JSON"), None);
        parse("error").expect_err("no JSON");
    }
}
