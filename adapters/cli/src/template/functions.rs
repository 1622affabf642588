//! The functions of Go's templates, and those that Docker adds.

use super::{TemplateError, invalid};
use serde_json::Value;
use std::cmp::Ordering;

/// The longest text that a function may build by repeating its arguments.
const MAX_REPEATED_BYTES: usize = 1 << 20;

/// Returns a value as Go prints it.
pub(super) fn text(value: &Value) -> String {
    match value {
        Value::Null => "<nil>".to_owned(),
        Value::String(text) => text.clone(),
        Value::Array(items) => format!("[{}]", joined(items, " ")),
        Value::Object(fields) => {
            let entries = fields.iter().map(|(key, value)| format!("{key}:{}", text(value)));
            format!("map[{}]", Vec::from_iter(entries).join(" "))
        }
        Value::Bool(_) | Value::Number(_) => value.to_string(),
    }
}

fn joined(items: &[Value], separator: &str) -> String {
    Vec::from_iter(items.iter().map(text)).join(separator)
}

fn length(value: &Value) -> Option<usize> {
    match value {
        Value::Null => Some(0),
        Value::String(text) => Some(text.len()),
        Value::Array(items) => Some(items.len()),
        Value::Object(fields) => Some(fields.len()),
        Value::Bool(_) | Value::Number(_) => None,
    }
}

pub(super) fn is_true(value: &Value) -> bool {
    *value != false && *value != 0 && length(value) != Some(0)
}

/// Calls a function other than `and` and `or`.
pub(super) fn call(name: &str, arguments: &[Value]) -> Result<Value, TemplateError> {
    match apply(name, arguments) {
        Some(value) => Ok(value),
        None => invalid(format!("there is no function {name} that takes {:.200}", Value::from(arguments).to_string())),
    }
}

fn apply(name: &str, arguments: &[Value]) -> Option<Value> {
    Some(match (name, arguments) {
        ("json", [value]) => value.to_string().into(),
        ("print", _) => joined(arguments, "").into(),
        ("println", _) => format!("{}\n", joined(arguments, " ")).into(),
        ("printf", [Value::String(format), values @ ..]) => printf(format, values)?.into(),
        ("len", [value]) => length(value)?.into(),
        ("not", [value]) => (!is_true(value)).into(),
        ("eq", [value, others @ ..]) => others.contains(value).into(),
        ("ne", [one, other]) => (one != other).into(),
        ("lt", [one, other]) => compare(one, other)?.is_lt().into(),
        ("le", [one, other]) => compare(one, other)?.is_le().into(),
        ("gt", [one, other]) => compare(one, other)?.is_gt().into(),
        ("ge", [one, other]) => compare(one, other)?.is_ge().into(),
        ("index", [value, keys @ ..]) => keys.iter().try_fold(value.clone(), index)?,
        ("slice", [Value::String(text), start]) => text.get(position(start)?..)?.into(),
        ("slice", [Value::String(text), start, end]) => text.get(position(start)?..position(end)?)?.into(),
        ("truncate", [Value::String(text), end]) => text.chars().take(position(end)?).collect::<String>().into(),
        ("join", [Value::Array(items), Value::String(separator)])
            if items.len() * separator.len() <= MAX_REPEATED_BYTES =>
        {
            joined(items, separator).into()
        }
        ("pad", [Value::String(text), _, _]) if text.is_empty() => "".into(),
        ("pad", [Value::String(text), before, after]) => format!("{}{text}{}", spaces(before)?, spaces(after)?).into(),
        ("title", [Value::String(text)]) => title(text).into(),
        ("split", [Value::String(text), Value::String(separator)]) => text.split(separator.as_str()).collect(),
        ("lower", [Value::String(text)]) => text.to_lowercase().into(),
        ("upper", [Value::String(text)]) => text.to_uppercase().into(),
        // A table's heading is the last part of the label's name.
        ("label", [heading, Value::String(name)]) if heading == "LABELS" => {
            name.rsplit('.').next()?.to_uppercase().into()
        }
        ("label", [Value::Object(labels), Value::String(name)]) => {
            labels.get(name).cloned().unwrap_or_else(|| "".into())
        }
        _ => return None,
    })
}

fn position(value: &Value) -> Option<usize> {
    usize::try_from(value.as_u64()?).ok()
}

fn spaces(count: &Value) -> Option<String> {
    position(count).filter(|count| *count <= MAX_REPEATED_BYTES).map(|count| " ".repeat(count))
}

/// Capitalises the first letter of each word, like Go's `strings.Title`.
fn title(text: &str) -> String {
    let mut titled = String::new();
    let mut is_in_word = false;
    for char in text.chars() {
        if is_in_word {
            titled.push(char);
        } else {
            titled.extend(char.to_uppercase());
        }
        is_in_word = char.is_alphanumeric() || char == '_';
    }
    titled
}

fn compare(one: &Value, other: &Value) -> Option<Ordering> {
    match (one, other) {
        (Value::String(one), Value::String(other)) => Some(one.cmp(other)),
        _ => Some(one.as_i64()?.cmp(&other.as_i64()?)),
    }
}

fn index(value: Value, key: &Value) -> Option<Value> {
    match value {
        Value::Array(items) => items.into_iter().nth(position(key)?),
        // As in Go, a missing key gives an empty value.
        Value::Object(mut fields) => Some(fields.remove(key.as_str()?).unwrap_or_else(|| "".into())),
        _ => None,
    }
}

/// Formats the verbs `%s`, `%v`, `%d`, `%t` and `%q`, with an optional width and precision such as `%-20.12s`.
fn printf(format: &str, values: &[Value]) -> Option<String> {
    let mut output = String::new();
    let mut values = values.iter();
    let mut rest = format;
    while let Some((before, directive)) = rest.split_once('%') {
        if output.len() > MAX_REPEATED_BYTES {
            return None;
        }
        output.push_str(before);
        let (options, after) = directive.split_at(directive.find(|char| !matches!(char, '-' | '.' | '0'..='9'))?);
        let mut value = match after.chars().next()? {
            '%' => "%".to_owned(),
            'q' => format!("{:?}", text(values.next()?)),
            's' | 'v' | 'd' | 't' => text(values.next()?),
            _ => return None,
        };
        let (width, precision) = options.split_once('.').unwrap_or((options, ""));
        if let Ok(chars) = precision.parse() {
            value = value.chars().take(chars).collect();
        }
        let columns = usize::from(width.trim_start_matches('-').parse::<u16>().unwrap_or(0));
        output += &if width.starts_with('-') { format!("{value:<columns$}") } else { format!("{value:>columns$}") };
        rest = &after[1..];
    }
    Some(output + rest)
}
