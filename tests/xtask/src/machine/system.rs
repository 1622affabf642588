//! The files of a small Debian.

use crate::arch::Arch;
use crate::files::{recreate_dir, write};
use crate::packages::download_with_options;
use crate::run::{capture, run};
use anyhow::{Context, Result};
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Packages of the machine. Their dependencies are added.
const PACKAGES: [&str; 25] = [
    "base-files",
    "base-passwd",
    "bash",
    "busybox-static",
    "coreutils",
    "curl",
    "dash",
    "diffutils",
    "docker-registry",
    "dpkg",
    "findutils",
    "grep",
    "gzip",
    "jq",
    "kmod",
    "libc-bin",
    "libgcc-s1",
    "mawk",
    "mount",
    "procps",
    "sed",
    "systemd",
    "tar",
    "uidmap",
    "util-linux",
];

/// Returns an archive with a small Debian, made once.
pub(super) fn base_system(arch: Arch, dir: &Path) -> Result<PathBuf> {
    let archive = dir.join("system.tar");
    let mark = dir.join("packages");
    if std::fs::read_to_string(&mark).is_ok_and(|packed| packed == PACKAGES.join("\n")) {
        return Ok(archive);
    }
    println!("-- fetching the packages of a small Debian once into {}", dir.display());
    let cache = dir.join("cache");
    let root = dir.join("root");
    recreate_dir(&root)?;
    for subdir in ["bin", "sbin", "lib", "lib64"] {
        std::fs::create_dir_all(root.join("usr").join(subdir)).with_context(|| format!("cannot create {subdir}"))?;
        symlink(format!("usr/{subdir}"), root.join(subdir)).with_context(|| format!("cannot link {subdir}"))?;
    }
    let mut status = String::new();
    for package in download_with_options(&PACKAGES, &arch.apt_options(PACKAGES[0])?, &cache)? {
        let unpack = "dpkg-deb --fsys-tarfile \"$1\" | tar -x --keep-directory-symlink -C \"$2\"";
        run(Command::new("sh").args(["-ec", unpack, "sh"]).arg(&package).arg(&root))?;
        let control = capture(Command::new("dpkg-deb").arg("--field").arg(&package))?;
        status.push_str(&control.replacen('\n', "\nStatus: install ok installed\n", 1));
        status.push('\n');
        let field = |name: &str| control.lines().find_map(|line| line.strip_prefix(name)).unwrap_or_default().trim();
        let arch = if field("Multi-Arch:") == "same" { format!(":{}", field("Architecture:")) } else { String::new() };
        // Without these lists dpkg warns of each package.
        write(&root.join("var/lib/dpkg/info").join(format!("{}{arch}.list", field("Package:"))), "")?;
    }
    write(&root.join("var/lib/dpkg/status"), status)?;
    for empty in ["var/lib/dpkg/updates", "var/lib/dpkg/triggers"] {
        std::fs::create_dir_all(root.join(empty)).with_context(|| format!("cannot create {empty}"))?;
    }
    for name in ["passwd", "group"] {
        let master = root.join(format!("usr/share/base-passwd/{name}.master"));
        std::fs::copy(&master, root.join("etc").join(name))
            .with_context(|| format!("there is no {}", master.display()))?;
    }
    write(&root.join("etc/machine-id"), "")?;
    write(&root.join("etc/hostname"), "machine\n")?;
    write(&root.join("etc/hosts"), "127.0.0.1 localhost machine\n")?;
    // These are unused, and a third of the size.
    for heavy in ["usr/share/doc", "usr/share/man", "usr/share/locale", "usr/share/info", "usr/share/perl"] {
        run(Command::new("rm").arg("-rf").arg(root.join(heavy)))?;
    }
    run(Command::new("tar").arg("-cf").arg(&archive).arg("-C").arg(&root).arg("."))?;
    std::fs::remove_dir_all(&cache).context("cannot remove the packages")?;
    // Written last, so that an interrupted run starts again.
    write(&mark, PACKAGES.join("\n"))?;
    Ok(archive)
}
