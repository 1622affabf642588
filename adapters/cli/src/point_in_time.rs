//! The value of `--at`: a moment in the history that the server retains.

use crate::client::{Api, ApiRequest};
use jiff::{SignedDuration, Timestamp};
use std::str::FromStr;
use steersman_domain::Time;
use steersman_projects::api::REVISIONS;
use steersman_projects::diagnosis::ApiReader;

/// A point in time.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum PointInTime {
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

    /// Returns the time from which ages count, for a revision of the time `written`. In a quiet cluster, that can be long
    /// before the time that was asked for.
    pub(crate) fn moment(&self, written: Time, now: Time) -> Time {
        let asked = match self {
            PointInTime::Revision(_) => written,
            PointInTime::Time(time) => Time::from_secs(time.as_second()),
            PointInTime::Ago(ago) => Time::from_secs(now.secs().saturating_sub(ago.as_secs()).max(0)),
        };
        asked.min(now).max(written)
    }

    /// Returns a reader of the cluster as it was at this point. `recorder` is the server that keeps the history.
    pub(crate) async fn reader<'a>(&self, api: &'a Api, recorder: &'a Api) -> anyhow::Result<ApiReader<'a>> {
        let mut reader = ApiReader::new(api, recorder);
        reader.revision = self.revision(api).await?;
        let range = api.json(ApiRequest::get(REVISIONS).query("at", &reader.revision)).await?;
        reader.now = self.moment(serde_json::from_value(range["at"]["time"].clone())?, reader.now);
        Ok(reader)
    }

    /// Returns the newest revision at that time.
    ///
    /// # Errors
    /// When the server rejects the request. If the time is before the retained history, the error
    /// says when that starts.
    pub(crate) async fn revision(&self, api: &Api) -> anyhow::Result<String> {
        if let PointInTime::Revision(revision) = self {
            return Ok(revision.to_string());
        }
        let response = api.json(ApiRequest::get(REVISIONS).query("at", self.to_query())).await?;
        let revision = response["at"]["resourceVersion"].as_str().unwrap_or_default().to_owned();
        if revision == "0" {
            let first = api.json(ApiRequest::get(REVISIONS).query("at", "1")).await?;
            let created = &first["at"]["time"];
            let age = crate::out::age(created, Timestamp::now().as_second());
            let created = created.as_str().unwrap_or_default();
            anyhow::bail!("the cluster did not exist at that time: it was created at {created} ({age} ago)");
        }
        Ok(revision)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
    fn ages_count_from_the_time_that_was_asked_for() {
        for (text, expected) in [("7", 100), ("5m", 700), ("1970-01-01T00:10:00Z", 600), ("1971-01-01T00:00:00Z", 1000)]
        {
            let at: PointInTime = text.parse().expect("a point in time");
            assert_eq!(at.moment(Time::from_secs(100), Time::from_secs(1000)).secs(), expected, "{text}");
        }
    }
}
