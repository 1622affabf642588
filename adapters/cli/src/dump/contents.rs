//! Reads the files of a dump. The directories of support bundles also have files without objects.

use crate::errors::format_causes;
use crate::{host, out};
use serde_json::Value;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use steersman_compose::Purpose;
use steersman_diagnosis::Log;
use steersman_projects::files::{self, Document};

const ENDINGS: &[&str] = &["yaml", "yml", "json", "logs.txt"];
/// The skipped files that are named. A support bundle may have hundreds.
const MAX_NAMED: usize = 10;

#[derive(Default)]
pub(super) struct Contents {
    pub(super) documents: Vec<Document>,
    /// The logs by `CONTAINER of pod NAMESPACE/NAME`.
    pub(super) logs: BTreeMap<String, String>,
    /// The error of each file of a directory that was skipped.
    pub(super) skipped: Vec<anyhow::Error>,
}

impl Contents {
    /// Reads files, directories or standard input. A file that is named itself is never skipped.
    pub(super) fn read(sources: &[PathBuf], recursive: bool) -> anyhow::Result<Self> {
        let mut contents = Contents::default();
        for source in sources {
            if !source.is_dir() {
                contents.add_file(source)?;
                continue;
            }
            for path in files::expand(host::local(), source, recursive, ENDINGS)? {
                if let Err(error) = contents.add_file(&path) {
                    contents.skipped.push(error);
                }
            }
        }
        if contents.documents.is_empty() {
            return Err(contents.skipped.into_iter().next().unwrap_or_else(|| files::no_objects(sources).into()));
        }
        Ok(contents)
    }

    fn add_file(&mut self, path: &Path) -> anyhow::Result<()> {
        for (origin, text) in files::texts(host::local(), &[path.to_owned()], false, ENDINGS)? {
            self.add_text(&origin, &text)?;
        }
        Ok(())
    }

    /// Adds all objects of a text, or none.
    pub(super) fn add_text(&mut self, origin: &str, text: &str) -> anyhow::Result<()> {
        let text = take_logs(text, &mut self.logs);
        // `cluster-info dump` writes one JSON document after the other.
        let values = match serde_json::Deserializer::from_str(&text).into_iter().collect::<Result<Vec<Value>, _>>() {
            Ok(values) if values.len() != 1 => values,
            _ => files::values(host::local(), origin, &text, Purpose::Development)?,
        };
        self.documents.extend(files::documents(origin, values.into_iter().map(as_list))?);
        Ok(())
    }

    /// Prints the number of skipped files, and the reasons of the first ones.
    pub(super) fn print_skipped(&self) {
        match self.skipped.len() {
            0 => {}
            1 => out::eprintln("note: skipped 1 file without readable objects"),
            count => out::eprintln(format!("note: skipped {count} files without readable objects")),
        }
        for error in self.skipped.iter().take(MAX_NAMED) {
            out::eprintln(format!("  {}", format_causes(error)));
        }
    }
}

/// Gives the lists of other collectors the usual form: bare arrays, lists without a kind, and `Items`.
/// Other values stay as they are.
fn as_list(value: Value) -> Value {
    let mut fields = match value {
        Value::Array(_) => [("items".to_owned(), value)].into_iter().collect(),
        Value::Object(fields) if value["kind"].as_str().is_none_or(|kind| kind.ends_with("List")) => fields,
        other => return other,
    };
    if let Some(items) = fields.remove("items").or_else(|| fields.remove("Items")) {
        // Go writes an empty list as null.
        fields.insert("items".into(), if items.is_null() { Value::Array(Vec::new()) } else { items });
        fields.entry("kind").or_insert("List".into());
        fields.entry("apiVersion").or_insert("v1".into());
    }
    fields.into()
}

/// Removes the logs that `cluster-info dump` writes between the objects.
fn take_logs(text: &str, logs: &mut BTreeMap<String, String>) -> String {
    let mut parts = text.split("==== START logs for container ");
    let mut rest = parts.next().unwrap_or_default().to_owned();
    for (name, part) in parts.filter_map(|part| part.split_once(" ====")) {
        let (log, after) = part.split_once(&format!("==== END logs for container {name} ====")).unwrap_or((part, ""));
        let start = log.rmatch_indices('\n').nth(Log::LINES as usize).map_or(0, |(at, _)| at);
        // The text of kubectl in place of a log.
        logs.extend((!log.trim_start().starts_with("Request log error")).then(|| (name.into(), log[start..].into())));
        rest += after;
    }
    rest
}
