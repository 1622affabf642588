//! The page of the names below `steersman.io/`. Each name is the value of a constant, and its meaning is the first
//! paragraph of that constant's doc comment. So that paragraph is for users, and notes on Rust types follow it.

use super::source::{Constant, Source};
use super::{add_head, add_row};
use anyhow::{Result, ensure};
use std::collections::{BTreeMap, BTreeSet};

const DOMAIN: &str = "steersman.io/";

const HEAD: &str = "\
# Annotations and labels

This page lists every name under `steersman.io/` that Steersman reads or writes. Each one is an annotation unless it is
described as something else, such as a label, finalizer or condition. A name that ends in `…` is a prefix.

";

/// The meanings of the names whose constants have no doc comment.
const UNCOMMENTED: [(&str, &str); 1] = [(
    "steersman.io/accepted-findings",
    "On any object: the `steer why` findings to exclude from exit codes, metrics and alerts. Write one per line, as \
     `REASON until YYYY-MM-DD: why it is accepted`.",
)];

/// Returns the page.
///
/// # Errors
/// When the code uses a name that is not the value of a constant with a doc comment.
pub(super) fn page(sources: &[Source]) -> Result<String> {
    let meanings = meanings(sources);
    let mut undocumented = BTreeSet::new();
    for source in sources {
        for name in names_in(&source.code) {
            let prefix = name.split_inclusive('/').next().unwrap_or_default();
            if !meanings.contains_key(name) && !meanings.contains_key(prefix) {
                undocumented.insert(format!("\n  {}: {name}", source.path));
            }
        }
    }
    ensure!(undocumented.is_empty(), "declare a constant with a doc comment for:{}", String::from_iter(undocumented));

    let mut page = HEAD.to_owned();
    add_head(&mut page, &["Name", "Meaning"]);
    let mut names: Vec<&String> = meanings.keys().collect();
    names.sort_by_key(|name| (!name.starts_with(DOMAIN), name.to_lowercase()));
    for name in names {
        let ellipsis = if name.ends_with('/') { "…" } else { "" };
        let meaning: Vec<&str> = meanings[name].iter().map(String::as_str).collect();
        add_row(&mut page, &[&format!("`{name}{ellipsis}`"), &meaning.join(" ")]);
    }
    Ok(page)
}

/// Returns the meanings by name. A name has several if its constants have different comments.
fn meanings(sources: &[Source]) -> BTreeMap<String, BTreeSet<String>> {
    let mut meanings: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for source in sources {
        let constants = source.constants();
        for constant in &constants {
            if names_in(&constant.value) == [&constant.value] && !constant.summary.is_empty() {
                let meaning = without_links(&constant.summary, &constants);
                meanings.entry(constant.value.clone()).or_default().insert(meaning);
            }
        }
    }
    for (name, meaning) in UNCOMMENTED {
        meanings.entry(name.to_owned()).or_insert_with(|| BTreeSet::from([meaning.to_owned()]));
    }
    meanings
}

/// Replaces each link of rustdoc to one of the constants by the value of that constant, and other links by their text.
fn without_links(comment: &str, constants: &[Constant<'_>]) -> String {
    let mut text = comment.to_owned();
    for Constant { name, value, .. } in constants {
        text = text.replace(&format!("[`{name}`]"), &format!("`{value}`"));
    }
    text.replace("[`", "`").replace("`]", "`")
}

/// Returns the names in a text that are below the domain or one of its subdomains.
fn names_in(text: &str) -> Vec<&str> {
    let is_in_label = |char: char| char.is_ascii_alphanumeric() || char == '-';
    let mut names = Vec::new();
    for (at, _) in text.match_indices(DOMAIN) {
        let before = text[..at].trim_end_matches(|char| is_in_label(char) || char == '.');
        let after = text[at + DOMAIN.len()..].trim_start_matches(is_in_label);
        let name = &text[before.len()..text.len() - after.len()];
        // The domain is also the name of an API group.
        if name != DOMAIN && name != "steersman.io/v1" {
            names.push(name);
        }
    }
    names
}

#[cfg(test)]
mod tests {
    use super::*;

    const CODE: &str = r#"
/// On a pod: `a|b` or
/// [`OFF`].
///
/// See [`Mode`].
pub const MODE: &str = "steersman.io/mode";
const OFF: &str = "off";
/// The label of a network.
const NETWORK: &str = "network.steersman.io/";
const PATH: &str = "/apis/steersman.io/v1/state";
fn advice() -> &'static str { "Set steersman.io/mode. Or network.steersman.io/back" }
#[cfg(test)]
mod tests { const OTHER: &str = "steersman.io/of-a-test"; }
"#;

    #[test]
    fn the_meaning_is_the_first_paragraph_of_the_comment() {
        let page = page(&[Source::new("a.rs", CODE)]).unwrap();
        let rows = "| `steersman.io/mode` | On a pod: `a\\|b` or `off`. |\n\
                    | `network.steersman.io/…` | The label of a network. |\n";
        assert!(page.ends_with(rows), "{page}");
    }

    #[test]
    fn a_name_needs_a_constant_with_a_comment() {
        for code in [r#"const NEW: &str = "steersman.io/new";"#, r#"labels.get("steersman.io/new")"#] {
            let error = page(&[Source::new("a.rs", CODE), Source::new("b.rs", code)]).unwrap_err();
            assert!(error.to_string().ends_with("for:\n  b.rs: steersman.io/new"), "{error}");
        }
    }
}
