//! The example operators in Python and Node, each with its own test, the guides that show them, and the npm package.

use crate::{has, ok, run, tool};
use std::path::{Path, PathBuf};
use std::process::Command;
use steersman_tests::tree::root;

fn examples() -> PathBuf {
    root().join("docs/examples/operators")
}

/// Returns a command that finds the tested `steer` on its `PATH`, and no cluster of the user.
fn with_steer(program: &str, dir: &Path) -> Command {
    let steer = steersman_tests::steer::binary().parent().expect("a directory").to_owned();
    let path = std::env::var_os("PATH").unwrap_or_default();
    let path = std::env::join_paths([steer].into_iter().chain(std::env::split_paths(&path))).expect("no colons");
    let mut command = Command::new(tool(program));
    command.current_dir(dir).env("PATH", path).env("KUBECONFIG", "/dev/null").env_remove("KUBERNETES_SERVICE_HOST");
    command
}

/// Returns the directory with the libraries of an example.
fn libraries(variable: &str) -> PathBuf {
    let dir = std::env::var_os(variable);
    dir.unwrap_or_else(|| panic!("{variable} is not set: run `cargo xtask test --all`, which fetches the libraries"))
        .into()
}

#[test]
fn the_python_operator_passes_its_test() {
    let mut python = with_steer("python3", &examples().join("python"));
    python.args(["-m", "unittest"]).env("PYTHONPATH", libraries("STEERSMAN_KOPF"));
    let output = run(python);
    assert!(output.status == Some(0) && output.stderr.contains("Ran 1 test"), "{output}");
}

#[test]
fn the_node_operator_passes_its_test() {
    // Node finds libraries only in the directories above a program.
    let copy = tempfile::tempdir().expect("a directory");
    std::fs::create_dir(copy.path().join("node")).expect("created");
    for file in ["greetings.yaml", "node/package.json", "node/greeter.js", "node/greeter.test.js"] {
        std::fs::copy(examples().join(file), copy.path().join(file)).expect("copied");
    }
    std::os::unix::fs::symlink(libraries("STEERSMAN_NODE_MODULES"), copy.path().join("node_modules")).expect("linked");
    let mut node = with_steer("node", &copy.path().join("node"));
    node.args(["--test", "--test-reporter=tap"]);
    has(&ok(node), "# pass 1");
}

#[test]
fn the_helper_of_the_npm_package_passes_its_tests() {
    let mut node = with_steer("node", &root().join("facade/node"));
    node.args(["--test", "--test-reporter=tap"]).env("STEER", steersman_tests::steer::binary());
    has(&ok(node), "# pass 4");
}

/// Each block of code in a guide follows a link to its file.
#[test]
fn the_guides_show_the_tested_code() {
    let guides = root().join("docs/guides/operators");
    for (name, language) in [("go", "go"), ("java", "java"), ("node", "js"), ("python", "python")] {
        let guide = std::fs::read_to_string(guides.join(format!("{name}.md"))).expect("the guide exists");
        let fence = format!("```{language}\n");
        let starts: Vec<usize> = guide.match_indices(&fence).map(|(at, _)| at).collect();
        assert!(starts.len() >= 2, "{name}.md shows no operator and test");
        for at in starts {
            let link = guide[..at].rsplit("](").next().and_then(|rest| rest.split(')').next()).expect("a link");
            let code = guide[at + fence.len()..].split("```").next().expect("code");
            let file = std::fs::read_to_string(guides.join(link)).expect("the link names a file");
            assert!(file.contains(code), "{name}.md differs from {link} in:\n{code}");
        }
    }
}
