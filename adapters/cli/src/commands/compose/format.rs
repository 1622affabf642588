//! Docker's `--format` flag: a table, JSON or a Go template.

use crate::out;
use crate::template::Template;
use serde::Serialize;
use serde_json::{Map, Value};

/// The value of `--format`.
#[derive(Clone, Debug)]
pub(super) enum Format {
    /// The command's usual output.
    Table,
    Json,
    /// A line for each item.
    Lines(Template),
    /// A template that starts with `table`. Its tabs separate columns, which get headings.
    Columns(Template),
}

impl Format {
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        // Docker expands these two escapes outside of actions too, because shells leave them alone.
        let text = text.replace("\\t", "\t").replace("\\n", "\n");
        match text.as_str() {
            "table" | "pretty" | "" => Ok(Format::Table),
            "json" => Ok(Format::Json),
            _ if !text.contains("{{") => Err("write table, json, or a template such as '{{.Name}}'".to_owned()),
            _ => match text.strip_prefix("table") {
                Some(columns) => Template::parse(columns.trim_start()).map(Format::Columns),
                None => Template::parse(&text).map(Format::Lines),
            }
            .map_err(|error| error.to_string()),
        }
    }

    /// Prints items. `usual` prints them if the format is [`Format::Table`].
    pub(super) fn print<T: Serialize>(
        &self,
        items: &[T],
        usual: impl FnOnce(&[T]) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        self.print_labelled(items, |_| Value::Null, usual)
    }

    /// Like [`print`](Self::print), for items whose templates can use `.Label`.
    pub(super) fn print_labelled<T: Serialize>(
        &self,
        items: &[T],
        labels: impl Fn(&T) -> Value,
        usual: impl FnOnce(&[T]) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        match self {
            Format::Table => usual(items),
            Format::Json => items.iter().try_for_each(|item| out::println(serde_json::to_string(item)?)),
            Format::Lines(template) => items
                .iter()
                .try_for_each(|item| out::println(template.render(&serde_json::to_value(item)?, &labels(item))?)),
            Format::Columns(template) => {
                let mut lines = vec![template.render(&headings(template), &"LABELS".into()).unwrap_or_default()];
                for item in items {
                    lines.push(template.render(&serde_json::to_value(item)?, &labels(item))?);
                }
                let rows: Vec<Vec<String>> =
                    lines.iter().map(|line| line.split('\t').map(str::to_owned).collect()).collect();
                out::print(out::columns(&rows, false))
            }
        }
    }
}

/// Returns an item whose values are the headings of a template's fields.
fn headings(template: &Template) -> Value {
    let mut item = Map::new();
    for field in template.fields() {
        let heading = match field {
            "ID" => "CONTAINER ID".to_owned(),
            "RunningFor" => "CREATED".to_owned(),
            "CreatedAt" => "CREATED AT".to_owned(),
            _ => field.to_ascii_uppercase(),
        };
        item.insert(field.to_owned(), heading.into());
    }
    item.into()
}

pub(super) fn print_table(head: &[&str], rows: impl Iterator<Item = Vec<String>>) -> anyhow::Result<()> {
    let head = head.iter().map(|title| (*title).to_owned()).collect();
    out::print(out::columns(&[head].into_iter().chain(rows).collect::<Vec<_>>(), false))
}
