//! Access to past states that the server retains: points in time, the changes of an object, and
//! differences between two points.

pub mod diff;
pub mod history;

use crate::client::{Api, ApiRequest};
use crate::mirror::REVISIONS;
use jiff::{SignedDuration, Timestamp};
use serde_json::Value;
use std::str::FromStr;

/// A point in time.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PointInTime {
    Revision(u64),
    Time(Timestamp),
    Ago(SignedDuration),
}

impl FromStr for PointInTime {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let ago = || SignedDuration::try_from(steersman_domain::spans::read(text).ok()?).ok();
        // A plain number is a revision, although a duration parser would read seconds.
        let at = text.parse().map(PointInTime::Revision).ok();
        let at = at.or_else(|| text.parse().map(PointInTime::Time).ok()).or_else(|| ago().map(PointInTime::Ago));
        at.ok_or_else(|| {
            format!(
                "invalid point in time {text:?}: write a revision, a time such as 2006-01-02T15:04:05Z, or an age \
                such as 10m"
            )
        })
    }
}

impl PointInTime {
    /// Formats the point in time for the server: a revision or a time.
    pub(crate) fn to_query(&self) -> String {
        match self {
            PointInTime::Revision(revision) => revision.to_string(),
            PointInTime::Time(time) => time.to_string(),
            PointInTime::Ago(ago) => Timestamp::now().saturating_sub(*ago).unwrap_or(Timestamp::MIN).to_string(),
        }
    }

    /// Returns the newest revision at that time.
    ///
    /// # Errors
    /// When the server rejects the request. If the time is before the retained history, the error
    /// says when that starts.
    pub async fn revision(&self, api: &Api) -> anyhow::Result<String> {
        if let PointInTime::Revision(revision) = self {
            return Ok(revision.to_string());
        }
        let response = api.json(ApiRequest::get(REVISIONS).query("at", self.to_query())).await?;
        let revision = text(&response["at"]["resourceVersion"]);
        if revision == "0" {
            let first = api.json(ApiRequest::get(REVISIONS).query("at", "1")).await?;
            let created = &first["at"]["time"];
            let age = crate::out::age(created, Timestamp::now().as_second());
            anyhow::bail!("the cluster did not exist at that time: it was created at {} ({age} ago)", text(created));
        }
        Ok(revision)
    }
}

fn text(value: &Value) -> String {
    value.as_str().unwrap_or_default().to_owned()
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

/// Formats a changed field on one line, with values shortened to `max` characters.
fn format_difference(difference: &Value, max: usize) -> String {
    let path = text(&difference["path"]);
    let from = truncate(&difference["from"], max);
    let to = truncate(&difference["to"], max);
    format!("{path}: {from} -> {to}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn points_in_time_are_revisions_times_and_spans() {
        assert_eq!("12".parse(), Ok(PointInTime::Revision(12)));
        assert_eq!("1m30s".parse(), Ok(PointInTime::Ago(SignedDuration::from_secs(90))));
        let time: PointInTime = "1970-01-01T01:00:05+01:00".parse().expect("a time");
        assert_eq!(time.to_query(), "1970-01-01T00:00:05Z");
        let error = "yesterday".parse::<PointInTime>().expect_err("no point");
        assert!(error.contains("write a revision, a time such as"), "{error}");
        assert!("".parse::<PointInTime>().is_err() && "-1".parse::<PointInTime>().is_err());
    }

    #[test]
    fn long_values_are_cut_between_characters() {
        let difference = json!({"path": "data.a", "from": null, "to": "舵舵舵舵舵"});
        assert_eq!(format_difference(&difference, 4), "data.a: none -> 舵舵舵舵…");
        assert_eq!(format_difference(&difference, 5), "data.a: none -> 舵舵舵舵舵");
        assert_eq!(truncate(&json!({"a": [1]}), 99), r#"{"a":[1]}"#);
    }
}
