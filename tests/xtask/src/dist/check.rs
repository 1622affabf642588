//! `dist --check`: installs, starts, updates and removes the Debian package in an emulated machine,
//! whose disk and memory run out and whose power fails in between.

use super::contents::Contents;
use super::elf::Requirements;
use super::{VERSION, archives};
use crate::machine::{self, Boot, Kernel, Machine};
use anyhow::{Context, Result};
use std::path::Path;

const BOOTS: [Boot<'static>; 2] = [
    Boot { script: "first-boot", last_line: "the power fails now" },
    Boot { script: "second-boot", last_line: "the installation is good" },
];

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
    let files = [(package.to_owned(), "first.deb".to_owned()), (next.clone(), "second.deb".to_owned())];
    let checked =
        Kernel::current().and_then(|kernel| machine::run(&Machine { kernel, files: &files, cores: 2 }, &BOOTS));
    std::fs::remove_file(&next).with_context(|| format!("cannot remove {}", next.display()))?;
    checked
}
