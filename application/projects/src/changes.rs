//! Describes the changes that the history API returns, for `steer history`, `steer diff` and the dashboard.

use serde::Deserialize;
use serde_json::Value;

/// The number of fields in a summary. The rest are only counted.
const MAX_FIELDS: usize = 3;
/// The length of a value in a summary.
const MAX_VALUE_CHARS: usize = 32;
/// The authors that are part of the cluster, besides those whose names start with `system:`.
const COMPONENTS: [&str; 4] = ["api", "controllers", "node-agent", "scheduler"];
/// Grants and other service accounts are users, although their names start with `system:`.
const GRANT_PREFIX: &str = "system:serviceaccount:steersman-access:";
/// Parts of the paths in which the cluster and its tools keep their own records.
const BOOKKEEPING: [&str; 9] = [
    "metadata.generation",
    "last-applied",
    "deployment.kubernetes.io/",
    "steersman.io/accounts-checked-since",
    "steersman.io/applied",
    "steersman.io/departures",
    "steersman.io/instance",
    "steersman.io/recovery",
    "steersman.io/usage",
];

/// An item in an object's history, or in the comparison of two points in time.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Change {
    /// `ADDED`, `MODIFIED` or `DELETED`.
    #[serde(rename = "type")]
    pub kind: String,
    pub resource: String,
    pub object: ObjectName,
    pub resource_version: String,
    pub time: String,
    pub by: String,
    pub differences: Vec<Difference>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub struct ObjectName {
    pub namespace: String,
    pub name: String,
}

/// A changed field.
#[derive(Default, Deserialize)]
#[serde(default)]
pub struct Difference {
    path: String,
    from: Value,
    to: Value,
    /// Replaces `from` and `to` if [masking](crate::hiding::Changes) has made them equal.
    value: Option<String>,
}

impl Difference {
    /// Formats the field on one line, with values shortened to `max` characters.
    pub fn format(&self, max: usize) -> String {
        match &self.value {
            Some(text) => format!("{}: {text}", self.path),
            None => format!("{}: {} -> {}", self.path, truncate(&self.from, max), truncate(&self.to, max)),
        }
    }

    /// Sorts images first, then the rest of the specification, and the status with its explanations last.
    fn rank(&self) -> u8 {
        match self.path.split('.').next() {
            _ if self.path.ends_with(".message") => 4,
            Some("metadata") => 2,
            Some("status") => 3,
            _ => u8::from(!self.path.ends_with(".image")),
        }
    }

    fn is_bookkeeping(&self) -> bool {
        self.path.starts_with("status") || BOOKKEEPING.iter().any(|part| self.path.contains(part))
    }
}

impl Change {
    /// Describes the change on one line.
    pub fn summary(&self) -> String {
        self.summarize(self.differences.iter().collect())
    }

    /// Describes the change with one line for each field.
    pub fn details(&self) -> Vec<String> {
        if self.differences.is_empty() {
            return vec![self.summary()];
        }
        self.differences.iter().map(|difference| difference.format(usize::MAX)).collect()
    }

    /// Describes what a user changed. Returns `None` for the cluster's own changes, and for bookkeeping.
    pub fn user_summary(&self) -> Option<String> {
        let by = self.author();
        let fields = Vec::from_iter(self.differences.iter().filter(|difference| !difference.is_bookkeeping()));
        let is_user = !by.is_empty() && !by.starts_with("system:") && !COMPONENTS.contains(&by);
        (is_user && self.is_edit()).then(|| self.summarize(fields))
    }

    /// Returns false if only the status and other bookkeeping fields have changed.
    pub fn is_edit(&self) -> bool {
        self.kind != "MODIFIED" || !self.differences.iter().all(Difference::is_bookkeeping)
    }

    /// Returns who made the change. A grant appears under the name that it was given.
    pub fn author(&self) -> &str {
        self.by.strip_prefix(GRANT_PREFIX).unwrap_or(&self.by)
    }

    fn summarize(&self, mut fields: Vec<&Difference>) -> String {
        match self.kind.as_str() {
            "ADDED" => return "created".to_owned(),
            "DELETED" => return "deleted".to_owned(),
            _ if fields.is_empty() => return "no visible change".to_owned(),
            _ => {}
        }
        fields.sort_by_key(|difference| difference.rank());
        let mut shown = Vec::from_iter(fields.iter().take(MAX_FIELDS).map(|field| field.format(MAX_VALUE_CHARS)));
        if fields.len() > MAX_FIELDS {
            shown.push(format!("{} more", fields.len() - MAX_FIELDS));
        }
        shown.join(", ")
    }
}

/// Returns the change that asked for an object's deletion, if the history ends with one. The last change only says who
/// finished the deletion: for a pod, that is its node.
pub fn deletion_request(history: &[Change]) -> Option<&Change> {
    let (last, earlier) = history.split_last().filter(|(last, _)| last.kind == "DELETED")?;
    let updates = earlier.iter().rev().take_while(|change| change.kind == "MODIFIED");
    let is_request = |field: &Difference| field.path == "metadata.deletionTimestamp" && field.from.is_null();
    updates.filter(|change| change.differences.iter().any(is_request)).last().or(Some(last))
}

/// Formats a value on one line, shortened to `max` characters.
fn truncate(value: &Value, max: usize) -> String {
    let text = match value {
        Value::Null => "none".to_owned(),
        Value::String(text) if !text.is_empty() && !text.contains('\n') => text.clone(),
        other => other.to_string(),
    };
    match text.char_indices().nth(max) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn change(kind: &str, by: &str, paths: &[&str]) -> Change {
        let differences = Vec::from_iter(paths.iter().map(|path| json!({"path": path, "to": 2})));
        serde_json::from_value(json!({"type": kind, "by": by, "differences": differences})).expect("a change")
    }

    #[test]
    fn long_values_are_cut_between_characters() {
        let difference = Difference { path: "data.a".into(), to: "舵舵舵舵舵".into(), ..Difference::default() };
        assert_eq!(difference.format(4), "data.a: none -> 舵舵舵舵…");
        assert_eq!(difference.format(5), "data.a: none -> 舵舵舵舵舵");
        assert_eq!(truncate(&json!({"a": [1]}), 99), r#"{"a":[1]}"#);
    }

    #[test]
    fn only_edits_by_users_and_grants_have_a_user_summary() {
        let edit = ["metadata.generation", "spec.replicas"];
        for by in ["ann", "system:serviceaccount:steersman-access:ann"] {
            assert_eq!(change("MODIFIED", by, &edit).user_summary().as_deref(), Some("spec.replicas: none -> 2"));
        }
        assert_eq!(change("MODIFIED", "controllers", &edit).user_summary(), None);
        assert_eq!(change("MODIFIED", "ann", &["status.replicas"]).user_summary(), None);
    }

    #[test]
    fn a_deletion_is_credited_to_whoever_requested_it() {
        let requested_by = |history: &[Change]| deletion_request(history).map(|change| change.by.clone());
        let request = || change("MODIFIED", "ann", &["metadata.deletionTimestamp"]);
        let status = change("MODIFIED", "node-agent", &["status.phase"]);
        assert_eq!(requested_by(&[request(), status, change("DELETED", "node-agent", &[])]).as_deref(), Some("ann"));
        assert_eq!(requested_by(&[request()]), None);
        // The request was for an earlier object with the same name.
        let recreated =
            [request(), change("DELETED", "api", &[]), change("ADDED", "bob", &[]), change("DELETED", "bob", &[])];
        assert_eq!(requested_by(&recreated).as_deref(), Some("bob"));
    }
}
