//! PostgreSQL for store tests: the installed Debian package, or else that package and its missing
//! libraries, unpacked once.

use crate::packages::{depends, with_libraries};
use anyhow::{Context, Result};
use std::path::{Path, PathBuf};

/// The Debian package that depends on the current server package.
const PACKAGE: &str = "postgresql";

/// Returns the directory that contains `usr/lib/postgresql`.
///
/// # Errors
/// When a package is not available.
pub(crate) fn postgres() -> Result<PathBuf> {
    if has_server(Path::new("/")) {
        return Ok("/".into());
    }
    let server = depends(&[PACKAGE])?.into_iter().find(|name| name.starts_with("postgresql-"));
    with_libraries(&server.with_context(|| format!("Debian's {PACKAGE} names no server"))?)
}

fn has_server(root: &Path) -> bool {
    let versions = std::fs::read_dir(root.join("usr/lib/postgresql")).into_iter().flatten().flatten();
    versions.map(|version| version.path().join("bin/initdb")).any(|initdb| initdb.is_file())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_is_found_by_its_programs() {
        let dir = std::env::temp_dir().join(format!("steersman-postgres-{}", std::process::id()));
        let bin = dir.join("usr/lib/postgresql/15/bin");
        std::fs::create_dir_all(&bin).expect("made");
        assert!(!has_server(&dir), "clients alone are none");
        std::fs::write(bin.join("initdb"), "").expect("written");
        assert!(has_server(&dir));
        std::fs::remove_dir_all(&dir).expect("removed");
    }
}
