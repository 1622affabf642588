//! Packs the crates as for a registry, and checks what their archives contain.

use crate::files::{recreate_dir, write};
use crate::run::{DEV_PROFILE, capture, cargo, root, run, target_dir};
use anyhow::{Context, Result, ensure};
use serde_json::Value;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::Command;

/// Both licences require their text in every copy.
const LICENCES: [&str; 2] = ["LICENSE-APACHE", "LICENSE-MIT"];

/// Files of the crate `steersman` that come from other directories, through links.
const LINKED_FILES: [&str; 4] = ["README.md", "examples/lose_a_node.rs", "examples/workers.rs", "guides/embed.md"];

/// Packs all crates of the workspace. With `builds`, it also compiles them from their archives.
///
/// # Errors
/// When a crate cannot be packed, or an archive lacks a file.
pub(crate) fn check(builds: bool) -> Result<()> {
    capture(&mut cargo(&["package", "--workspace", "--locked", "--allow-dirty", "--no-verify"])?)?;

    let metadata = capture(&mut cargo(&["metadata", "--no-deps", "--format-version", "1"])?)?;
    let metadata: Value = serde_json::from_str(&metadata)?;
    let packages = metadata["packages"].as_array().context("the workspace has no packages")?;
    let mut folders = BTreeMap::new();
    // `publish = false` is an empty list of registries.
    for package in packages.iter().filter(|package| package["publish"].is_null()) {
        let name = package["name"].as_str().context("a package has no name")?;
        let version = package["version"].as_str().context("a package has no version")?;
        let folder = format!("{name}-{version}");
        ensure_files(&folder, &LICENCES)?;
        if name == "steersman" {
            ensure_files(&folder, &LINKED_FILES)?;
        }
        folders.insert(name, folder);
    }
    if builds { compile(&folders) } else { Ok(()) }
}

/// Compiles the unpacked archives as one workspace, which shows that they contain every file that they need.
///
/// `cargo package` would build each crate with its own selection of features, and so build the shared crates many times.
fn compile(folders: &BTreeMap<&str, String>) -> Result<()> {
    let dir = target_dir()?.join("package/unpacked");
    recreate_dir(&dir)?;
    let mut manifest = "[workspace]\nresolver = \"3\"\nmembers = [\"steersman*\"]\n\n[patch.crates-io]\n".to_owned();
    for (name, folder) in folders {
        // Cargo dates the files in an archive to 2006, and would take them for unchanged after an earlier run.
        let mut tar = Command::new("tar");
        run(tar.args(["--extract", "--touch", "--file"]).arg(archive_of(folder)?).current_dir(&dir))?;
        manifest += &format!("{name} = {{ path = \"{folder}\" }}\n");
    }
    write(&dir.join("Cargo.toml"), manifest + DEV_PROFILE)?;
    std::fs::copy(root()?.join("Cargo.lock"), dir.join("Cargo.lock")).context("cannot copy Cargo.lock")?;
    run(cargo(&["check", "--quiet", "--workspace"])?.current_dir(&dir).env("CARGO_TARGET_DIR", target_dir()?))
}

fn archive_of(folder: &str) -> Result<PathBuf> {
    Ok(target_dir()?.join(format!("package/{folder}.crate")))
}

/// Checks that the archive with this top folder has these files.
fn ensure_files(folder: &str, files: &[&str]) -> Result<()> {
    let archive = archive_of(folder)?;
    let listing = capture(Command::new("tar").args(["--list", "--gzip", "--file"]).arg(&archive))?;
    for file in files {
        let path = format!("{folder}/{file}");
        ensure!(listing.lines().any(|line| line == path), "{} lacks {file}: add a link to it", archive.display());
    }
    Ok(())
}
