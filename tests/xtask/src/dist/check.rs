//! `dist --check`: installs the packages and uses them.

use super::contents::Contents;
use super::elf::Requirements;
use super::{VERSION, archives};
use crate::arch::Arch;
use crate::machine::{self, Boot, Kernel, Machine};
use crate::run::{root, run};
use anyhow::{Context, Result};
use std::path::Path;
use std::process::{Command, Stdio};

/// The life of an installation: it is started, updated and removed. In between, the disk and the memory run out, and
/// the power fails.
const LIFE: [Boot<'static>; 2] = [
    Boot { script: "first-boot", last_line: "the power fails now" },
    Boot { script: "second-boot", last_line: "the installation is good" },
];

/// The parts that depend on the architecture: process pods, and then containers with the router.
const PODS: [Boot<'static>; 2] = [
    Boot { script: "shop", last_line: "the shop works" },
    Boot { script: "short", last_line: "all checks have passed" },
];

/// Checks the wheel, the npm packages, the image and the install script in `dir`.
///
/// # Errors
/// When a step fails.
pub(super) fn on_this_host(dir: &Path) -> Result<()> {
    let mut script = Command::new("python3");
    script.arg("-B").arg(root()?.join("tests/conformance/installs.py"));
    run(script.args(["--version", VERSION, "--packages"]).arg(dir).stdin(Stdio::null()))
}

/// Checks the Debian package in an emulated machine of its architecture.
///
/// # Errors
/// When a step fails, with the output of the machine.
pub(super) fn in_machine(contents: &Contents, needs: &Requirements, package: &Path, dir: &Path) -> Result<()> {
    let kernel = Kernel::current(contents.arch)?;
    let first = (package.to_owned(), "first.deb".to_owned());
    if contents.arch == Arch::Aarch64 {
        let files = [first, (root()?.join("docs/examples/shop.yaml"), "shop.yaml".to_owned())];
        return machine::run(&Machine { kernel, files: &files, cores: 1 }, &PODS);
    }
    // The same files as a newer version.
    let next = archives::deb(contents, needs, &format!("{VERSION}+next"), dir)?;
    let files = [first, (next.clone(), "second.deb".to_owned())];
    let checked = machine::run(&Machine { kernel, files: &files, cores: 2 }, &LIFE);
    std::fs::remove_file(&next).with_context(|| format!("cannot remove {}", next.display()))?;
    checked
}
