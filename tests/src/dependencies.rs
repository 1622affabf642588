//! Rules for the dependencies between crates, checked with `cargo metadata`.
//!
//! All types of dependencies are checked (normal, build, development). Tests that need a concrete
//! adapter belong in this crate, which may use anything.

use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// Allowed workspace dependencies of each crate, except for those in [`UNRESTRICTED`].
const ALLOWED: &[(&str, &[&str])] = &[
    ("steersman-domain", &[]),
    ("steersman-application", &["steersman-domain"]),
    // Decisions have no executor; ADR 0030.
    ("steersman-driver", &["steersman-domain", "steersman-application"]),
    // It has no transport, so that it runs in virtual time; ADR 0002.
    (
        "steersman-apiserver",
        &[
            "steersman-domain",
            "steersman-application",
            "steersman-diagnosis",
            "steersman-driver",
            "steersman-kubernetes",
            "steersman-cel",
        ],
    ),
    // The atomic replacement of files, which several adapters share; ADR 0045.
    ("steersman-files", &[]),
    ("steersman-store", &["steersman-domain", "steersman-files"]),
    // It reads saved states, and selects backups by the rules of the application; ADR 0048.
    ("steersman-backup", &["steersman-domain", "steersman-application", "steersman-store"]),
    // It replicates the state that all stores serve from; ADR 0022.
    ("steersman-raft", &["steersman-domain", "steersman-store"]),
    ("steersman-network", &["steersman-domain"]),
    // It serves the routing table on the endpoints of the proxy; ADR 0041.
    ("steersman-gateway", &["steersman-domain", "steersman-application", "steersman-network"]),
    // Both runtimes probe their pods and forward ports.
    ("steersman-runtime", &["steersman-domain", "steersman-files", "steersman-network", "steersman-system"]),
    ("steersman-functions", &["steersman-domain", "steersman-network"]),
    // It verifies servers as Go's clients do.
    (
        "steersman-cli",
        &[
            "steersman-domain",
            "steersman-application",
            "steersman-buildkit",
            "steersman-compose",
            "steersman-diagnosis",
            "steersman-files",
            "steersman-kubernetes",
            "steersman-network",
            "steersman-projects",
            "steersman-provisioning",
            "steersman-system",
        ],
    ),
    // It reaches the cluster, files and images only through ports; ADR 0068.
    (
        "steersman-projects",
        &[
            "steersman-domain",
            "steersman-application",
            "steersman-compose",
            "steersman-diagnosis",
            "steersman-kubernetes",
        ],
    ),
    // It reaches the machines only through ports; ADR 0078.
    ("steersman-provisioning", &["steersman-domain", "steersman-application", "steersman-projects"]),
    // It translates Compose builds into BuildKit's gRPC calls; ADR 0077.
    ("steersman-buildkit", &["steersman-domain", "steersman-compose", "steersman-network", "steersman-projects"]),
    // It reads and translates Compose files without I/O; ADR 0052.
    ("steersman-compose", &["steersman-domain"]),
    // It runs in the client and in the server; ADR 0042.
    ("steersman-diagnosis", &["steersman-domain", "steersman-application", "steersman-kubernetes"]),
    // The rules and formats of alerts, without I/O; ADR 0073.
    ("steersman-alerts", &["steersman-domain", "steersman-diagnosis"]),
    // Expressions in definitions and admission policies; ADR 0033.
    ("steersman-cel", &["steersman-domain"]),
    ("steersman-kubernetes", &["steersman-domain", "steersman-cel"]),
    // The wire rules are pure and do no I/O; ADR 0002.
    (
        "steersman-http",
        &[
            "steersman-domain",
            "steersman-apiserver",
            "steersman-application",
            "steersman-diagnosis",
            "steersman-driver",
            "steersman-files",
            "steersman-kubernetes",
            "steersman-network",
            "steersman-notifications",
            "steersman-trends",
        ],
    ),
    // Both run inside the API server, but reach it only through ports; ADR 0075.
    (
        "steersman-notifications",
        &[
            "steersman-alerts",
            "steersman-application",
            "steersman-diagnosis",
            "steersman-domain",
            "steersman-driver",
            "steersman-network",
        ],
    ),
    ("steersman-trends", &["steersman-application", "steersman-domain", "steersman-driver", "steersman-files"]),
    // A second listener, which forwards to the API and calls the same services as `steer`; ADR 0029.
    (
        "steersman-dashboard",
        &["steersman-domain", "steersman-http", "steersman-network", "steersman-projects", "steersman-system"],
    ),
    // The clock, entropy and tasks of the machine, which the small library needs without a runtime of containers.
    ("steersman-system", &["steersman-domain"]),
    // It keeps the proxy, the gateway and the devices in step with the API; ADR 0061.
    (
        "steersman-data-path",
        &[
            "steersman-application",
            "steersman-domain",
            "steersman-driver",
            "steersman-gateway",
            "steersman-http",
            "steersman-network",
            "steersman-runtime",
            "steersman-system",
        ],
    ),
    // The library, its command-line parts, and the crate that turns everything on; ADR 0061.
    (
        "steersman-core",
        &[
            // Only for its examples.
            "steersman",
            "steersman-apiserver",
            "steersman-application",
            "steersman-backup",
            "steersman-data-path",
            "steersman-diagnosis",
            "steersman-domain",
            "steersman-driver",
            "steersman-functions",
            "steersman-gateway",
            "steersman-http",
            "steersman-kubernetes",
            "steersman-network",
            "steersman-raft",
            "steersman-runtime",
            "steersman-store",
            "steersman-system",
        ],
    ),
    (
        "steersman-serving",
        &["steersman-cli", "steersman-core", "steersman-dashboard", "steersman-files", "steersman-http"],
    ),
    (
        "steersman-earlier",
        &[
            "steersman-application",
            "steersman-cli",
            "steersman-core",
            "steersman-dashboard",
            "steersman-domain",
            "steersman-driver",
            "steersman-files",
            "steersman-http",
            "steersman-kubernetes",
            "steersman-network",
            "steersman-runtime",
            "steersman-serving",
        ],
    ),
    (
        "steersman-simulate",
        &[
            "steersman-application",
            "steersman-cli",
            "steersman-core",
            "steersman-domain",
            "steersman-driver",
            "steersman-kubernetes",
            "steersman-projects",
        ],
    ),
    (
        "steersman",
        &[
            "steersman-application",
            "steersman-backup",
            "steersman-cli",
            "steersman-core",
            "steersman-dashboard",
            "steersman-data-path",
            "steersman-diagnosis",
            "steersman-domain",
            "steersman-driver",
            "steersman-earlier",
            "steersman-files",
            "steersman-gateway",
            "steersman-http",
            "steersman-kubernetes",
            "steersman-network",
            "steersman-projects",
            "steersman-runtime",
            "steersman-serving",
            "steersman-simulate",
            "steersman-store",
        ],
    ),
];

/// Test and build crates, which may use any crate.
const UNRESTRICTED: &[&str] = &[
    "steersman-tests",
    "steersman-system-tests",
    "steersman-test-features",
    "steersman-simulator",
    "steersman-job-bench",
    "xtask",
];

/// Crates that the domain must not use, not even indirectly: an executor would allow I/O and time.
const FORBIDDEN_IN_DOMAIN: &[&str] = &["tokio", "async-std", "smol", "hyper", "rustix", "libc"];

/// The maximum number of third-party crates that `steersman-core` compiles without features.
const MAX_CRATES_OF_THE_CORE: usize = 120;

/// Crates that run a C compiler for others.
const C_BUILDERS: [&str; 2] = ["cc", "cmake"];

/// Returns a sentence for each way in which the small library is too heavy. `tree` is the output of `cargo tree
/// --prefix none`.
#[must_use]
pub fn excess_of_the_core(tree: &str) -> Vec<String> {
    let crates = tree.lines().filter_map(|line| {
        let mut words = line.split_whitespace();
        words.next().zip(words.next())
    });
    let crates: BTreeSet<(&str, &str)> = crates.filter(|(name, _)| !name.starts_with("steersman")).collect();
    let builders = crates.iter().filter(|(name, _)| C_BUILDERS.contains(name));
    let mut errors: Vec<String> =
        builders.map(|(name, _)| format!("steersman-core compiles C, through {name}")).collect();
    if crates.len() > MAX_CRATES_OF_THE_CORE {
        errors.push(format!("steersman-core has {} third-party crates, above {MAX_CRATES_OF_THE_CORE}", crates.len()));
    }
    errors
}

/// Returns all forbidden dependencies and unknown crates as sentences; empty if there are none.
#[must_use]
pub fn forbidden_edges(metadata: &Value) -> Vec<String> {
    let packages = members(metadata);
    let names: BTreeSet<&str> = packages.iter().filter_map(|package| package["name"].as_str()).collect();
    let mut errors = Vec::new();
    for package in &packages {
        let name = package["name"].as_str().unwrap_or_default();
        if UNRESTRICTED.contains(&name) {
            continue;
        }
        let Some((_, allowed)) = ALLOWED.iter().find(|(known, _)| *known == name) else {
            errors.push(format!("{name} is an unknown crate: write an ADR and add it to tests/src/dependencies.rs"));
            continue;
        };
        for dependency in list(&package["dependencies"]) {
            let target = dependency["name"].as_str().unwrap_or_default();
            // A crate may depend on itself for development, to enable a feature in its tests.
            if names.contains(target) && target != name && !allowed.contains(&target) {
                let kind = dependency["kind"].as_str().unwrap_or("normal");
                errors.push(format!("{name} must not depend on {target} ({kind})"));
            }
        }
    }
    errors
}

/// Returns the forbidden crates that the domain uses through normal dependencies, with the
/// dependency path.
#[must_use]
pub fn forbidden_in_domain(metadata: &Value) -> Vec<String> {
    let names: BTreeMap<&str, &str> = list(&metadata["packages"])
        .iter()
        .filter_map(|package| Some((package["id"].as_str()?, package["name"].as_str()?)))
        .collect();
    let nodes: BTreeMap<&str, &Value> =
        list(&metadata["resolve"]["nodes"]).iter().filter_map(|node| Some((node["id"].as_str()?, node))).collect();
    let Some((start, _)) = names.iter().find(|(_, name)| **name == "steersman-domain") else {
        return vec!["cargo metadata knows no steersman-domain".to_owned()];
    };
    let mut paths = BTreeMap::from([(*start, "steersman-domain".to_owned())]);
    let mut pending = vec![*start];
    let mut found = Vec::new();
    while let Some(id) = pending.pop() {
        let Some(node) = nodes.get(id) else { continue };
        for edge in list(&node["deps"]) {
            let normal = list(&edge["dep_kinds"]).iter().any(|kind| kind["kind"].is_null());
            let Some(target) = edge["pkg"].as_str().filter(|target| normal && !paths.contains_key(target)) else {
                continue;
            };
            let name = names.get(target).copied().unwrap_or(target);
            let path = format!("{} -> {name}", paths[id]);
            if FORBIDDEN_IN_DOMAIN.contains(&name) {
                found.push(path.clone());
            }
            paths.insert(target, path);
            pending.push(target);
        }
    }
    found
}

/// Returns crates whose manifest does not inherit the workspace licence, or that could be published
/// by accident.
#[must_use]
pub fn invalid_manifests(metadata: &Value) -> Vec<String> {
    let mut errors = Vec::new();
    for package in members(metadata) {
        let name = package["name"].as_str().unwrap_or_default();
        if package["license"].as_str() != Some("MIT OR Apache-2.0") {
            errors.push(format!("{name} is not under MIT OR Apache-2.0: write `license.workspace = true`"));
        }
        if package["description"].as_str().is_none_or(str::is_empty) {
            errors.push(format!("{name} does not say what it is: write a `description`"));
        }
    }
    errors
}

/// Returns the packages of the workspace.
fn members(metadata: &Value) -> Vec<&Value> {
    let ids: BTreeSet<&str> = list(&metadata["workspace_members"]).iter().filter_map(Value::as_str).collect();
    list(&metadata["packages"])
        .iter()
        .filter(|package| package["id"].as_str().is_some_and(|id| ids.contains(id)))
        .collect()
}

/// Returns the elements of a JSON array; empty for other values.
fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    /// Metadata of a workspace with the given edges; `kind` is null for a normal dependency.
    fn workspace(edges: &[(&str, &str, Value)]) -> Value {
        let mut names: BTreeSet<&str> = BTreeSet::from(["steersman-domain"]);
        names.extend(edges.iter().flat_map(|(from, to, _)| [*from, *to]));
        let packages: Vec<Value> = names
            .iter()
            .map(|name| {
                let dependencies: Vec<Value> = edges
                    .iter()
                    .filter(|(from, ..)| from == name)
                    .map(|(_, to, kind)| json!({"name": to, "kind": kind}))
                    .collect();
                json!({"id": name, "name": name, "dependencies": dependencies})
            })
            .collect();
        let nodes: Vec<Value> = names
            .iter()
            .map(|name| {
                let deps: Vec<Value> = edges
                    .iter()
                    .filter(|(from, ..)| from == name)
                    .map(|(_, to, kind)| json!({"pkg": to, "dep_kinds": [{"kind": kind}]}))
                    .collect();
                json!({"id": name, "deps": deps})
            })
            .collect();
        let own: Vec<&&str> = names.iter().filter(|name| name.starts_with("steersman") || **name == "xtask").collect();
        json!({"packages": packages, "workspace_members": own, "resolve": {"nodes": nodes}})
    }

    #[test]
    fn a_heavy_core_is_found() {
        let tree = |count| (0..count).map(|minor| format!("a v0.{minor}.0\na v0.{minor}.0 (*)\n")).collect::<String>();
        assert!(excess_of_the_core(&(tree(120) + "steersman-domain v0.1.0")).is_empty());
        assert_eq!(excess_of_the_core(&tree(121)), ["steersman-core has 121 third-party crates, above 120"]);
        assert_eq!(excess_of_the_core("cc v1.0.0"), ["steersman-core compiles C, through cc"]);
    }

    #[test]
    fn allowed_dependencies_pass() {
        let metadata = workspace(&[
            ("steersman-application", "steersman-domain", Value::Null),
            ("steersman-http", "steersman-application", Value::Null),
            ("steersman-http", "steersman-kubernetes", Value::Null),
            ("steersman", "steersman-store", Value::Null),
            ("steersman-domain", "steersman-domain", json!("dev")),
            ("steersman-tests", "steersman-store", Value::Null),
            ("xtask", "steersman-kubernetes", Value::Null),
            ("steersman-domain", "serde", Value::Null),
        ]);
        assert_eq!(forbidden_edges(&metadata), Vec::<String>::new());
    }

    #[test]
    fn every_forbidden_dependency_is_reported() {
        for (from, to, kind) in [
            ("steersman-domain", "steersman-application", Value::Null),
            ("steersman-application", "steersman-store", Value::Null),
            ("steersman-application", "steersman-store", json!("dev")),
            ("steersman-store", "steersman-application", json!("build")),
            ("steersman-http", "steersman-store", Value::Null),
            ("steersman-http", "steersman-runtime", json!("dev")),
            ("steersman-kubernetes", "steersman-http", Value::Null),
            ("steersman-runtime", "steersman", Value::Null),
            ("steersman", "steersman-tests", json!("dev")),
        ] {
            let errors = forbidden_edges(&workspace(&[(from, to, kind.clone())]));
            assert_eq!(errors.len(), 1, "{from} -> {to} ({kind}): {errors:?}");
            assert!(errors[0].starts_with(&format!("{from} must not depend on {to}")), "{errors:?}");
        }
    }

    #[test]
    fn an_unknown_crate_is_reported() {
        let errors = forbidden_edges(&workspace(&[("steersman-extra", "steersman-domain", Value::Null)]));
        assert!(errors.len() == 1 && errors[0].starts_with("steersman-extra is an unknown crate"), "{errors:?}");
    }

    #[test]
    fn tokio_is_found_behind_another_crate_but_not_behind_tests() {
        let behind = workspace(&[("steersman-domain", "bridge", Value::Null), ("bridge", "tokio", Value::Null)]);
        assert_eq!(forbidden_in_domain(&behind), ["steersman-domain -> bridge -> tokio"]);
        let tests = workspace(&[("steersman-domain", "bridge", json!("dev")), ("bridge", "tokio", Value::Null)]);
        assert_eq!(forbidden_in_domain(&tests), Vec::<String>::new());
        assert_eq!(forbidden_in_domain(&json!({})).len(), 1, "no domain at all is no pass");
    }

    #[test]
    fn a_wrong_licence_or_missing_description_is_reported() {
        let package = |licence: &str, words: &str| {
            json!({
                "workspace_members": ["a"],
                "packages": [{"id": "a", "name": "a", "license": licence, "description": words}],
            })
        };
        assert_eq!(invalid_manifests(&package("MIT OR Apache-2.0", "does a thing")), Vec::<String>::new());
        assert_eq!(invalid_manifests(&package("GPL-3.0", "does a thing")).len(), 1);
        assert_eq!(invalid_manifests(&package("MIT OR Apache-2.0", "")).len(), 1);
    }
}
