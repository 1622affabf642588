//! `build`: compiles the `suite` profile without running any test.

use crate::binaries::Profile;
use crate::cache::{Cache, REPORT_CRATES, UsedCrates};
use crate::run::{root, target_dir};
use crate::{lints, suites};
use anyhow::{Context, Result, bail, ensure};
use std::process::{Child, Command, Stdio};

#[derive(Debug, Default, PartialEq, Eq)]
struct Options {
    is_second_tier_only: bool,
    uses_cache: bool,
    lints: bool,
}

impl Options {
    fn parse(args: &[&str]) -> Result<Self> {
        let mut options = Self::default();
        for arg in args {
            match *arg {
                "--second-tier" => options.is_second_tier_only = true,
                "--cache" => options.uses_cache = true,
                "--lint" => options.lints = true,
                other => bail!("build has no option {other}: use --second-tier, --lint or --cache"),
            }
        }
        ensure!(!(options.lints && options.is_second_tier_only), "--lint builds everything: remove --second-tier");
        Ok(options)
    }
}

/// Builds `steer` and the tests.
///
/// # Errors
/// When the build fails, or `--lint` finds a warning.
pub(crate) fn build(args: &[&str]) -> Result<()> {
    let options = Options::parse(args)?;
    let cache = if options.uses_cache { Some(Cache::restore("suite", target_dir()?.join("suite"))?) } else { None };
    let mut build = Profile::Suite.cargo(&["build", "--quiet", "--bin=steer", "--timings", REPORT_CRATES])?;
    if options.is_second_tier_only {
        build.args(suites::second_tier_targets().filter(|target| target.starts_with("--test=")));
    } else {
        build.arg("--tests");
    }
    let mut used = UsedCrates::default();
    used.compile(&mut build)?;
    println!("-- the time of each crate is in {}", target_dir()?.join("cargo-timings").display());

    // A partial build would drop crates from the archive.
    if let Some(cache) = cache
        && !options.is_second_tier_only
    {
        cache.save(&used);
    }
    if options.lints { lints::check_suite_build() } else { Ok(()) }
}

/// Starts `build --lint` at the lowest priority. Its output is discarded, because the next build repeats any error or warning.
///
/// # Errors
/// When the process cannot start.
pub(crate) fn start_in_background() -> Result<Child> {
    let mut build = Command::new("nice");
    build.args(["-n", "19"]).arg(std::env::current_exe()?).args(["build", "--lint"]).current_dir(root()?);
    build.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    build.spawn().context("cannot start the background build")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_and_conflicting_options_are_rejected() {
        let expected = Options { uses_cache: true, lints: true, ..Options::default() };
        assert_eq!(Options::parse(&["--lint", "--cache"]).unwrap(), expected);
        Options::parse(&["--first-tier"]).unwrap_err();
        Options::parse(&["--lint", "--second-tier"]).unwrap_err();
    }
}
