//! Projects whose few lines stand for much.

use super::{WEB, in_shop, load_shop};
use crate::input::{Files, Input};
use crate::load::{configuration, load};
use std::cell::Cell;
use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

/// Files that count how often a Compose file is read.
struct Counted {
    files: BTreeMap<PathBuf, Vec<u8>>,
    reads: Cell<usize>,
}

impl Files for Counted {
    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        let content = self.files.read(path)?;
        self.reads.set(self.reads.get() + 1);
        Ok(content)
    }
}

/// Returns the number of services of a project, and the number of reads.
fn count(files: &[(String, String)]) -> (usize, usize) {
    let files: Vec<(&str, &str)> = files.iter().map(|(name, text)| (name.as_str(), text.as_str())).collect();
    let files = Counted { files: in_shop(&files), reads: Cell::new(0) };
    let mut input = Input::new("/shop");
    input.files.push("compose.yaml".into());
    (load(&input, &files).unwrap().services.len(), files.reads.get())
}

#[test]
fn a_file_is_read_once_however_many_ways_lead_to_it() {
    let mut included = Vec::new();
    for number in 0..24 {
        let earlier: Vec<String> = (0..number).map(|earlier| format!("{earlier}.yaml")).collect();
        let text = format!("include: [{}]\nservices: {{s{number}: {{image: a, ports: [80]}}}}\n", earlier.join(", "));
        included.push((if number == 23 { "compose.yaml".to_owned() } else { format!("{number}.yaml") }, text));
    }
    assert_eq!(count(&included), (24, 24));

    let services = |keys: &dyn Fn(usize) -> String| {
        let lines: Vec<String> = (0..30).map(|number| format!("  s{number}: {}\n", keys(number))).collect();
        format!("services:\n{}", lines.concat())
    };
    let main = services(&|number| format!("{{extends: {{file: base.yaml, service: s{number}}}}}"));
    let base = services(&|_| "{image: a}".to_owned());
    assert_eq!(count(&[("compose.yaml".to_owned(), main), ("base.yaml".to_owned(), base)]), (30, 2));
}

#[test]
fn one_budget_bounds_variables_ports_and_extends() {
    let mut doubling = "V0=abcdefgh\n".to_owned();
    for number in 1..=40 {
        doubling += &format!("V{number}=${{V{0}}}${{V{0}}}\n", number - 1);
    }
    let ports: String = (0..40).map(|number| format!("  s{number}: {{image: a, ports: ['1-65535']}}\n")).collect();
    let large = format!("services:\n  base: {{image: a, command: [{}]}}\n", "x".repeat(1 << 20));
    let extending: String = (0..3000).map(|number| format!("  s{number}: {{extends: base}}\n")).collect();
    for (compose, variables, file) in [
        (WEB.to_owned(), doubling.as_str(), ".env:"),
        (format!("services:\n{ports}"), "", "compose.yaml:"),
        (large + &extending, "", "compose.yaml:"),
    ] {
        let message = load_shop(&[("compose.yaml", &compose), (".env", variables)]).unwrap_err().to_string();
        assert!(message.starts_with(file) && message.contains("more than 128 MiB"), "{message}");
    }
}

#[test]
fn a_long_chain_is_not_called_a_circle() {
    let chain: String = (1..40).map(|number| format!("  s{number}: {{extends: s{}}}\n", number - 1)).collect();
    let error = load_shop(&[("compose.yaml", &format!("services:\n  s0: {{image: a}}\n{chain}"))]).unwrap_err();
    assert!(error.to_string().contains("`extends` forms a chain of more than 32 steps"), "{error}");
}

#[test]
fn the_configuration_loads_as_the_same_project() {
    let compose = "services:
  web: {image: 'nginx:${TAG}', command: echo $$HOME, ports: ['8080:80'], env_file: web.env, secrets: [token]}
  debug: {image: a, profiles: [debug]}
secrets: {token: {environment: TOKEN}}
";
    let files = in_shop(&[("compose.yaml", compose), (".env", "TAG=1\nTOKEN=hidden"), ("web.env", "A='$1'")]);
    let (project, document) = configuration(&Input::new("/shop"), &files).unwrap();
    let text = document.to_string();
    assert!(!text.contains("hidden") && !text.contains("debug"), "{text}");
    let again = load_shop(&[("compose.yaml", &text), (".env", "TOKEN=hidden")]).unwrap();
    assert_eq!(serde_json::json!(again), serde_json::json!(project));
}
