//! Tools that are built or downloaded once to `target/tools`.

use crate::conda;
use crate::run::{capture, cargo, run, target_dir};
use anyhow::{Context, Result};
use std::path::PathBuf;
use std::process::Command;

/// Versions of cargo-deny that support `deny.toml`.
const CARGO_DENY: [&str; 2] = ["0.19.", "0.20."];
/// Version to build if no download is available.
const CARGO_DENY_FALLBACK: &str = "0.20.2";
/// The version of cargo-machete.
const MACHETE: &str = "0.9.1";
/// The version of mdBook.
const MDBOOK: &str = "0.5.2";

/// Returns the directory for tools, creating it if needed.
///
/// # Errors
/// When the directory cannot be created.
pub(crate) fn tools_dir() -> Result<PathBuf> {
    let dir = target_dir()?.join("tools");
    std::fs::create_dir_all(&dir).with_context(|| format!("cannot make {}", dir.display()))?;
    Ok(dir)
}

/// Returns a cargo-deny that supports `deny.toml`: the one on `PATH`, else that of conda-forge,
/// which installs in seconds, else one that is built once in `target/tools`.
///
/// # Errors
/// When a required build fails.
pub(crate) fn cargo_deny() -> Result<PathBuf> {
    let is_supported = |program: &PathBuf| {
        let version = capture(Command::new(program).arg("--version")).unwrap_or_default();
        version
            .split_whitespace()
            .nth(1)
            .is_some_and(|version| CARGO_DENY.iter().any(|known| version.starts_with(known)))
    };
    let cached = tools_dir()?.join("bin/cargo-deny");
    if let Some(found) = [PathBuf::from("cargo-deny"), cached.clone()].into_iter().find(is_supported) {
        return Ok(found);
    }
    match conda::programs("cargo-deny", &["cargo-deny"]).map(|bin| bin.join("cargo-deny")) {
        Ok(fetched) if is_supported(&fetched) => return Ok(fetched),
        Ok(other) => println!("   {} is of another version", other.display()),
        Err(error) => println!("   conda-forge's cargo-deny is not available: {error:#}"),
    }
    build_tool("cargo-deny", CARGO_DENY_FALLBACK)
}

/// Returns cargo-machete.
///
/// # Errors
/// When a required build fails.
pub(crate) fn cargo_machete() -> Result<PathBuf> {
    download_or_build("cargo-machete", MACHETE)
}

/// Returns mdBook.
///
/// # Errors
/// When a required build fails.
pub(crate) fn mdbook() -> Result<PathBuf> {
    download_or_build("mdbook", MDBOOK)
}

/// Returns a program of conda-forge, else the one of crates.io, which is built once in `target/tools`.
fn download_or_build(name: &str, version: &str) -> Result<PathBuf> {
    let cached = tools_dir()?.join("bin").join(name);
    if cached.is_file() {
        return Ok(cached);
    }
    match conda::programs(name, &[&format!("{name}={version}")]) {
        Ok(bin) => Ok(bin.join(name)),
        Err(error) => {
            println!("   conda-forge's {name} is not available: {error:#}");
            build_tool(name, version)
        }
    }
}

/// Builds a tool of crates.io in `target/tools` and returns its path.
fn build_tool(name: &str, version: &str) -> Result<PathBuf> {
    let tools = tools_dir()?;
    println!("   building {name} {version} once into {}", tools.join("bin").display());
    // It runs for seconds, while an optimized build takes minutes.
    let mut install = cargo(&["install", "--debug", "--quiet", "--locked", name, "--version", version, "--force"])?;
    // The manifest of a tool may ask for optimised dependencies even in this profile.
    for setting in ["opt-level=0", "debug-assertions=false", "overflow-checks=false", "codegen-units=1"] {
        install.arg("--config").arg(format!(r#"profile.dev.package."*".{setting}"#));
    }
    // A separate target directory avoids the lock of the workspace and keeps its cache small.
    let build = tools.join(format!("build-{name}"));
    install.arg("--root").arg(&tools).arg("--target-dir").arg(&build).env("CARGO_PROFILE_DEV_DEBUG", "0");
    run(&mut install).with_context(|| {
        format!("{name} cannot be built; install it by hand, or give this machine a crate registry")
    })?;
    std::fs::remove_dir_all(&build).with_context(|| format!("cannot remove {}", build.display()))?;
    Ok(tools.join("bin").join(name))
}
