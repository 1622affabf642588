//! The programs that the tests call by name. They are checked before anything is built.

use crate::kubectl::on_path;
use crate::run::{is_root, run};
use anyhow::{Result, ensure};
use std::process::{Command, Stdio};

/// Programs that a minimal Debian lacks, with their packages.
const DEBIAN: [(&str, &str); 11] = [
    ("ip", "iproute2"),
    ("ps", "procps"),
    ("curl", "curl"),
    ("git", "git"),
    ("readelf", "binutils"),
    ("script", "bsdutils"),
    ("openssl", "openssl"),
    ("xz", "xz-utils"),
    // It brings the fonts without which Chromium shows no text.
    ("fc-list", "fontconfig"),
    ("pip3", "python3-pip"),
    ("npm", "npm"),
];

/// Installs the programs that are missing.
///
/// # Errors
/// Without root, names the command that installs them.
pub(crate) fn provide() -> Result<()> {
    let path = std::env::var_os("PATH");
    let has = |program: &str| on_path(program, path.as_deref()).is_some();
    ensure!(has("apt-get"), "the tests download Debian's packages, so run them on Debian 12, or in a container of it");
    let packages: Vec<&str> = DEBIAN.iter().filter(|(program, _)| !has(program)).map(|(_, package)| *package).collect();
    if packages.is_empty() {
        return Ok(());
    }
    ensure!(is_root()?, "the tests need /usr/sbin on PATH, and: sudo apt-get install {}", packages.join(" "));
    println!("-- installing Debian's {}", packages.join(", "));
    run(Command::new("apt-get").args(["update", "--quiet"]).stdout(Stdio::null()))?;
    let mut install = Command::new("apt-get");
    install.args(["install", "--yes", "--quiet", "--no-install-recommends"]).args(&packages);
    run(install.env("DEBIAN_FRONTEND", "noninteractive").stdout(Stdio::null()))
}
