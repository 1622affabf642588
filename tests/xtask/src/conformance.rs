//! `conformance`: runs Kubernetes' own conformance tests against `steer test-cluster`, except those
//! in `tests/compare/needs_images.txt`. Their first build takes 15 CPU-minutes, so `test` leaves them
//! out.

use crate::binaries::build_steer;
use crate::clients::GO;
use crate::compare::kubernetes;
use crate::run::{capture, root, run, target_dir};
use crate::tools::tools_dir;
use anyhow::{Context, Result, ensure};
use serde_json::Value;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

/// Minor and patch version of Kubernetes.
const VERSION: &str = "34.3";

/// Test processes that share a cluster. They mostly wait.
const PARALLEL: usize = 10;
/// Clusters for the tests that need one to themselves.
const SERIAL: usize = 3;

/// Runs the tests whose names contain `filter`, and prints those that fail.
///
/// # Errors
/// When a tool is not available, or a build or a test fails.
pub(crate) fn conformance(filter: &str) -> Result<()> {
    let (dir, kubectl) = (build()?, kubernetes()?.join("kubectl"));
    build_steer(&["--test", "clients"])?;
    let excluded = fs::read_to_string(root()?.join("tests/compare/needs_images.txt"))?;
    let all = tests(&fs::read_to_string(dir.join("source/test/conformance/testdata/conformance.yaml"))?);
    let selected = all.iter().filter(|test| test.name.contains(filter) && !test.is_in(&excluded));
    let (serial, parallel): (Vec<_>, Vec<_>) = selected.partition(|test| test.name.contains("[Serial]"));
    let logs = target_dir()?.join("conformance");
    fs::create_dir_all(&logs)?;
    println!("-- running {} of {} tests; logs are in {}", serial.len() + parallel.len(), all.len(), logs.display());

    let (mut clusters, mut shards) = (Vec::new(), Vec::new());
    for shard in 0..PARALLEL + SERIAL {
        let (tests, first, step) =
            if shard < PARALLEL { (&parallel, shard, PARALLEL) } else { (&serial, shard - PARALLEL, SERIAL) };
        if shard == 0 || shard >= PARALLEL {
            clusters.push(Cluster::start(logs.join(format!("kubeconfig-{shard}")))?);
        }
        let Some(cluster) = clusters.last().filter(|_| first < tests.len()) else { continue };
        let (log, report) = (File::create(logs.join(format!("{shard}.log")))?, logs.join(format!("{shard}.json")));
        let mut e2e = Command::new(dir.join("e2e.test"));
        e2e.args(tests[first..].iter().step_by(step).map(|test| format!("-ginkgo.focus=\\Q{}\\E", test.name)));
        e2e.args(["-ginkgo.no-color", "-disable-log-dump", "-ginkgo.json-report"]).arg(&report);
        e2e.arg("-kubeconfig").arg(&cluster.kubeconfig).arg("-kubectl-path").arg(&kubectl);
        shards.push((e2e.stdin(Stdio::null()).stderr(log.try_clone()?).stdout(log).spawn()?, report));
    }
    let mut passed = 0;
    for (mut process, report) in shards {
        process.wait()?;
        passed += read_report(&report)?;
    }
    let failed = (serial.len() + parallel.len()).saturating_sub(passed);
    println!("{passed} passed, {failed} failed");
    ensure!(failed == 0 && passed > 0, "{failed} failed");
    Ok(())
}

/// Prints the failures in a report of Ginkgo, removes it, and returns the number of passed tests.
fn read_report(path: &Path) -> Result<usize> {
    let report: Value = serde_json::from_slice(&fs::read(path).with_context(|| format!("no {}", path.display()))?)?;
    fs::remove_file(path)?;
    let mut passed = 0;
    for spec in report[0]["SpecReports"].as_array().into_iter().flatten() {
        match spec["State"].as_str() {
            Some("passed") => passed += usize::from(spec["LeafNodeType"] == "It"),
            Some("skipped" | "pending") => {}
            _ => println!("failed: {} ({})", spec["LeafNodeText"], path.with_extension("log").display()),
        }
    }
    Ok(passed)
}

/// Builds `e2e.test` once, and returns its directory.
fn build() -> Result<PathBuf> {
    let dir = tools_dir()?.join(format!("conformance-1.{VERSION}"));
    if dir.join("e2e.test").is_file() {
        return Ok(dir);
    }
    println!("-- building the tests of Kubernetes 1.{VERSION} once in {}", dir.display());
    let (go, source) = (GO.dir()?.join("go"), dir.join("source"));
    let module = format!("k8s.io/kubernetes@v1.{VERSION}");
    let module: Value = serde_json::from_str(&capture(Command::new(&go).args(["mod", "download", "-json", &module]))?)?;
    fs::create_dir_all(&source)?;
    let files = Path::new(module["Dir"].as_str().context("go names no directory of the module")?).join(".");
    run(Command::new("cp").args(["-R", "--no-preserve=mode"]).arg(files).arg(&source))?;
    // The module lacks the directory `staging`, whose parts are published as modules of their own.
    let publish = |line: &str| match line.split_once(" => ./staging/src/") {
        Some((left, name)) => format!("{left} => {name} v0.{VERSION}\n"),
        None => format!("{line}\n"),
    };
    let manifest: String = fs::read_to_string(source.join("go.mod"))?.lines().map(publish).collect();
    fs::write(source.join("go.mod"), manifest)?;
    let mut build = Command::new(&go);
    build.args(["test", "-c", "-mod=mod", "-vet=off", "-gcflags=all=-N -l -dwarf=false", "-ldflags=-s -w"]);
    run(build.args(["-o", "../e2e.test", "./test/e2e"]).env("GOWORK", "off").current_dir(&source))?;
    Ok(dir)
}

/// A conformance test.
#[derive(Debug, Default, PartialEq, Eq)]
struct Test {
    name: String,
    file: String,
}

impl Test {
    /// Returns whether the last line of the list that matches the name or the file has no `!`.
    fn is_in(&self, list: &str) -> bool {
        let matches = |part: &str| self.name.contains(part) || self.file.contains(part);
        let mut lines = list.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
        lines.rfind(|line| matches(line.trim_start_matches('!'))).is_some_and(|line| !line.starts_with('!'))
    }
}

/// Reads the generated list of tests, in which names are quoted and folded.
fn tests(yaml: &str) -> Vec<Test> {
    let test = |entry: &str| {
        let (_, rest) = entry.split_once("\n  codename: ")?;
        let name = rest.split_once("\n  description:")?.0.split_whitespace().collect::<Vec<_>>().join(" ");
        let file = rest.rsplit_once("\n  file: ")?.1.trim().to_owned();
        Some(Test { name: name.trim_matches('\'').replace("''", "'"), file })
    };
    yaml.split("\n- testname:").filter_map(test).collect()
}

/// A running `steer test-cluster`. It ends with this process.
struct Cluster {
    _process: Child,
    kubeconfig: PathBuf,
}

impl Cluster {
    fn start(kubeconfig: PathBuf) -> Result<Self> {
        let mut steer = Command::new(target_dir()?.join("debug/steer"));
        steer.args(["test-cluster", "--nodes=3", "--runtime-handler=test-handler"]);
        let mut process = steer.stdout(Stdio::piped()).spawn().context("cannot start steer")?;
        fs::write(&kubeconfig, std::io::read_to_string(process.stdout.take().context("steer has no output")?)?)?;
        Ok(Cluster { _process: process, kubeconfig })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tests_are_read_and_excluded() {
        let yaml = "- testname: A\n  codename: '[a] one''s\n    name'\n  description: B\n  file: test/a.go\n";
        let [test] = &tests(yaml)[..] else { panic!("not one test") };
        assert_eq!((test.name.as_str(), test.file.as_str()), ("[a] one's name", "test/a.go"));
        assert_eq!(["# a\n\nb", "a.go", "a.go\n!name"].map(|list| test.is_in(list)), [false, true, false]);
    }
}
