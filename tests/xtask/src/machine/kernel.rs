//! Debian's kernels for virtual machines.

use crate::arch::Arch;
use crate::packages::{options_for_suite, unpack_whole};
use crate::run::{capture, run};
use crate::tools::tools_dir;
use anyhow::{Context, Result};
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The modules that containers, the router and NFS need, with their dependencies. The machine has no others.
const MODULES: [&str; 31] = [
    "auth_rpcgss",
    "dns_resolver",
    "fscache",
    "grace",
    "inet_diag",
    "libcrc32c",
    "lockd",
    "netfs",
    "nf_conntrack",
    "nf_conntrack_netlink",
    "nf_defrag_ipv4",
    "nf_defrag_ipv6",
    "nf_nat",
    "nf_tables",
    "nf_tproxy_ipv4",
    "nf_tproxy_ipv6",
    "nfnetlink",
    "nfs",
    "nfs_acl",
    "nfsd",
    "nfsv4",
    "nft_chain_nat",
    "nft_ct",
    "nft_nat",
    "nft_numgen",
    "nft_tproxy",
    "overlay",
    "sunrpc",
    "tcp_diag",
    "tun",
    "veth",
];

/// An unpacked package with a kernel.
#[derive(Debug)]
pub(crate) struct Kernel {
    dir: PathBuf,
    pub(super) arch: Arch,
}

/// Returns the package that depends on the newest kernel of a release.
fn metapackage(arch: Arch) -> String {
    format!("linux-image-cloud-{}", arch.debian())
}

impl Kernel {
    /// Returns the kernel of this host's release of Debian, downloading it if needed.
    pub(crate) fn current(arch: Arch) -> Result<Self> {
        Kernel::newest(arch, &arch.apt_options(&metapackage(arch))?)
    }

    /// Returns Linux 5.10, downloading it if needed.
    pub(crate) fn of_debian_11() -> Result<Self> {
        Kernel::newest(Arch::X86_64, &options_for_suite("bullseye", &tools_dir()?.join("apt-bullseye"))?)
    }

    fn newest(arch: Arch, options: &[OsString]) -> Result<Self> {
        let name = metapackage(arch);
        let depends = capture(Command::new("apt-cache").args(options).args(["depends", &name]).env("LC_ALL", "C"))?;
        let package = depends.lines().find_map(|line| line.trim().strip_prefix("Depends: "));
        let package = package.with_context(|| format!("Debian has no {name}: run `apt-get update`"))?;
        Ok(Kernel { dir: unpack_whole(package, options)?, arch })
    }

    /// Returns the file that boots.
    pub(super) fn image(&self) -> Result<PathBuf> {
        let boot = self.dir.join("boot");
        let files = std::fs::read_dir(&boot).with_context(|| format!("{} holds no kernel", boot.display()))?;
        let image = files.flatten().find(|entry| entry.file_name().to_string_lossy().starts_with("vmlinuz"));
        Ok(image.with_context(|| format!("{} holds no kernel", boot.display()))?.path())
    }

    /// Copies [`MODULES`] to the files of a machine.
    pub(super) fn copy_modules(&self, root: &Path) -> Result<()> {
        for module in MODULES {
            let mut find = Command::new("find");
            find.args(["lib/modules", "-name", &format!("{module}.ko*"), "-exec", "cp", "--parents", "{}"]);
            run(find.arg(root.join("usr")).arg(";").current_dir(&self.dir))?;
        }
        Ok(())
    }
}
