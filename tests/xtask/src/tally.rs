//! Parses the output of `cargo test`: passed, failed and ignored tests.
//!
//! The machine-readable output of libtest is unstable, so this reads the human-readable one, which
//! has not changed since Rust 1.0. Other failures (a crashed binary, a failed build) appear in the
//! exit status of the suite and count as one failure.

use crate::stopwatch::Cost;

/// Totals of all test binaries in a run.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Tally {
    /// Number of passed tests.
    pub(crate) passed: u64,
    /// Number of failed tests.
    pub(crate) failed: u64,
    /// Names of failed tests in the form of libtest, in order.
    pub(crate) failures: Vec<String>,
    /// Output of the failed tests.
    pub(crate) reports: Vec<String>,
    /// True while the lines are the output of a failed test.
    pub(crate) is_in_report: bool,
    /// Ignored tests with their reasons, in order.
    pub(crate) ignored: Vec<String>,
    /// Time of each step and suite, in order.
    pub(crate) costs: Vec<(String, Cost)>,
    /// Number of failures before the current suite.
    pub(crate) failed_before: u64,
}

impl Tally {
    /// Processes a line of standard output.
    pub(crate) fn read(&mut self, line: &str) {
        if line.starts_with("---- ") && line.ends_with(" stdout ----") {
            self.is_in_report = true;
        } else if line == "failures:" || line == "stack backtrace:" {
            self.is_in_report = false;
        }
        if self.is_in_report {
            return self.reports.push(line.to_owned());
        }
        if let Some(rest) = line.strip_prefix("test result: ") {
            for part in rest.split([';', '.']) {
                let mut words = part.split_whitespace();
                let (Some(number), Some(label)) = (words.next(), words.next()) else { continue };
                let Ok(number) = number.parse::<u64>() else { continue };
                match label {
                    "passed" => self.passed += number,
                    "failed" => self.failed += number,
                    _ => {}
                }
            }
        } else if let Some(rest) = line.strip_prefix("test ") {
            let Some((name, outcome)) = rest.rsplit_once(" ... ") else { return };
            if outcome == "FAILED" {
                self.failures.push(name.to_owned());
            } else if let Some(reason) = outcome.strip_prefix("ignored") {
                let reason = reason.trim_start_matches(", ");
                let reason = if reason.is_empty() { "no reason given" } else { reason };
                self.ignored.push(format!("{name} ({reason})"));
            }
        }
    }

    /// Ends a suite. If it failed without a failed test, the build failed or the binary crashed,
    /// which counts as one failure.
    pub(crate) fn end(&mut self, suite: &str, cost: Cost, succeeded: bool) {
        if !succeeded && self.failed == self.failed_before {
            self.failed += 1;
            self.failures.push(format!("{suite}: it did not build, or died (see above)"));
        }
        self.failed_before = self.failed;
        self.is_in_report = false;
        self.costs.push((suite.to_owned(), cost));
    }

    /// Returns the last line of a run.
    pub(crate) fn summary(&self) -> String {
        format!("{} passed, {} failed", self.passed, self.failed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Tally {
        let mut tally = Tally::default();
        text.lines().for_each(|line| tally.read(line));
        tally
    }

    #[test]
    fn totals_are_summed_over_binaries() {
        let tally = read(
            "running 3 tests\n\
             test a::b ... ok\n\
             test a::c ... FAILED\n\
             test a::d ... ignored, needs root\n\
             test result: FAILED. 1 passed; 1 failed; 1 ignored; 0 measured; 0 filtered out; finished in 0.00s\n\
             test src/lib.rs - f (line 3) ... ok\n\
             test result: ok. 41 passed; 0 failed; 0 ignored; 0 measured; 2 filtered out; finished in 1.07s\n",
        );
        assert_eq!((tally.passed, tally.failed), (42, 1));
        assert_eq!(tally.failures, ["a::c"]);
        assert_eq!(tally.ignored, ["a::d (needs root)"]);
        assert_eq!(tally.summary(), "42 passed, 1 failed");
    }

    #[test]
    fn a_suite_that_failed_without_a_failed_test_counts_as_one_failure() {
        let good = "test result: ok. 5 passed; 0 failed; 0 ignored; 0 measured; 0 filtered out";
        let bad = "test a ... FAILED\ntest result: FAILED. 5 passed; 1 failed; 0 ignored; 0 measured; 0 filtered out";
        let mut tally = Tally::default();
        for (lines, succeeded, summary) in [
            (good, true, "5 passed, 0 failed"),
            (bad, false, "10 passed, 1 failed"),
            (good, false, "15 passed, 2 failed"),
            ("", false, "15 passed, 3 failed"),
        ] {
            lines.lines().for_each(|line| tally.read(line));
            tally.end("suite", Cost::default(), succeeded);
            assert_eq!(tally.summary(), summary);
        }
        assert_eq!(tally.costs.len(), 4);
    }

    #[test]
    fn the_output_of_failed_tests_is_kept() {
        let tally =
            read("failures:\n\n---- a stdout ----\nwhy\nfailures:\n    a\ntest result: FAILED. 0 passed; 1 failed");
        assert_eq!((tally.failed, tally.reports.join("\n").as_str()), (1, "---- a stdout ----\nwhy"));
    }

    #[test]
    fn test_output_is_not_counted() {
        assert_eq!(read("test the water\n12 passed\ntest result shown: 3 passed\n"), Tally::default());
    }

    #[test]
    fn an_ignored_test_without_a_reason_says_so() {
        assert_eq!(read("test x ... ignored").ignored, ["x (no reason given)"]);
    }
}
