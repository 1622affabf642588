//! npm packages, downloaded once to `target/tools`. Tests only read their files; nothing of them is
//! executed here.

use crate::run::run;
use crate::tools::tools_dir;
use anyhow::{Context, Result};
use std::path::PathBuf;
use std::process::{Command, Stdio};

/// Returns the directory with the files of a package, given as `NAME@VERSION`.
///
/// # Errors
/// When `npm` is missing, or the package is not available.
pub(crate) fn files(package: &str) -> Result<PathBuf> {
    let dir = tools_dir()?.join("npm").join(package);
    let files = dir.join("package");
    if dir.join("whole").is_file() {
        return Ok(files);
    }
    println!("-- fetching npm's {package} once into {}", dir.display());
    if dir.exists() {
        std::fs::remove_dir_all(&dir).with_context(|| format!("cannot remove {}", dir.display()))?;
    }
    std::fs::create_dir_all(&dir).with_context(|| format!("cannot make {}", dir.display()))?;
    let mut pack = Command::new("npm");
    // npm verifies the checksum from the registry.
    run(pack.args(["pack", "--silent", package]).current_dir(&dir).stdin(Stdio::null()).stdout(Stdio::null()))?;
    let entries = std::fs::read_dir(&dir).with_context(|| format!("cannot read {}", dir.display()))?;
    let archive =
        entries.flatten().map(|entry| entry.path()).find(|path| path.extension().is_some_and(|end| end == "tgz"));
    let archive = archive.with_context(|| format!("npm packed no {package}"))?;
    run(Command::new("tar").arg("-xzf").arg(&archive).current_dir(&dir))?;
    std::fs::remove_file(&archive).with_context(|| format!("cannot remove {}", archive.display()))?;
    // Written last, so that an interrupted download is repeated.
    std::fs::write(dir.join("whole"), "").context("cannot mark the package as complete")?;
    Ok(files)
}
