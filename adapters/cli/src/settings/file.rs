//! `steersman.toml` as a list of settings with their positions. The command line defines what they
//! mean.

use anyhow::{Context as _, anyhow};
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use toml::Spanned;
use toml::de::{DeTable, DeValue};

/// The table with settings of `steer agent`, which may run beside a server with different settings.
pub const AGENT: &str = "agent";

/// A setting in the file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry {
    pub key: String,
    /// True if it is in the `[agent]` table.
    pub for_agent: bool,
    pub line: usize,
    /// Its values as written on the command line; a list has several.
    pub values: Vec<String>,
}

/// A settings file.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct File {
    pub path: PathBuf,
    pub entries: Vec<Entry>,
}

fn text(value: &DeValue<'_>) -> Option<String> {
    match value {
        DeValue::String(text) => Some(text.to_string()),
        DeValue::Boolean(flag) => Some(flag.to_string()),
        DeValue::Integer(number) => i64::from_str_radix(number.as_str(), number.radix()).ok().map(|n| n.to_string()),
        DeValue::Float(number) => Some(number.as_str().to_owned()),
        DeValue::Datetime(_) | DeValue::Array(_) | DeValue::Table(_) => None,
    }
}

fn texts(value: &DeValue<'_>) -> Option<Vec<String>> {
    match value {
        DeValue::Array(values) => values.iter().map(|value| text(value.get_ref())).collect(),
        value => text(value).map(|text| vec![text]),
    }
}

impl File {
    /// Reads a file; errors name the line.
    pub fn read(path: &Path) -> anyhow::Result<Self> {
        let text = std::fs::read_to_string(path).with_context(|| format!("the settings {}", path.display()))?;
        Self::parse(path, &text)
    }

    fn parse(path: &Path, text: &str) -> anyhow::Result<Self> {
        let line = |at: usize| text[..at.min(text.len())].matches('\n').count() + 1;
        let error_at = |at: usize, message: &str| anyhow!("{}:{}: {message}", path.display(), line(at));
        let table = DeTable::parse(text).map_err(|error| {
            error_at(error.span().map_or(0, |span| span.start), &error.message().replace('\n', ", "))
        })?;
        let mut entries = Vec::new();
        let mut add_entry = |key: &Spanned<std::borrow::Cow<'_, str>>, value: &DeValue<'_>, for_agent: bool| {
            let name = key.get_ref();
            let at = key.span().start;
            let texts =
                texts(value).ok_or_else(|| error_at(at, &format!("{name} must be a string, a number or a list")))?;
            entries.push(Entry { key: name.to_string(), for_agent, line: line(at), values: texts });
            Ok::<(), anyhow::Error>(())
        };
        for (key, value) in table.get_ref().iter() {
            match value.get_ref() {
                DeValue::Table(inner) if key.get_ref() == AGENT => {
                    for (key, value) in inner.iter() {
                        add_entry(key, value.get_ref(), true)?;
                    }
                }
                DeValue::Table(_) => {
                    let message =
                        format!("unknown table [{}]: put settings at the top level or in [{AGENT}]", key.get_ref());
                    return Err(error_at(key.span().start, &message));
                }
                value => add_entry(key, value, false)?,
            }
        }
        // The parser returns tables sorted by key.
        entries.sort_by_key(|entry| entry.line);
        Ok(File { path: path.to_owned(), entries })
    }

    /// Returns the position of an entry.
    pub fn location(&self, entry: &Entry) -> String {
        format!("{}:{}", self.path.display(), entry.line)
    }
}

/// Returns the default settings files in order of precedence.
pub fn default_paths() -> Vec<PathBuf> {
    let set = |name: &str| std::env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from);
    let user_dir =
        set("XDG_CONFIG_HOME").filter(|dir| dir.is_absolute()).or(set("HOME").map(|home| home.join(".config")));
    let dirs = user_dir.map(|dir| dir.join("steersman")).into_iter().chain([PathBuf::from("/etc/steersman")]);
    dirs.map(|dir| dir.join("steersman.toml")).collect()
}

/// Returns the named file, else the first default file that exists, else `None`. An empty name
/// disables the settings file.
pub fn find(named: Option<OsString>) -> anyhow::Result<Option<File>> {
    let path = match named {
        Some(name) if name.is_empty() => None,
        Some(name) => Some(PathBuf::from(name)),
        None => default_paths().into_iter().find(|path| path.exists()),
    };
    path.map(|path| File::read(&path)).transpose()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Result<Vec<Entry>, String> {
        File::parse(Path::new("s.toml"), text).map(|file| file.entries).map_err(|error| format!("{error:#}"))
    }

    #[test]
    fn settings_have_a_line_and_a_text() {
        let text = "# mine\nnodes = 0x10\nfilename = ['a', \"b\"]\n\nwait = true\n[agent]\nserver = 'far'\n";
        let entry = |key: &str, for_agent, line, texts: &[&str]| Entry {
            key: key.to_owned(),
            for_agent,
            line,
            values: texts.iter().map(|text| (*text).to_owned()).collect(),
        };
        let expected = vec![
            entry("nodes", false, 2, &["16"]),
            entry("filename", false, 3, &["a", "b"]),
            entry("wait", false, 5, &["true"]),
            entry("server", true, 7, &["far"]),
        ];
        assert_eq!(parse(text), Ok(expected));
        assert_eq!(parse(""), Ok(Vec::new()));
    }

    #[test]
    fn malformed_files_are_rejected_with_the_line() {
        for (text, words) in [
            ("a = 1\nb = ", "s.toml:2: "),
            ("a = 1\na = 2", "s.toml:2: duplicate key"),
            ("a = 1\n[up]\nnodes = 1", "s.toml:2: unknown table [up]"),
            ("\na = 1979-05-27", "s.toml:2: a must be a string, a number or a list"),
            ("a = [[1]]", "s.toml:1: a must be"),
        ] {
            let error = parse(text).expect_err(words);
            assert!(error.contains(words) && !error.contains('\n'), "{error}");
        }
    }
}
