//! The page of the metric families, from the calls of the constructors of `Family`.

use super::source::{Source, arguments, literal};
use super::{add_head, add_row};
use anyhow::{Context as _, Result};
use std::collections::BTreeSet;

const HEAD: &str = "\
# Metric names

This page lists every metric family that servers, nodes and mirrors expose. Each histogram consists of the series
`NAME_bucket`, `NAME_sum` and `NAME_count`. See [Metrics](metrics.md) for labels, and for which metrics a node serves.

";

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Family {
    /// The name as it is served.
    name: String,
    kind: &'static str,
    help: String,
}

impl Family {
    /// Reads the code that follows the opening parenthesis of a constructor.
    fn parse(kind: &'static str, code: &str) -> Option<Self> {
        let [name, help] = arguments(code)[..] else { return None };
        let suffix = if kind == "counter" { "_total" } else { "" };
        Some(Family { name: literal(name)? + suffix, kind, help: literal(help)? })
    }
}

/// Returns the page.
///
/// # Errors
/// When the name or the help of a family is not a string literal.
pub(super) fn page(sources: &[Source]) -> Result<String> {
    let mut families = BTreeSet::new();
    for source in sources {
        for kind in ["counter", "gauge", "histogram"] {
            for call in source.after(&format!("Family::{kind}(")) {
                let family = Family::parse(kind, call)
                    .with_context(|| format!("{}: give Family::{kind} two string literals", source.path))?;
                families.insert(family);
            }
        }
    }
    // Servers and nodes declare some families separately, with different words for the same meaning.
    let mut families = Vec::from_iter(families);
    families.dedup_by(|next, kept| next.name == kept.name && next.kind == kept.kind);

    let mut page = HEAD.to_owned();
    add_head(&mut page, &["Name", "Type", "Help"]);
    for Family { name, kind, help } in families {
        add_row(&mut page, &[&format!("`{name}`"), kind, &help]);
    }
    Ok(page)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_family_has_one_row_with_its_served_name() {
        let code = r#"Family::counter("b", "Requests, by code."); Family::counter("b", "Requests.");
            Family::gauge(
                "a",
                "Pods (all).",
            )"#;
        let page = page(&[Source::new("a.rs", code)]).unwrap();
        assert!(page.ends_with("|\n| `a` | gauge | Pods (all). |\n| `b_total` | counter | Requests, by code. |\n"));
    }

    #[test]
    fn a_computed_name_is_refused() {
        let error = page(&[Source::new("a.rs", r#"Family::gauge(name, "Pods.")"#)]).unwrap_err();
        assert_eq!(error.to_string(), "a.rs: give Family::gauge two string literals");
    }
}
