//! `test`: builds and runs a tier of tests, or some suites with their tools.

use crate::binaries::{self, Binary, Profile};
use crate::lanes::{self, Lane, Program};
use crate::prerequisites;
use crate::run::is_root;
use crate::stopwatch::Stopwatch;
use crate::suites::{self, DOCUMENTATION};
use crate::tally::Tally;
use crate::test_options::Options;
use crate::test_tools::Environment;
use anyhow::{Result, bail};
use std::collections::BTreeSet;

/// With the value `suite`, the first tier uses the build of the second one. CI sets it, so that nothing compiles twice.
const PROFILE_VARIABLE: &str = "XTASK_PROFILE";

/// Fetches the tools of the selected tests, builds the tests and runs them. The last line printed is
/// `N passed, M failed`.
///
/// Slow tests run in the profile `suite`. Tests that need root also run there, if root runs the task. Tests that did
/// not run are listed, and with `CI=true` they fail a run in that profile.
///
/// # Errors
/// When an option is wrong, a tool is not available, a build fails, or a test fails.
pub(crate) fn test(args: &[&str]) -> Result<()> {
    let options = Options::parse(args)?;
    let profile = profile(&options)?;
    let mut tally = Tally::default();
    let mut run = Run { options: &options, profile, environment: Environment::new(), tally: &mut tally };
    if let Err(error) = run.all() {
        println!("{} passed, {} failed", tally.passed, tally.failed + 1);
        return Err(error);
    }

    report(&tally, &options);
    let is_ci = std::env::var("CI").is_ok_and(|ci| ci == "true");
    verdict(&tally, &options, is_ci && profile == Profile::Suite)
}

fn profile(options: &Options<'_>) -> Result<Profile> {
    match std::env::var(PROFILE_VARIABLE).ok().as_deref() {
        None if options.suites.is_empty() => Ok(Profile::Test),
        None | Some("suite") => Ok(Profile::Suite),
        Some(other) => bail!("{PROFILE_VARIABLE} is {other:?}: set it to `suite`, or unset it"),
    }
}

/// A run of the selected tests.
struct Run<'a> {
    options: &'a Options<'a>,
    profile: Profile,
    environment: Environment,
    tally: &'a mut Tally,
}

impl Run<'_> {
    fn all(&mut self) -> Result<()> {
        self.fetch_tools()?;
        let binaries = self.build()?;
        let lanes = binaries.iter().map(|binary| suites::lane_of(&binary.target)).collect();
        let mut programs: Vec<Program> = binaries.iter().map(|it| self.program(it, &lanes)).collect::<Result<_>>()?;
        if self.options.suites.contains(&&DOCUMENTATION) {
            let mut command = self.profile.cargo(&["test", "--doc", "--no-fail-fast"])?;
            command.args(self.options.filter).envs(self.environment.iter().cloned());
            programs.push(Program { name: "documentation".to_owned(), lane: DOCUMENTATION.lane, command });
        }
        lanes::run(programs, self.tally)
    }

    fn fetch_tools(&mut self) -> Result<()> {
        let tools: BTreeSet<_> = self.options.suites.iter().flat_map(|suite| suite.tools).collect();
        if tools.is_empty() {
            return Ok(());
        }
        prerequisites::require_debian()?;
        prerequisites::require(&prerequisites::SECOND_TIER, self.options.may_install_packages)?;
        println!("-- fetching the tools");
        let stopwatch = Stopwatch::start();
        for tool in tools {
            self.environment.extend(tool.fetch()?);
        }
        self.tally.costs.push(("fetching the tools".to_owned(), stopwatch.stop()));
        Ok(())
    }

    /// Builds the selected tests, and `steer` if the second tier needs it.
    fn build(&mut self) -> Result<Vec<Binary>> {
        println!("-- building the tests");
        let stopwatch = Stopwatch::start();
        let targets = self.options.targets();
        // Without a target, cargo would build all of them.
        let binaries = if targets.is_empty() { Vec::new() } else { self.profile.build_tests(&targets)? };
        if !self.options.suites.is_empty() {
            self.environment.push(("STEERSMAN_BIN", binaries::build_steer(&[])?.into()));
        }
        self.tally.costs.push(("building the tests".to_owned(), stopwatch.stop()));
        Ok(binaries)
    }

    fn program(&self, binary: &Binary, lanes: &BTreeSet<Lane>) -> Result<Program> {
        let lane = suites::lane_of(&binary.target);
        let mut command = lane.test_command(&binary.program, lanes);
        command.current_dir(&binary.dir).args(self.options.filter).envs(self.environment.iter().cloned());
        // In the profile `test`, this flag would add the slow tests as well.
        if self.profile == Profile::Suite && is_root()? {
            command.arg("--include-ignored");
        }
        Ok(Program { name: binary.name.clone(), lane, command })
    }
}

/// Prints the costs, the failures, the tests that did not run, and the last line.
fn report(tally: &Tally, options: &Options<'_>) {
    println!();
    for (name, cost) in &tally.costs {
        println!("{name:<40} {cost}");
    }
    println!();
    // Repeated, since viewers of a long log show its end.
    for line in &tally.reports {
        println!("{line}");
    }
    for name in &tally.failures {
        println!("failed: {name}");
    }
    for name in &tally.ignored {
        println!("left out: {name}");
    }
    if options.suites.is_empty() {
        println!("left out: the suites {}", suites::names());
    }
    if options.suites.is_empty() || !tally.ignored.is_empty() {
        println!("As root on Debian 12, `cargo xtask test --all` runs every test. `--suite NAME` runs one suite.");
    }
    println!("{}", tally.summary());
}

/// Returns whether the run has passed.
fn verdict(tally: &Tally, options: &Options<'_>, must_run_all: bool) -> Result<()> {
    if tally.failed > 0 {
        bail!("{} failed", tally.failed);
    }
    if must_run_all && !tally.ignored.is_empty() {
        bail!("{} tests were left out, and CI leaves none out", tally.ignored.len());
    }
    if tally.passed == 0 {
        match options.filter {
            Some(name) => bail!("no test named like {name:?} ran"),
            None => bail!("no test ran"),
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tally(passed: u64, failed: u64, ignored: &[&str]) -> Tally {
        let ignored = ignored.iter().map(|name| (*name).to_owned()).collect();
        Tally { passed, failed, ignored, ..Tally::default() }
    }

    #[test]
    fn only_a_run_with_passes_and_no_failures_is_good() {
        let all = Options::default();
        verdict(&tally(3, 0, &[]), &all, true).expect("good");
        verdict(&tally(3, 1, &[]), &all, false).expect_err("one failed");
        verdict(&tally(0, 0, &[]), &all, false).expect_err("nothing ran");
        let filtered = Options { filter: Some("x"), ..all };
        verdict(&tally(0, 0, &[]), &filtered, false).expect_err("nothing is named so");
    }

    #[test]
    fn ignored_tests_fail_only_in_ci() {
        let all = Options::default();
        verdict(&tally(3, 0, &["a (needs root)"]), &all, false).expect("a person may leave it out");
        verdict(&tally(3, 0, &["a (needs root)"]), &all, true).expect_err("CI may not");
    }
}
