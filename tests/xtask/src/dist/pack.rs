//! The wheel, the npm packages, the OCI image and the install script. The scripts in `tests/xtask/pack` write them,
//! since Python has zip, tar and SHA-256 without further dependencies.

use super::archives::epoch;
use super::contents::Contents;
use super::elf::Requirements;
use crate::packages::download_with_options;
use crate::run::{capture, root};
use anyhow::{Context, Result};
use std::path::{Path, PathBuf};
use std::process::Command;

/// Debian's packages in the image: the libraries of `steer`, and a shell.
const IMAGE_BASE: [&str; 3] = ["libc6", "libgcc-s1", "busybox-static"];

/// Writes the files to `dir`, and returns them.
///
/// # Errors
/// When Python 3.11 or a package of Debian is not available, or a file cannot be written.
pub(super) fn pack(contents: &Contents, needs: &Requirements, version: &str, dir: &Path) -> Result<Vec<PathBuf>> {
    let downloads = dir.join("image-base");
    let base = download_with_options(&IMAGE_BASE, &contents.arch.apt_options(IMAGE_BASE[0])?, &downloads)?;
    let glibc = format!("{}.{}", needs.glibc.0, needs.glibc.1);
    let mut script = Command::new("python3");
    script.arg("-B").arg(root()?.join("tests/xtask/pack/pack.py"));
    script.args(["--version", version, "--arch", contents.arch.name(), "--glibc", &glibc, "--epoch", &epoch()?]);
    script.arg("--contents").arg(&contents.dir).arg("--output").arg(dir).args(base);
    let files = capture(&mut script).context("cannot write the wheel, the npm packages and the image")?;
    std::fs::remove_dir_all(&downloads).context("cannot remove the packages of the image")?;
    Ok(files.lines().map(PathBuf::from).collect())
}
