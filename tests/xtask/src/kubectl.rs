//! The kubectl versions for end-to-end tests: Debian 12's (1.20), downloaded once, and a recent one: that of
//! the machine, or else of Debian 13.

use crate::packages::{programs, unpack_later};
use crate::run::capture;
use crate::tools::tools_dir;
use anyhow::{Context, Result};
use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// The Debian package with kubectl 1.20, the oldest supported client.
const PACKAGE: &str = "kubernetes-client";

/// Returns the paths of all kubectl binaries to test with, Debian's first.
///
/// # Errors
/// When Debian's is not available, since the tests would otherwise pass without covering it.
pub(crate) fn kubectls() -> Result<Vec<PathBuf>> {
    let debian = debian_kubectl().with_context(|| {
        format!(
            "kubectl 1.20 is not available; put Debian's package `{PACKAGE}` where `apt-get download` finds it, \
             or run one test alone with `cargo test -p CRATE NAME`"
        )
    })?;
    let is_recent = |kubectl: &PathBuf| version(kubectl).is_ok_and(|version| *version >= *"v1.30");
    if let Some(installed) = on_path("kubectl", std::env::var_os("PATH").as_deref()).filter(is_recent) {
        return Ok(vec![debian, installed]);
    }
    let dir = tools_dir()?.join("kubectl");
    unpack_later("trixie", &["kubectl"], &dir)?;
    Ok(vec![debian, dir.join("usr/bin/kubectl")])
}

/// Returns the version that a kubectl reports, such as `v1.20.2`.
///
/// # Errors
/// When the program does not run or prints no version.
pub(crate) fn version(kubectl: &Path) -> Result<String> {
    let output = capture(Command::new(kubectl).args(["version", "--client", "--output", "json"]).stdin(Stdio::null()))?;
    let output: serde_json::Value = serde_json::from_str(&output).context("kubectl's version is not JSON")?;
    let version = output.pointer("/clientVersion/gitVersion").and_then(|version| version.as_str());
    version.map(str::to_owned).with_context(|| format!("{} names no version", kubectl.display()))
}

/// Returns the first executable file with this name in the directories of `path`.
pub(crate) fn on_path(name: &str, path: Option<&OsStr>) -> Option<PathBuf> {
    use std::os::unix::fs::PermissionsExt as _;
    std::env::split_paths(path?)
        .map(|dir| dir.join(name))
        .find(|file| std::fs::metadata(file).is_ok_and(|meta| meta.is_file() && meta.permissions().mode() & 0o111 != 0))
}

/// Returns Debian's kubectl in `target/tools`, downloading it if it is missing or incomplete.
fn debian_kubectl() -> Result<PathBuf> {
    let kubectl = programs(PACKAGE, &["kubectl"])?.join("kubectl");
    version(&kubectl)?;
    Ok(kubectl)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::ffi::OsString;

    #[test]
    fn the_first_executable_of_the_path_is_found() {
        let path = OsString::from("/nonexistent:/proc:/bin:/usr/bin");
        let found = on_path("sh", Some(&path)).expect("every machine has sh");
        assert!(found.ends_with("sh") && found.is_file());
        assert_eq!(on_path("sh", None), None);
        assert_eq!(on_path("version", Some(OsStr::new("/proc"))), None, "a file that may not be run");
    }
}
