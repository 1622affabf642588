//! The variables of a container while they are collected. A Secret can hold any bytes, and runtimes differ in those that
//! a variable can carry. A value arrives unchanged, or the container waits with a message that names its source.

use super::error::ConfigError;
use super::expand::expand;
use std::cell::RefCell;
use std::collections::BTreeMap;

/// The values that the variables of a runtime can have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ValueKind {
    /// Any text, as for a function.
    Text,
    /// Any bytes except NUL, as for a program.
    CString,
    /// Any bytes, since nothing reads the variables.
    Unread,
}

/// The origin of a value, for messages.
#[derive(Clone, Copy)]
pub(super) struct Origin<'a> {
    pub(super) kind: &'static str,
    pub(super) name: &'a str,
}

/// Each name has its last value, in one of the two maps.
#[derive(Default)]
pub(super) struct Variables {
    pub(super) texts: BTreeMap<String, String>,
    /// The values that are not UTF-8.
    binary: BTreeMap<String, Vec<u8>>,
    /// The object from which each value came that some runtime cannot carry, such as `Secret keys`.
    origins: BTreeMap<String, String>,
}

impl Variables {
    pub(super) fn new(texts: BTreeMap<String, String>) -> Self {
        Variables { texts, ..Variables::default() }
    }

    pub(super) fn set(&mut self, name: String, value: Vec<u8>, origin: Origin<'_>) {
        self.origins.remove(&name);
        if value.contains(&0) || str::from_utf8(&value).is_err() {
            self.origins.insert(name.clone(), format!("{} {}", origin.kind, origin.name));
        }
        match String::from_utf8(value) {
            Ok(text) => {
                self.binary.remove(&name);
                self.texts.insert(name, text);
            }
            Err(error) => {
                self.texts.remove(&name);
                self.binary.insert(name, error.into_bytes());
            }
        }
    }

    /// Fails if a text has a reference `$(NAME)` to a value that is not UTF-8.
    pub(super) fn check_references(&self, text: &str) -> Result<(), ConfigError> {
        if self.binary.is_empty() {
            return Ok(());
        }
        let referenced = RefCell::new(Vec::new());
        expand(text, |name| {
            referenced.borrow_mut().extend(self.binary.get_key_value(name).map(|(name, _)| name));
            None
        });
        match referenced.into_inner().first() {
            Some(name) => Err(self.refusal(name, "is not UTF-8, so it cannot be referenced with $(NAME)")),
            None => Ok(()),
        }
    }

    /// Fails for a value that a runtime cannot carry. Otherwise removes and returns those that are not UTF-8.
    pub(super) fn take_binary(&mut self, kind: ValueKind) -> Result<Vec<(String, Vec<u8>)>, ConfigError> {
        for name in self.origins.keys() {
            let binary = self.binary.get(name);
            let has_nul = binary.is_none_or(|bytes| bytes.contains(&0));
            match kind {
                ValueKind::Text if binary.is_some() => {
                    return Err(self.refusal(name, "is not UTF-8, and this pod's runtime accepts only text"));
                }
                ValueKind::CString if has_nul => {
                    return Err(self.refusal(name, "contains a NUL byte, which environment variables cannot hold"));
                }
                ValueKind::Text | ValueKind::CString | ValueKind::Unread => {}
            }
        }
        Ok(std::mem::take(&mut self.binary).into_iter().collect())
    }

    fn refusal(&self, name: &str, problem: &str) -> ConfigError {
        let origin = self.origins.get(name).map_or("", String::as_str);
        ConfigError(format!(
            "the variable {name} from {origin} {problem}: store the value as base64 text, or mount it as a file"
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEY: &[u8] = b"k\xe4\xff\x90y";

    fn with(values: &[&[u8]]) -> Variables {
        let mut variables = Variables::default();
        for value in values {
            variables.set("KEY".into(), value.to_vec(), Origin { kind: "Secret", name: "keys" });
        }
        variables
    }

    #[test]
    fn a_value_arrives_unchanged_or_is_refused_with_its_source() {
        for kind in [ValueKind::CString, ValueKind::Unread] {
            assert_eq!(with(&[b"text", KEY]).take_binary(kind).unwrap(), [("KEY".to_owned(), KEY.to_vec())]);
        }
        let refusal = |value: &[u8], kind| with(&[value]).take_binary(kind).unwrap_err().0;
        assert!(refusal(KEY, ValueKind::Text).starts_with("the variable KEY from Secret keys is not UTF-8"));
        for value in [b"a\0b", b"\xff\0b"] {
            assert!(
                refusal(value, ValueKind::CString).starts_with("the variable KEY from Secret keys contains a NUL byte")
            );
        }
        assert_eq!(with(&[b"a\0b"]).take_binary(ValueKind::Text).unwrap(), []);
    }

    #[test]
    fn only_the_last_value_of_a_name_counts() {
        let mut variables = with(&[KEY, b"a\0b", b"text"]);
        assert_eq!(variables.take_binary(ValueKind::CString).unwrap(), []);
        assert_eq!(variables.texts["KEY"], "text");
    }

    #[test]
    fn a_reference_to_bytes_is_refused() {
        assert!(
            with(&[KEY])
                .check_references("--key=$(KEY)")
                .unwrap_err()
                .0
                .contains("it cannot be referenced with $(NAME)")
        );
        with(&[KEY]).check_references("$$(KEY) $(OTHER)").unwrap();
    }
}
