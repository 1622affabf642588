//! `dist`: packages of `steer` for one architecture, under `target/packages`: a Debian package, a tar archive for all
//! other systems with an install script, a wheel, npm packages, an OCI image, and their SHA-256 sums.

mod archives;
mod build;
mod check;
mod contents;
mod elf;
mod licences;
mod pack;

use crate::arch::Arch;
use crate::packages::{apt_options, unpack_whole};
use crate::run::{capture, is_root, target_dir};
use anyhow::{Context, Result, bail, ensure};
use std::path::{Path, PathBuf};
use std::process::Command;

/// Version of the packages, that of the workspace.
const VERSION: &str = env!("CARGO_PKG_VERSION");

/// The build options.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Plan {
    pub(crate) arch: Arch,
    /// A profile of cargo.
    pub(crate) profile: String,
    /// A program to pack instead of building one.
    pub(crate) steer: Option<PathBuf>,
    /// True to link against this machine's glibc instead of the oldest that is supported.
    pub(crate) local: bool,
    pub(crate) check: bool,
    /// True to check without an emulated machine.
    pub(crate) is_short: bool,
}

impl Plan {
    fn parse(args: &[&str]) -> Result<Self> {
        let native = Arch::ALL.into_iter().find(|arch| arch.is_native());
        let mut plan = Plan {
            arch: native.unwrap_or(Arch::X86_64),
            profile: "dist".to_owned(),
            steer: None,
            local: false,
            check: false,
            is_short: false,
        };
        if args.contains(&"--steer") && args.contains(&"--profile") {
            bail!("--steer builds nothing: leave out --steer or --profile");
        }
        let mut args = args.iter();
        while let Some(arg) = args.next() {
            match *arg {
                "--check" => plan.check = true,
                "--local" => plan.local = true,
                "--profile" => (*args.next().context("--profile needs a name")?).clone_into(&mut plan.profile),
                "--short" => plan.is_short = true,
                "--steer" => plan.steer = Some(std::path::absolute(args.next().context("--steer needs a file")?)?),
                "--target" => {
                    let name = args.next().context("--target needs a name")?;
                    let known = Arch::ALL.into_iter().find(|arch| *name == arch.name() || *name == arch.target());
                    plan.arch = known.with_context(|| format!("no target {name}: choose x86_64 or aarch64"))?;
                }
                other => bail!("unknown argument {other}: see `cargo xtask help`"),
            }
        }
        if plan.local && !plan.arch.is_native() {
            bail!("--local builds for this machine: leave out --local or --target");
        }
        if plan.is_short && !(plan.check && plan.arch.is_native()) {
            bail!("--short shortens --check, and only for the architecture of this machine");
        }
        Ok(plan)
    }
}

/// Builds packages, and checks them with `--check`.
///
/// # Errors
/// When a tool is not available, the build fails, or the binary needs a newer system than promised.
pub(crate) fn dist(args: &[&str]) -> Result<()> {
    let plan = Plan::parse(args)?;
    // Before the build, which takes long.
    ensure!(!plan.check || is_root()?, "--check needs root");
    let binary = match &plan.steer {
        Some(file) => file.clone(),
        None => build::binary(&plan)?,
    };
    let needs = elf::requirements(&binary)?;
    if !plan.local && needs.glibc > build::GLIBC {
        let (major, minor) = needs.glibc;
        bail!("{} needs glibc {major}.{minor}, which is newer than promised: --local accepts it", binary.display());
    }
    let dir = target_dir()?.join("packages");
    std::fs::create_dir_all(&dir).with_context(|| format!("cannot create {}", dir.display()))?;
    let program = Program { path: binary, arch: plan.arch };
    println!("-- {}", capture(program.command()?.args(["version", "--client"]))?.trim());
    let contents = contents::Contents::collect(&program, &dir)?;
    let deb = archives::deb(&contents, &needs, VERSION, &dir)?;
    let mut files = vec![deb.clone(), archives::tar(&contents, VERSION, &dir)?];
    files.extend(pack::pack(&contents, &needs, VERSION, &dir)?);
    for file in &files {
        write_checksum(file)?;
        println!("{}", file.display());
    }
    if plan.check && plan.arch.is_native() {
        check::on_this_host(&dir)?;
    }
    if plan.check && !plan.is_short {
        check::in_machine(&contents, &needs, &deb, &dir)?;
    }
    Ok(())
}

/// Writes the SHA-256 sum of a file beside it, as `sha256sum --check` reads it.
fn write_checksum(file: &Path) -> Result<()> {
    let dir = file.parent().context("the file has no parent directory")?;
    let name = file.file_name().unwrap_or_default();
    let sum = capture(Command::new("sha256sum").arg(name).current_dir(dir))?;
    let path = dir.join(format!("{}.sha256", name.to_string_lossy()));
    std::fs::write(&path, sum).with_context(|| format!("cannot write {}", path.display()))
}

/// A `steer` that may be for another architecture.
pub(crate) struct Program {
    pub(crate) path: PathBuf,
    pub(crate) arch: Arch,
}

impl Program {
    /// Returns a command that runs it here, by emulation if need be.
    fn command(&self) -> Result<Command> {
        if self.arch.is_native() {
            return Ok(Command::new(&self.path));
        }
        let name = self.arch.name();
        let qemu = unpack("qemu-user-static")?.join(format!("usr/bin/qemu-{name}-static"));
        let libc = format!("libc6-{}-cross", self.arch.debian());
        let gcc = format!("libgcc-s1-{}-cross", self.arch.debian());
        let libraries = unpack(&libc)?.join(format!("usr/{name}-linux-gnu"));
        let more = unpack(&gcc)?.join(format!("usr/{name}-linux-gnu/lib"));
        let mut command = Command::new(qemu);
        command.arg("-L").arg(libraries).arg("-E").arg(format!("LD_LIBRARY_PATH={}", more.display())).arg(&self.path);
        Ok(command)
    }
}

fn unpack(package: &str) -> Result<PathBuf> {
    unpack_whole(package, &apt_options(package)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn arguments_select_what_is_built() {
        let plan = Plan::parse(&["--target", "aarch64-unknown-linux-gnu", "--profile", "release"]).expect("good");
        assert_eq!(
            (plan.arch, plan.profile.as_str(), plan.local, plan.check),
            (Arch::Aarch64, "release", false, false)
        );
        assert_eq!(Plan::parse(&["--local", "--check"]).expect("good").profile, "dist");
        assert_eq!(Plan::parse(&["--steer", "/bin/steer"]).expect("good").steer, Some("/bin/steer".into()));
        let built_twice = ["--steer", "a", "--profile", "dev"];
        for bad in [&["--target", "sparc"][..], &["--profile"], &["--fast"], &["--short"], &built_twice] {
            Plan::parse(bad).expect_err("malformed");
        }
    }
}
