//! The options of the task `test`.

use crate::suites::{self, SECOND_TIER, Suite};
use anyhow::{Context, Result, bail};

/// The tests to run.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Options<'a> {
    pub(crate) has_first_tier: bool,
    /// The selected suites of the second tier.
    pub(crate) suites: Vec<&'static Suite>,
    /// Only tests whose names contain this text run.
    pub(crate) filter: Option<&'a str>,
    pub(crate) may_install_packages: bool,
}

impl<'a> Options<'a> {
    /// Reads the arguments. Unless they name a tier or a suite, the first tier runs.
    ///
    /// # Errors
    /// When an option or a suite is unknown, or a value is missing.
    pub(crate) fn parse(args: &[&'a str]) -> Result<Self> {
        let mut options = Self::default();
        let mut args = args.iter().copied();
        while let Some(arg) = args.next() {
            match arg {
                "--all" => {
                    options.has_first_tier = true;
                    options.suites.extend(&SECOND_TIER);
                }
                "--second-tier" => options.suites.extend(&SECOND_TIER),
                "--suite" => options.suites.push(suites::find(args.next().context("--suite needs a name")?)?),
                "--filter" => options.filter = Some(args.next().context("--filter needs a text")?),
                "--install-packages" => options.may_install_packages = true,
                other => bail!("test has no option {other}: see `cargo xtask help`"),
            }
        }
        options.has_first_tier |= options.suites.is_empty();
        options.suites.sort_by_key(|suite| suite.name);
        options.suites.dedup();
        Ok(options)
    }

    /// Returns the targets of all selected tests, as arguments of cargo.
    pub(crate) fn targets(&self) -> Vec<&'static str> {
        let mut targets = if self.has_first_tier { suites::FIRST_TIER.to_vec() } else { Vec::new() };
        targets.extend(self.suites.iter().flat_map(|suite| suite.targets));
        targets
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_tier_is_the_default_also_with_a_filter() {
        let options = Options::parse(&["--filter", "quantity"]).unwrap();
        assert_eq!(options, Options { has_first_tier: true, filter: Some("quantity"), ..Options::default() });
        assert_eq!(options.targets(), suites::FIRST_TIER);
    }

    #[test]
    fn a_suite_builds_only_its_own_programs() {
        let options = Options::parse(&["--suite", "kubectl", "--suite", "doc", "--suite", "kubectl"]).unwrap();
        assert_eq!(options.targets(), ["--test=kubectl"]);
        assert_eq!(options.suites.len(), 2);
    }

    #[test]
    fn all_tests_are_the_two_tiers() {
        let second = Options::parse(&["--second-tier"]).unwrap().targets();
        assert_eq!(Options::parse(&["--all"]).unwrap().targets(), [&suites::FIRST_TIER[..], &second].concat());
    }

    #[test]
    fn wrong_options_are_refused() {
        for args in [&["--suite"][..], &["--filter"], &["--suite", "none"], &["quantity"]] {
            Options::parse(args).unwrap_err();
        }
    }
}
