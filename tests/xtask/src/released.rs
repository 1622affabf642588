//! `released` and `semver`: this tree beside the commits whose interfaces it promises to keep. See `docs/compatibility.md`.

use crate::binaries::build_steer;
use crate::kubectl::kubectls;
use crate::run::{Steps, cargo, run, target_dir};
use crate::semver_report::breaking_changes;
use crate::tools;
use anyhow::{Context, Result, ensure};
use std::path::{Path, PathBuf};
use std::process::Command;

/// The commits that count as released, oldest first.
const COMMITS: [&str; 3] = ["790b5b7", "accfa4c6", "460ebdc3"];

/// The crates that programs reach through `steersman`, and the store that the guides use.
const CRATES: [&str; 6] = [
    "steersman",
    "steersman-application",
    "steersman-domain",
    "steersman-http",
    "steersman-kubernetes",
    "steersman-store",
];

/// Runs the servers and agents of each released commit beside those of this tree, in one cluster.
///
/// # Errors
/// When a build or a scenario fails; all commits are tried.
pub(crate) fn mixed(filter: Option<&str>) -> Result<()> {
    println!("-- building steer and the scenarios");
    let steer = build_steer(&["--bin", "mixed"])?;
    let kubectls = std::env::join_paths(kubectls()?).context("a path to kubectl holds a colon")?;
    let mut steps = Steps::default();
    for commit in COMMITS {
        steps.step(commit, || {
            let mut scenarios = Command::new(steer.with_file_name("mixed"));
            scenarios.args(filter).env("STEERSMAN_KUBECTLS", &kubectls).env("STEERSMAN_BIN", &steer);
            run(scenarios.env("STEERSMAN_RELEASED", released_binary(commit)?))
        });
    }
    steps.finish()
}

/// Returns `steer` of a commit, building it if it is not there.
fn released_binary(commit: &str) -> Result<PathBuf> {
    let binary = release_dir(commit)?.join("steer");
    if binary.is_file() {
        return Ok(binary);
    }
    println!("-- building steer of {commit} once, which takes some minutes");
    let target = release_dir(commit)?.join("target");
    let mut build = cargo(&["build", "--quiet", "--locked", "--package", "steersman", "--bin", "steer"])?;
    run(build.current_dir(source(commit)?).env("CARGO_TARGET_DIR", &target))?;
    std::fs::rename(target.join("debug/steer"), &binary).context("cargo built no steer")?;
    std::fs::remove_dir_all(&target).with_context(|| format!("cannot remove {}", target.display()))?;
    Ok(binary)
}

/// Compares the public API of each crate with that of each released commit by `cargo semver-checks`.
///
/// # Errors
/// When the API cannot be described, or has a breaking change; all crates are compared.
pub(crate) fn semver() -> Result<()> {
    let tool = tools::cargo_semver_checks()?;
    let current = release_dir("current")?.join("api");
    describe(&crate::run::root()?, &current)?;
    let mut steps = Steps::default();
    for commit in COMMITS {
        let released = release_dir(commit)?.join("api");
        if !released.join("whole").is_file() {
            describe(&source(commit)?, &released)?;
            // Written last, so that an interrupted description is repeated.
            std::fs::write(released.join("whole"), "").context("cannot mark the description as complete")?;
        }
        for name in CRATES {
            let file = format!("{}.json", name.replace('-', "_"));
            steps.step(&format!("{name} of {commit}"), || compare(&tool, &released.join(&file), &current.join(&file)));
        }
    }
    steps.finish()
}

/// Compares two descriptions of a crate.
fn compare(tool: &Path, released: &Path, current: &Path) -> Result<()> {
    let mut check = Command::new(tool);
    check.args(["semver-checks", "--release-type", "minor", "--color", "never"]);
    check.arg("--baseline-rustdoc").arg(released).arg("--current-rustdoc").arg(current);
    let output = check.output().context("cannot start cargo-semver-checks")?;
    match breaking_changes(&String::from_utf8_lossy(&output.stdout)) {
        Some(changes) => ensure!(changes.is_empty(), "\n{}", changes.join("\n")),
        None => ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr)),
    }
    Ok(())
}

/// Writes the API of the crates in this workspace as rustdoc's JSON into a folder.
fn describe(workspace: &Path, into: &Path) -> Result<()> {
    println!("-- describing the API of {}", workspace.display());
    // All commits share the results for third-party crates. Cargo would also take their own crates for the same.
    let target = target_dir()?.join("released/documentation");
    let mut clean = cargo(&["clean", "--quiet", "--workspace"])?;
    run(clean.current_dir(workspace).env("CARGO_TARGET_DIR", &target))?;
    let mut doc = cargo(&["doc", "--quiet", "--locked", "--no-deps", "--lib", "--all-features"])?;
    doc.args(CRATES.iter().flat_map(|name| ["--package", name])).current_dir(workspace);
    // rustdoc's JSON is unstable. The feature `kube` requires a Kubernetes version.
    doc.env("RUSTC_BOOTSTRAP", "1").env("RUSTDOCFLAGS", "-Z unstable-options --output-format json");
    run(doc.env("K8S_OPENAPI_ENABLED_VERSION", "1.35").env("CARGO_TARGET_DIR", &target))?;
    std::fs::create_dir_all(into).with_context(|| format!("cannot make {}", into.display()))?;
    for name in CRATES {
        let file = format!("{}.json", name.replace('-', "_"));
        std::fs::copy(target.join("doc").join(&file), into.join(&file))
            .with_context(|| format!("rustdoc wrote no {file}"))?;
    }
    Ok(())
}

/// Returns the directory for the source and the builds of a commit.
fn release_dir(commit: &str) -> Result<PathBuf> {
    Ok(target_dir()?.join("released").join(commit))
}

/// Returns the source of a commit, unpacked from the repository if it is not there.
fn source(commit: &str) -> Result<PathBuf> {
    let source = release_dir(commit)?.join("source");
    if source.join("Cargo.toml").is_file() {
        return Ok(source);
    }
    std::fs::create_dir_all(&source).with_context(|| format!("cannot make {}", source.display()))?;
    let archive = release_dir(commit)?.join("source.tar");
    let mut git = Command::new("git");
    git.current_dir(crate::run::root()?).args(["archive", "--format=tar", "--output"]).arg(&archive).arg(commit);
    run(&mut git).context("this needs the history of the repository: run `git fetch --unshallow`")?;
    run(Command::new("tar").arg("--extract").arg("--file").arg(&archive).arg("--directory").arg(&source))?;
    std::fs::remove_file(&archive).with_context(|| format!("cannot remove {}", archive.display()))?;
    Ok(source)
}
