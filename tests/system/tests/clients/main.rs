//! Real clients against the test clusters of `steer`: Helm, Kustomize, and the example operators in
//! `docs/examples/operators`. `cargo xtask suite clients` runs those in Go and Java, which build slowly.

mod envtest;
mod helm;
mod kustomize;
mod mcp;
mod oidc;
mod operators;
mod support;
mod test_cluster;

use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::Duration;
use steersman_tests::kubectl::{Output, Running};

/// Timeout for operations that take about a second on an idle machine.
const TIMEOUT: Duration = Duration::from_secs(120);

/// Returns the path of a program in `STEERSMAN_CLIENT_TOOLS` or on `PATH`.
fn tool(name: &str) -> PathBuf {
    let lists = ["STEERSMAN_CLIENT_TOOLS", "PATH"].map(|variable| std::env::var_os(variable).unwrap_or_default());
    let found = lists.iter().flat_map(std::env::split_paths).map(|dir| dir.join(name)).find(|file| file.is_file());
    found.unwrap_or_else(|| panic!("there is no {name}: install it, or run `cargo xtask test --all`, which fetches it"))
}

/// Returns a command for the tested `steer`.
fn steer(args: &[&str]) -> Command {
    let mut command = Command::new(steersman_tests::steer::binary());
    command.args(args);
    command
}

/// Runs a command until it ends.
#[track_caller]
fn run(mut command: Command) -> Output {
    command.stdin(Stdio::null());
    Running::start(command).finish(TIMEOUT)
}

/// Runs a command that must succeed, and returns its standard output.
#[track_caller]
fn ok(command: Command) -> String {
    let output = run(command);
    assert!(output.status == Some(0), "{output}");
    output.stdout
}

/// Asserts that a text contains a part.
#[track_caller]
fn has(text: &str, part: &str) {
    assert!(text.contains(part), "no {part:?} in:\n{text}");
}
