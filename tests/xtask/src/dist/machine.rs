//! An emulated machine with a small Debian, whose service manager is systemd: there is none where
//! tests usually run. Its files are in memory.

use super::contents::{asset, write};
use super::recreate_dir;
use crate::packages::apt_options;
use crate::run::{capture, run as run_command};
use crate::tools::tools_dir;
use crate::vm::{kernel, qemu, unpack};
use anyhow::{Context, Result, bail};
use std::io::{BufRead as _, BufReader};
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// Packages of the machine. Their dependencies are added.
const PACKAGES: [&str; 19] = [
    "base-files",
    "base-passwd",
    "bash",
    "coreutils",
    "dash",
    "diffutils",
    "dpkg",
    "findutils",
    "grep",
    "gzip",
    "libc-bin",
    "libgcc-s1",
    "mawk",
    "mount",
    "procps",
    "sed",
    "systemd",
    "tar",
    "util-linux",
];
/// Longest run in seconds: an emulated machine is about ten times slower than this one.
const TIMEOUT: &str = "900";
/// Last line of the check.
const SUCCESS_LINE: &str = "the installation is good";
const POD: &str = "\
apiVersion: v1
kind: Pod
metadata: {name: a}
spec:
  terminationGracePeriodSeconds: 1
  containers:
  - {name: a, command: [sleep, '98123'], resources: {limits: {memory: 64Mi}}, volumeMounts: [{name: s, mountPath: /s}]}
  volumes: [{name: s, secret: {secretName: s}}]
---
apiVersion: v1
kind: Secret
metadata: {name: s}
stringData: {key: value}
";
const SERVICE: &str = "\
[Service]
Type=oneshot
ExecStart=/check.sh
StandardOutput=tty
StandardError=tty
TTYPath=/dev/ttyS0
ExecStopPost=/bin/systemctl poweroff --force --force
";

/// Boots a machine with these files at its top, and runs `check.sh` there.
///
/// # Errors
/// When the machine cannot be built, or the check fails.
pub(super) fn run(files: &[(&Path, &str)]) -> Result<()> {
    let (qemu, kernel) = (qemu()?, kernel()?);
    let busybox = unpack("busybox-static")?.join("bin/busybox");
    let dir = tools_dir()?.join("debian");
    let archive = base_system(&dir)?;
    let root = dir.join("root");
    recreate_dir(&root)?;
    run_command(Command::new("tar").arg("-xf").arg(&archive).arg("-C").arg(&root))?;
    for (file, name) in files {
        std::fs::copy(file, root.join(name)).with_context(|| format!("cannot copy {}", file.display()))?;
    }
    write(&root.join("pod.yaml"), POD)?;
    write(&root.join("check.sh"), asset("check.sh")?)?;
    run_command(Command::new("chmod").arg("755").arg(root.join("check.sh")))?;
    write(&root.join("etc/systemd/system/check.service"), SERVICE)?;
    write(&root.join("etc/systemd/system/multi-user.target.wants/.keep"), "")?;
    for (link, to) in [
        ("etc/systemd/system/multi-user.target.wants/check.service", "/etc/systemd/system/check.service"),
        ("etc/systemd/system/default.target", "/lib/systemd/system/multi-user.target"),
        ("init", "/lib/systemd/systemd"),
    ] {
        symlink(to, root.join(link)).with_context(|| format!("cannot link {link}"))?;
    }
    let image = dir.join("machine.cpio");
    let pack = format!("find . | {} cpio -o -H newc > {}", busybox.display(), image.display());
    run_command(Command::new("sh").args(["-c", &pack]).current_dir(&root).stderr(Stdio::null()))?;
    std::fs::remove_dir_all(&root).context("cannot remove the files of the machine")?;
    println!("-- booting a machine with systemd");
    let booted = boot(&qemu, &kernel, &image);
    std::fs::remove_file(&image).context("cannot remove the image of the machine")?;
    booted
}

/// Returns an archive with a small Debian, made once.
fn base_system(dir: &Path) -> Result<PathBuf> {
    let archive = dir.join("system.tar");
    if archive.is_file() {
        return Ok(archive);
    }
    println!("-- fetching the packages of a small Debian once into {}", dir.display());
    let (cache, root) = (dir.join("cache"), dir.join("root"));
    recreate_dir(&cache.join("partial"))?;
    recreate_dir(&root)?;
    write(&dir.join("status"), "")?;
    let mut fetch = Command::new("apt-get");
    fetch.args(apt_options("systemd")?).arg("-o").arg(format!("Dir::Cache::archives={}", cache.display()));
    // As if nothing were installed, so that every package comes along.
    fetch.arg("-o").arg(format!("Dir::State::status={}", dir.join("status").display()));
    fetch.args(["--quiet", "--yes", "--no-install-recommends", "--download-only", "install"]).args(PACKAGES);
    run_command(fetch.stdin(Stdio::null()).stdout(Stdio::null()))?;
    for subdir in ["bin", "sbin", "lib", "lib64"] {
        std::fs::create_dir_all(root.join("usr").join(subdir)).with_context(|| format!("cannot create {subdir}"))?;
        symlink(format!("usr/{subdir}"), root.join(subdir)).with_context(|| format!("cannot link {subdir}"))?;
    }
    let mut status = String::new();
    for entry in std::fs::read_dir(&cache).with_context(|| format!("cannot read {}", cache.display()))? {
        let package = entry?.path();
        if package.extension().is_none_or(|end| end != "deb") {
            continue;
        }
        let unpack = "dpkg-deb --fsys-tarfile \"$1\" | tar -x --keep-directory-symlink -C \"$2\"";
        run_command(Command::new("sh").args(["-ec", unpack, "sh"]).arg(&package).arg(&root))?;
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
        run_command(Command::new("rm").arg("-rf").arg(root.join(heavy)))?;
    }
    let new = dir.join("system.new");
    run_command(Command::new("tar").arg("-cf").arg(&new).arg("-C").arg(&root).arg("."))?;
    std::fs::remove_dir_all(&cache).context("cannot remove the packages")?;
    // Renamed last, so that an interrupted run starts again.
    std::fs::rename(&new, &archive).context("cannot rename the archive")?;
    Ok(archive)
}

fn boot(qemu: &Path, kernel: &Path, image: &Path) -> Result<()> {
    let mut command = Command::new("timeout");
    command.args(["--kill-after=10", TIMEOUT]).arg(qemu);
    // Software emulation, so that it also works inside a virtual machine.
    command.args(["-accel", "tcg,thread=multi", "-cpu", "max", "-smp", "2", "-m", "3072"]);
    command.args(["-nographic", "-no-reboot", "-kernel"]).arg(kernel).arg("-initrd").arg(image);
    command.args(["-append", "console=ttyS0 quiet panic=-1 systemd.show_status=0 systemd.unified_cgroup_hierarchy=1"]);
    let mut child = command.stdin(Stdio::null()).stdout(Stdio::piped()).spawn().context("cannot start timeout")?;
    let stdout = child.stdout.take().context("the machine has no console")?;
    let mut passed = false;
    for line in BufReader::new(stdout).split(b'\n') {
        let line = line.context("cannot read the machine's console")?;
        let line = String::from_utf8_lossy(&line);
        println!("   {}", line.trim_end());
        passed |= line.trim_end().ends_with(SUCCESS_LINE);
    }
    let status = child.wait().context("cannot wait for the machine")?;
    if passed { Ok(()) } else { bail!("the installation failed in the machine ({status}): see above") }
}
