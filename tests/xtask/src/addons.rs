//! `addons`: runs real cluster add-ons on two hosts with the routed network. This module provides the programs, and
//! `tests/conformance/addons.py` does the rest.

use crate::binaries::build_steer;
use crate::conformance::unpack_packages;
use crate::run::{root, run, target_dir};
use crate::tools::tools_dir;
use crate::{conda, go};
use anyhow::Result;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// The Debian packages for the registry and the images.
const PACKAGES: [&str; 8] =
    ["busybox", "coreutils", "docker-registry", "git", "postgresql-15", "procps", "redis-tools", "util-linux"];

/// The programs that `go install` builds, and their packages. The device plugin has no tagged versions.
const GO_PROGRAMS: [(&str, &str); 5] = [
    ("controller", "go.universe.tf/metallb/controller@v0.16.1"),
    ("generic-device-plugin", "github.com/squat/generic-device-plugin@v0.0.0-20260515115838-2cc50b05d4d2"),
    ("kube-state-metrics", "k8s.io/kube-state-metrics/v2@v2.20.0"),
    ("manager", "github.com/cloudnative-pg/cloudnative-pg/cmd/manager@v1.30.0"),
    ("speaker", "go.universe.tf/metallb/speaker@v0.16.1"),
];

/// Builds the program that parses a cluster's OpenAPI document, and returns its directory.
fn build_openapi_check(tools: &Path) -> Result<PathBuf> {
    let dir = tools.join("bin");
    let mut build = Command::new(go::toolchain()?.join("go"));
    build.args(["build", "-buildvcs=false", "-gcflags=all=-N -l -dwarf=false", "-ldflags=-s -w", "-o"]);
    build.arg(dir.join("openapi")).arg("./openapi").current_dir(root()?.join("tests/conformance/informer"));
    run(build.env("CGO_ENABLED", "0").env("GOWORK", "off").env_remove("GOROOT").stdin(Stdio::null()))?;
    Ok(dir)
}

/// Checks the add-ons that the options of `addons.py` select.
///
/// # Errors
/// When a tool is not available, or the build or an add-on fails.
pub(crate) fn addons(options: &[&str]) -> Result<()> {
    let tools = tools_dir()?.join("addons");
    // Despite its name, `argocd-cli` contains all of Argo CD's servers.
    let programs = conda::programs("addons/conda", &["argocd-cli=3.4.3", "kubernetes-client=1.34"])?;
    let mut dirs = vec![programs, build_openapi_check(&tools)?];
    for (name, package) in GO_PROGRAMS {
        dirs.push(go::program(name, package)?);
    }
    let installed = std::env::var_os("PATH").unwrap_or_default();
    let path = std::env::join_paths(dirs.into_iter().chain(std::env::split_paths(&installed)))?;
    unpack_packages(&PACKAGES, &tools.join("sysroot"))?;
    let steer = build_steer(&[])?;
    let mut tests = Command::new("python3");
    tests.arg("-B").arg(root()?.join("tests/conformance/addons.py")).arg("--tools").arg(&tools).args(options);
    tests.arg("--output").arg(target_dir()?.join("addons")).arg("--steer").arg(steer);
    run(tests.env("PATH", &path).stdin(Stdio::null()))
}
