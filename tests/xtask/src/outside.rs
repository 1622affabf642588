//! `outside`: uses the last commit as users do, by a git URL and without this repository's lock file.
//!
//! Every other check builds the versions in `Cargo.lock`. Users get the newest versions that the manifests allow, and only the
//! features of other crates that the manifests ask for.

use crate::cache::{Cache, REPORT_CRATES, UsedCrates};
use crate::files::write;
use crate::guides;
use crate::packages::with_libraries;
use crate::run::{DEV_PROFILE, Steps, capture, cargo, git, is_root, root, run, target_dir};
use anyhow::{Context, Result};
use serde_json::json;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The features that the guides name, each checked without the default ones.
const FEATURES: [&str; 3] = ["raft", "raft,testing", "kube,redis,sqlite"];

/// A temporary folder outside the checkout, where cargo finds neither our workspace nor our configuration.
struct Folder(PathBuf);

impl Drop for Folder {
    fn drop(&mut self) {
        if let Err(error) = std::fs::remove_dir_all(&self.0) {
            println!("   cannot remove {}: {error}", self.0.display());
        }
    }
}

/// Installs `steer`, and builds and runs a host program.
///
/// # Errors
/// Names the failed steps; all steps run.
pub(crate) fn outside() -> Result<()> {
    let url = format!("file://{}", root()?.display());
    let commit = git(&["rev-parse", "HEAD"])?;
    if !git(&["status", "--porcelain"])?.is_empty() {
        println!("-- uncommitted changes are not part of this check");
    }
    let folder = Folder(std::env::temp_dir().join(format!("steersman-outside-{}", std::process::id())));
    let dir = &folder.0;
    std::fs::create_dir(dir).with_context(|| format!("cannot make {}", dir.display()))?;
    write_host_crate(dir, &url, &commit)?;

    // `cargo install` would take the crates that it has built from another commit as up to date.
    run(&mut cargo_in(&root()?, &["clean", "--quiet", "--workspace"])?)?;

    let cache = Cache::restore("outside", target_dir()?.join("outside/debug"))?;
    let mut used = UsedCrates::default();
    let mut steps = Steps::default();
    steps.step("cargo install without --locked", || {
        let mut install = cargo_in(dir, &["install", "--quiet", "--debug", "--git", &url, "--rev", &commit])?;
        used.compile(install.arg(REPORT_CRATES).arg("--root").arg(dir).arg("steersman"))
    });
    steps.step("a host program with the default features runs a function and a container", || {
        used.compile(&mut cargo_in(dir, &["build", "--quiet", REPORT_CRATES])?)?;
        run_host(dir)
    });
    for features in FEATURES {
        steps.step(&format!("a host program with only {features}"), || {
            let features: Vec<String> = features.split(',').map(|name| format!("steersman/{name}")).collect();
            let mut check = cargo_in(dir, &["check", "--quiet", REPORT_CRATES, "--no-default-features", "--features"])?;
            // It stands in for the host's own choice of a feature of k8s-openapi.
            used.compile(check.arg(features.join(",")).env("K8S_OPENAPI_ENABLED_VERSION", "1.35"))
        });
    }
    steps.step("the guide of the small library, at first without a C compiler", || {
        run_small_library(&dir.join("small"), &url, &commit, &mut used)
    });
    // After a failed build, the list of its crates is incomplete.
    steps.finish()?;
    cache.save(&used);
    Ok(())
}

/// Prepares cargo in the folder. The results stay in `target/outside`, so that a later run reuses the dependencies.
fn cargo_in(dir: &Path, args: &[&str]) -> Result<Command> {
    let mut command = cargo(args)?;
    command.current_dir(dir).env("CARGO_TARGET_DIR", target_dir()?.join("outside"));
    Ok(command)
}

fn write_host_crate(dir: &Path, url: &str, commit: &str) -> Result<()> {
    let manifest = format!(
        r#"[package]
name = "host"
edition = "2024"

[dependencies]
steersman = {{ git = "{url}", rev = "{commit}", default-features = false }}
tokio = {{ version = "1", features = ["rt-multi-thread"] }}

[features]
default = ["steersman/default"]
{DEV_PROFILE}"#
    );
    std::fs::create_dir(dir.join("src"))?;
    std::fs::write(dir.join("Cargo.toml"), manifest)?;
    std::fs::write(dir.join("src/main.rs"), include_str!("../host/main.rs"))?;
    Ok(())
}

/// Runs the programs of the guide to `steersman-core`, one that uses openraft itself, and one that checks its refusals.
fn run_small_library(dir: &Path, url: &str, commit: &str, used: &mut UsedCrates) -> Result<()> {
    let manifest = format!(
        r#"[package]
name = "small"
edition = "2024"

[dependencies]
steersman = {{ package = "steersman-core", git = "{url}", rev = "{commit}" }}
tokio = {{ version = "1", features = ["macros", "rt"] }}
openraft = {{ version = "0.10", optional = true }}
toml = {{ version = "1", optional = true }}

[features]
all = ["steersman/postgres", "steersman/raft", "dep:openraft", "dep:toml"]
{DEV_PROFILE}"#
    );
    std::fs::create_dir_all(dir.join("src/bin"))?;
    write(&dir.join("Cargo.toml"), manifest)?;
    let guide = std::fs::read_to_string(root()?.join("docs/guides/small-library.md"))?;
    let mut sources = guides::sources(&guide);
    sources.extend([include_str!("../host/beside_openraft.rs"), include_str!("../host/without_server.rs")]);
    let names: Vec<String> = (1..=sources.len()).map(|step| format!("step-{step}")).collect();
    for (name, source) in names.iter().zip(sources) {
        write(&dir.join(format!("src/bin/{name}.rs")), source)?;
    }

    let programs = target_dir()?.join("outside/debug");
    used.compile(cargo_in(dir, &["build", "--quiet", REPORT_CRATES, "--bin=step-1"])?.env("CC", "false"))?;
    run(&mut Command::new(programs.join("step-1")))?;
    used.compile(&mut cargo_in(dir, &["build", "--quiet", REPORT_CRATES, "--bins", "--features=all"])?)?;
    names.iter().try_for_each(|name| run(Command::new(programs.join(name)).current_dir(dir)))
}

/// Loads the image of the host program with the installed `steer`, and runs the program.
fn run_host(dir: &Path) -> Result<()> {
    let data_dir = dir.join("state");
    let mut load = Command::new(dir.join("bin/steer"));
    load.env_clear().env("HOME", dir).args(["image", "load", "--data-dir"]).arg(&data_dir);
    run(load.arg(image_archive(dir)?))?;

    let program = target_dir()?.join("outside/debug/host");
    if !is_root()? {
        return run(Command::new(program).arg(data_dir));
    }
    // As root, a cluster may add devices and routes. It gets a network of its own for them.
    let script = r#"ip link set lo up && exec "$0" "$1""#;
    run(Command::new("unshare").args(["--net", "sh", "-c", script]).arg(program).arg(data_dir))
}

/// Writes the image of the host program's container in the format of `docker save`, and returns the file.
fn image_archive(dir: &Path) -> Result<PathBuf> {
    let image = dir.join("image");
    std::fs::create_dir(&image)?;
    std::fs::copy(with_libraries("busybox-static")?.join("bin/busybox"), image.join("busybox"))?;
    std::fs::write(image.join("greeting"), "written-into-the-image\n")?;
    let pack = |archive: &str, files: &[&str]| {
        run(Command::new("tar")
            .args(["--create", "--owner=0", "--group=0", "--file", archive])
            .args(files)
            .current_dir(&image))
    };
    pack("layer.tar", &["busybox", "greeting"])?;

    let sum = capture(Command::new("sha256sum").arg(image.join("layer.tar")))?;
    let digest = sum.split_whitespace().next().context("sha256sum printed nothing")?;
    let architecture = if cfg!(target_arch = "aarch64") { "arm64" } else { "amd64" };
    let rootfs = json!({"type": "layers", "diff_ids": [format!("sha256:{digest}")]});
    let config = json!({"os": "linux", "architecture": architecture, "config": {}, "rootfs": rootfs});
    let manifest = json!([{"Config": "config.json", "RepoTags": ["localhost/greeter:1"], "Layers": ["layer.tar"]}]);
    std::fs::write(image.join("config.json"), config.to_string())?;
    std::fs::write(image.join("manifest.json"), manifest.to_string())?;
    pack("image.tar", &["manifest.json", "config.json", "layer.tar"])?;
    Ok(image.join("image.tar"))
}
