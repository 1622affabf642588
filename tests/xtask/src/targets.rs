//! Other systems than this one.

use crate::conda;
use crate::run::{capture, cargo, root, run};
use anyhow::{Context, Result};
use std::process::Command;

const MACOS: &str = "aarch64-apple-darwin";

/// Checks that the library and the binary compile for macOS.
///
/// # Errors
/// When they do not compile, or no compiler for the target is available.
pub(crate) fn check_macos() -> Result<()> {
    let mut check = cargo_for(MACOS)?;
    // Nothing is linked, so the C code of dependencies needs no compiler.
    check.env(format!("CC_{MACOS}"), "true").env(format!("AR_{MACOS}"), "true");
    run(check.args(["check", "--quiet", "--package", "steersman", "--target", MACOS]))
}

/// Prepares a cargo whose compiler has the standard library of a target. If `rustup` cannot add that library, the
/// compiler is the oldest supported Rust from conda-forge, since a library fits only the compiler that has built it.
///
/// # Errors
/// When neither has the library.
pub(crate) fn cargo_for(target: &str) -> Result<Command> {
    let mut command = cargo(&[])?;
    if let Err(error) = add_target(target) {
        println!("   {error:#}");
        let version = env!("CARGO_PKG_RUST_VERSION");
        let rust = format!("rust={version}");
        let library = format!("rust-std-{target}={version}");
        let bin = conda::programs(&format!("rust-{version}-{target}"), &[&rust, &library])
            .with_context(|| format!("neither rustup nor conda-forge has the standard library for {target}"))?;
        command.env("RUSTC", bin.join("rustc"));
    }
    Ok(command)
}

/// Installs the standard library of a target, if it is missing.
fn add_target(target: &str) -> Result<()> {
    let installed = capture(Command::new("rustup").args(["target", "list", "--installed"]))
        .with_context(|| format!("install the standard library for {target}"))?;
    if installed.lines().any(|known| known == target) {
        return Ok(());
    }
    run(Command::new("rustup").args(["target", "add", target]).current_dir(root()?))
}
