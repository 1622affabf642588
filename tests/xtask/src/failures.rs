//! `failures`: records failures on real kubelets, for the tests of the diagnosis. This module provides the programs,
//! and `tests/conformance/failures.py` does the rest.

use crate::conda;
use crate::packages::with_libraries;
use crate::run::{root, run, target_dir};
use anyhow::Result;
use std::process::{Command, Stdio};

/// Debian's packages, each with the directory of its programs.
const PACKAGES: [(&str, &str); 5] = [
    ("busybox-static", "bin"),
    ("containerd", "usr/bin"),
    ("runc", "usr/sbin"),
    ("containernetworking-plugins", "usr/lib/cni"),
    ("docker-registry", "usr/bin"),
];

/// Records the cases of `tests/recordings`, with the options of `failures.py`.
///
/// # Errors
/// When a program is not available, or the cluster does not start.
pub(crate) fn failures(options: &[&str]) -> Result<()> {
    let mut path = vec![conda::kubernetes()?, conda::kubelet()?];
    for (package, programs) in PACKAGES {
        path.push(with_libraries(package)?.join(programs));
    }
    path.extend(std::env::split_paths(&std::env::var_os("PATH").unwrap_or_default()));
    let mut record = Command::new("python3");
    record.arg("-B").arg(root()?.join("tests/conformance/failures.py"));
    record.arg("--output").arg(target_dir()?.join("failures")).args(options);
    run(record.env("PATH", std::env::join_paths(path)?).stdin(Stdio::null()))
}
