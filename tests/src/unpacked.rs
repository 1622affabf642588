//! Programs of Debian packages, as provided by `cargo xtask test --all`: installed, or unpacked in a
//! directory with their libraries.

use std::path::Path;
use std::process::Command;

/// Configures a program below `root` to use the libraries there. Nothing is needed if `root` is
/// `/`.
pub fn set_library_path(command: &mut Command, root: &Path) {
    if root == Path::new("/") {
        return;
    }
    let dirs = ["usr/lib", "lib"].iter().flat_map(|lib| {
        let lib = root.join(lib);
        let arch_dir = lib.join(format!("{}-linux-gnu", std::env::consts::ARCH));
        // One library is in a subdirectory.
        [arch_dir.join("pulseaudio"), arch_dir, lib]
    });
    command.env("LD_LIBRARY_PATH", std::env::join_paths(dirs).expect("no colons"));
}

/// Returns a command for a program of the package whose directory is in a variable.
///
/// # Panics
/// When the variable is not set.
#[must_use]
pub fn program(variable: &str, name: &str) -> Command {
    let root =
        std::env::var_os(variable).unwrap_or_else(|| panic!("{variable} is not set: run `cargo xtask test --all`"));
    let mut command = Command::new(Path::new(&root).join("usr/bin").join(name));
    set_library_path(&mut command, Path::new(&root));
    command
}
