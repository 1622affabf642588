//! Validation of a list of standard conditions (`metav1.Condition`).

use super::field::Field;
use crate::names::{self, CheckResult};
use std::collections::BTreeSet;

const MAX_REASON_BYTES: usize = 1024;
const MAX_MESSAGE_BYTES: usize = 32 * 1024;

pub(super) fn check(conditions: &Field<'_>) {
    let mut types = BTreeSet::new();
    for condition in conditions.items() {
        let kind = condition.get("type");
        if !types.insert(kind.text()) {
            condition.report(|path, errors| errors.duplicate(path, kind.text()));
        }
        if kind.require("is required") {
            kind.name(names::qualified_name);
        }
        if condition.get("status").require("") {
            condition.get("status").one_of(&["False", "True", "Unknown"]);
        }
        let generation = condition.get("observedGeneration");
        generation.check_number(|number| number >= 0, "must be greater than or equal to zero");
        condition.get("lastTransitionTime").require("");
        condition.get("reason").required_name(reason);
        condition.get("reason").max_bytes(MAX_REASON_BYTES);
        condition.get("message").max_bytes(MAX_MESSAGE_BYTES);
    }
}

fn reason(text: &str) -> CheckResult {
    let is_valid = text.starts_with(|first: char| first.is_ascii_alphabetic())
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_,:".contains(&byte))
        && !text.ends_with([',', ':']);
    if is_valid {
        return Ok(());
    }
    Err("a condition reason must start with alphabetic character, optionally followed by a string of alphanumeric \
        characters or '_,:', and must end with an alphanumeric character or '_'"
        .into())
}
