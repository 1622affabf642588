//! Finds the breaking changes in a report of `cargo semver-checks`.

/// Lints for paths that no longer exist. The tool follows neither type aliases nor re-exports from
/// other crates, so the files `api.rs` in `tests/released` check the paths by compiling them.
const PATH_LINTS: [&str; 6] = [
    "enum_missing",
    "function_missing",
    "module_missing",
    "pub_module_level_const_missing",
    "struct_missing",
    "trait_missing",
];

/// Returns the findings that are breaking changes, or `None` if the text has no findings at all.
pub(super) fn breaking_changes(report: &str) -> Option<Vec<String>> {
    let mut changes = Vec::new();
    for failure in report.split_once("--- failure ")?.1.split("--- failure ") {
        let (lint, rest) = failure.split_once(':')?;
        let items = rest.split_once("Failed in:\n")?.1.lines().take_while(|line| !line.is_empty()).map(str::trim);
        if !PATH_LINTS.contains(&lint) {
            changes.extend(items.map(|item| format!("{lint}: {item}")));
        }
    }
    Some(changes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_paths_are_excused() {
        let report = "--- failure struct_missing: x ---\nFailed in:\n  struct a::B\n\n\
            --- failure constructible_struct_adds_field: x ---\nFailed in:\n  field A.b in a\n";
        assert_eq!(breaking_changes(report).unwrap(), ["constructible_struct_adds_field: field A.b in a"]);
        assert_eq!(breaking_changes("error: unsupported format"), None);
    }
}
