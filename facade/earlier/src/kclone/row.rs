//! Reads records of states. The Python and the Go program spell field names differently
//! (`cpu_capacity`, `CPUCapacity`), so case and underscores are ignored. Every error names the
//! record and the field.

use super::json::Json;
use super::labels::Labels;
use anyhow::{anyhow, bail};

/// A record and its position.
#[derive(Debug, Clone)]
pub(super) struct Row<'a> {
    location: String,
    fields: &'a [(String, Json)],
}

fn normalize(name: &str) -> String {
    name.replace('_', "").to_lowercase()
}

impl<'a> Row<'a> {
    /// Wraps a record.
    ///
    /// # Errors
    /// When the value is not an object.
    pub(super) fn new(location: impl Into<String>, json: &'a Json) -> anyhow::Result<Self> {
        let location = location.into();
        match json {
            Json::Object(fields) => Ok(Row { location, fields }),
            other => bail!("{location}: expected an object, found {}", abbreviate(other)),
        }
    }

    /// Returns an error about this record.
    pub(super) fn error(&self, message: impl std::fmt::Display) -> anyhow::Error {
        anyhow!("{}: {message}", self.location)
    }

    /// Returns the value of a field, or `None` if it is missing or null.
    pub(super) fn find(&self, name: &str) -> Option<&'a Json> {
        let wanted = normalize(name);
        let found = self.fields.iter().find(|(known, _)| normalize(known) == wanted);
        found.map(|(_, value)| value).filter(|value| **value != Json::Null)
    }

    fn get(&self, name: &str) -> anyhow::Result<&'a Json> {
        self.find(name).ok_or_else(|| self.error(format!("{name} is missing")))
    }

    /// Returns the record in a field.
    pub(super) fn row(&self, name: &str) -> anyhow::Result<Row<'a>> {
        self.inner(name, self.get(name)?)
    }

    /// Wraps a record that was parsed from a field.
    pub(super) fn inner<'b>(&self, name: &str, json: &'b Json) -> anyhow::Result<Row<'b>> {
        Row::new(format!("{}: {name}", self.location), json)
    }

    /// Returns the records in a field: a list, or an object with the names as keys. A missing or
    /// null field has none.
    pub(super) fn rows(&self, name: &str) -> anyhow::Result<Vec<Row<'a>>> {
        let location = |key: &str| format!("{}: {name}[{key}]", self.location);
        match self.get(name) {
            Err(missing) if self.fields.iter().all(|(known, _)| normalize(known) != normalize(name)) => Err(missing),
            Err(_) => Ok(Vec::new()),
            Ok(Json::List(items)) => {
                items.iter().zip(0..).map(|(item, at)| Row::new(location(&format!("{at}")), item)).collect()
            }
            Ok(Json::Object(items)) => items.iter().map(|(key, item)| Row::new(location(key), item)).collect(),
            Ok(other) => Err(self.error(format!("{name} must be a list, not {}", abbreviate(other)))),
        }
    }

    /// Returns a string.
    pub(super) fn text(&self, name: &str) -> anyhow::Result<String> {
        match self.get(name)? {
            Json::Text(text) => Ok(text.clone()),
            other => Err(self.error(format!("{name} must be a string, not {}", abbreviate(other)))),
        }
    }

    /// Returns a non-empty string.
    pub(super) fn name(&self, name: &str) -> anyhow::Result<String> {
        let text = self.text(name)?;
        if text.trim().is_empty() { Err(self.error(format!("{name} is empty"))) } else { Ok(text) }
    }

    /// Returns an integer, which databases may store as text.
    pub(super) fn integer<T: TryFrom<u64>>(&self, name: &str) -> anyhow::Result<T> {
        let value = self.get(name)?;
        let number = match value {
            Json::Number(number) => number.as_u64().or_else(|| exact_integer(number.as_f64()?)),
            Json::Text(text) => text.trim().parse().ok(),
            _ => None,
        };
        let fitting = number.and_then(|number| T::try_from(number).ok());
        fitting.ok_or_else(|| self.error(format!("{name} must be an integer in range, not {}", abbreviate(value))))
    }

    /// Returns a boolean, which databases may store as 0 or 1.
    pub(super) fn flag(&self, name: &str) -> anyhow::Result<bool> {
        match self.get(name)? {
            Json::Bool(value) => Ok(*value),
            Json::Number(number) if number.as_u64().is_some_and(|number| number < 2) => Ok(number.as_u64() == Some(1)),
            other => Err(self.error(format!("{name} must be true or false, not {}", abbreviate(other)))),
        }
    }

    /// Returns labels; a missing field has none.
    pub(super) fn labels(&self, name: &str) -> anyhow::Result<Labels> {
        Labels::read(self.find(name).unwrap_or(&Json::Null)).map_err(|reason| self.error(format!("{name}: {reason}")))
    }

    /// Returns strings; a missing field has none.
    pub(super) fn texts(&self, name: &str) -> anyhow::Result<Vec<String>> {
        let invalid = |value: &Json| self.error(format!("{name} must be a list of strings, not {}", abbreviate(value)));
        match self.find(name) {
            None => Ok(Vec::new()),
            Some(Json::List(items)) => {
                let text =
                    |item: &Json| if let Json::Text(text) = item { Ok(text.clone()) } else { Err(invalid(item)) };
                items.iter().map(text).collect()
            }
            Some(other) => Err(invalid(other)),
        }
    }
}

fn exact_integer(number: f64) -> Option<u64> {
    // Above this, floats cannot represent every integer.
    const MAX_EXACT: f64 = 9_007_199_254_740_992.0;
    ((0.0..=MAX_EXACT).contains(&number) && number.fract() == 0.0).then_some(number as u64)
}

/// Formats a value for error messages.
fn abbreviate(json: &Json) -> String {
    const MAX_SHOWN: usize = 40;
    let text = json.to_string();
    if text.chars().count() <= MAX_SHOWN {
        return text;
    }
    text.chars().take(MAX_SHOWN).chain(['…']).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_spellings_are_accepted_and_errors_name_the_field() {
        let json: Json = serde_json::from_str(r#"{"CPUCapacity": 4.0, "ready": 1, "mem": "12", "x": -1, "n": null}"#)
            .expect("valid");
        let row = Row::new("nodes[0]", &json).expect("an object");
        assert_eq!((row.integer::<u32>("cpu_capacity").expect("4"), row.integer::<u32>("mem").expect("12")), (4, 12));
        assert!(row.flag("ready").expect("1 is true"));
        let reason = row.integer::<u32>("x").expect_err("negative").to_string();
        assert_eq!(reason, "nodes[0]: x must be an integer in range, not -1");
        assert_eq!(row.text("name").expect_err("missing").to_string(), "nodes[0]: name is missing");
        assert!(row.rows("n").expect("null has none").is_empty() && row.rows("nodes").is_err());
        assert!(Row::new("a", &Json::Null).is_err());
    }
}
