//! `vm`: runs `steer` and the tests of the process runtime on the kernels that Debian ships, with cgroups v2, in an
//! emulated [`machine`]. The host's own kernel is usually newer than those of users.

use crate::arch::Arch;
use crate::binaries::{self, Profile};
use crate::machine::{self, Boot, Kernel, Machine};
use crate::run::root;
use anyhow::{Context, Result, bail};
use std::path::{Path, PathBuf};

/// The last line of each script.
const SUCCESS: &str = "all checks have passed";
/// The programs that the tests of the runtime start. Cargo puts them above the directory of the tests.
const HELPERS: [&str; 2] = ["steersman-shim", "steersman-test-program"];

/// The options of the task.
#[derive(Debug, Default, PartialEq, Eq)]
struct Options {
    is_short: bool,
    /// Programs that exist already. The others are those of the test suite.
    steer: Option<PathBuf>,
    runtime_tests: Option<PathBuf>,
}

impl Options {
    fn parse(args: &[&str]) -> Result<Self> {
        let mut options = Options::default();
        let mut args = args.iter();
        while let Some(arg) = args.next() {
            let mut file = || args.next().map(PathBuf::from).with_context(|| format!("{arg} needs a file"));
            match *arg {
                "--short" => options.is_short = true,
                "--steer" => options.steer = Some(file()?),
                "--runtime-tests" => options.runtime_tests = Some(file()?),
                other => bail!("vm has no option {other}: use --short, --steer FILE or --runtime-tests FILE"),
            }
        }
        Ok(options)
    }
}

/// Builds the machines and runs them.
///
/// # Errors
/// When a tool is not available, a build fails, or a check fails.
pub(crate) fn vm(args: &[&str]) -> Result<()> {
    let options = Options::parse(args)?;
    let steer = options.steer.map_or_else(|| binaries::build_steer(&[]), Ok)?;
    let mut files = vec![(steer, "usr/bin/steer".to_owned())];
    if options.is_short {
        return run(Kernel::current(Arch::X86_64)?, &files, "short");
    }
    let unit = (root()?.join("application/provisioning/src/units/steersman.service"), "steersman.service".to_owned());
    run(Kernel::current(Arch::X86_64)?, &[files[0].clone(), unit], "shutdown")?;
    run(Kernel::of_debian_11()?, &files, "old-kernel")?;
    let tests = options.runtime_tests.map_or_else(build_runtime_tests, Ok)?;
    let helpers = tests.parent().and_then(Path::parent).context("the tests are not in cargo's directory `deps`")?;
    files.extend(HELPERS.map(|name| (helpers.join(name), format!("usr/bin/{name}"))));
    files.push((tests, "usr/bin/runtime-tests".to_owned()));
    run(Kernel::current(Arch::X86_64)?, &files, "kernel")
}

fn run(kernel: Kernel, files: &[(PathBuf, String)], script: &str) -> Result<()> {
    // One core is more reliable on a busy host, where an emulated core can stand still while it holds a lock.
    machine::run(&Machine { kernel, files, cores: 1 }, &[Boot { script, last_line: SUCCESS }])
}

fn build_runtime_tests() -> Result<PathBuf> {
    println!("-- building the tests of the process runtime");
    let tests = Profile::Suite.build_tests(&["--test", "process"])?.pop();
    Ok(tests.context("cargo built no tests of the process runtime")?.program)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_are_read_and_wrong_ones_refused() {
        let expected = Options { is_short: true, steer: Some("a".into()), runtime_tests: None };
        assert_eq!(Options::parse(&["--steer", "a", "--short"]).expect("valid"), expected);
        Options::parse(&["--steer"]).expect_err("no file");
        Options::parse(&["--long"]).expect_err("unknown");
    }
}
