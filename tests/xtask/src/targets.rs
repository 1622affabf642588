//! Other systems than this one.

use crate::conda;
use crate::run::{capture, cargo, root, run};
use anyhow::{Context, Result};
use std::process::Command;

const MACOS: &str = "aarch64-apple-darwin";

/// Checks that the library and the binary compile for macOS. Without `rustup`, it takes the oldest
/// supported Rust from conda-forge.
///
/// # Errors
/// When they do not compile, or no compiler for the target is available.
pub(crate) fn check_macos() -> Result<()> {
    let mut check = match add_target(MACOS) {
        Ok(()) => cargo(&[])?,
        Err(error) => {
            println!("   {error:#}");
            let version = env!("CARGO_PKG_RUST_VERSION");
            let bin = conda::programs("rust", &[&format!("rust={version}"), &format!("rust-std-{MACOS}={version}")])?;
            let mut check = cargo(&[])?;
            check.env("RUSTC", bin.join("rustc"));
            check
        }
    };
    // Nothing is linked, so the C code of dependencies needs no compiler.
    check.env(format!("CC_{MACOS}"), "true").env(format!("AR_{MACOS}"), "true");
    run(check.args(["check", "--quiet", "--package", "steersman", "--target", MACOS]))
}

/// Installs the standard library of a target, if it is missing.
pub(crate) fn add_target(target: &str) -> Result<()> {
    let installed = capture(Command::new("rustup").args(["target", "list", "--installed"]))
        .with_context(|| format!("install the standard library for {target}"))?;
    if installed.lines().any(|known| known == target) {
        return Ok(());
    }
    run(Command::new("rustup").args(["target", "add", target]).current_dir(root()?))
}
