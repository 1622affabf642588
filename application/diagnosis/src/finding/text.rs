//! Findings as text for a terminal.

use super::{Diagnosis, Finding, ObjectRef};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// The number of characters in a line. The messages and logs of other programs can have any length.
pub(super) const MAX_LINE: usize = 400;

/// Cuts a text after a number of characters, and marks the cut with an ellipsis.
pub(crate) fn shortened(text: String, max_characters: usize) -> String {
    match text.char_indices().nth(max_characters) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text,
    }
}

/// Returns a text as one line of limited length.
pub(crate) fn one_line(text: &str) -> String {
    let words: Vec<&str> = text.split_whitespace().collect();
    shortened(words.join(" "), MAX_LINE)
}

/// Returns the first items of a list and counts the rest, as in `a, b and 3 more`.
pub(crate) fn listed(items: impl ExactSizeIterator<Item = impl ToString>, max_shown: usize) -> String {
    let further = items.len().saturating_sub(max_shown);
    let shown = Vec::from_iter(items.take(max_shown).map(|item| item.to_string())).join(", ");
    if further == 0 { shown } else { format!("{shown} and {further} more") }
}

/// Returns the affected objects in brief, such as `2 pods, service/web`.
pub(crate) fn summary(affected: &BTreeSet<ObjectRef>) -> String {
    let mut by_kind: BTreeMap<&str, Vec<&ObjectRef>> = BTreeMap::new();
    for object in affected {
        // A ReplicaSet says nothing that its Deployment and its pods do not say.
        if object.kind != "ReplicaSet" {
            by_kind.entry(&object.kind).or_default().push(object);
        }
    }
    let mut parts = Vec::new();
    for (kind, objects) in by_kind {
        if let [only] = objects[..] {
            parts.push(only.to_string());
        } else {
            let ending = if kind.ends_with('s') { "es" } else { "s" };
            parts.push(format!("{} {}{ending}", objects.len(), kind.to_lowercase()));
        }
    }
    parts.join(", ")
}

/// Writes a line below the headline, unless its text is empty.
fn write_labelled(f: &mut fmt::Formatter<'_>, label: &str, text: &str) -> fmt::Result {
    if text.is_empty() { Ok(()) } else { writeln!(f, "  {label:<9}{text}") }
}

/// The headline, and a line for each part that the finding has, such as the change. `{:#}` adds the evidence.
impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{:?} {}: {}", self.severity, self.title(), self.headline())?;
        write_labelled(f, "Detail:", &self.detail)?;
        write_labelled(f, "Log:", &self.log)?;
        write_labelled(f, "Change:", &self.change)?;
        for field in &self.fields {
            write_labelled(f, "", &format!("- {field}"))?;
        }
        write_labelled(f, "Remedy:", &self.remedy)?;
        write_labelled(f, "Affects:", &self.affects.clone().unwrap_or_else(|| summary(&self.affected)))?;
        if f.alternate() {
            for line in &self.evidence {
                writeln!(f, "    | {line}")?;
            }
        }
        Ok(())
    }
}

/// All findings, and what was not seen. `{:#}` adds the evidence.
impl fmt::Display for Diagnosis {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, finding) in self.findings.iter().enumerate() {
            if index > 0 {
                writeln!(f)?;
            }
            finding.fmt(f)?;
        }
        for rollout in &self.pending {
            writeln!(f, "Pending: {rollout}")?;
        }
        for finding in &self.accepted {
            writeln!(f, "Accepted: {finding}")?;
        }
        for note in &self.notes {
            writeln!(f, "Note: {note}")?;
        }
        for kinds in &self.unseen {
            writeln!(f, "Not checked: {kinds}")?;
        }
        Ok(())
    }
}
