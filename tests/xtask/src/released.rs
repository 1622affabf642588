//! `released`: the servers and agents of this tree beside those of the current release. See `docs/compatibility.md`.

use crate::binaries::{TASK_PROGRAMS, build_steer};
use crate::files::{recreate_dir, user_cache_dir};
use crate::kubectl::kubectls;
use crate::run::{cargo, root, run, target_dir};
use anyhow::{Context, Result, bail};
use std::path::{Path, PathBuf};
use std::process::Command;

/// The commit of the current release.
pub(crate) const CURRENT: &str = "83577051";

/// Runs the servers and agents of the current release beside those of this tree, in one cluster.
///
/// # Errors
/// When a build or a scenario fails.
pub(crate) fn mixed(options: &[&str]) -> Result<()> {
    let filter = match options {
        [] => None,
        ["--filter", name] => Some(name),
        _ => bail!("cannot read {:?}: the only option is --filter NAME", options.join(" ")),
    };
    println!("-- building steer and the scenarios");
    let steer = build_steer(&["--bin", "mixed", TASK_PROGRAMS])?;
    let kubectls = std::env::join_paths(kubectls()?).context("a path to kubectl holds a colon")?;
    let mut scenarios = Command::new(steer.with_file_name("mixed"));
    scenarios.args(filter).env("STEERSMAN_KUBECTLS", &kubectls).env("STEERSMAN_BIN", &steer);
    run(scenarios.env("STEERSMAN_RELEASED", released_binary(CURRENT)?))
}

/// Returns `steer` of a commit. It is built once on a machine, since a release does not change.
fn released_binary(commit: &str) -> Result<PathBuf> {
    let dir = user_cache_dir()?.join("released").join(commit);
    let binary = dir.join("steer");
    if binary.is_file() {
        return Ok(binary);
    }
    println!("-- building steer of {commit} once into {}, which takes some minutes", dir.display());
    let target = target_dir()?.join("released/build");
    let mut build = cargo(&["build", "--quiet", "--locked", "--package", "steersman", "--bin", "steer"])?;
    run(build.current_dir(clean_source(commit, &target)?).env("CARGO_TARGET_DIR", &target))?;
    std::fs::create_dir_all(&dir).with_context(|| format!("cannot make {}", dir.display()))?;
    let unfinished = dir.join("steer.new");
    std::fs::copy(target.join("debug/steer"), &unfinished).context("cannot copy the steer that cargo has built")?;
    std::fs::rename(&unfinished, &binary).with_context(|| format!("cannot write {}", binary.display()))?;
    Ok(binary)
}

/// Returns the source of a commit, after removing the crates of its workspace from a target directory. Commits share that
/// directory for its third-party crates, and cargo would take the crates of another commit for the same.
fn clean_source(commit: &str, target: &Path) -> Result<PathBuf> {
    let source = source(commit)?;
    run(cargo(&["clean", "--quiet", "--workspace"])?.current_dir(&source).env("CARGO_TARGET_DIR", target))?;
    Ok(source)
}

/// Unpacks the source of a commit from the repository.
fn source(commit: &str) -> Result<PathBuf> {
    let source = target_dir()?.join("released").join(commit).join("source");
    recreate_dir(&source)?;
    let archive = source.with_extension("tar");
    let mut git = Command::new("git");
    git.current_dir(root()?).args(["archive", "--format=tar", "--output"]).arg(&archive).arg(commit);
    run(&mut git).context("this needs the history of the repository: run `git fetch --unshallow`")?;
    run(Command::new("tar").arg("--extract").arg("--file").arg(&archive).arg("--directory").arg(&source))?;
    std::fs::remove_file(&archive).with_context(|| format!("cannot remove {}", archive.display()))?;
    Ok(source)
}
