//! `qualify`: runs the checks that are too long for CI, on the last commit.
//!
//! A check that passes is recorded at once. The next call skips it while the files that it reads are the same, so a run goes
//! on after an interruption, a failure, or a commit that changes only documents.

use crate::files::write;
use crate::guides::UPGRADE_SCENARIO;
use crate::run::{git, run, target_dir};
use crate::stopwatch::Stopwatch;
use anyhow::{Context, Result, bail, ensure};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::PathBuf;
use std::process::Command;

/// A task of this program.
#[derive(Debug)]
struct Check {
    /// Its arguments, separated by spaces.
    line: String,
    reads_documents: bool,
}

/// A run of a check that has passed.
#[derive(Debug, Deserialize, Serialize)]
struct Pass {
    commit: String,
    times: String,
}

/// The last pass of each check, by its line.
#[derive(Debug)]
struct Record {
    file: PathBuf,
    passes: BTreeMap<String, Pass>,
}

/// Runs the checks that have not passed on these files, and prints the result and the times of all.
///
/// # Errors
/// When the checkout has uncommitted changes, or a check fails; all checks run.
pub(crate) fn qualify() -> Result<()> {
    let commit = clean_commit()?;
    let program = std::env::current_exe().context("cannot find this program")?;
    let mut record = Record::read(target_dir()?.join("qualify.json"))?;
    let run_check = |check: &Check| {
        run(Command::new(&program).args(check.line.split(' ')))?;
        ensure!(clean_commit()? == commit, "the checkout has changed during the check");
        Ok(())
    };
    let holds = |check: &Check, pass: &Pass| has_same_files(check, &pass.commit);
    let failed = record.run_due(&checks(), &commit, holds, run_check)?;
    if !failed.is_empty() {
        bail!("failed: {}. The next `cargo xtask qualify` runs only what has not passed", failed.join(", "));
    }
    println!("All checks have passed. To repeat them, remove {}", record.file.display());
    Ok(())
}

/// Returns the checks, with the short ones first.
fn checks() -> Vec<Check> {
    let upgrade = format!("suite guides {UPGRADE_SCENARIO}");
    let of_code =
        ["test --suite released", "vm", "suite life", "suite released", &upgrade, "outside"].map(|line| (line, false));
    let of_documents = ["suite guides", "verify --all"].map(|line| (line, true));
    let all = of_code.into_iter().chain(of_documents);
    all.map(|(line, reads_documents)| Check { line: line.to_owned(), reads_documents }).collect()
}

fn clean_commit() -> Result<String> {
    let changes = git(&["status", "--porcelain"])?;
    ensure!(changes.is_empty(), "the checks hold for a commit, so commit or stash these changes first:\n{changes}");
    git(&["rev-parse", "--short=12", "HEAD"])
}

/// Returns whether the files that a check reads are those of a commit. They are not if git no longer has that commit.
fn has_same_files(check: &Check, commit: &str) -> bool {
    let files = if check.reads_documents { "." } else { ":(exclude)*.md" };
    git(&["diff", "--quiet", commit, "HEAD", "--", files]).is_ok()
}

impl Record {
    fn read(file: PathBuf) -> Result<Self> {
        let passes = match std::fs::read(&file) {
            Ok(content) => serde_json::from_slice(&content)
                .with_context(|| format!("{} is damaged: remove it to run all checks", file.display()))?,
            Err(error) if error.kind() == ErrorKind::NotFound => BTreeMap::new(),
            Err(error) => return Err(error).with_context(|| format!("cannot read {}", file.display())),
        };
        Ok(Self { file, passes })
    }

    fn save(&self) -> Result<()> {
        let unfinished = self.file.with_extension("new");
        write(&unfinished, serde_json::to_vec_pretty(&self.passes)?)?;
        std::fs::rename(&unfinished, &self.file).with_context(|| format!("cannot write {}", self.file.display()))
    }

    /// Runs each check without a pass that still holds, prints a line for every check, and returns those that have failed.
    fn run_due(
        &mut self,
        checks: &[Check],
        commit: &str,
        holds: impl Fn(&Check, &Pass) -> bool,
        mut run_check: impl FnMut(&Check) -> Result<()>,
    ) -> Result<Vec<String>> {
        let mut failed = Vec::new();
        let mut summary = String::new();
        for check in checks {
            let result = if let Some(pass) = self.passes.get(&check.line).filter(|pass| holds(check, pass)) {
                format!("passed earlier, on {} ({})", pass.commit, pass.times)
            } else {
                println!("\n== cargo xtask {}", check.line);
                let stopwatch = Stopwatch::start();
                let outcome = run_check(check);
                let times = stopwatch.stop().to_string();
                match outcome {
                    Ok(()) => {
                        let result = format!("passed ({times})");
                        self.passes.insert(check.line.clone(), Pass { commit: commit.to_owned(), times });
                        self.save()?;
                        result
                    }
                    Err(error) => {
                        failed.push(check.line.clone());
                        format!("FAILED ({times}): {error:#}")
                    }
                }
            };
            summary.push_str(&format!("{:<34} {result}\n", check.line));
        }
        println!("\n{summary}");
        Ok(failed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::path::Path;

    /// Runs the checks `a`, `b` and `c` on a commit, and returns those that ran and those that failed.
    fn call(file: &Path, commit: &str, failing: &str) -> [String; 2] {
        let checks = ["a", "b", "c"].map(|line| Check { line: line.to_owned(), reads_documents: false });
        let mut ran = String::new();
        let run_check = |check: &Check| {
            ran.push_str(&check.line);
            ensure!(check.line != failing, "broken");
            Ok(())
        };
        let mut record = Record::read(file.to_owned()).unwrap();
        let failed = record.run_due(&checks, commit, |_, pass| pass.commit == commit, run_check).unwrap();
        [ran, failed.concat()]
    }

    #[test]
    fn a_later_call_runs_only_what_has_not_passed_on_its_files() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("record.json");
        assert_eq!(call(&file, "one", "b"), ["abc", "b"]);
        assert_eq!(call(&file, "one", ""), ["b", ""]);
        assert_eq!(call(&file, "one", ""), ["", ""]);
        assert_eq!(call(&file, "two", "a"), ["abc", "a"]);
        assert_eq!(call(&file, "two", "a"), ["a", "a"], "the pass on another commit does not count");
    }
}
