//! The programs that the tests call by name. They are checked before anything is built.

use crate::conda;
use crate::kubectl::on_path;
use crate::run::{capture, is_root, run};
use anyhow::{Result, ensure};
use std::process::{Command, ExitCode, Stdio};

/// Programs that a minimal Debian lacks, with their packages.
const DEBIAN: [(&str, &str); 6] = [
    ("ip", "iproute2"),
    ("ps", "procps"),
    ("curl", "curl"),
    ("git", "git"),
    ("readelf", "binutils"),
    ("script", "bsdutils"),
];

/// Languages that come from conda-forge if this machine has none or an old one: a command that tests it, and its packages.
const LANGUAGES: [(&[&str], &[&str]); 2] = [
    (&["python3", "-c", "import pip, sys; sys.exit(sys.version_info < (3, 11))"], &["python=3.11", "pip"]),
    (
        &["sh", "-c", "command -v npm && node -e 'process.exit(+(parseInt(process.versions.node) < 20))'"],
        &["nodejs=20"],
    ),
];

/// Provides the programs. If some are then in further directories, it runs this task again with those on `PATH`, and
/// returns its result.
///
/// # Errors
/// Names all that it cannot provide, with the command that installs it.
pub(crate) fn provide() -> Result<Option<ExitCode>> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let has = |program: &str| on_path(program, Some(&path)).is_some();
    let packages: Vec<&str> = DEBIAN.iter().filter(|(program, _)| !has(program)).map(|(_, package)| *package).collect();
    let lacks = |test: &[&str]| capture(Command::new(test[0]).args(&test[1..]).stdin(Stdio::null())).is_err();
    let languages: Vec<&[&str]> =
        LANGUAGES.iter().filter(|(test, _)| lacks(test)).map(|(_, packages)| *packages).collect();
    let mut missing = Vec::new();
    if !has("apt-get") {
        missing.push(
            "apt-get: the tests download Debian's packages, so run them on Debian 12, or in a container of it"
                .to_owned(),
        );
    } else if !packages.is_empty() && !is_root()? {
        missing.push(format!("some programs, or /usr/sbin on PATH: sudo apt-get install {}", packages.join(" ")));
    }
    if !has("micromamba") && (!languages.is_empty() || !crate::clients::has_programs()) {
        let page = "https://mamba.readthedocs.io/en/latest/installation/micromamba-installation.html";
        missing
            .push(format!("micromamba, which fetches Helm, Kustomize, Python and Node from conda-forge: see {page}"));
    }
    ensure!(missing.is_empty(), "the tests need\n- {}", missing.join("\n- "));
    if !packages.is_empty() {
        println!("-- installing Debian's {}", packages.join(", "));
        run(Command::new("apt-get").args(["update", "--quiet"]).stdout(Stdio::null()))?;
        let mut install = Command::new("apt-get");
        install.args(["install", "--yes", "--quiet", "--no-install-recommends"]).args(&packages);
        run(install.env("DEBIAN_FRONTEND", "noninteractive").stdout(Stdio::null()))?;
    }
    let fetch = |packages: &&[&str]| conda::programs(&packages[0].replace('=', "-"), packages);
    let mut dirs = languages.iter().map(fetch).collect::<Result<Vec<_>>>()?;
    let known: Vec<_> = std::env::split_paths(&path).collect();
    dirs.retain(|dir| !known.contains(dir));
    if dirs.is_empty() {
        return Ok(None);
    }
    let mut again = Command::new(std::env::current_exe()?);
    let status =
        again.args(std::env::args_os().skip(1)).env("PATH", std::env::join_paths([dirs, known].concat())?).status()?;
    Ok(Some(if status.success() { ExitCode::SUCCESS } else { ExitCode::FAILURE }))
}
