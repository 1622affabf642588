//! Lints the library with every combination of its features.
//!
//! Each feature also changes the features of third-party crates such as `syn`, so cargo would check
//! nearly the whole workspace again for each combination. The commands here therefore give all other
//! crates the features that they have in the whole workspace. The results of the step `lints` are then
//! reused, and only `steersman` and the stores are checked. A crate is still visible to `steersman`
//! only if one of its features enables it.

use crate::run::{capture, cargo, root, run};
use anyhow::{Context, Result, ensure};
use serde_json::Value;

/// Features that the step `lints` covers: those of the binary, and one that only adds to `raft`.
const NOT_COMBINED: [&str; 3] = ["cli", "default", "testing"];

/// Arguments that select the library, and other crates with their features in the whole workspace.
const SELECTION: [&str; 6] = [
    "--lib",
    "--package=steersman",
    "--package=steersman-raft",
    "--package=xtask",
    "--no-default-features",
    "--features=xtask/workspace-features,steersman-application/testing,steersman-domain/testing,\
        steersman-raft/testing,steersman-raft/tls",
];

/// Lints every combination, and checks that the dependency lines of the guides are among them.
///
/// # Errors
/// When a combination has an error or a warning, or a guide names another one.
pub(crate) fn check() -> Result<()> {
    let features = library_features()?;
    for entry in std::fs::read_dir(root()?.join("docs/guides"))? {
        let path = entry?.path();
        if path.extension().is_some_and(|extension| extension == "md") {
            for name in features_in_guide(&std::fs::read_to_string(&path)?) {
                ensure!(
                    name == "testing" || features.iter().any(|known| known == name),
                    "{}: no library feature {name}",
                    path.display()
                );
            }
        }
    }
    // `redis` includes `postgres`.
    for combination in
        combinations(&features).into_iter().filter(|it| it.contains(&"postgres") || !it.contains(&"redis"))
    {
        let mut clippy = cargo(&["clippy", "--quiet"])?;
        clippy.args(SELECTION).args(combination.iter().map(|name| format!("--features=steersman/{name}")));
        run(clippy.args(["--", "--deny", "warnings"])).with_context(|| format!("features = {combination:?}"))?;
    }
    Ok(())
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

/// Returns the features that the dependency lines of a guide enable in `steersman`.
fn features_in_guide(guide: &str) -> impl Iterator<Item = &str> {
    let lines = guide.lines().filter(|line| line.starts_with("steersman = {"));
    let lists = lines.filter_map(|line| line.split_once(" features = [")?.1.split_once(']'));
    lists.flat_map(|(list, _)| list.split('"').skip(1).step_by(2))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_subset_is_a_combination() {
        let features = ["a".to_owned(), "b".to_owned()];
        assert_eq!(combinations(&features), [vec![], vec!["a"], vec!["b"], vec!["a", "b"]]);
    }

    #[test]
    fn features_are_read_from_the_lines_of_the_library() {
        let guide = "steersman = { default-features = false, features = [\"a\", \"b\"] }  # or git = \"URL\"\n\
            steersman = { default-features = false }\ntokio = { version = \"1\", features = [\"rt\"] }";
        assert_eq!(features_in_guide(guide).collect::<Vec<_>>(), ["a", "b"]);
    }
}
