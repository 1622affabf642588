//! A machine that QEMU emulates, with Debian's kernel, cgroups v2, and a small Debian whose service manager is
//! systemd. It has one disk and no network. Its scripts are in `tests/xtask/machine`.

mod kernel;
mod system;

use crate::arch::Arch;
use crate::files::{recreate_dir, write};
use crate::kubectl::on_path;
use crate::run::{is_root, root as workspace, run as run_command};
use crate::tools::tools_dir;
use anyhow::{Context, Result, bail};
pub(crate) use kernel::Kernel;
use std::io::{BufRead as _, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// Longest boot in seconds: an emulated machine is about ten times slower than this one.
const TIMEOUT: &str = "1800";
/// Sizes of the disk and of the memory, which the scripts exhaust.
const DISK: &str = "1536M";
const MEMORY: &str = "1024M";

/// What distinguishes a machine.
#[derive(Debug)]
pub(crate) struct Machine<'a> {
    pub(crate) kernel: Kernel,
    /// Files of this host, with their paths in the machine.
    pub(crate) files: &'a [(PathBuf, String)],
    pub(crate) cores: u8,
}

/// One start of a machine.
#[derive(Debug)]
pub(crate) struct Boot<'a> {
    /// The name of the script, without `.sh`.
    pub(crate) script: &'a str,
    /// The line that the script prints when all its checks have passed.
    pub(crate) last_line: &'a str,
}

/// Builds a machine, and starts it several times with the same disk.
///
/// # Errors
/// When the machine cannot be built, or a check fails.
pub(crate) fn run(machine: &Machine<'_>, boots: &[Boot<'_>]) -> Result<()> {
    let qemu = qemu(machine.kernel.arch)?;
    let disk = machine.build_disk()?;
    let booted = boots.iter().try_for_each(|boot| machine.boot(&qemu, &disk, boot));
    std::fs::remove_file(&disk).context("cannot remove the disk of the machine")?;
    booted
}

/// The emulated hardware of an architecture.
struct Hardware {
    /// Debian's package with the emulator.
    package: &'static str,
    /// The arguments of QEMU that select the board and the processor.
    board: &'static [&'static str],
    /// The kernel's name of the serial port.
    console: &'static str,
}

impl Hardware {
    fn of(arch: Arch) -> Self {
        match arch {
            Arch::X86_64 => Hardware { package: "qemu-system-x86", board: &["-cpu", "max,la57=off"], console: "ttyS0" },
            // The processor of a Raspberry Pi 4 lacks the instructions that came after ARMv8.0.
            Arch::Aarch64 => Hardware {
                package: "qemu-system-arm",
                board: &["-machine", "virt", "-cpu", "cortex-a72"],
                console: "ttyAMA0",
            },
        }
    }
}

/// Returns QEMU, which root gets installed if it is missing.
pub(crate) fn qemu(arch: Arch) -> Result<PathBuf> {
    let program = format!("qemu-system-{}", arch.name());
    let package = Hardware::of(arch).package;
    let find = || on_path(&program, std::env::var_os("PATH").as_deref());
    if let Some(found) = find() {
        return Ok(found);
    }
    if is_root()? {
        println!("-- installing Debian's {package}");
        let args = ["install", "--yes", "--quiet", "--no-install-recommends", package];
        run_command(Command::new("apt-get").arg("update").arg("--quiet").stdout(Stdio::null()))?;
        run_command(Command::new("apt-get").args(args).env("DEBIAN_FRONTEND", "noninteractive").stdout(Stdio::null()))?;
    }
    find().with_context(|| format!("there is no {program}: install the package {package}"))
}

impl Machine<'_> {
    fn build_disk(&self) -> Result<PathBuf> {
        let dir = tools_dir()?.join(format!("debian-{}", self.kernel.arch.debian()));
        let archive = system::base_system(self.kernel.arch, &dir)?;
        let root = dir.join("root");
        recreate_dir(&root)?;
        run_command(Command::new("tar").arg("-xf").arg(&archive).arg("-C").arg(&root))?;
        for (file, path) in self.files {
            std::fs::copy(file, root.join(path)).with_context(|| format!("cannot copy {}", file.display()))?;
        }
        self.kernel.copy_modules(&root)?;
        let scripts = root.join("check");
        run_command(Command::new("cp").arg("-R").arg(workspace()?.join("tests/xtask/machine")).arg(&scripts))?;
        run_command(Command::new("mv").arg(scripts.join("check@.service")).arg(root.join("etc/systemd/system")))?;
        let disk = dir.join("disk.ext4");
        write(&disk, "")?;
        run_command(Command::new("/sbin/mkfs.ext4").args(["-q", "-d"]).arg(&root).arg(&disk).arg(DISK))?;
        std::fs::remove_dir_all(&root).context("cannot remove the files of the machine")?;
        Ok(disk)
    }

    fn boot(&self, qemu: &Path, disk: &Path, boot: &Boot<'_>) -> Result<()> {
        let Boot { script, last_line } = boot;
        let Hardware { board, console, .. } = Hardware::of(self.kernel.arch);
        println!("-- booting a machine for {script}.sh");
        let mut command = Command::new("timeout");
        command.args(["--kill-after=10", TIMEOUT]).arg(qemu);
        // Software emulation, so that it also works inside a virtual machine.
        command.args(["-accel", "tcg,thread=multi", "-m", MEMORY]).args(board);
        command.arg("-smp").arg(self.cores.to_string());
        command.args(["-nographic", "-no-reboot", "-nic", "none", "-kernel"]).arg(self.kernel.image()?);
        // The kernel has drivers for NVMe and ext4 built in, so it needs no initial RAM disk.
        command.arg("-drive").arg(format!("file={},format=raw,if=none,id=disk,cache=unsafe", disk.display()));
        // On a busy host, the kernel's test of its timer can fail. Mitigations only slow the emulator down.
        command.args(["-device", "nvme,drive=disk,serial=disk", "-append"]).arg(format!(
            "root=/dev/nvme0n1 rootwait rw init=/lib/systemd/systemd console={console} quiet panic=-1 no_timer_check \
             mitigations=off systemd.show_status=0 systemd.unified_cgroup_hierarchy=1 systemd.unit=check@{script}.service"
        ));
        let mut child = command.stdin(Stdio::null()).stdout(Stdio::piped()).spawn().context("cannot start timeout")?;
        let stdout = child.stdout.take().context("the machine has no console")?;
        let mut passed = false;
        for line in BufReader::new(stdout).split(b'\n') {
            let line = line.context("cannot read the machine's console")?;
            let line = String::from_utf8_lossy(&line);
            println!("   {}", line.trim_end());
            passed |= line.contains(last_line);
        }
        let status = child.wait().context("cannot wait for the machine")?;
        if passed { Ok(()) } else { bail!("{script}.sh failed in the machine ({status}): see above") }
    }
}
