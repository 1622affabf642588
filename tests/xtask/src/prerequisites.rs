//! The programs that tasks call by name. They are checked before anything is built, and installed only on request.

use crate::kubectl::on_path;
use crate::run::run;
use anyhow::{Context, Result, bail, ensure};
use std::process::{Command, Stdio};

/// A program that a minimal Debian lacks.
#[derive(Debug)]
pub(crate) struct Prerequisite {
    program: &'static str,
    package: &'static str,
}

/// `verify` packs the crates from the files that git knows, and fetches the checkers of Python.
pub(crate) const VERIFY: [Prerequisite; 2] =
    [Prerequisite { program: "git", package: "git" }, Prerequisite { program: "pip3", package: "python3-pip" }];

/// The programs of the second tier of tests, and of the tasks that follow it in CI.
pub(crate) const SECOND_TIER: [Prerequisite; 10] = [
    Prerequisite { program: "curl", package: "curl" },
    // It brings the fonts without which Chromium shows no text.
    Prerequisite { program: "fc-list", package: "fontconfig" },
    Prerequisite { program: "ip", package: "iproute2" },
    Prerequisite { program: "npm", package: "npm" },
    Prerequisite { program: "openssl", package: "openssl" },
    Prerequisite { program: "pip3", package: "python3-pip" },
    Prerequisite { program: "ps", package: "procps" },
    Prerequisite { program: "readelf", package: "binutils" },
    Prerequisite { program: "script", package: "bsdutils" },
    Prerequisite { program: "xz", package: "xz-utils" },
];

/// Fails unless this machine can download Debian's packages.
///
/// # Errors
/// On another system.
pub(crate) fn require_debian() -> Result<()> {
    ensure!(is_on_path("apt-get"), "these tests download Debian's packages: run them on Debian 12, or in a container");
    Ok(())
}

/// Checks that the programs are there. With `may_install`, installs Debian's packages of those that are not.
///
/// # Errors
/// Names the missing programs, and the command that installs them.
pub(crate) fn require(needed: &[Prerequisite], may_install: bool) -> Result<()> {
    let missing: Vec<&Prerequisite> = needed.iter().filter(|it| !is_on_path(it.program)).collect();
    if missing.is_empty() {
        return Ok(());
    }
    let packages: Vec<&str> = missing.iter().map(|it| it.package).collect();
    if may_install {
        return install(&packages).context("--install-packages needs Debian, and root");
    }
    let programs: Vec<&str> = missing.iter().map(|it| it.program).collect();
    bail!(
        "PATH lacks {}. On Debian, run `sudo apt-get install {}`, or repeat this as root with --install-packages",
        programs.join(", "),
        packages.join(" ")
    )
}

fn is_on_path(program: &str) -> bool {
    on_path(program, std::env::var_os("PATH").as_deref()).is_some()
}

fn install(packages: &[&str]) -> Result<()> {
    println!("-- installing Debian's {}", packages.join(", "));
    run(Command::new("apt-get").args(["update", "--quiet"]).stdout(Stdio::null()))?;
    let mut install = Command::new("apt-get");
    install.args(["install", "--yes", "--quiet", "--no-install-recommends"]).args(packages);
    run(install.env("DEBIAN_FRONTEND", "noninteractive").stdout(Stdio::null()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_program_is_named_with_its_command_and_not_installed() {
        let shell = Prerequisite { program: "sh", package: "dash" };
        let absent = Prerequisite { program: "no-such-program", package: "no-such-package" };
        let error = require(&[shell, absent], false).unwrap_err().to_string();
        assert!(error.starts_with("PATH lacks no-such-program. "), "{error}");
        assert!(error.contains("`sudo apt-get install no-such-package`"), "{error}");
    }
}
