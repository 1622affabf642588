//! Packages of PyPI, installed once below `target`, and the checks of Python scripts.

use crate::run::{root, run, target_dir};
use anyhow::{Context, Result};
use std::path::PathBuf;
use std::process::{Command, Stdio};

/// The only dependency of the Python package.
const PACKAGE: &str = "PyYAML==6.0.3";

/// The test runner for which the package has a fixture.
const PYTEST: &str = "pytest==9.2.0";

/// The linter, the type checker, and the types that it needs.
const CHECKERS: [&str; 3] = ["ruff==0.17.8", "mypy==2.5.0", PYTEST];

/// The directories with the scripts of tasks, and their unit tests.
const SCRIPTS: [&str; 2] = ["tests/conformance", "tests/xtask/pack"];

/// Checks the format, the lints and the types of the scripts and of the package. Runs the unit tests of the scripts.
///
/// # Errors
/// When a checker is not available or has a finding.
pub(crate) fn check_scripts() -> Result<()> {
    let checkers = packages("python-checkers", &[&["--no-compile"][..], &CHECKERS].concat())?;
    let package = ("facade/python", &["steersman", "k4s.py", "kclone.py", "workers.py"][..]);
    for (dir, sources) in SCRIPTS.into_iter().map(|dir| (dir, &["."][..])).chain([package]) {
        let dir = root()?.join(dir);
        for task in [&["format", "--diff"][..], &["check"]] {
            run(Command::new(checkers.join("bin/ruff")).args(task).args(["--quiet", "--no-cache"]).current_dir(&dir))?;
        }
        let mut mypy = Command::new("python3");
        mypy.args(["-m", "mypy", "--no-error-summary", "--cache-dir=/dev/null"]).args(sources);
        run(mypy.env("PYTHONPATH", &checkers).current_dir(&dir))?;
    }
    for dir in SCRIPTS {
        run(Command::new("python3").args(["-B", "-m", "unittest", "--quiet"]).current_dir(root()?.join(dir)))?;
    }
    Ok(())
}

/// Returns a directory for `PYTHONPATH` with the dependencies of the Python tests.
///
/// # Errors
/// When python3 with pip is missing, or the package is not available.
pub(crate) fn modules() -> Result<PathBuf> {
    packages("python", &[PACKAGE, PYTEST])
}

/// Returns a directory below `target/tools` with these packages; their programs are in `bin`.
///
/// # Errors
/// As [`modules`].
pub(crate) fn packages(name: &str, packages: &[&str]) -> Result<PathBuf> {
    let dir = target_dir()?.join("tools").join(name);
    // Written last, so that an interrupted download is repeated, and one of other versions too.
    let mark = dir.join("installed");
    let wanted = packages.join("\n");
    if std::fs::read_to_string(&mark).is_ok_and(|installed| installed == wanted) {
        return Ok(dir);
    }
    if dir.exists() {
        std::fs::remove_dir_all(&dir).with_context(|| format!("cannot remove {}", dir.display()))?;
    }
    let mut pip = Command::new("python3");
    pip.args(["-m", "pip", "install", "--quiet", "--disable-pip-version-check", "--target"]);
    run(pip.arg(&dir).args(packages).stdin(Stdio::null()))
        .with_context(|| format!("cannot install {}", packages.join(", ")))?;
    std::fs::write(&mark, wanted).with_context(|| format!("cannot write {}", mark.display()))?;
    Ok(dir)
}
