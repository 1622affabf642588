//! `semver`: compares the public API with that of the newest release, by `cargo semver-checks`. Each release was compared
//! with the one before it, so the older ones need no comparison.

mod description;
mod report;

use crate::files::recreate_dir;
use crate::released::{NEWEST, clean_source};
use crate::run::{Steps, cargo, root, run, target_dir};
use crate::tools;
use anyhow::{Context, Result, ensure};
use description::{CRATES, Description};
use std::path::{Path, PathBuf};
use std::process::Command;

/// Compares the public API of each crate with that of the newest release.
///
/// # Errors
/// When the API cannot be described, or has a breaking change; all crates are compared.
pub(crate) fn semver() -> Result<()> {
    let tool = tools::cargo_semver_checks()?;
    let target = build_dir()?;
    run(cargo(&["clean", "--quiet", "--workspace"])?.env("CARGO_TARGET_DIR", &target))?;
    let current = Description::generate(&root()?, &target, description_dir("current")?)?;
    let mut released = Description::unpack(&stored()?, description_dir(NEWEST)?)?;
    // The tool compares only descriptions of one format.
    if released.format()? != current.format()? {
        println!("-- this rustdoc has another format than the stored description: `semver --record` saves this step");
        released = describe_release()?;
    }
    let mut steps = Steps::default();
    for name in CRATES {
        steps.step(&format!("{name} of {NEWEST}"), || compare(&tool, &released.file(name), &current.file(name)));
    }
    steps.finish()
}

/// Stores the description of the newest release in the repository.
///
/// # Errors
/// When the API cannot be described.
pub(crate) fn record() -> Result<()> {
    let archive = stored()?;
    describe_release()?.pack(&archive)?;
    println!("-- wrote {}", archive.display());
    Ok(())
}

fn describe_release() -> Result<Description> {
    let target = build_dir()?;
    Description::generate(&clean_source(NEWEST, &target)?, &target, description_dir(NEWEST)?)
}

/// Returns the archive with the description of the newest release.
fn stored() -> Result<PathBuf> {
    Ok(root()?.join(format!("tests/released/api-{NEWEST}.tar.xz")))
}

fn build_dir() -> Result<PathBuf> {
    Ok(target_dir()?.join("released/documentation"))
}

/// Returns an empty directory for a description.
fn description_dir(name: &str) -> Result<PathBuf> {
    let dir = target_dir()?.join("released").join(name).join("api");
    recreate_dir(&dir)?;
    Ok(dir)
}

/// Compares two descriptions of a crate.
fn compare(tool: &Path, released: &Path, current: &Path) -> Result<()> {
    let mut check = Command::new(tool);
    check.args(["semver-checks", "--release-type", "minor", "--color", "never"]);
    check.arg("--baseline-rustdoc").arg(released).arg("--current-rustdoc").arg(current);
    let output = check.output().context("cannot start cargo-semver-checks")?;
    match report::breaking_changes(&String::from_utf8_lossy(&output.stdout)) {
        Some(changes) => ensure!(changes.is_empty(), "\n{}", changes.join("\n")),
        None => ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr)),
    }
    Ok(())
}
