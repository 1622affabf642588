//! The `--filter` flag of `docker ps` and `docker volume`.

use regex::Regex;
use std::collections::BTreeMap;

/// One `KEY=VALUE`.
#[derive(Clone, Debug)]
pub(super) struct Filter {
    pub(super) key: String,
    pub(super) value: String,
}

impl Filter {
    /// Parses a filter, which must have one of `keys`.
    pub(super) fn parse(text: &str, keys: &[&str]) -> Result<Self, String> {
        let Some((key, value)) = text.split_once('=').filter(|(key, _)| keys.contains(key)) else {
            return Err(format!("write KEY=VALUE, where the key is one of {}", keys.join(", ")));
        };
        if key == "name" {
            Regex::new(value).map_err(|error| error.to_string())?;
        }
        Ok(Filter { key: key.to_owned(), value: value.to_owned() })
    }

    /// Returns whether the value, as a regular expression, matches part of a name.
    pub(super) fn matches_name(&self, name: &str) -> bool {
        Regex::new(&self.value).is_ok_and(|pattern| pattern.is_match(name))
    }

    /// Returns whether the labels include the value, which is `KEY` or `KEY=VALUE`.
    pub(super) fn matches_label(&self, labels: &BTreeMap<String, String>) -> bool {
        match self.value.split_once('=') {
            Some((key, value)) => labels.get(key).is_some_and(|own| own == value),
            None => labels.contains_key(&self.value),
        }
    }
}

/// Returns whether an item passes. As in Docker, it must match every label, and at least one filter for each other key.
pub(super) fn passes(filters: &[Filter], matches: impl Fn(&Filter) -> bool) -> bool {
    filters.iter().all(|filter| match filter.key.as_str() {
        "label" => matches(filter),
        key => filters.iter().any(|other| other.key == key && matches(other)),
    })
}
