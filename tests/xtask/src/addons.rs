//! `addons`: runs Argo CD and a device plugin on two hosts with the routed network. This module provides the programs,
//! and `tests/conformance/addons.py` does the rest.

use crate::binaries::build_steer;
use crate::conformance::unpack_packages;
use crate::run::{root, run, target_dir};
use crate::tools::tools_dir;
use crate::{conda, go};
use anyhow::Result;
use std::process::{Command, Stdio};

/// The Debian packages for the registry and the images.
const PACKAGES: [&str; 7] = ["busybox", "coreutils", "docker-registry", "git", "procps", "redis-tools", "util-linux"];

/// The device plugin's Go module, which has no tagged versions.
const DEVICE_PLUGIN: &str = "github.com/squat/generic-device-plugin@v0.0.0-20260515115838-2cc50b05d4d2";

/// Checks the add-ons that the options of `addons.py` select.
///
/// # Errors
/// When a tool is not available, or the build or an add-on fails.
pub(crate) fn addons(options: &[&str]) -> Result<()> {
    let tools = tools_dir()?.join("addons");
    // Despite its name, `argocd-cli` contains all of Argo CD's servers.
    let programs = conda::programs("addons/conda", &["argocd-cli=3.4.3", "kubernetes-client=1.34"])?;
    let plugin = go::program("generic-device-plugin", DEVICE_PLUGIN)?;
    let installed = std::env::var_os("PATH").unwrap_or_default();
    let path = std::env::join_paths([programs, plugin].into_iter().chain(std::env::split_paths(&installed)))?;
    unpack_packages(&PACKAGES, &tools.join("sysroot"))?;
    let steer = build_steer(&[])?;
    let mut tests = Command::new("python3");
    tests.arg("-B").arg(root()?.join("tests/conformance/addons.py")).arg("--tools").arg(&tools).args(options);
    tests.arg("--output").arg(target_dir()?.join("addons")).arg("--steer").arg(steer);
    run(tests.env("PATH", &path).stdin(Stdio::null()))
}
