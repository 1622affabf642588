//! The files of the packages.

use super::{Program, licences};
use crate::arch::Arch;
use crate::files::{recreate_dir, write};
use crate::run::{capture, root, run};
use anyhow::{Context, Result};
use std::path::{Path, PathBuf};
use std::process::Command;

/// Shells with completions: each name, its folder below the prefix, and the file.
const SHELLS: [(&str, &str, &str); 3] = [
    ("bash", "share/bash-completion/completions", "steer"),
    ("zsh", "share/zsh/site-functions", "_steer"),
    ("fish", "share/fish/vendor_completions.d", "steer.fish"),
];
/// Units of the service manager. Their text names the prefix.
const UNITS: [&str; 2] = ["steersman.service", "steersman-agent.service"];

/// The files for `/usr` or `/usr/local`, in a staging directory.
#[derive(Debug)]
pub(super) struct Contents {
    pub(super) dir: PathBuf,
    pub(super) arch: Arch,
}

/// Returns a file from the folder with the parts of packages.
///
/// # Errors
/// When it cannot be read.
pub(super) fn asset(name: &str) -> Result<String> {
    let path = root()?.join("tests/xtask/package").join(name);
    std::fs::read_to_string(&path).with_context(|| format!("cannot read {}", path.display()))
}

impl Contents {
    /// Collects them below `packages`.
    pub(super) fn collect(program: &Program, packages: &Path) -> Result<Self> {
        let dir = packages.join(format!("contents-{}", program.arch.name()));
        recreate_dir(&dir)?;
        let steer = dir.join("bin/steer");
        write(&steer, "")?;
        run(Command::new("install").arg("-m755").arg(&program.path).arg(&steer))?;
        std::os::unix::fs::symlink("steer", dir.join("bin/kubectl-why"))
            .context("cannot link the plugin of kubectl")?;
        for (shell, subdir, file) in SHELLS {
            write(&dir.join(subdir).join(file), capture(program.command()?.args(["completion", shell]))?)?;
        }
        let pages = dir.join("share/man/man1");
        capture(program.command()?.arg("man").arg(&pages))?;
        for page in std::fs::read_dir(&pages).with_context(|| format!("cannot read {}", pages.display()))? {
            run(Command::new("gzip").arg("-9n").arg(page?.path()))?;
        }
        let documents = dir.join("share/doc/steersman");
        let licence = |name: &str| {
            let path = root()?.join(name);
            std::fs::read_to_string(&path).with_context(|| format!("cannot read {}", path.display()))
        };
        let copyright = format!(
            "Steersman may be used under the MIT licence or the Apache licence 2.0, as you like.\n\n{}\n{}",
            licence("LICENSE-MIT")?,
            licence("LICENSE-APACHE")?
        );
        write(&documents.join("copyright"), copyright)?;
        let crates = documents.join("licences-of-crates");
        write(&crates, licences::text(program.arch)?)?;
        run(Command::new("gzip").arg("-9n").arg(&crates))?;
        Ok(Contents { dir, arch: program.arch })
    }

    /// Copies them below a prefix such as `/usr`, within `root`, with the units that start them there.
    pub(super) fn install(&self, root: &Path, prefix: &str) -> Result<()> {
        let subdir = root.join(prefix.trim_start_matches('/'));
        std::fs::create_dir_all(&subdir).with_context(|| format!("cannot create {}", subdir.display()))?;
        run(Command::new("cp").arg("-a").arg(self.dir.join(".")).arg(&subdir))?;
        write(
            &subdir.join("share/steersman/apparmor-profile"),
            asset("apparmor-profile")?.replace("@PREFIX@", prefix),
        )?;
        for unit in UNITS {
            let path = crate::run::root()?.join("application/provisioning/src/units").join(unit);
            let text = std::fs::read_to_string(&path).with_context(|| format!("cannot read {}", path.display()))?;
            write(&subdir.join("lib/systemd/system").join(unit), text.replace("@PREFIX@", prefix))?;
        }
        Ok(())
    }
}
