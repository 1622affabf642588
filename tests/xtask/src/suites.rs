//! The two tiers of tests, and the tools that each suite needs.

use crate::test_tools::TestTool::{self, *};
use anyhow::{Context, Result};

/// The targets of the first tier, as arguments of cargo. They need only Rust and a C compiler.
pub(crate) const FIRST_TIER: [&str; 10] = [
    "--lib",
    "--bin=steer",
    "--bin=xtask",
    "--test=api",
    "--test=architecture",
    "--test=examples",
    "--test=repository",
    "--test=scenarios",
    "--test=serving",
    "--test=wire",
];

/// A suite of the second tier.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Suite {
    pub(crate) name: &'static str,
    /// Its test programs, as arguments of cargo.
    pub(crate) targets: &'static [&'static str],
    pub(crate) tools: &'static [TestTool],
}

/// The documentation tests, which rustdoc builds and runs itself.
pub(crate) const DOCUMENTATION: Suite = Suite { name: "doc", targets: &[], tools: &[] };

/// Servers under injected faults, in virtual time.
pub(crate) const SIMULATOR: Suite = Suite { name: "simulator", targets: &["--test=seeds"], tools: &[] };

/// The suites of the second tier. They need `steer`, a tool, root, or optimised libraries.
pub(crate) const SECOND_TIER: [Suite; 14] = [
    Suite { name: "bad_input", targets: &["--test=bad_input"], tools: &[Kubectl] },
    Suite { name: "budgets", targets: &["--test=budgets"], tools: &[] },
    Suite { name: "clients", targets: &["--test=clients"], tools: &[Kubectl, ClientPrograms, ClientLibraries] },
    Suite { name: "compare", targets: &["--bin=compare"], tools: &[] },
    Suite {
        name: "containers",
        targets: &["--test=containers"],
        tools: &[
            Kubectl,
            ClientPrograms,
            Bind,
            BuildKit,
            Chromium,
            Curl,
            Images,
            Nftables,
            Pebble,
            Prometheus,
            Restic,
            Ssh,
            Ufw,
        ],
    },
    Suite { name: "dashboard", targets: &["--test=dashboard"], tools: &[Kubectl, ClientPrograms, Chromium, Axe] },
    Suite { name: "embedding", targets: &["--test=embedding"], tools: &[Kubectl] },
    Suite { name: "founding", targets: &["--test=founding"], tools: &[Python] },
    Suite { name: "kubectl", targets: &["--test=kubectl"], tools: &[Kubectl] },
    Suite { name: "process", targets: &["--test=process"], tools: &[] },
    Suite {
        name: "processes",
        targets: &["--test=processes"],
        tools: &[Kubectl, Faketime, Images, Nftables, PgBouncer, Postgres, Prometheus, Restic],
    },
    Suite { name: "released", targets: &["--test=released"], tools: &[Kubectl, Curl, Postgres, Restic] },
    SIMULATOR,
    DOCUMENTATION,
];

/// Returns the suite of the second tier with this name.
///
/// # Errors
/// When there is none; the error lists the names.
pub(crate) fn find(name: &str) -> Result<&'static Suite> {
    let suite = SECOND_TIER.iter().find(|suite| suite.name == name);
    suite.with_context(|| format!("there is no suite {name:?}: choose from {}", names()))
}

/// Lists the suites of the second tier.
pub(crate) fn names() -> String {
    SECOND_TIER.map(|suite| suite.name).join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::binaries::target_argument;
    use crate::run::{capture, cargo};
    use serde_json::Value;
    use std::collections::BTreeSet;

    #[test]
    fn every_test_program_of_the_workspace_is_in_one_tier() {
        let metadata = capture(&mut cargo(&["metadata", "--no-deps", "--format-version=1"]).unwrap()).unwrap();
        let metadata: Value = serde_json::from_str(&metadata).unwrap();
        let mut in_workspace = BTreeSet::new();
        for package in metadata["packages"].as_array().unwrap() {
            let tested = package["targets"].as_array().unwrap().iter().filter(|target| target["test"] == true);
            in_workspace.extend(tested.map(target_argument));
        }

        let mut in_tiers = FIRST_TIER.to_vec();
        in_tiers.extend(SECOND_TIER.iter().flat_map(|suite| suite.targets));
        in_tiers.sort_unstable();
        assert_eq!(in_tiers, Vec::from_iter(in_workspace));
    }

    #[test]
    fn an_unknown_suite_is_refused_with_the_known_ones() {
        assert_eq!(find("simulator").unwrap(), &SIMULATOR);
        let error = find("simulators").unwrap_err().to_string();
        assert!(error.contains("choose from bad_input, budgets"), "{error}");
    }
}
