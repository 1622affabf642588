//! The `docker` and `docker-compose` scripts that `steer shims install` writes.

use crate::local::shell_quote;
use std::ffi::OsStr;
use std::fs::File;
use std::io::Read as _;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

/// The start of every shim. It tells our scripts from other programs, which must never be changed.
const HEADER: &str = "#!/bin/sh\n# Steersman shim. To remove it, run `steer shims uninstall`.\n";
/// The variable in which a shim passes its own name.
pub(crate) const SHIM_VARIABLE: &str = "STEER_SHIM";

/// Returns a script called `name` that runs `steer` with these first arguments.
pub(crate) fn script(name: &str, steer: &str, arguments: &str) -> String {
    format!("{HEADER}{SHIM_VARIABLE}={name} exec {} {arguments} \"$@\"\n", shell_quote(steer))
}

pub(crate) fn is_shim(file: &Path) -> bool {
    let mut start = [0; HEADER.len()];
    file.is_file()
        && File::open(file).and_then(|mut file| file.read_exact(&mut start)).is_ok()
        && start == HEADER.as_bytes()
}

/// Searches a `PATH` for a program that is not one of our shims.
pub(crate) fn find_other_program(path: &OsStr, name: &str) -> Option<PathBuf> {
    std::env::split_paths(path).map(|dir| dir.join(name)).find(|file| is_program(file) && !is_shim(file))
}

fn is_program(file: &Path) -> bool {
    file.metadata().is_ok_and(|meta| meta.is_file() && meta.permissions().mode() & 0o111 != 0)
}
