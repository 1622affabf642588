//! Command lines of Go programs: `--name=value`, `--name value`, `-name value`, and a bare `--name`
//! for true. Neither etcd nor kube-apiserver has positional arguments, so unknown flags can be read
//! as well.

use anyhow::{Context as _, bail};
use std::ffi::OsString;
use std::str::FromStr;

/// The flags that have not been taken yet, in their order.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Flags(Vec<(String, String)>);

/// Returns a word without its dashes if it is a flag. Negative numbers are values.
fn flag(word: &str) -> Option<&str> {
    let rest = word.strip_prefix("--").or_else(|| word.strip_prefix('-'))?;
    rest.starts_with(|first: char| first.is_ascii_alphabetic()).then_some(rest)
}

impl Flags {
    /// Parses the arguments after the program name.
    ///
    /// # Errors
    /// For an argument that is neither a flag nor its value.
    pub(super) fn parse(args: &[OsString]) -> anyhow::Result<Self> {
        let words = args.iter().map(|arg| arg.to_str().with_context(|| format!("argument {arg:?} is not UTF-8")));
        let mut words = words.collect::<anyhow::Result<Vec<_>>>()?.into_iter().peekable();
        let mut flags = Vec::new();
        while let Some(word) = words.next() {
            // The argument templates of envtest yield empty words.
            if word.is_empty() {
                continue;
            }
            let Some(rest) = flag(word) else { bail!("unexpected argument {word:?}: write --NAME=VALUE") };
            let (name, value) = match rest.split_once('=') {
                Some(pair) => pair,
                None => (rest, words.next_if(|next| flag(next).is_none()).unwrap_or("true")),
            };
            flags.push((name.replace('_', "-"), value.to_owned()));
        }
        Ok(Flags(flags))
    }

    /// Removes a flag and returns all its values.
    pub(super) fn take_all(&mut self, name: &str) -> Vec<String> {
        self.0.extract_if(.., |(given, _)| given == name).map(|(_, value)| value).collect()
    }

    /// Removes a flag and returns its last value. An empty value counts as none.
    pub(super) fn take(&mut self, name: &str) -> Option<String> {
        self.take_all(name).pop().filter(|value| !value.is_empty())
    }

    /// Removes a flag and parses its last value.
    ///
    /// # Errors
    /// When the value is invalid.
    pub(super) fn take_parsed<T>(&mut self, name: &str) -> anyhow::Result<Option<T>>
    where
        T: FromStr<Err: std::error::Error + Send + Sync + 'static>,
    {
        let parse = |value: String| value.parse().with_context(|| format!("invalid value {value:?} for --{name}"));
        self.take(name).map(parse).transpose()
    }

    /// Removes a flag and returns the comma-separated items of all its values.
    pub(super) fn take_list(&mut self, name: &str) -> Vec<String> {
        let values = self.take_all(name);
        let items = values.iter().flat_map(|value| value.split(',')).map(str::trim);
        items.filter(|item| !item.is_empty()).map(str::to_owned).collect()
    }

    /// Removes `--help` and `-h`, and returns whether one was given.
    pub(super) fn take_help(&mut self) -> bool {
        self.take("help").or(self.take("h")).is_some()
    }

    /// Returns the names of the remaining flags, each once.
    pub(super) fn remaining(&self) -> std::collections::BTreeSet<&str> {
        self.0.iter().map(|(name, _)| name.as_str()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(words: &[&str]) -> anyhow::Result<Flags> {
        Flags::parse(&words.iter().map(OsString::from).collect::<Vec<_>>())
    }

    #[test]
    fn every_spelling_of_a_flag_has_the_same_value() {
        for value in ["a", "-1", "a=b", "/x y", "é"] {
            let long = format!("--data-dir={value}");
            let short = format!("-data_dir={value}");
            for words in [&[long.as_str()][..], &[&short], &["--data-dir", value], &["", "-data-dir", value]] {
                let mut flags =
                    parse(&[&["--bare"], &["--data-dir=earlier"], words, &["--last"]].concat()).expect("valid");
                assert_eq!(flags.take("data-dir").as_deref(), Some(value), "{words:?}");
                assert_eq!([flags.take("bare"), flags.take("last")], [Some("true".into()), Some("true".into())]);
                assert!(flags.remaining().is_empty());
            }
        }
    }

    #[test]
    fn lists_accumulate() {
        let mut flags = parse(&["--plugins=A, B", "--plugins", "C", "--plugins="]).expect("valid");
        assert_eq!(flags.take_list("plugins"), ["A", "B", "C"]);
    }

    #[test]
    fn positional_arguments_are_rejected() {
        for words in [&["serve"][..], &["--a=b", "c"], &["--"], &["-"], &["--=1"]] {
            assert!(parse(words).is_err(), "{words:?}");
        }
    }
}
