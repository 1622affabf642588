//! `cargo xtask generate schema`: writes `application/kubernetes/src/schema/types.tsv`, the table of all fields
//! of all served types.
//!
//! It reads the API types of each of the [`RELEASES`] from Kubernetes' Go modules, as text, and merges
//! them. A type or a field that some releases lack is marked with the minor versions that have it.
//! Defaults and the list of supported fields are maintained by hand next to the table.

mod messages;
mod release;
mod structs;

use crate::releases::RELEASES;
use anyhow::{Context as _, Result, bail};
use release::{Field, Type};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

/// Path of the table from the workspace root.
const TABLE: &str = "application/kubernetes/src/schema/types.tsv";
/// The served types, one per line; the types that they refer to are added automatically.
const ROOTS: &str = include_str!("schema/roots.txt");

/// A type or a field in each minor version that has it.
type History<T> = BTreeMap<u16, T>;

/// Writes the field table; with `check` it only verifies that the committed one is current.
///
/// # Errors
/// When a module is not available or has an unexpected structure, or (with `check`) when the committed
/// table differs.
pub(crate) fn run(check: bool) -> Result<()> {
    let mut types: BTreeMap<String, History<Type>> = BTreeMap::new();
    for (minor, patch) in RELEASES {
        for (name, found) in release::read(*minor, *patch, ROOTS.lines())? {
            types.entry(name).or_default().insert(*minor, found);
        }
    }
    if let Some(root) = ROOTS.lines().find(|root| !types.contains_key(*root)) {
        bail!("no release has the type {root} of roots.txt");
    }
    let table = render(&types)?;
    let path = crate::run::root()?.join(TABLE);
    if check {
        let committed = std::fs::read_to_string(&path).with_context(|| format!("cannot read {TABLE}"))?;
        if committed != table {
            bail!("{TABLE} is not what Kubernetes' modules say: run `cargo xtask generate schema` and commit it");
        }
        return Ok(());
    }
    std::fs::write(&path, table).with_context(|| format!("cannot write {TABLE}"))
}

/// Formats the table.
fn render(types: &BTreeMap<String, History<Type>>) -> Result<String> {
    let releases: Vec<String> = RELEASES.iter().map(|(minor, patch)| format!("1.{minor}.{patch}")).collect();
    let mut out = String::new();
    writeln!(out, "# Written by `cargo xtask generate schema` from Kubernetes {}. Do not edit.", releases.join(", "))?;
    writeln!(out, "# T name, flags, description; F JSON name (- is inlined), field number, type, flags, description.")?;
    writeln!(out, "# The flags in=FIRST-LAST and required=FIRST-LAST name minor versions. Either end may be open.")?;
    for (name, history) in types {
        out.push_str(&block(name, history).with_context(|| format!("cannot merge the releases of {name}"))?);
    }
    Ok(out)
}

/// Formats a type with the fields of all releases: those of the latest in their order, then the removed ones.
fn block(name: &str, history: &History<Type>) -> Result<String> {
    let all: Vec<u16> = RELEASES.iter().map(|release| release.0).collect();
    let minors: Vec<u16> = history.keys().copied().collect();
    let latest = history.values().next_back().context("no release has it")?;
    let flags = span(&minors, &all)?.map_or("-".to_owned(), |span| format!("in={span}"));
    let mut text = format!("T\t{name}\t{flags}\t{}\n", summary(&latest.docs));
    let mut names = BTreeSet::new();
    let mut numbers = BTreeSet::new();
    for field in history.values().rev().flat_map(|release| &release.fields) {
        if !names.insert(field.identity()) {
            continue;
        }
        let mut field_history = History::new();
        for (minor, release) in history {
            let found = release.fields.iter().find(|other| other.identity() == field.identity());
            field_history.extend(found.map(|found| (*minor, found)));
        }
        let flags = field_flags(field, &field_history, &minors).with_context(|| format!("in {}", field.identity()))?;
        // A removed field whose number a later one has taken exists in JSON only.
        let number = if numbers.insert(field.number) { field.number } else { 0 };
        let (json, docs) =
            if field.json.is_empty() { ("-", String::new()) } else { (&*field.json, summary(&field.docs)) };
        writeln!(text, "F\t{json}\t{number}\t{}{}\t{flags}\t{docs}", field.shape, field.base)?;
    }
    Ok(text)
}

/// Formats the flags of the latest form of a field, whose type is in the minor versions `of_type`.
fn field_flags(latest: &Field, history: &History<&Field>, of_type: &[u16]) -> Result<String> {
    let minors: Vec<u16> = history.keys().copied().collect();
    let required: Vec<u16> = history.iter().filter(|(_, field)| field.is_required).map(|(minor, _)| *minor).collect();
    let mut flags = Vec::new();
    if !required.is_empty() {
        flags.push(span(&required, &minors)?.map_or("required".to_owned(), |span| format!("required={span}")));
    }
    flags.extend(latest.flags.iter().cloned());
    flags.extend(span(&minors, of_type)?.map(|span| format!("in={span}")));
    Ok(if flags.is_empty() { "-".to_owned() } else { flags.join(" ") })
}

/// Formats some of `all` minor versions as `FIRST-LAST`, without the ends that they share. Returns `None` for all.
fn span(minors: &[u16], all: &[u16]) -> Result<Option<String>> {
    if minors == all {
        return Ok(None);
    }
    if minors.windows(2).any(|pair| pair[0] + 1 != pair[1]) {
        bail!("the table cannot express the gap in the minor versions {minors:?}");
    }
    let first = if minors.first() == all.first() { None } else { minors.first() };
    let last = if minors.last() == all.last() { None } else { minors.last() };
    let [first, last] = [first, last].map(|end| end.map(u16::to_string).unwrap_or_default());
    Ok(Some(format!("{first}-{last}")))
}

/// Returns the first sentences of a description on one line, which is enough for `kubectl explain`.
fn summary(docs: &str) -> String {
    const MIN_LEN: usize = 80;
    const MAX_LEN: usize = 240;
    let docs = docs.split_whitespace().collect::<Vec<_>>().join(" ");
    let mut end = 0;
    for (at, _) in docs.match_indices(". ") {
        if at + 1 > MAX_LEN {
            break;
        }
        end = at + 1;
        if end >= MIN_LEN {
            break;
        }
    }
    if docs.len() <= MAX_LEN && end < MIN_LEN {
        return docs;
    }
    if end > 0 {
        return docs[..end].to_owned();
    }
    match docs.char_indices().take(MAX_LEN).filter(|(_, c)| *c == ' ').last() {
        Some((at, _)) => format!("{} ...", &docs[..at]),
        None => docs,
    }
}

#[cfg(test)]
mod tests {
    use super::{span, summary};

    #[test]
    fn a_summary_ends_at_a_sentence() {
        assert_eq!(summary("Short."), "Short.");
        let long = format!("One.  Two {}. Three {}.", "x".repeat(90), "y".repeat(200));
        assert_eq!(summary(&long), format!("One. Two {}.", "x".repeat(90)));
    }

    #[test]
    fn a_summary_without_sentences_ends_at_a_word() {
        let text = summary(&"word ".repeat(100));
        assert!(text.ends_with("word ...") && text.len() < 250, "{text}");
    }

    #[test]
    fn a_span_names_only_the_ends_that_differ_from_those_of_its_owner() {
        let all = [34, 35, 36];
        let flags = [&all[..], &[35, 36], &[34], &[35]].map(|minors| span(minors, &all).expect("no gap"));
        assert_eq!(flags, [None, Some("35-".into()), Some("-34".into()), Some("35-35".into())]);
        assert!(span(&[34, 36], &all).is_err());
    }
}
