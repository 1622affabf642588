//! Programs from conda-forge, installed once in `target/tools` with `micromamba`.

use crate::kubectl::on_path;
use crate::run::run;
use crate::tools::tools_dir;
use anyhow::{Context, Result};
use std::path::PathBuf;
use std::process::{Command, Stdio};

/// Returns the directory with the programs of some packages, installed as `name` in `target/tools`.
///
/// # Errors
/// When `micromamba` is missing, or a package is not available.
pub(crate) fn programs(name: &str, packages: &[&str]) -> Result<PathBuf> {
    let dir = tools_dir()?.join(name);
    let bin = dir.join("bin");
    if dir.join("whole").is_file() {
        return Ok(bin);
    }
    let micromamba =
        on_path("micromamba", std::env::var_os("PATH").as_deref()).context("there is no micromamba on PATH")?;
    println!("-- fetching conda-forge's {} once into {}", packages.join(", "), dir.display());
    if dir.exists() {
        std::fs::remove_dir_all(&dir).with_context(|| format!("cannot remove {}", dir.display()))?;
    }
    let mut install = Command::new(micromamba);
    install.args(["create", "--yes", "--quiet", "--no-rc", "--channel", "conda-forge", "--prefix"]).arg(&dir);
    run(install.args(packages).stdin(Stdio::null()).stdout(Stdio::null()))?;
    // Written last, so that an interrupted download is repeated.
    std::fs::write(dir.join("whole"), "").context("cannot mark the packages as complete")?;
    Ok(bin)
}

/// Returns the directory with an optimized control plane and kubectl, of the last version that conda-forge has.
///
/// # Errors
/// When they are not available.
pub(crate) fn kubernetes() -> Result<PathBuf> {
    programs("control-plane", &["kubernetes-server=1.34", "kubernetes-client", "etcd", "openssl", "curl"])
        .context("Kubernetes is not available; install micromamba, which fetches it from conda-forge")
}

/// Returns the directory with the kubelet for that control plane.
///
/// # Errors
/// When it is not available.
pub(crate) fn kubelet() -> Result<PathBuf> {
    programs("kubelet", &["kubernetes-node=1.34"])
}

/// Returns the directory with SeaweedFS.
///
/// # Errors
/// When it is not available.
pub(crate) fn seaweedfs() -> Result<PathBuf> {
    programs("applications/seaweedfs", &["seaweedfs=4"])
        .context("SeaweedFS is not available; install micromamba, which fetches it from conda-forge")
}
