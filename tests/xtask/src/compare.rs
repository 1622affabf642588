//! `compare`: sends the same requests to `steer` and to a real kube-apiserver. See `tests/compare`
//! for the requests and the comparison.

use crate::binaries::{Profile, build_steer};
use crate::conda;
use crate::kubectl::on_path;
use crate::run::run;
use anyhow::{Context, Result};
use std::path::PathBuf;
use std::process::Command;

/// Returns the directory with kube-apiserver, etcd and kubectl, which it downloads once.
///
/// # Errors
/// When they are not available.
pub(crate) fn kubernetes() -> Result<PathBuf> {
    conda::programs("control-plane", &["kubernetes-server=1.34", "kubernetes-client", "etcd", "openssl", "curl"])
        .context("Kubernetes is not available; install micromamba, which fetches it from conda-forge")
}

/// Downloads Kubernetes, builds both sides and compares them with these files, or with those of the
/// tree by default.
///
/// # Errors
/// When Kubernetes is not available, a build fails, or there are unexpected differences.
pub(crate) fn compare(files: &[&str]) -> Result<()> {
    let programs = kubernetes()?;
    let is_all = files.is_empty();
    let steer = build_steer(&["--bin", "compare"])?;
    let cwd = std::env::current_dir().context("cannot read the current directory")?;
    let files: Vec<PathBuf> = files.iter().map(|file| cwd.join(file)).collect();
    let kubectl =
        on_path("kubectl", Some(programs.as_os_str())).context("conda-forge's kubernetes-client has no kubectl")?;
    let mut compare = Command::new(steer.with_file_name("compare"));
    compare.args(files).env("STEERSMAN_KUBERNETES", &programs).env("STEERSMAN_BIN", &steer);
    run(compare.env("STEERSMAN_KUBECTLS", kubectl))?;
    if !is_all {
        return Ok(());
    }
    run(Profile::Suite.cargo(&["test", "--quiet", "--test", "wire", "lives"])?.env("STEERSMAN_RECORD_LIVES", programs))
}
