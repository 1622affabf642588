//! `released`: the servers and agents of this tree beside those of the current release. See `docs/compatibility.md`.

use crate::binaries::{TASK_PROGRAMS, build_steer};
use crate::files::{recreate_dir, user_cache_dir, write};
use crate::kubectl::kubectls;
use crate::postgres::postgres;
use crate::run::{cargo, root, run, target_dir};
use anyhow::{Context, Result, bail};
use std::path::{Path, PathBuf};
use std::process::Command;

/// The commit of the current release.
pub(crate) const CURRENT: &str = "83577051";

/// A program that embeds the library. It is built for both versions.
const JOB_HOST: &str = "job_host";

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
    let released = released_binary(CURRENT)?;
    println!("-- building steer and the scenarios");
    let steer = build_steer(&["--bin", "mixed", "--example", JOB_HOST, TASK_PROGRAMS])?;
    let kubectls = std::env::join_paths(kubectls()?).context("a path to kubectl holds a colon")?;
    let mut scenarios = Command::new(steer.with_file_name("mixed"));
    scenarios.args(filter).env("STEERSMAN_KUBECTLS", &kubectls).env("STEERSMAN_BIN", &steer);
    scenarios.env("STEERSMAN_POSTGRES", postgres()?);
    run(scenarios.env("STEERSMAN_RELEASED", released))
}

/// Returns a commit's `steer`, which has the job host next to it. They are cached until the job host's source changes.
pub(crate) fn released_binary(commit: &str) -> Result<PathBuf> {
    let dir = user_cache_dir()?.join("released").join(commit);
    let file_name = format!("{JOB_HOST}.rs");
    let job_host =
        std::fs::read(root()?.join("tests/released").join(&file_name)).context("cannot read the job host")?;
    let built_from = dir.join(&file_name);
    if std::fs::read(&built_from).is_ok_and(|source| source == job_host) {
        return Ok(dir.join("steer"));
    }
    println!("-- building steer of {commit} once into {}, which takes some minutes", dir.display());
    let target = target_dir()?.join("released/build");
    let source = clean_source(commit, &target)?;
    write(&source.join("facade/src/bin").join(&file_name), &job_host)?;
    let mut build = cargo(&["build", "--quiet", "--locked", "--package=steersman", "--bin=steer", "--bin", JOB_HOST])?;
    run(build.current_dir(source).env("CARGO_TARGET_DIR", &target))?;
    recreate_dir(&dir)?;
    for program in ["steer", JOB_HOST] {
        std::fs::copy(target.join("debug").join(program), dir.join(program))
            .with_context(|| format!("cannot copy {program} to {}", dir.display()))?;
    }
    // Written last, so that an interrupted copy is not mistaken for a complete one.
    write(&built_from, &job_host)?;
    Ok(dir.join("steer"))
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
