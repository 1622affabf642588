//! Labels and selectors of kclone: any text, in the order given.

use super::json::Json;
use std::fmt;
use std::str::FromStr;

/// Labels of a node or pod, or the labels that a selector requires.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Labels(Vec<(String, String)>);

/// An entry without `=` in a list of labels.
#[derive(Debug, thiserror::Error, PartialEq, Eq)]
#[error("invalid label {0:?}: write KEY=VALUE, separated by commas")]
pub(super) struct InvalidLabel(String);

impl Labels {
    /// Returns the label `app=NAME`, the default of deployments and services.
    pub(super) fn app(name: &str) -> Self {
        Labels(vec![("app".to_owned(), name.to_owned())])
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(key, value)| (key.as_str(), value.as_str()))
    }

    pub(super) fn get(&self, key: &str) -> Option<&str> {
        self.iter().find(|(known, _)| *known == key).map(|(_, value)| value)
    }

    /// Sets a label. An existing key keeps its position.
    pub(super) fn set(&mut self, key: &str, value: &str) {
        match self.0.iter_mut().find(|(known, _)| known == key) {
            Some((_, old)) => value.clone_into(old),
            None => self.0.push((key.to_owned(), value.to_owned())),
        }
    }

    /// Returns these labels with those of the selector added, so that it matches.
    pub(super) fn selected_by(&self, selector: &Labels) -> Labels {
        let mut labels = self.clone();
        selector.iter().for_each(|(key, value)| labels.set(key, value));
        labels
    }

    /// Reads an object of strings, or a string that contains one, as in databases.
    pub(super) fn read(json: &Json) -> Result<Self, String> {
        match json {
            Json::Null => Ok(Labels::default()),
            Json::Text(text) if text.trim().is_empty() => Ok(Labels::default()),
            Json::Text(text) => match serde_json::from_str(text) {
                Ok(json @ (Json::Null | Json::Object(_))) => Labels::read(&json),
                _ => Err(format!("expected labels as a JSON object, found {text:?}")),
            },
            Json::Object(fields) => {
                let mut labels = Labels::default();
                for (key, value) in fields {
                    match value {
                        Json::Text(value) => labels.set(key, value),
                        other => return Err(format!("the label {key} must be a string, not {other}")),
                    }
                }
                Ok(labels)
            }
            other => Err(format!("expected labels as a JSON object, found {other}")),
        }
    }

    pub(super) fn json(&self) -> Json {
        Json::Object(self.iter().map(|(key, value)| (key.to_owned(), value.into())).collect())
    }
}

impl FromStr for Labels {
    type Err = InvalidLabel;

    fn from_str(text: &str) -> Result<Self, InvalidLabel> {
        let mut labels = Labels::default();
        for part in text.split(',').map(str::trim).filter(|part| !part.is_empty()) {
            let (key, value) = part.split_once('=').ok_or_else(|| InvalidLabel(part.to_owned()))?;
            let key = key.trim();
            let value = value.trim();
            if key.is_empty() {
                return Err(InvalidLabel(part.to_owned()));
            }
            labels.set(key, value);
        }
        Ok(labels)
    }
}

impl fmt::Display for Labels {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, (key, value)) in self.iter().enumerate() {
            write!(f, "{}{key}={value}", if at == 0 { "" } else { "," })?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn labels_are_read_and_written_in_order() {
        for (text, written) in [
            ("tier=web,app=a", "tier=web,app=a"),
            (" a = 1 , b=2, ", "a=1,b=2"),
            ("a=b=c,d=", "a=b=c,d="),
            ("a=1,b=2,a=3", "a=3,b=2"),
            ("", ""),
        ] {
            let labels: Labels = text.parse().expect(text);
            assert_eq!(labels.to_string(), written);
            assert_eq!(Labels::read(&labels.json()), Ok(labels.clone()));
            assert_eq!(Labels::read(&Json::Text(labels.json().to_string())), Ok(labels));
        }
    }

    #[test]
    fn a_part_without_a_key_or_a_value_is_named() {
        for (text, part) in [("app", "app"), ("a=1,web", "web"), ("=x", "=x"), ("a:1", "a:1")] {
            assert_eq!(text.parse::<Labels>(), Err(InvalidLabel(part.to_owned())));
        }
        assert!(Labels::read(&Json::Text("[1]".into())).is_err());
        assert!(Labels::read(&Json::object([("a", 1_u32.into())])).is_err_and(|reason| reason.contains("label a")));
    }
}
