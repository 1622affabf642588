//! Directories whose files nobody expects to survive an update, even if they are declared as volumes.

use std::path::Path;

/// Directories that hold libraries or build output. People put a volume on one of these only so that a bind-mounted
/// source folder does not hide it, and they expect a new image to replace its files.
const BUILD_DIRECTORIES: [&str; 14] = [
    "node_modules",
    "vendor",
    "bower_components",
    ".venv",
    "venv",
    "__pycache__",
    "target",
    "build",
    "_build",
    "deps",
    "dist",
    ".next",
    ".nuxt",
    ".cache",
];

/// Many images declare these as volumes only to keep writes out of the container's layer.
const SCRATCH_DIRECTORIES: [&str; 5] = ["/tmp", "/run", "/var/tmp", "/var/run", "/var/cache"];

/// Returns whether a directory holds only scratch files, libraries or build output.
pub fn is_disposable(path: &Path) -> bool {
    is_build_directory(path) || SCRATCH_DIRECTORIES.iter().any(|scratch| path.starts_with(scratch))
}

/// Returns whether a directory holds libraries or build output, judging by its name.
pub fn is_build_directory(path: &Path) -> bool {
    path.file_name().is_some_and(|name| BUILD_DIRECTORIES.iter().any(|known| name == *known))
}
