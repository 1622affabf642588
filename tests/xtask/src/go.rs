//! Programs in Go, built once in `target/tools`. It takes minutes, so it is for machines without `micromamba`.

use crate::kubectl::on_path;
use crate::packages::unpack_later;
use crate::run::{capture, run};
use crate::tools::tools_dir;
use anyhow::Result;
use std::path::PathBuf;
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

/// Returns the directory with a program, given as `PACKAGE@VERSION`.
///
/// # Errors
/// When Go or a module is not available.
pub(crate) fn program(name: &str, package: &str) -> Result<PathBuf> {
    let dir = tools_dir()?.join(package.replace('/', "-"));
    if !dir.join(name).is_file() {
        let mut go = Command::new(toolchain()?.join("go"));
        println!("-- building {name} once into {}", dir.display());
        // Without optimization, the build takes a fraction of the time.
        go.args(["install", "-gcflags=all=-N -l -dwarf=false", "-ldflags=-s -w", package]);
        run(go.env("GOBIN", &dir).env("CGO_ENABLED", "0").env_remove("GOROOT").stdin(Stdio::null()))?;
    }
    Ok(dir)
}
