//! Programs in Go, built once in `target/tools`. That takes minutes, so prefer a package if there is one.

use crate::kubectl::on_path;
use crate::packages::unpack_later;
use crate::run::{capture, root, run};
use crate::tools::tools_dir;
use anyhow::Result;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// The version of Go that the programs need. Those of Debian 12 and its backports are older.
const VERSION: &str = "1.26";

/// Returns the directory of the `go` on `PATH` if it has that version, else that of Debian's.
///
/// # Errors
/// When the packages are not available.
pub(crate) fn toolchain() -> Result<PathBuf> {
    let fits = |go: &PathBuf| capture(Command::new(go).arg("version")).is_ok_and(|it| it.contains(VERSION));
    if let Some(dir) =
        on_path("go", std::env::var_os("PATH").as_deref()).filter(fits).as_ref().and_then(|go| go.parent())
    {
        return Ok(dir.to_owned());
    }
    let dir = tools_dir()?.join(format!("go-{VERSION}"));
    unpack_later("trixie-backports", &[&format!("golang-{VERSION}-go"), &format!("golang-{VERSION}-src")], &dir)?;
    Ok(dir.join(format!("usr/lib/go-{VERSION}/bin")))
}

/// How a program is compiled.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Build {
    /// Without optimisation, which takes a fraction of the time.
    Quick,
    /// As its makers release it, for benchmarks.
    Optimised,
}

/// Returns the directory with a program, given as `PACKAGE@VERSION`.
///
/// # Errors
/// When Go or a module is not available.
pub(crate) fn program(name: &str, package: &str) -> Result<PathBuf> {
    let dir = tools_dir()?.join(package.replace('/', "-"));
    if !dir.join(name).is_file() {
        println!("-- building {name} once into {}", dir.display());
        run(&mut install(package, &dir, Build::Quick)?)?;
    }
    Ok(dir)
}

/// Returns the directory with the tools of a module in the workspace. They are rebuilt when its `go.mod` changes.
///
/// # Errors
/// When Go or a module is not available.
pub(crate) fn tools(module: &str, build: Build) -> Result<PathBuf> {
    let source = root()?.join(module);
    let suffix = if build == Build::Optimised { "-optimised" } else { "" };
    let dir = tools_dir()?.join(module.replace('/', "-") + suffix);
    let wanted = std::fs::read(source.join("go.mod"))?;
    let built_from = dir.join("go.mod");
    if !std::fs::read(&built_from).is_ok_and(|built| built == wanted) {
        println!("-- building the tools of {module} once into {}", dir.display());
        run(install("tool", &dir, build)?.current_dir(source))?;
        // Written last, so that an interrupted build is repeated.
        std::fs::write(built_from, wanted)?;
    }
    Ok(dir)
}

fn install(packages: &str, dir: &Path, build: Build) -> Result<Command> {
    let mut go = Command::new(toolchain()?.join("go"));
    go.arg("install").args((build == Build::Quick).then_some("-gcflags=all=-N -l -dwarf=false"));
    go.args(["-ldflags=-s -w", packages]);
    go.env("GOBIN", dir).env("CGO_ENABLED", "0").env_remove("GOROOT").stdin(Stdio::null());
    Ok(go)
}
