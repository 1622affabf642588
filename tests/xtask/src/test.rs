//! `test`: builds and runs a tier of tests, or some suites with their tools.

use crate::binaries::{self, Binary, Profile};
use crate::prerequisites;
use crate::run::is_root;
use crate::stopwatch::Stopwatch;
use crate::suites::{self, DOCUMENTATION, SIMULATOR};
use crate::tally::Tally;
use crate::test_options::Options;
use crate::test_tools::Environment;
use anyhow::{Context, Result, bail};
use std::collections::BTreeSet;
use std::io::{BufRead as _, BufReader};
use std::process::{Child, Command, Stdio};

/// With the value `suite`, the first tier uses the build of the second one. CI sets it, so that nothing compiles twice.
const PROFILE_VARIABLE: &str = "XTASK_PROFILE";

/// Tests per core, since long tests mostly wait for processes.
const THREADS_PER_CORE: usize = 3;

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
        let cores = std::thread::available_parallelism().map_or(1, usize::from);

        // The simulator needs CPU but has no deadlines, while the other tests have deadlines and leave the CPU idle.
        // So the simulator runs beside them, with the lowest priority.
        let (simulators, others): (Vec<_>, Vec<_>) =
            binaries.iter().partition(|binary| SIMULATOR.targets.contains(&binary.target.as_str()));
        let mut simulator = None;
        if let Some(binary) = simulators.first() {
            let mut command = Command::new("nice");
            command.args(["-n", "19"]).arg(&binary.program);
            self.add_arguments(&mut command, binary, cores)?;
            simulator = Some(self.start("simulator", &mut command)?);
        }
        for binary in others {
            let mut command = Command::new(&binary.program);
            self.add_arguments(&mut command, binary, THREADS_PER_CORE * cores)?;
            let child = self.start(&binary.name, &mut command)?;
            self.follow(&binary.name, child)?;
        }
        if self.options.suites.contains(&&DOCUMENTATION) {
            let mut command = self.profile.cargo(&["test", "--doc", "--no-fail-fast"])?;
            let child = self.start("documentation", command.args(self.options.filter))?;
            self.follow("documentation", child)?;
        }
        if let Some(child) = simulator {
            self.follow("simulator, after the others", child)?;
        }
        Ok(())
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

    fn add_arguments(&self, command: &mut Command, binary: &Binary, threads: usize) -> Result<()> {
        command.current_dir(&binary.dir).args(self.options.filter).arg(format!("--test-threads={threads}"));
        // In the profile `test`, this flag would add the slow tests as well.
        if self.profile == Profile::Suite && is_root()? {
            command.arg("--include-ignored");
        }
        Ok(())
    }

    fn start(&self, name: &str, command: &mut Command) -> Result<Child> {
        command.envs(self.environment.iter().cloned()).stdin(Stdio::null()).stdout(Stdio::piped());
        command.spawn().with_context(|| format!("cannot start {name}"))
    }

    /// Shows the output of a test program and counts its tests, until it ends.
    fn follow(&mut self, name: &str, mut child: Child) -> Result<()> {
        println!("\n-- {name}");
        let stopwatch = Stopwatch::start();
        let stdout = child.stdout.take().with_context(|| format!("{name} has no standard output"))?;
        for line in BufReader::new(stdout).split(b'\n') {
            // Tests may print invalid UTF-8, which is shown with replacement characters.
            let line = line.with_context(|| format!("cannot read what {name} prints"))?;
            let line = String::from_utf8_lossy(&line);
            println!("{line}");
            self.tally.read(&line);
        }
        let status = child.wait().with_context(|| format!("cannot wait for {name}"))?;
        self.tally.end(name, stopwatch.stop(), status.success());
        Ok(())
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
