//! The Debian package and the tar archive. The same files give the same bytes.

use super::contents::{Contents, asset};
use super::elf::Requirements;
use crate::files::{recreate_dir, write};
use crate::run::{capture, root, run};
use anyhow::{Context, Result};
use std::path::{Path, PathBuf};
use std::process::Command;

const SCRIPTS: [&str; 3] = ["postinst", "prerm", "postrm"];
const DESCRIPTION: &str = "\
orchestrator in one binary that speaks the Kubernetes API
 Steersman runs processes as pods, puts service addresses in front of them,
 restarts them when they fail, and updates them without losing a request.
 kubectl drives it. One host is enough, and others can join.
 .
 Start it at boot with: systemctl enable --now steersman";

/// Returns the time of the last commit, for the files in archives.
pub(super) fn epoch() -> Result<String> {
    let time = capture(Command::new("git").args(["log", "-1", "--format=%ct"]).current_dir(root()?));
    Ok(time?.trim().to_owned())
}

/// Builds the Debian package.
///
/// # Errors
/// When there is no `dpkg-deb`, or a file cannot be written.
pub(super) fn deb(contents: &Contents, needs: &Requirements, version: &str, dir: &Path) -> Result<PathBuf> {
    let arch = contents.arch.debian();
    let tree = dir.join(format!("deb-{arch}"));
    recreate_dir(&tree)?;
    contents.install(&tree, "/usr")?;
    // Where Debian's zsh looks.
    let zsh = tree.join("usr/share/zsh/site-functions");
    let debian = tree.join("usr/share/zsh/vendor-completions");
    std::fs::rename(zsh, debian).context("cannot move the completions for zsh")?;
    write(&tree.join("etc/steersman/steersman.toml"), asset("steersman.toml")?)?;
    write(&tree.join("DEBIAN/conffiles"), "/etc/steersman/steersman.toml\n")?;
    for script in SCRIPTS {
        let path = tree.join("DEBIAN").join(script);
        write(&path, asset(script)?)?;
        run(Command::new("chmod").arg("755").arg(&path))?;
    }
    let size = capture(Command::new("du").args(["-sk", "--exclude=DEBIAN"]).arg(&tree))?;
    let size = size.split_whitespace().next().unwrap_or("0");
    // A hyphen would begin the revision of the package, and 1.0~rc comes before 1.0.
    let version = version.replacen('-', "~", 1);
    let control = format!(
        "Package: steersman\nVersion: {version}\nArchitecture: {arch}\nMaintainer: The Steersman developers\n\
         Installed-Size: {size}\nDepends: {}\nSuggests: restic, uidmap\nSection: admin\nPriority: optional\nDescription: {DESCRIPTION}\n",
        needs.packages()
    );
    write(&tree.join("DEBIAN/control"), control)?;
    let package = dir.join(format!("steersman_{version}_{arch}.deb"));
    // Not zstd, which older versions of dpkg do not read.
    let mut build = Command::new("dpkg-deb");
    build.args(["--build", "--root-owner-group", "-Zxz"]).arg(&tree).arg(&package);
    capture(build.env("SOURCE_DATE_EPOCH", epoch()?))?;
    std::fs::remove_dir_all(&tree).context("cannot remove the files of the package")?;
    Ok(package)
}

/// Builds the tar archive, to be unpacked into `/usr/local`.
///
/// # Errors
/// When there is no GNU tar, or a file cannot be written.
pub(super) fn tar(contents: &Contents, version: &str, dir: &Path) -> Result<PathBuf> {
    let name = format!("steersman-{version}-{}-linux", contents.arch.name());
    let tree = dir.join(&name);
    recreate_dir(&tree)?;
    contents.install(&tree, "/usr/local")?;
    let archive = dir.join(format!("{name}.tar.gz"));
    let pack = "tar --create --sort=name --owner=0 --group=0 --numeric-owner --mtime=\"@$1\" \
                --transform=\"s,^usr/local,$2,\" --directory=\"$2\" --use-compress-program='gzip -9n' \
                --file=\"$3\" usr/local";
    let mut pack_it = Command::new("sh");
    pack_it.args(["-ec", pack, "sh", &epoch()?, &name]).arg(&archive).current_dir(dir);
    run(&mut pack_it)?;
    std::fs::remove_dir_all(&tree).context("cannot remove the files of the archive")?;
    Ok(archive)
}
