//! `applications`: runs Traefik, Prometheus, Alertmanager, etcd, SeaweedFS and JupyterHub on two hosts with the routed
//! network. This module provides the programs, and `tests/conformance/applications.py` does the rest.

use crate::binaries::build_steer;
use crate::conda;
use crate::conformance::unpack_packages;
use crate::run::{root, run, target_dir};
use crate::tools::tools_dir;
use anyhow::Result;
use std::process::{Command, Stdio};

/// The Debian packages of the registry, and those that the images are made of.
const PACKAGES: [&str; 9] = [
    "busybox",
    "coreutils",
    "docker-registry",
    "libstdc++6",
    "nginx",
    "procps",
    "prometheus-alertmanager",
    "prometheus-node-exporter",
    "util-linux",
];

/// JupyterHub's packages in PyPI. conda-forge lacks its spawner.
const JUPYTER: [&str; 4] =
    ["configurable-http-proxy==0.4.0", "jupyter-server==2.21.3", "jupyterhub==6.1.1", "jupyterhub-kubespawner==7.1.0"];

/// Installs JupyterHub in a Python of its own, which becomes an image.
fn install_jupyter() -> Result<()> {
    let programs = conda::programs("applications/jupyter", &["python=3.12", "pip"])?;
    let mut pip = Command::new(programs.join("python"));
    pip.args(["-m", "pip", "install", "--quiet", "--disable-pip-version-check", "--root-user-action=ignore"]);
    run(pip.arg("--only-binary=:all:").args(JUPYTER).stdin(Stdio::null()))
}

/// Checks the applications that the options of `applications.py` select.
///
/// # Errors
/// When a tool is not available, or the build or an application fails.
pub(crate) fn applications(options: &[&str]) -> Result<()> {
    let script = root()?.join("tests/conformance/applications.py");
    let tools = tools_dir()?.join("applications");
    let servers = conda::programs("applications/conda", &["traefik=3", "prometheus=2"])?;
    let seaweedfs = conda::seaweedfs()?;
    install_jupyter()?;
    let installed = std::env::var_os("PATH").unwrap_or_default();
    let path = std::env::join_paths(
        [servers, seaweedfs, conda::kubernetes()?].into_iter().chain(std::env::split_paths(&installed)),
    )?;
    unpack_packages(&PACKAGES, &tools.join("sysroot"))?;
    let steer = build_steer(&[])?;
    let mut tests = Command::new("python3");
    tests.arg(script).arg("--tools").arg(&tools).args(options);
    tests.arg("--output").arg(target_dir()?.join("applications")).arg("--steer").arg(steer);
    run(tests.env("PATH", &path).stdin(Stdio::null()))
}
