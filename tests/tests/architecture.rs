//! Applies the architecture rules to the current tree. The tests next to each rule check that it
//! detects violations.

use serde_json::Value;
use std::collections::BTreeMap;
use std::process::Command;
use std::sync::OnceLock;
use steersman_tests::cycles::Imports;
use steersman_tests::tree::{self, File};
use steersman_tests::{dependencies, links, messages, methods, style, tree::root};

/// Returns the output of a command of cargo in the workspace.
fn cargo(args: &[&str]) -> String {
    let cargo = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    let output = Command::new(cargo).args(args).arg("--locked").current_dir(root()).output().expect("cargo starts");
    assert!(output.status.success(), "cargo {args:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).expect("cargo prints text")
}

fn metadata() -> &'static Value {
    static METADATA: OnceLock<Value> = OnceLock::new();
    METADATA.get_or_init(|| {
        serde_json::from_str(&cargo(&["metadata", "--format-version", "1"])).expect("cargo metadata is JSON")
    })
}

fn files() -> &'static [File] {
    static FILES: OnceLock<Vec<File>> = OnceLock::new();
    FILES.get_or_init(|| tree::files(&root()).expect("the tree is readable"))
}

#[track_caller]
fn assert_none(errors: &[String]) {
    assert!(errors.is_empty(), "\n{}", errors.join("\n"));
}

#[test]
fn crates_have_only_allowed_dependencies() {
    assert_none(&dependencies::forbidden_edges(metadata()));
}

#[test]
fn the_small_library_has_few_crates_and_no_c_code() {
    let tree = cargo(&["tree", "--package=steersman-core", "--edges=normal,build", "--prefix=none"]);
    assert!(tree.contains("\ntokio v"), "{tree}");
    assert_none(&dependencies::excess_of_the_core(&tree));
}

/// Returns the imports of each crate that is not a test, by its root file.
fn imports() -> &'static BTreeMap<&'static str, Imports> {
    static IMPORTS: OnceLock<BTreeMap<&str, Imports>> = OnceLock::new();
    IMPORTS.get_or_init(|| {
        let roots = files().iter().map(|file| file.path.as_str()).filter(|path| {
            !path.starts_with("tests/") && (path.ends_with("/src/lib.rs") || path.ends_with("/steer/main.rs"))
        });
        roots.map(|root| (root, Imports::of(files(), root))).collect()
    })
}

#[test]
fn there_are_no_large_import_cycles() {
    let errors: Vec<String> = imports().values().flat_map(Imports::file_cycles).collect();
    assert_none(&errors);
}

#[test]
fn there_are_no_large_import_cycles_between_folders() {
    let mut errors = Vec::new();
    for (root, imports) in imports() {
        for cycle in imports.folder_cycles() {
            let names = cycle.join(", ");
            errors.push(format!("{root}: the modules {names} import each other: move what they share below them"));
        }
    }
    assert_none(&errors);
}

#[test]
fn top_level_modules_of_the_facade_the_client_and_the_diagnosis_have_one_direction() {
    for root in [
        "facade/core/src/lib.rs",
        "facade/src/bin/steer/main.rs",
        "adapters/cli/src/lib.rs",
        "application/diagnosis/src/lib.rs",
    ] {
        assert_none(&imports()[root].top_level_cycles());
    }
}

#[test]
fn no_command_imports_another_command() {
    assert_none(&imports()["adapters/cli/src/lib.rs"].between_commands());
}

#[test]
fn the_domain_depends_on_no_executor_or_system_crate() {
    assert_none(&dependencies::forbidden_in_domain(metadata()));
}

#[test]
fn every_crate_has_the_licence_and_a_description() {
    assert_none(&dependencies::invalid_manifests(metadata()));
}

#[test]
fn every_crate_inherits_the_lints() {
    assert_none(&tree::without_lints(files()));
}

#[test]
fn the_top_level_has_only_allowed_names() {
    assert_none(&tree::unexpected_names(&tree::top_names(&root()).expect("the root is readable")));
}

#[test]
fn no_file_is_too_long() {
    assert_none(&tree::too_long(files()));
}

#[test]
fn unsafe_is_used_only_in_the_runtime() {
    assert_none(&tree::stray_unsafe(files()));
}

#[test]
fn blocking_locks_come_from_parking_lot() {
    assert_none(&tree::poisoned_locks(files()));
}

#[test]
fn only_tests_that_ci_runs_are_ignored() {
    assert_none(&tree::skipped_tests(files()));
}

#[test]
fn every_example_is_a_list_of_objects() {
    assert_none(&tree::invalid_examples(files()));
}

#[test]
fn paths_in_the_code_map_exist() {
    let map = files().iter().find(|file| file.path == "docs/ARCHITECTURE.md").expect("docs/ARCHITECTURE.md is there");
    assert_none(&tree::stale_map_paths(&map.text, |path| root().join(path).exists()));
}

#[test]
fn links_between_documents_are_valid() {
    assert_none(&links::broken_links(files(), |path| root().join(path).exists()));
}

#[test]
fn quoted_messages_are_current() {
    let page = files().iter().find(|file| file.path == "docs/troubleshooting.md").expect("the page exists");
    assert_none(&messages::outdated_messages(&page.text, files()));
}

#[test]
fn imports_form_one_sorted_block() {
    assert_none(&style::split_imports(files()));
}

#[test]
fn private_functions_take_no_tuples() {
    assert_none(&style::tuple_parameters(files()));
}

#[test]
fn statements_bind_one_value() {
    assert_none(&style::tuple_bindings(files()));
}

#[test]
fn the_facade_lists_the_names_that_it_exports() {
    assert_none(&style::glob_exports(files()));
}

#[test]
fn the_methods_of_a_type_are_near_its_definition() {
    assert_none(&methods::scattered_methods(files()));
}
