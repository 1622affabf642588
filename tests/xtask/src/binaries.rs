//! Test binaries built by cargo.

use crate::run::{capture, cargo, root, run, target_dir};
use anyhow::{Context, Result};
use std::path::PathBuf;
use std::process::{Command, Stdio};

/// The profile of the tests.
const PROFILE: &str = "suite";

/// Prepares a command of cargo on the build of the tests. Every task selects the whole workspace, since
/// cargo unifies features and would otherwise compile the same crates again.
///
/// # Errors
/// When the root of the workspace is unknown.
pub(crate) fn cargo_suite(args: &[&str]) -> Result<Command> {
    let mut command = cargo(&[args, &["--workspace", "--profile", PROFILE]].concat())?;
    command.env("RUSTC_WORKSPACE_WRAPPER", root()?.join("tests/xtask/rustc-wrapper"));
    Ok(command)
}

/// A program built by cargo.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Binary {
    /// Package and target, such as `steersman-tests api`.
    pub(crate) name: String,
    pub(crate) program: PathBuf,
    /// Directory of its package, in which cargo runs tests.
    pub(crate) dir: PathBuf,
    is_test: bool,
}

/// Builds `steer` and further targets with the profile and the features of the tests. Returns `steer`; other programs
/// are beside it.
///
/// # Errors
/// When the build fails.
pub(crate) fn build_steer(further: &[&str]) -> Result<PathBuf> {
    // A test among the targets selects the features of the tests.
    run(cargo_suite(&["build", "--quiet", "--bin", "steer", "--test", "architecture"])?.args(further))?;
    Ok(target_dir()?.join(PROFILE).join("steer"))
}

/// Builds the tests of some targets and returns all resulting programs, including those already up
/// to date.
///
/// # Errors
/// When a build fails.
pub(crate) fn build(targets: &[&str]) -> Result<Vec<Binary>> {
    let args = ["test", "--no-run", "--message-format", "json-render-diagnostics"];
    let messages = capture(cargo_suite(&args)?.args(targets).stderr(Stdio::inherit()))?;
    messages.lines().filter_map(|line| parse(line).transpose()).collect()
}

/// Like [`build`], with test programs only.
///
/// # Errors
/// As [`build`].
pub(crate) fn build_tests(targets: &[&str]) -> Result<Vec<Binary>> {
    Ok(build(targets)?.into_iter().filter(|binary| binary.is_test).collect())
}

/// Parses a message of cargo; most do not concern a program.
fn parse(message: &str) -> Result<Option<Binary>> {
    let message: serde_json::Value = serde_json::from_str(message).context("cargo wrote a message that is not JSON")?;
    let (Some(program), Some(manifest)) = (message["executable"].as_str(), message["manifest_path"].as_str()) else {
        return Ok(None);
    };
    let dir = PathBuf::from(manifest).parent().context("the manifest has no parent directory")?.to_owned();
    let package = dir.file_name().unwrap_or_default().to_string_lossy().into_owned();
    let target = message["target"]["name"].as_str().unwrap_or_default();
    let is_test = message["profile"]["test"] == true;
    Ok(Some(Binary { name: format!("{package}: {target}"), program: program.into(), dir, is_test }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn programs_are_read_from_messages() {
        let test = r#"{"reason":"compiler-artifact","manifest_path":"/w/tests/Cargo.toml","target":{"name":"api"},
            "profile":{"test":true},"executable":"/w/target/debug/deps/api-1"}"#;
        let binary = parse(test).expect("JSON").expect("a program");
        assert_eq!((binary.name.as_str(), binary.is_test), ("tests: api", true));
        assert_eq!(binary.dir, PathBuf::from("/w/tests"));
        let library = r#"{"reason":"compiler-artifact","manifest_path":"/w/Cargo.toml","executable":null}"#;
        assert_eq!(parse(library).expect("JSON"), None);
        parse("error").expect_err("no JSON");
    }
}
