//! Tables of custom resources, with the printer columns of their definition.

use super::fields::Metadata;
use super::{IncludeObject, NAME, assemble, column_definition};
use crate::custom::{JsonPath, Version};
use crate::duration::{since, unix_seconds};
use serde_json::{Value, json};

/// Like [`table`](super::table), for a version of a custom resource.
#[must_use]
pub fn custom_table(version: &Version, objects: &[Value], now: i64, include: IncludeObject) -> Value {
    let mut columns = vec![column_definition(&NAME)];
    let mut paths = Vec::new();
    for column in &version.additional_printer_columns {
        columns.push(json!({"name": column.name, "type": column.kind, "format": column.format,
            "description": column.description, "priority": column.priority}));
        paths.push((column.kind.as_str(), JsonPath::parse(&column.json_path)));
    }
    if paths.is_empty() {
        columns.push(
            json!({"name": "Age", "type": "date", "format": "", "description": super::AGE.description, "priority": 0}),
        );
        paths.push(("date", JsonPath::parse(".metadata.creationTimestamp")));
    }
    let cells = |object: &Value| {
        let found = paths.iter().map(|(kind, path)| cell(kind, path.as_ref().and_then(|path| path.first(object)), now));
        std::iter::once(Metadata::of(object).name()).chain(found).collect()
    };
    assemble(columns, objects, cells, include)
}

fn cell(kind: &str, value: Option<&Value>, now: i64) -> Value {
    match (kind, value.unwrap_or(&Value::Null)) {
        (_, Value::Null) => Value::Null,
        ("string", value @ Value::String(_)) | ("boolean", value @ Value::Bool(_)) => value.clone(),
        ("string", other) => other.to_string().into(),
        ("integer", value) => value.as_i64().or(value.as_f64().map(|number| number as i64)).into(),
        ("number", value @ Value::Number(_)) => value.clone(),
        ("date", value) if unix_seconds(value).is_some() => since(value, now).into(),
        ("date", Value::String(_)) => "<invalid>".into(),
        _ => Value::Null,
    }
}
