//! An emulated machine with a small Debian, whose service manager is systemd: there is none where
//! tests usually run. It has one disk and no network. Its scripts are in `tests/xtask/machine`.

use super::contents::write;
use super::recreate_dir;
use crate::packages::download_with_dependencies;
use crate::run::{capture, root as workspace, run as run_command};
use crate::tools::tools_dir;
use crate::vm::{kernel, qemu};
use anyhow::{Context, Result, bail};
use std::io::{BufRead as _, BufReader};
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// Packages of the machine. Their dependencies are added.
const PACKAGES: [&str; 24] = [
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
    "util-linux",
];
/// Modules of the kernel that containers need.
const MODULES: [&str; 2] = ["overlay", "tun"];
/// Longest boot in seconds: an emulated machine is about ten times slower than this one.
const TIMEOUT: &str = "1800";
/// The script of each boot, and the line that it prints when all its checks have passed.
const BOOTS: [(&str, &str); 2] = [("first-boot", "the power fails now"), ("second-boot", "the installation is good")];
/// Sizes of the disk and of the memory, which the scripts exhaust.
const DISK: &str = "1536M";
const MEMORY: &str = "1024M";

/// Builds a machine with these files at its top, and boots it once for each script.
///
/// # Errors
/// When the machine cannot be built, or a check fails.
pub(super) fn run(files: &[(&Path, &str)]) -> Result<()> {
    let qemu = qemu()?;
    let kernel = kernel()?;
    let dir = tools_dir()?.join("debian");
    let archive = base_system(&dir)?;
    let root = dir.join("root");
    recreate_dir(&root)?;
    run_command(Command::new("tar").arg("-xf").arg(&archive).arg("-C").arg(&root))?;
    for (file, name) in files {
        std::fs::copy(file, root.join(name)).with_context(|| format!("cannot copy {}", file.display()))?;
    }
    copy_modules(&kernel, &root)?;
    run_command(Command::new("cp").arg("-R").arg(workspace()?.join("tests/xtask/machine")).arg(root.join("check")))?;
    run_command(Command::new("mv").arg(root.join("check/check@.service")).arg(root.join("etc/systemd/system")))?;
    let disk = dir.join("disk.ext4");
    write(&disk, "")?;
    run_command(Command::new("/sbin/mkfs.ext4").args(["-q", "-d"]).arg(&root).arg(&disk).arg(DISK))?;
    std::fs::remove_dir_all(&root).context("cannot remove the files of the machine")?;
    let booted = BOOTS.iter().try_for_each(|(script, last_line)| boot(&qemu, &kernel, &disk, script, last_line));
    std::fs::remove_file(&disk).context("cannot remove the disk of the machine")?;
    booted
}

/// Copies [`MODULES`] from the package of the kernel.
fn copy_modules(kernel: &Path, root: &Path) -> Result<()> {
    let package = kernel.ancestors().nth(2).context("the kernel is not in a package")?;
    for module in MODULES {
        let mut find = Command::new("find");
        find.args(["lib/modules", "-name", &format!("{module}.ko*"), "-exec", "cp", "--parents", "{}"]);
        run_command(find.arg(root.join("usr")).arg(";").current_dir(package))?;
    }
    Ok(())
}

/// Returns an archive with a small Debian, made once.
fn base_system(dir: &Path) -> Result<PathBuf> {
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
    for package in download_with_dependencies(&PACKAGES, &cache)? {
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
    run_command(Command::new("tar").arg("-cf").arg(&archive).arg("-C").arg(&root).arg("."))?;
    std::fs::remove_dir_all(&cache).context("cannot remove the packages")?;
    // Written last, so that an interrupted run starts again.
    write(&mark, PACKAGES.join("\n"))?;
    Ok(archive)
}

fn boot(qemu: &Path, kernel: &Path, disk: &Path, script: &str, last_line: &str) -> Result<()> {
    println!("-- booting a machine with systemd: {script}");
    let mut command = Command::new("timeout");
    command.args(["--kill-after=10", TIMEOUT]).arg(qemu);
    // Software emulation, so that it also works inside a virtual machine.
    command.args(["-accel", "tcg,thread=multi", "-cpu", "max", "-smp", "2", "-m", MEMORY]);
    command.args(["-nographic", "-no-reboot", "-nic", "none", "-kernel"]).arg(kernel);
    // The kernel has drivers for NVMe and ext4 built in, so it needs no initial RAM disk.
    command.arg("-drive").arg(format!("file={},format=raw,if=none,id=disk", disk.display()));
    command.args(["-device", "nvme,drive=disk,serial=disk", "-append"]).arg(format!(
        "root=/dev/nvme0n1 rootwait rw init=/lib/systemd/systemd console=ttyS0 quiet panic=-1 \
         systemd.show_status=0 systemd.unified_cgroup_hierarchy=1 systemd.unit=check@{script}.service"
    ));
    let mut child = command.stdin(Stdio::null()).stdout(Stdio::piped()).spawn().context("cannot start timeout")?;
    let stdout = child.stdout.take().context("the machine has no console")?;
    let mut passed = false;
    for line in BufReader::new(stdout).split(b'\n') {
        let line = line.context("cannot read the machine's console")?;
        let line = String::from_utf8_lossy(&line);
        println!("   {}", line.trim_end());
        passed |= line.trim_end().ends_with(last_line);
    }
    let status = child.wait().context("cannot wait for the machine")?;
    if passed { Ok(()) } else { bail!("the installation failed in the machine ({status}): see above") }
}
