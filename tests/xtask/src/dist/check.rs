//! `dist --check`: installs, starts, updates and removes the Debian package in an emulated machine,
//! whose disk and memory run out and whose power fails in between.

use super::contents::Contents;
use super::elf::Requirements;
use super::{VERSION, archives, machine};
use anyhow::{Context, Result};
use std::path::Path;

/// Runs the checks. The package for another architecture has only been started, by emulation.
///
/// # Errors
/// When a step fails, with the output of the machine.
pub(super) fn check(contents: &Contents, needs: &Requirements, package: &Path, dir: &Path) -> Result<()> {
    if !contents.arch.is_native() {
        println!("   the binary starts; installations are checked on its native architecture");
        return Ok(());
    }
    // The same files as a newer version.
    let next = archives::deb(contents, needs, &format!("{VERSION}+next"), dir)?;
    let checked = machine::run(&[(package, "first.deb"), (&next, "second.deb")]);
    std::fs::remove_file(&next).with_context(|| format!("cannot remove {}", next.display()))?;
    checked
}
