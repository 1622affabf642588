//! Builds trees from the events of the YAML parser, with aliases and merge keys resolved.

use super::budget::memory;
use super::error::{LoadError, printable};
use super::node::{Map, Node, Tag, Value};
use crate::model::Place;
use serde_saphyr::granit_parser::{self, ErrorKind, Event, Options, Parser, ScalarStyle, ScanError, StrInput};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The deepest nesting, which bounds every recursion over a tree. The keys of Compose have up to ten levels.
const MAX_DEPTH: usize = 48;
/// The memory that the aliases of a file may copy. Large projects copy a few thousand nodes, which take a few MiB.
const MAX_COPIED_BYTES: usize = 64 << 20;

/// Returns the documents of a file, without empty ones.
pub(crate) fn documents(text: &str, file: &Arc<str>) -> Result<Vec<Node>, LoadError> {
    let mut options = Options::default();
    options.set_emit_comments(false);
    let events = Parser::new_from_str_with_options(text, options);
    let mut builder = Builder { text, events, file: Arc::clone(file), anchors: BTreeMap::new(), copied_bytes: 0 };
    let mut documents = Vec::new();
    loop {
        match builder.next_event()? {
            (Event::StreamEnd, _) => return Ok(documents),
            (Event::StreamStart | Event::DocumentStart(..) | Event::DocumentEnd, _) => {}
            (event, place) => {
                let document = builder.node(event, file, place, 0)?;
                match document.value {
                    Value::Null => {}
                    Value::Map(_) => documents.push(document),
                    _ => return Err(LoadError::NoServices { place: document.place }),
                }
            }
        }
    }
}

struct Builder<'a> {
    text: &'a str,
    events: Parser<'a, StrInput<'a>>,
    file: Arc<str>,
    anchors: BTreeMap<usize, Node>,
    copied_bytes: usize,
}

impl<'a> Builder<'a> {
    fn next_event(&mut self) -> Result<(Event<'a>, Place), LoadError> {
        match self.events.next() {
            Some(Ok((event, span))) => Ok((event, self.place(span.start.line()))),
            Some(Err(error)) => Err(self.syntax_error(&error)),
            None => Ok((Event::StreamEnd, self.place(self.text.lines().count()))),
        }
    }

    fn place(&self, line: usize) -> Place {
        Place { file: Arc::clone(&self.file), line }
    }

    fn syntax_error(&self, error: &ScanError) -> LoadError {
        let reported = error.marker().line();
        // For a tab in the line after a value, the parser reports the line of that value.
        let last = if matches!(error.kind(), ErrorKind::TabInPlainScalar) { usize::MAX } else { reported };
        for (number, line) in (1..=last).zip(self.text.lines()) {
            if number >= reported && line.trim_start_matches(' ').starts_with('\t') {
                return LoadError::Tab { place: self.place(number) };
            }
        }
        LoadError::Syntax { place: self.place(reported), message: printable(&error.info()) }
    }

    /// Builds the node that begins with an event.
    fn node(&mut self, event: Event<'a>, key: &str, place: Place, depth: usize) -> Result<Node, LoadError> {
        if depth > MAX_DEPTH {
            return Err(LoadError::TooLarge { place });
        }
        let (value, anchor, tag) = match event {
            Event::Alias(anchor) => return self.alias(anchor, key, place, depth),
            Event::Scalar(text, style, anchor, tag) => {
                let is_string = tag.as_ref().is_some_and(|tag| tag.is_yaml_core_schema_tag("str"));
                let is_plain = style == ScalarStyle::Plain && !is_string;
                (if is_plain { plain_scalar(&text) } else { Value::Text(text.into_owned()) }, anchor, tag)
            }
            Event::SequenceStart(_, anchor, tag) => (Value::List(self.list(key, depth)?), anchor, tag),
            Event::MappingStart(_, anchor, tag) => (Value::Map(self.map(key, depth)?), anchor, tag),
            _ => return Err(LoadError::Syntax { place, message: "a value is missing".to_owned() }),
        };
        let tag = merge_tag(tag.as_deref(), &place)?;
        let value = if tag == Some(Tag::Reset) { Value::Null } else { value };
        let node = Node { value, key: key.to_owned(), place, tag, template: None };
        // The parser numbers anchors from 1.
        if anchor != 0 {
            self.anchors.insert(anchor, node.clone());
        }
        Ok(node)
    }

    fn alias(&mut self, anchor: usize, key: &str, place: Place, depth: usize) -> Result<Node, LoadError> {
        let Some(original) = self.anchors.get(&anchor) else {
            return Err(LoadError::Syntax {
                place,
                message: "an alias cannot refer to the anchor that contains it".to_owned(),
            });
        };
        self.copied_bytes += memory(original);
        if self.copied_bytes > MAX_COPIED_BYTES || depth + height(original) > MAX_DEPTH {
            return Err(LoadError::TooLarge { place });
        }
        Ok(Node { value: original.value.clone(), key: key.to_owned(), place, tag: original.tag, template: None })
    }

    fn list(&mut self, key: &str, depth: usize) -> Result<Vec<Node>, LoadError> {
        let mut items = Vec::new();
        loop {
            let (event, place) = self.next_event()?;
            if matches!(event, Event::SequenceEnd) {
                return Ok(items);
            }
            let item = self.node(event, key, place, depth + 1)?;
            if item.tag != Some(Tag::Reset) {
                items.push(item);
            }
        }
    }

    fn map(&mut self, own_key: &str, depth: usize) -> Result<Map, LoadError> {
        let mut map = Map::new();
        loop {
            let (event, place) = self.next_event()?;
            if matches!(event, Event::MappingEnd) {
                return with_merge_key(map);
            }
            let name = self.node(event, own_key, place.clone(), depth + 1)?;
            let Some(key) = name.as_text() else {
                let message = "a key must be a name: put a value that begins with { or [ in quotes".to_owned();
                return Err(LoadError::Syntax { place, message });
            };
            if let Some(first) = map.get(key) {
                return Err(LoadError::DuplicateKey { place, key: key.to_owned(), first: first.place.line });
            }
            let (event, _) = self.next_event()?;
            map.insert(key.to_owned(), self.node(event, key, place, depth + 1)?);
        }
    }
}

fn merge_tag(tag: Option<&granit_parser::Tag>, place: &Place) -> Result<Option<Tag>, LoadError> {
    let Some(tag) = tag else { return Ok(None) };
    match (tag.handle(), tag.suffix()) {
        ("!", "reset") => Ok(Some(Tag::Reset)),
        ("!", "override") => Ok(Some(Tag::Override)),
        // Some formatters write `!!merge <<`.
        ("tag:yaml.org,2002:", _) => Ok(None),
        (handle, suffix) => Err(LoadError::UnknownTag { place: place.clone(), tag: format!("{handle}{suffix}") }),
    }
}

/// Replaces the key `<<` with the entries of its mappings. The mapping's own keys win, and then those that come first.
fn with_merge_key(mut map: Map) -> Result<Map, LoadError> {
    let Some(merged) = map.remove("<<") else { return Ok(map) };
    let sources = match &merged.value {
        Value::List(items) => items.as_slice(),
        _ => std::slice::from_ref(&merged),
    };
    for source in sources {
        let entries = source.as_map().ok_or_else(|| source.invalid("the alias of a mapping, or a list of them"))?;
        for (key, node) in entries {
            map.entry(key.clone()).or_insert_with(|| node.clone());
        }
    }
    Ok(map)
}

/// Returns the value of a scalar without quotes. As in Docker, `yes` and `22:22` are strings, `010` is 8, and `1.10` is
/// 1.1.
fn plain_scalar(text: &str) -> Value {
    match text {
        "" | "~" | "null" | "Null" | "NULL" => Value::Null,
        "true" | "True" | "TRUE" => Value::Bool(true),
        "false" | "False" | "FALSE" => Value::Bool(false),
        _ => number(text).map_or_else(|| Value::Text(text.to_owned()), Value::Number),
    }
}

fn number(text: &str) -> Option<String> {
    let unsigned = text.strip_prefix(['-', '+']).unwrap_or(text).replace('_', "");
    if text.starts_with('_') || !unsigned.starts_with(|first: char| first.is_ascii_digit() || first == '.') {
        return None;
    }
    let sign = if text.starts_with('-') { "-" } else { "" };
    let integer = match unsigned.split_at_checked(2) {
        Some(("0x" | "0X", digits)) => u64::from_str_radix(digits, 16),
        Some(("0o" | "0O", digits)) => u64::from_str_radix(digits, 8),
        Some(("0b" | "0B", digits)) => u64::from_str_radix(digits, 2),
        _ if unsigned.starts_with('0') => u64::from_str_radix(&unsigned, 8),
        _ => unsigned.parse::<u64>(),
    };
    if let Ok(integer) = integer {
        return Some(format!("{sign}{integer}"));
    }
    // Docker would write other numbers with an exponent. They stay text, since they are more often a hash or an id.
    let float = unsigned.parse::<f64>().ok()?;
    (float == 0.0 || (1e-4..1e6).contains(&float)).then(|| format!("{sign}{float}"))
}

fn height(node: &Node) -> usize {
    match &node.value {
        Value::List(items) => 1 + items.iter().map(height).max().unwrap_or(0),
        Value::Map(map) => 1 + map.values().map(height).max().unwrap_or(0),
        _ => 0,
    }
}
