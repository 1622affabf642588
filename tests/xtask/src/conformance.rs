//! `conformance`: runs Kubernetes' own tests against `steer up` with real containers. This module
//! provides the programs, and `tests/conformance/run.py` does the rest. The first build takes many
//! minutes, so `test` leaves it out.

use crate::binaries::build_steer;
use crate::clients::GO;
use crate::kubernetes_module::KubernetesModule;
use crate::packages::download_with_dependencies;
use crate::run::{root, run, target_dir};
use crate::tools::tools_dir;
use anyhow::{Context, Result};
use std::path::Path;
use std::process::{Command, Stdio};

/// The Debian packages of the registry, and those that the test images are made of.
const PACKAGES: [&str; 15] = [
    "apache2-bin",
    "bash",
    "bind9-dnsutils",
    "busybox",
    "coreutils",
    "curl",
    "docker-registry",
    "iperf",
    "iproute2",
    "libc-bin",
    "netcat-openbsd",
    "nginx",
    "procps",
    "util-linux",
    "wget",
];

/// The suite with the programs that it calls, and the programs of the test images.
const PROGRAMS: [&str; 8] =
    ["e2e.test", "ginkgo", "kubectl", "agnhost", "etcd", "nonewprivs", "regression-issue-74839", "sample-apiserver"];

/// Runs the tests that the options of `run.py` select, and prints those that fail.
///
/// # Errors
/// When a tool is not available, or a build or a test fails.
pub(crate) fn conformance(options: &[&str]) -> Result<()> {
    let (module, options) = KubernetesModule::from_options(options)?;
    let tools = tools_dir()?.join("conformance");
    unpack_packages(&PACKAGES, &tools.join("sysroot"))?;
    let programs = module.build(&PROGRAMS)?;
    let steer = build_steer(&[])?;
    let installed = std::env::var_os("PATH").unwrap_or_default();
    let path =
        std::env::join_paths([programs.clone(), GO.dir()?].into_iter().chain(std::env::split_paths(&installed)))?;
    let mut tests = Command::new("python3");
    tests.arg(root()?.join("tests/conformance/run.py")).args(options);
    tests.args(["--kubernetes-version", module.version()]).arg("--tools").arg(tools).arg("--programs").arg(programs);
    tests.arg("--output").arg(target_dir()?.join("conformance")).arg("--steer").arg(steer);
    run(tests.env("PATH", path).stdin(Stdio::null()))
}

/// Unpacks the packages and all their dependencies once.
///
/// # Errors
/// When a package is not available.
pub(crate) fn unpack_packages(packages: &[&str], dir: &Path) -> Result<()> {
    let mark = dir.join("packages");
    let wanted = packages.join("\n");
    if std::fs::read_to_string(&mark).is_ok_and(|unpacked| unpacked == wanted) {
        return Ok(());
    }
    println!("-- fetching the packages of the test images once into {}", dir.display());
    let cache = dir.join("downloads");
    for package in download_with_dependencies(packages, &cache)? {
        run(Command::new("dpkg-deb").arg("-x").arg(package).arg(dir))?;
    }
    std::fs::remove_dir_all(&cache).context("cannot remove the packages")?;
    // Written last, so that an interrupted download is repeated.
    std::fs::write(mark, wanted).context("cannot mark the packages as complete")
}
