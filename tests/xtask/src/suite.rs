//! `test`: runs all unit, integration and documentation tests with the required tools.

use crate::binaries::{self, Binary};
use crate::clients;
use crate::kubectl::{kubectls, version};
use crate::npm;
use crate::packages::{programs, with_libraries};
use crate::postgres::postgres;
use crate::python;
use crate::run::is_root;
use crate::tally::Tally;
use anyhow::{Context, Result, bail};
use std::ffi::OsString;
use std::io::{BufRead as _, BufReader};
use std::process::{Command, Stdio};
use std::time::Instant;

/// The tests of the simulator.
const SIMULATOR: &str = "simulator: seeds";

/// The accessibility checker.
const AXE: &str = "axe-core@4.14.1";

/// Environment variables for the tests.
type Environment = Vec<(&'static str, OsString)>;

/// Tests per core, since long tests mostly wait for processes.
const THREADS_PER_CORE: usize = 3;

/// Downloads the tools, builds the binary and runs the tests. The last line printed is `N passed, M
/// failed`.
///
/// Tests that need root have `#[ignore = "needs root"]`. As root they run with the others.
/// Otherwise they are listed and counted, and with `CI=true` this is a failure.
///
/// The simulator runs in parallel with the lowest priority: it needs CPU but has no
/// deadlines, while the other tests have deadlines and leave the CPU idle.
///
/// # Errors
/// When a tool is not available, a build fails, or a test fails.
pub(crate) fn test(filter: Option<&str>) -> Result<()> {
    let (environment, binaries) = match prepare() {
        Ok(prepared) => prepared,
        Err(error) => {
            println!("0 passed, 1 failed");
            return Err(error);
        }
    };
    let root = is_root()?;
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let command = |binary: &Binary, niceness: &str, threads: usize| {
        let mut command = Command::new("nice");
        command.args(["-n", niceness]).arg(&binary.program).current_dir(&binary.dir).args(filter);
        command.arg(format!("--test-threads={threads}")).args(root.then_some("--include-ignored")).stdin(Stdio::null());
        command
    };
    let seeds = binaries.iter().find(|binary| binary.name == SIMULATOR).context("cargo built no simulator")?;
    let simulator = command(seeds, "19", cores).stdout(Stdio::piped()).spawn().context("cannot start the simulator")?;
    let mut tally = Tally::default();
    for binary in binaries.iter().filter(|binary| binary.name != SIMULATOR) {
        run_suite(&binary.name, &mut command(binary, "0", THREADS_PER_CORE * cores), &environment, &mut tally)?;
    }
    let mut documentation = binaries::cargo_suite(&["test", "--doc", "--no-fail-fast"])?;
    documentation.args(filter);
    run_suite("documentation", &mut documentation, &environment, &mut tally)?;
    let started = Instant::now();
    let output = simulator.wait_with_output().context("cannot wait for the simulator")?;
    println!("\n-- simulator");
    for line in String::from_utf8_lossy(&output.stdout).lines() {
        println!("{line}");
        tally.read(line);
    }
    tally.end("simulator, after the others", started.elapsed(), output.status.success());
    verdict(&tally, filter, std::env::var("CI").is_ok_and(|ci| ci == "true"))
}

/// Runs a test suite, shows its output and counts its tests.
fn run_suite(
    name: &str,
    command: &mut Command,
    environment: &[(&'static str, OsString)],
    tally: &mut Tally,
) -> Result<()> {
    println!("\n-- {name}");
    let started = Instant::now();
    command.envs(environment.iter().cloned());
    let mut child = command.stdout(Stdio::piped()).spawn().with_context(|| format!("cannot start {name}"))?;
    let stdout = child.stdout.take().with_context(|| format!("{name} has no standard output"))?;
    for line in BufReader::new(stdout).split(b'\n') {
        // Tests may print invalid UTF-8, which is shown with replacement characters.
        let line = line.with_context(|| format!("cannot read what {name} prints"))?;
        let line = String::from_utf8_lossy(&line);
        println!("{line}");
        tally.read(&line);
    }
    let status = child.wait().with_context(|| format!("cannot wait for {name}"))?;
    tally.end(name, started.elapsed(), status.success());
    Ok(())
}

/// Prints notable results and the last line, and returns whether the run passed.
fn verdict(tally: &Tally, filter: Option<&str>, ci: bool) -> Result<()> {
    println!("\nseconds of each suite:");
    for (name, time) in &tally.times {
        println!("{:>7.1} {name}", time.as_secs_f64());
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
    if !tally.ignored.is_empty() {
        println!("{} left out: run as root to include them", tally.ignored.len());
    }
    println!("{}", tally.summary());
    if tally.failed > 0 {
        bail!("{} failed", tally.failed);
    }
    if ci && !tally.ignored.is_empty() {
        bail!("{} tests were left out, and CI leaves none out", tally.ignored.len());
    }
    if tally.passed == 0 {
        match filter {
            Some(name) => bail!("no test is named like {name:?}"),
            None => bail!("no test ran"),
        }
    }
    Ok(())
}

/// Returns the directories with the programs from which tests build container images.
fn image_packages(postgres: &std::path::Path) -> Result<OsString> {
    let python = crate::packages::depends(&["python3"])?.into_iter().filter(|name| name.starts_with("python3."));
    let python = python.map(|name| format!("{name}-minimal"));
    let packages = ["busybox-static", "nginx", "redis-tools", "uidmap"].map(str::to_owned).into_iter().chain(python);
    let mut roots = packages.map(|package| with_libraries(&package)).collect::<Result<Vec<_>>>()?;
    roots.push(postgres.to_owned());
    Ok(std::env::join_paths(roots)?)
}

/// Prepares the test environment: variables for the binary, the kubectl versions, Prometheus,
/// PostgreSQL, and the tools that change clocks and partition networks.
fn prepare() -> Result<(Environment, Vec<Binary>)> {
    let kubectls = kubectls()?;
    for kubectl in &kubectls {
        println!("-- kubectl {} at {}", version(kubectl)?, kubectl.display());
    }
    let prometheus = programs("prometheus", &["prometheus", "promtool"])
        .context("Prometheus is not available; put Debian's package `prometheus` where `apt-get download` finds it")?;
    let clock = programs("libfaketime", &["libfaketime.so.1"]).context(
        "the clocks of servers cannot be set; put Debian's package `libfaketime` where `apt-get download` finds it",
    )?;
    let nftables = with_libraries("nftables").context("networks cannot be cut; install Debian's package `nftables`")?;
    let postgres = postgres().context("PostgreSQL is not available; install Debian's package `postgresql`")?;
    let chromium = with_libraries("chromium").context("there is no browser; install Debian's package `chromium`")?;
    let curl = with_libraries("curl").context("there is no HTTP client; install Debian's package `curl`")?;
    let pebble = with_libraries("pebble").context("there is no ACME server; install Debian's package `pebble`")?;
    let axe = npm::files(AXE)
        .context("the accessibility checker axe-core is not available; give this machine npm and its registry")?;
    let python = python::modules().context("the tests in Python need python3 with pip")?;
    let clients = clients::environment()?;
    let images = image_packages(&postgres).context("the programs of the test images are not available")?;
    println!("-- building steer and the tests");
    let steer = binaries::build_steer(&["--tests"])?;
    let binaries = binaries::build_tests(&["--tests"])?;
    let joined = std::env::join_paths(&kubectls).context("a path to kubectl holds a colon")?;
    let environment = vec![
        ("STEERSMAN_KUBECTLS", joined),
        ("STEERSMAN_BIN", steer.into_os_string()),
        ("STEERSMAN_PROMETHEUS", prometheus.into_os_string()),
        ("STEERSMAN_POSTGRES", postgres.into_os_string()),
        ("STEERSMAN_PYTHONPATH", python.into_os_string()),
        ("STEERSMAN_NFTABLES", nftables.into_os_string()),
        ("STEERSMAN_FAKETIME", clock.join("libfaketime.so.1").into_os_string()),
        ("STEERSMAN_CURL", curl.into()),
        ("STEERSMAN_PEBBLE", pebble.into()),
        ("STEERSMAN_CHROMIUM", chromium.into_os_string()),
        ("STEERSMAN_IMAGE_PACKAGES", images),
        ("STEERSMAN_AXE", axe.join("axe.min.js").into_os_string()),
    ];
    Ok(([environment, clients].concat(), binaries))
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
        verdict(&tally(3, 0, &[]), None, true).expect("good");
        verdict(&tally(3, 1, &[]), None, false).expect_err("one failed");
        verdict(&tally(0, 0, &[]), None, false).expect_err("nothing ran");
        verdict(&tally(0, 0, &[]), Some("x"), false).expect_err("nothing is named so");
    }

    #[test]
    fn ignored_tests_fail_only_in_ci() {
        verdict(&tally(3, 0, &["a (needs root)"]), None, false).expect("a person may leave it out");
        verdict(&tally(3, 0, &["a (needs root)"]), None, true).expect_err("CI may not");
    }
}
