//! Runs the commands of `docs/getting-started.md` on a host of its own, and compares their output.

use crate::registry::Registry;
use crate::{TIMEOUT, catalog};
use std::path::Path;
use std::process::{Command, Stdio};
use steersman_tests::netns::Hosts;
use steersman_tests::process::using_dir;
use steersman_tests::steer::{NO_INTERNET, binary};
use steersman_tests::tree::root;
use steersman_tests::wait::{eventually, until};

/// The commands that only look, and may be too early.
const READS: [&str; 3] = ["steer get", "steer why", "curl"];

/// Returns whether a text has a pattern's parts, between which `…` stands for anything. Spaces count as one.
fn matches(pattern: &str, text: &str) -> bool {
    let plain = |text: &str| {
        text.lines().map(|line| line.split_whitespace().collect::<Vec<_>>().join(" ") + "\n").collect::<String>()
    };
    let pattern = plain(pattern).replace("\n…\n", "\n…");
    let text = plain(text);
    let mut parts = pattern.split('…');
    let rest = text.strip_prefix(parts.next().unwrap_or_default());
    let Some(last) = parts.next_back() else { return rest == Some("") };
    parts.fold(rest, |rest, part| Some(rest?.split_once(part)?.1)).is_some_and(|rest| rest.ends_with(last))
}

/// A user's terminal. It stops what a failed test has left.
struct Shell<'a> {
    home: &'a Path,
    mirror: String,
}

impl Shell<'_> {
    fn run(&self, line: &str) -> String {
        let path = format!("{}:{}", binary().parent().unwrap().display(), std::env::var("PATH").unwrap());
        let mut shell = Command::new("sh");
        shell.arg("-c").arg(format!("exec 2>&1; {line}")).current_dir(root()).stdin(Stdio::null());
        shell.env_clear().env("PATH", path).env("HOME", self.home).env("HTTPS_PROXY", NO_INTERNET);
        let output = shell.env("STEERSMAN_REGISTRY_MIRROR", &self.mirror).output().unwrap().stdout;
        // A busy host adds lines to the log.
        String::from_utf8_lossy(&output).split_inclusive('\n').filter(|line| !line.contains("Z  WARN ")).collect()
    }
}

impl Drop for Shell<'_> {
    fn drop(&mut self) {
        self.run("steer down --data-dir ~/second; steer down");
    }
}

#[test]
#[ignore = "needs root"]
fn the_tutorial_works_as_written() {
    let page = std::fs::read_to_string(root().join("docs/getting-started.md")).unwrap();
    let blocks = page.split("```console").skip(1).map(|block| block.split("```").next().unwrap());
    let steps: Vec<_> =
        blocks.flat_map(|block| block.split("\n$ ").skip(1)).map(|it| it.split_once('\n').unwrap()).collect();
    assert!(steps.len() > 10, "{steps:?}");
    let home = tempfile::tempdir().unwrap();
    Hosts::new("tutorial").on(0, || {
        let registry = Registry::start();
        registry.push("library/nginx:1.27", &catalog::nginx());
        let shell = Shell { home: home.path(), mirror: format!("http://{}", registry.host()) };
        for (line, expected) in steps {
            eventually(TIMEOUT, &format!("{line} prints\n{expected}"), || match shell.run(line) {
                output if matches(expected, &output) => Ok(()),
                output if READS.iter().any(|start| line.starts_with(start)) => Err(output),
                output => panic!("{line} should print\n{expected}\nbut printed\n{output}"),
            });
        }
        until(TIMEOUT, "nothing is left running", || using_dir(home.path()).is_empty(), String::new);
    });
}

#[test]
fn only_dots_match_other_text() {
    assert!(matches("a   b\nc-… d\n…\n", "a b\nc-1 d\n") && matches("a\n…\n", "a\nb\nc\n") && matches("…\n", "a\n"));
    assert!(!matches("a\n", "a\nb\n") && !matches("a … c\n", "a b d\n") && !matches("b\n…\n", "a\nb\n"));
}
