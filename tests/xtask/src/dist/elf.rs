//! The system requirements of a binary.

use crate::run::capture;
use anyhow::{Context, Result};
use std::path::Path;
use std::process::Command;

/// Libraries of a binary, and the version of glibc that has all its symbols.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Requirements {
    pub(super) glibc: (u32, u32),
    pub(super) libraries: Vec<String>,
}

/// Reads them with `readelf`, for binaries of any architecture.
///
/// # Errors
/// When the file is not such a binary.
pub(super) fn requirements(binary: &Path) -> Result<Requirements> {
    let args = ["--wide", "--dynamic", "--version-info"];
    let output = capture(Command::new("readelf").args(args).arg(binary).env("LC_ALL", "C"))?;
    parse(&output).with_context(|| format!("{} is not linked against glibc", binary.display()))
}

fn parse(output: &str) -> Option<Requirements> {
    let version = |word: &str| {
        let mut numbers = word.strip_prefix("GLIBC_")?.split('.').map(str::parse);
        Some((numbers.next()?.ok()?, numbers.next()?.ok()?))
    };
    let glibc = output.split_whitespace().filter_map(version).max()?;
    let library = |line: &str| Some(line.split_once("(NEEDED)")?.1.split_once('[')?.1.split_once(']')?.0.to_owned());
    Some(Requirements { glibc, libraries: output.lines().filter_map(library).collect() })
}

impl Requirements {
    /// Returns the packages of Debian that have these libraries.
    pub(super) fn packages(&self) -> String {
        let libc = format!("libc6 (>= {}.{})", self.glibc.0, self.glibc.1);
        let has_unwinder = self.libraries.iter().any(|library| library.starts_with("libgcc_s"));
        if has_unwinder { format!("{libc}, libgcc-s1 | libgcc1") } else { libc }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_highest_version_counts() {
        let output = " 0x0000000000000001 (NEEDED)             Shared library: [libgcc_s.so.1]\n \
            0x0000000000000001 (NEEDED)             Shared library: [libc.so.6]\n\
            \x20 000000: Version: 1  File: libc.so.6  Cnt: 3\n  0x0010:   Name: GLIBC_2.9  Flags: none  Version: 4\n\
            \x20 0x0020:   Name: GLIBC_2.28  Flags: none  Version: 3\n  0x0030:   Name: GLIBC_2.2.5  Flags: none  Version: 2\n";
        let needs = parse(output).expect("a binary");
        assert_eq!(
            (needs.glibc, needs.libraries.as_slice()),
            ((2, 28), &["libgcc_s.so.1".into(), "libc.so.6".into()][..])
        );
        assert_eq!(needs.packages(), "libc6 (>= 2.28), libgcc-s1 | libgcc1");
        assert_eq!(parse("There is no dynamic section in this file."), None);
    }
}
