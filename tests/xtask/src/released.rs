//! `released` and `semver`: this tree beside the commit whose interfaces it promises to keep. See `docs/compatibility.md`.

use crate::binaries::build_steer;
use crate::kubectl::kubectls;
use crate::run::{Steps, cargo, run, target_dir};
use crate::semver_report::breaking_changes;
use crate::tools;
use anyhow::{Context, Result, ensure};
use std::path::{Path, PathBuf};
use std::process::Command;

/// The commit that counts as released.
const COMMIT: &str = "790b5b7";

/// The crates that programs reach through `steersman`, and the store that the guides use.
const CRATES: [&str; 6] = [
    "steersman",
    "steersman-application",
    "steersman-domain",
    "steersman-http",
    "steersman-kubernetes",
    "steersman-store",
];

/// Builds the released `steer` once and runs its servers and agents beside those of this tree, in one cluster.
///
/// # Errors
/// When a build or a scenario fails.
pub(crate) fn mixed(filter: Option<&str>) -> Result<()> {
    let source = source()?;
    println!("-- building steer of {COMMIT}, which takes some minutes the first time");
    let mut build = Command::new("nice");
    let command = cargo(&["build", "--quiet", "--locked", "--package", "steersman", "--bin", "steer"])?;
    build.arg(command.get_program()).args(command.get_args()).current_dir(&source);
    for (name, _) in command.get_envs() {
        build.env_remove(name);
    }
    let target = release_dir()?.join("target");
    run(build.env("CARGO_TARGET_DIR", &target))?;
    println!("-- building steer and the scenarios");
    build_steer(&["--tests", "--bin", "mixed"])?;
    let debug = target_dir()?.join("debug");
    let mut scenarios = Command::new(debug.join("mixed"));
    let kubectls = std::env::join_paths(kubectls()?).context("a path to kubectl holds a colon")?;
    scenarios.args(filter).env("STEERSMAN_KUBECTLS", kubectls).env("STEERSMAN_BIN", debug.join("steer"));
    run(scenarios.env("STEERSMAN_RELEASED", target.join("debug/steer")))
}

/// Compares the public API of each crate with that of the released commit by `cargo semver-checks`.
///
/// # Errors
/// When the API cannot be described, or has a breaking change; all crates are compared.
pub(crate) fn semver() -> Result<()> {
    let tool = tools::cargo_semver_checks()?;
    let (released, current) = (release_dir()?.join("api"), release_dir()?.join("api-now"));
    if !released.join("whole").is_file() {
        describe(&source()?, &released)?;
        // Written last, so that an interrupted description is repeated.
        std::fs::write(released.join("whole"), "").context("cannot mark the description as complete")?;
    }
    describe(&crate::run::root()?, &current)?;
    let mut steps = Steps::default();
    for name in CRATES {
        let file = format!("{}.json", name.replace('-', "_"));
        steps.step(name, || {
            let mut check = Command::new(&tool);
            check.args(["semver-checks", "--release-type", "minor"]);
            check.arg("--baseline-rustdoc").arg(released.join(&file));
            check.arg("--current-rustdoc").arg(current.join(&file)).args(["--color", "never"]);
            let output = check.output().context("cannot start cargo-semver-checks")?;
            match breaking_changes(&String::from_utf8_lossy(&output.stdout)) {
                Some(changes) => ensure!(changes.is_empty(), "\n{}", changes.join("\n")),
                None => ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr)),
            }
            Ok(())
        });
    }
    steps.finish()
}

/// Writes the API of the crates in this workspace as rustdoc's JSON into a folder.
fn describe(workspace: &Path, into: &Path) -> Result<()> {
    println!("-- describing the API of {}", workspace.display());
    let target = release_dir()?.join("documentation");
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

/// Returns the directory for the source and the builds of the released commit.
fn release_dir() -> Result<PathBuf> {
    Ok(target_dir()?.join("released").join(COMMIT))
}

/// Returns the released source, unpacked from the repository if it is not there.
fn source() -> Result<PathBuf> {
    let source = release_dir()?.join("source");
    if source.join("Cargo.toml").is_file() {
        return Ok(source);
    }
    std::fs::create_dir_all(&source).with_context(|| format!("cannot make {}", source.display()))?;
    let archive = release_dir()?.join("source.tar");
    let mut git = Command::new("git");
    git.current_dir(crate::run::root()?).args(["archive", "--format=tar", "--output"]).arg(&archive).arg(COMMIT);
    run(&mut git).context("this needs the history of the repository: run `git fetch --unshallow`")?;
    run(Command::new("tar").arg("--extract").arg("--file").arg(&archive).arg("--directory").arg(&source))?;
    std::fs::remove_file(&archive).with_context(|| format!("cannot remove {}", archive.display()))?;
    Ok(source)
}
