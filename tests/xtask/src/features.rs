//! Lints the library with combinations of its features.
//!
//! Each feature also changes the features of third-party crates such as `syn`, so cargo would check
//! nearly the whole workspace again for each combination. The commands here therefore give all other
//! crates the features that they have in the whole workspace. The results of the step `lints` are then
//! reused, and only `steersman` and the stores are checked. A crate is still visible to `steersman`
//! only if one of its features enables it.

use crate::run::{capture, cargo, run};
use anyhow::{Context, Result};
use serde_json::Value;
use std::process::Command;

/// Features that the step `lints` covers: those of the binary, one that only adds a crate, and one that only adds to `raft`.
const NOT_COMBINED: [&str; 4] = ["cli", "dashboard", "default", "testing"];

/// The combinations that only `steersman-core` has: those without a server.
const OF_THE_CORE: [&[&str]; 5] = [&["testing"], &["raft"], &["postgres"], &["redis"], &["postgres", "raft"]];

/// Arguments that select other crates beside the library, with their features in the whole workspace.
const SELECTION: [&str; 6] = [
    "--lib",
    // Its dependencies are those of the guides.
    "--bin=xtask",
    "--package=steersman-raft",
    "--package=xtask",
    "--no-default-features",
    "--features=xtask/workspace-features,steersman-application/testing,steersman-domain/testing,\
        steersman-raft/testing,steersman-raft/tls",
];

/// Lints every combination.
///
/// # Errors
/// When a combination has an error or a warning.
pub(crate) fn check() -> Result<()> {
    let features = library_features()?;
    // `redis` includes `postgres`.
    let is_wanted = |it: &Vec<&str>| it.contains(&"postgres") || !it.contains(&"redis");
    for combination in combinations(&features).into_iter().filter(is_wanted) {
        run(&mut clippy("steersman", &combination, "human")?).with_context(|| format!("features = {combination:?}"))?;
    }
    for features in OF_THE_CORE {
        run(&mut clippy("steersman-core", features, "human")?)
            .with_context(|| format!("the core with {features:?}"))?;
    }
    Ok(())
}

/// Returns the command that lints a library with exactly these features.
///
/// # Errors
/// When the root of the workspace is unknown.
pub(crate) fn clippy(package: &str, features: &[&str], message_format: &str) -> Result<Command> {
    let mut clippy = cargo(&["clippy", "--quiet", "--message-format", message_format])?;
    clippy.args(["--package", package]).args(SELECTION);
    clippy.args(features.iter().map(|name| format!("--features={package}/{name}")));
    clippy.args(["--", "--deny", "warnings"]);
    Ok(clippy)
}

fn library_features() -> Result<Vec<String>> {
    let metadata = capture(&mut cargo(&["metadata", "--no-deps", "--format-version", "1"])?)?;
    let metadata: Value = serde_json::from_str(&metadata)?;
    let library = metadata["packages"].as_array().into_iter().flatten().find(|package| package["name"] == "steersman");
    let features = library.and_then(|package| package["features"].as_object()).context("steersman has no features")?;
    Ok(features.keys().filter(|name| !NOT_COMBINED.contains(&name.as_str())).cloned().collect())
}

/// Returns all subsets of the features.
fn combinations(features: &[String]) -> Vec<Vec<&str>> {
    let mut all = vec![Vec::new()];
    for feature in features {
        let with_it: Vec<_> = all.iter().map(|others| [others, &[feature.as_str()][..]].concat()).collect();
        all.extend(with_it);
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_subset_is_a_combination() {
        let features = ["a".to_owned(), "b".to_owned()];
        assert_eq!(combinations(&features), [vec![], vec!["a"], vec!["b"], vec!["a", "b"]]);
    }
}
