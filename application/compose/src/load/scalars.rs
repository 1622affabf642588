//! Reads single values. A number or boolean may be written as a string, since interpolation makes strings.

use super::error::LoadError;
use super::node::{Node, Value};
use super::reader::Source;
use crate::model::PortRange;
use std::path::PathBuf;
use std::time::Duration;
use steersman_domain::spans;

/// Reads a scalar with a parser. `expected` completes "must be" in the message.
pub(crate) fn parsed<T>(node: &Node, expected: &'static str, parse: fn(&str) -> Option<T>) -> Result<T, LoadError> {
    node.as_text().and_then(parse).ok_or_else(|| node.invalid(expected))
}

pub(crate) fn items(node: &Node) -> Result<&[Node], LoadError> {
    match &node.value {
        Value::List(items) => Ok(items.as_slice()),
        _ => Err(node.invalid("a list, with a dash and a space before each entry")),
    }
}

pub(crate) fn text(node: &Node) -> Result<String, LoadError> {
    parsed(node, "a string", |text| Some(text.to_owned()))
}

pub(crate) fn texts(node: &Node) -> Result<Vec<String>, LoadError> {
    items(node)?.iter().map(text).collect()
}

/// Reads the absolute path of a file that has to exist.
pub(crate) fn source(node: &Node) -> Result<Source, LoadError> {
    let path = parsed(node, "the path of a file", |text| (!text.is_empty()).then(|| PathBuf::from(text)))?;
    Ok(Source { named_at: Some(node.place.clone()), ..Source::required(path) })
}

pub(crate) fn boolean(node: &Node) -> Result<bool, LoadError> {
    parsed(node, "true or false", |text| match text.to_lowercase().as_str() {
        "true" | "yes" | "y" | "on" => Some(true),
        "false" | "no" | "n" | "off" => Some(false),
        _ => None,
    })
}

pub(crate) fn count(node: &Node) -> Result<u32, LoadError> {
    parsed(node, "a non-negative integer", |text| text.parse().ok())
}

/// Reads a limit for which -1 means none.
pub(crate) fn limit(node: &Node) -> Result<i64, LoadError> {
    parsed(node, "a whole number, or -1 for no limit", |text| text.parse::<i64>().ok().filter(|limit| *limit >= -1))
}

pub(crate) fn cpus(node: &Node) -> Result<f64, LoadError> {
    parsed(node, "a number of CPUs such as 0.5", parse_decimal)
}

/// Reads the permissions of a file. YAML has converted an octal number already, and a string is octal.
pub(crate) fn mode(node: &Node) -> Result<u32, LoadError> {
    let mode = match &node.value {
        Value::Number(digits) => digits.parse::<u32>().ok(),
        Value::Text(text) => u32::from_str_radix(text.trim_start_matches("0o"), 8).ok(),
        _ => None,
    };
    mode.filter(|mode| *mode <= 0o7777).ok_or_else(|| node.invalid("octal permissions such as 0440"))
}

pub(crate) fn bytes(node: &Node) -> Result<u64, LoadError> {
    parsed(node, "a size such as 512m or 1.5g", parse_bytes)
}

pub(crate) fn duration(node: &Node) -> Result<Duration, LoadError> {
    parsed(node, "a duration such as 30s or 1m30s", parse_duration)
}

/// Parses a port, or a range such as `8000-8009`.
pub(crate) fn parse_port_range(text: &str) -> Option<PortRange> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    let range = PortRange { first: first.parse().ok()?, last: last.parse().ok()? };
    (range.first <= range.last).then_some(range)
}

fn parse_decimal(text: &str) -> Option<f64> {
    text.parse::<f64>().ok().filter(|number| number.is_finite() && *number >= 0.0)
}

fn is_part_of_number(character: char) -> bool {
    character.is_ascii_digit() || character == '.'
}

/// Splits a text after the number at its start.
fn split_number(text: &str) -> Option<(f64, &str)> {
    let rest = text.trim_start_matches(is_part_of_number);
    Some((parse_decimal(&text[..text.len() - rest.len()])?, rest))
}

/// Parses a size. All units are powers of 1024, as in Docker.
pub fn parse_bytes(text: &str) -> Option<u64> {
    let (number, unit) = split_number(text)?;
    let power = match unit.trim_start().to_lowercase().as_str() {
        "" | "b" => 0,
        "k" | "kb" | "kib" => 1,
        "m" | "mb" | "mib" => 2,
        "g" | "gb" | "gib" => 3,
        "t" | "tb" | "tib" => 4,
        _ => return None,
    };
    let bytes = number * 1024_f64.powi(power);
    (bytes < i64::MAX as f64).then_some(bytes as u64)
}

/// Parses a duration. As in Docker, every number other than a lone `0` needs a unit.
pub(crate) fn parse_duration(text: &str) -> Option<Duration> {
    const EXTRA_UNITS: [(&str, f64); 4] = [("ns", 1e-9), ("us", 1e-6), ("µs", 1e-6), ("w", 604_800.0)];
    if text == "0" { Some(Duration::ZERO) } else { spans::with_units(text, &EXTRA_UNITS) }
}
