//! Query parameters.

use std::borrow::Cow;
use steersman_apiserver::status::Failure;
use steersman_domain::spans;

/// Decoded query parameters of a request, in order.
#[derive(Debug, Default)]
pub(crate) struct Query<'a>(Vec<(Cow<'a, str>, Cow<'a, str>)>);

impl<'a> Query<'a> {
    pub(crate) fn parse(query: Option<&'a str>) -> Self {
        match query {
            None | Some("") => Query(Vec::new()),
            Some(text) => Query(form_urlencoded::parse(text.as_bytes()).collect()),
        }
    }

    /// Returns the first value of a parameter, or an empty string if it is missing.
    pub(crate) fn get(&self, name: &str) -> &str {
        self.0.iter().find(|(n, _)| n == name).map_or("", |(_, v)| v)
    }

    /// Returns all values of a parameter.
    pub(crate) fn all<'q>(&'q self, name: &'q str) -> impl Iterator<Item = &'q str> {
        self.0.iter().filter(move |(n, _)| n == name).map(|(_, v)| v.as_ref())
    }

    /// Parses a boolean as Go does. Missing and empty values are false.
    pub(crate) fn flag(&self, name: &str) -> Result<bool, Failure> {
        Ok(self.optional_flag(name)?.unwrap_or(false))
    }

    /// Parses an optional boolean.
    pub(crate) fn optional_flag(&self, name: &str) -> Result<Option<bool>, Failure> {
        match self.get(name) {
            "" => Ok(None),
            "1" | "t" | "T" | "true" | "TRUE" | "True" => Ok(Some(true)),
            "0" | "f" | "F" | "false" | "FALSE" | "False" => Ok(Some(false)),
            other => {
                Err(Failure::bad_request(format!("the query parameter {name} must be true or false, got {other:?}")))
            }
        }
    }

    /// Parses an optional integer.
    pub(crate) fn number(&self, name: &str) -> Result<Option<i64>, Failure> {
        match self.get(name) {
            "" => Ok(None),
            text => text.parse().map(Some).map_err(|_| {
                Failure::bad_request(format!("the query parameter {name} must be an integer, got {text:?}"))
            }),
        }
    }

    /// Checks that `timeout` is a duration in Go's notation. The client enforces it.
    pub(crate) fn check_timeout(&self) -> Result<(), Failure> {
        let text = self.get("timeout");
        match spans::with_units(text, &[("ns", 1e-9), ("us", 1e-6), ("µs", 1e-6)]).is_some() || matches!(text, "" | "0")
        {
            true => Ok(()),
            false => Err(Failure::bad_request(format!(
                "invalid timeout specified in the request URL: {text:?} is not a duration such as 30s"
            ))),
        }
    }

    /// Returns whether the request is a dry run.
    pub(crate) fn dry_run(&self) -> Result<bool, Failure> {
        let mut dry = false;
        for value in self.all("dryRun") {
            match value {
                "All" => dry = true,
                "" => {}
                other => {
                    let message = format!("Unsupported value: {other:?}: supported values: \"All\"");
                    return Err(Failure::invalid_parameter("dryRun", message));
                }
            }
        }
        Ok(dry)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parameters_are_decoded_and_checked() {
        let query = Query::parse(Some("labelSelector=a%3Db%2Cc&watch=1&limit=x&dryRun=All&empty"));
        assert_eq!(query.get("labelSelector"), "a=b,c");
        assert_eq!(query.flag("watch"), Ok(true));
        assert!(query.number("limit").is_err());
        assert_eq!((query.get("empty"), query.get("absent")), ("", ""));
        assert_eq!(query.dry_run(), Ok(true));
        assert!(Query::parse(Some("dryRun=Some")).dry_run().is_err());
        assert!(Query::parse(Some("watch=maybe")).flag("watch").is_err());
    }
}
