//! The words that a changed field shares with a finding.

use crate::edit::{Field, setting_of};
use crate::finding::Finding;
use std::collections::BTreeSet;
use steersman_application::hiding::words_of;

/// Shorter words agree by chance.
const MIN_LETTERS: usize = 3;
/// The number of characters of a value that are compared.
const MAX_VALUE: usize = 2000;

/// These words are in nearly every path or finding.
const COMMON_WORDS: &[&str] = &[
    "spec",
    "template",
    "metadata",
    "container",
    "init",
    "data",
    "value",
    "name",
    "job",
    "pod",
    "the",
    "and",
    "for",
    "null",
    "http",
    "steersman",
    "annotation",
];

fn words(text: &str) -> BTreeSet<String> {
    let singulars = words_of(text).into_iter().map(|word| word.strip_suffix('s').unwrap_or(&word).to_owned());
    let mut words: BTreeSet<String> = singulars.collect();
    words.retain(|word| word.len() >= MIN_LETTERS && !COMMON_WORDS.contains(&word.as_str()));
    words
}

/// The words of a finding.
pub(super) struct Vocabulary(BTreeSet<String>);

impl Vocabulary {
    pub(super) fn of(finding: &Finding) -> Self {
        // The commands of a remedy name the object, and say nothing about the failure.
        let advice = finding.remedy.split('`').step_by(2);
        let texts = [finding.reason.as_str(), &finding.cause, &finding.log].into_iter().chain(advice);
        Vocabulary(texts.chain(finding.evidence.iter().map(String::as_str)).flat_map(words).collect())
    }

    /// Counts the words of the finding in a name.
    pub(super) fn shared_with_name(&self, name: &str) -> usize {
        words(name).intersection(&self.0).count()
    }

    /// Counts the words of the finding in the path of a field, and among those that its value has gained or lost.
    pub(super) fn shared_with(&self, field: &Field) -> usize {
        // Findings speak of ports and URLs anyway, so a new variable counts only with its whole name or value.
        if field.adds_variable() {
            let parts = [words(setting_of(&field.path).unwrap_or_default()), words_of_value(&field.to)];
            return parts.iter().filter(|part| part.is_subset(&self.0)).map(BTreeSet::len).sum();
        }
        // Every finding about a container has its name.
        let within_container = field.path.split_once("ontainers[").and_then(|(_, rest)| rest.split_once(']'));
        let mut all = words(within_container.map_or(&field.path, |(_, rest)| rest));
        all.extend(words_of_value(&field.from).symmetric_difference(&words_of_value(&field.to)).cloned());
        all.intersection(&self.0).count()
    }
}

/// Returns the words at the start of a value.
fn words_of_value(value: &serde_json::Value) -> BTreeSet<String> {
    let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    words(&text.chars().take(MAX_VALUE).collect::<String>())
}
