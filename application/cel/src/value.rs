//! Values at run time. JSON is borrowed and converted only where an expression reads it.

use crate::budget::{Fault, fail};
use crate::shape::{PLAIN, Shape};
use crate::text;
use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE};
use jiff::Timestamp;
use serde_json::Value;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::ops::Deref;
use std::rc::Rc;
use steersman_domain::Cidr;

/// Limit for the nesting of values that expressions build: comparing and dropping them recurses.
const MAX_VALUE_DEPTH: u8 = 64;

pub(crate) type Outcome<'a> = Result<Val<'a>, Fault>;

#[derive(Clone, Debug)]
pub(crate) enum Val<'a> {
    Null,
    Bool(bool),
    Int(i64),
    Uint(u64),
    Double(f64),
    Str(Text<'a>),
    Bytes(Rc<[u8]>),
    /// Nanoseconds.
    Duration(i64),
    Timestamp(Timestamp),
    Type(&'static str),
    List(List<'a>),
    Map(Map<'a>),
    /// The content, with its nesting depth.
    Optional(Option<Rc<Val<'a>>>, u8),
    /// Billionths of a unit.
    Quantity(Rc<i128>),
    Ip(IpAddr),
    Cidr(Cidr),
    /// A value of a library's type, held as text.
    Opaque(Opaque, Rc<str>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Opaque {
    Url,
    Semver,
    Format,
    Authorization,
}

#[derive(Clone, Debug)]
pub(crate) enum Text<'a> {
    Borrowed(&'a str),
    Shared(Rc<str>),
}

#[derive(Clone, Debug)]
pub(crate) enum List<'a> {
    Json(&'a [Value], &'a Shape),
    Built(Rc<Vec<Val<'a>>>, &'a Shape, u8),
}

#[derive(Clone, Debug)]
pub(crate) enum Map<'a> {
    Json(&'a serde_json::Map<String, Value>, &'a Shape),
    Built(Rc<Entries<'a>>, u8),
}

/// Keys with their original values, and the values that they map to.
pub(crate) type Entries<'a> = BTreeMap<Key, (Val<'a>, Val<'a>)>;

/// A key of a map. Equal numbers are the same key, whatever their types.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Key {
    Bool(bool),
    Number(i128),
    Str(String),
}

impl Deref for Text<'_> {
    type Target = str;

    fn deref(&self) -> &str {
        match self {
            Text::Borrowed(text) => text,
            Text::Shared(text) => text,
        }
    }
}

fn depth_around<'v, 'a: 'v>(values: impl Iterator<Item = &'v Val<'a>>) -> Result<u8, Fault> {
    let depths = values.map(|value| match value {
        Val::List(List::Built(_, _, depth)) | Val::Map(Map::Built(_, depth)) | Val::Optional(_, depth) => *depth,
        _ => 0,
    });
    match depths.max().unwrap_or(0) {
        MAX_VALUE_DEPTH.. => fail(format!("value is nested deeper than {MAX_VALUE_DEPTH} levels")),
        depth => Ok(depth + 1),
    }
}

impl<'a> Val<'a> {
    pub(crate) const NONE: Self = Val::Optional(None, 0);

    pub(crate) fn from_json(json: &'a Value, shape: &'a Shape) -> Outcome<'a> {
        Ok(match json {
            Value::Null => Val::Null,
            Value::Bool(value) => Val::Bool(*value),
            Value::Number(number) => match number.as_i64() {
                Some(value) if !matches!(shape, Shape::Double) => Val::Int(value),
                _ => Val::Double(number.as_f64().unwrap_or(f64::NAN)),
            },
            Value::String(text) => return Val::from_formatted(text, shape),
            Value::Array(items) => Val::List(List::Json(items, shape)),
            Value::Object(fields) => Val::Map(Map::Json(fields, shape)),
        })
    }

    fn from_formatted(text: &'a str, shape: &Shape) -> Outcome<'a> {
        let (format, value) = match shape {
            Shape::Timestamp => ("date-time", text::timestamp(text).map(Val::Timestamp)),
            Shape::Date => ("date", text::date(text).map(Val::Timestamp)),
            Shape::Duration => ("duration", text::schema_duration(text).map(Val::Duration)),
            Shape::Bytes => {
                let bytes = STANDARD.decode(text).or_else(|_| URL_SAFE.decode(text));
                ("byte", bytes.ok().map(|bytes| Val::Bytes(bytes.into())))
            }
            _ => return Ok(Val::Str(Text::Borrowed(text))),
        };
        value.ok_or_else(|| Fault::Failed(format!("Invalid {format} formatted string {text}")))
    }

    pub(crate) fn string(text: impl Into<Rc<str>>) -> Self {
        Val::Str(Text::Shared(text.into()))
    }

    pub(crate) fn count(count: usize) -> Self {
        Val::Int(i64::try_from(count).unwrap_or(i64::MAX))
    }

    pub(crate) fn list(items: Vec<Val<'a>>) -> Outcome<'a> {
        Val::shaped_list(items, &PLAIN)
    }

    pub(crate) fn shaped_list(items: Vec<Val<'a>>, shape: &'a Shape) -> Outcome<'a> {
        let depth = depth_around(items.iter())?;
        Ok(Val::List(List::Built(Rc::new(items), shape, depth)))
    }

    pub(crate) fn map(entries: Entries<'a>) -> Outcome<'a> {
        let depth = depth_around(entries.values().map(|entry| &entry.1))?;
        Ok(Val::Map(Map::Built(Rc::new(entries), depth)))
    }

    pub(crate) fn optional(value: Option<Val<'a>>) -> Outcome<'a> {
        let depth = depth_around(value.iter())?;
        Ok(Val::Optional(value.map(Rc::new), depth))
    }

    pub(crate) fn key(&self) -> Result<Key, Fault> {
        match self {
            Val::Bool(value) => Ok(Key::Bool(*value)),
            Val::Int(value) => Ok(Key::Number((*value).into())),
            Val::Uint(value) => Ok(Key::Number((*value).into())),
            Val::Double(value) if value.fract() == 0.0 => Ok(Key::Number(*value as i128)),
            Val::Str(text) => Ok(Key::Str((**text).to_owned())),
            _ => Err(Fault::NoOverload),
        }
    }

    /// Returns the length of a string or of bytes, which is the cost of reading them.
    pub(crate) fn bytes(&self) -> usize {
        match self {
            Val::Str(text) => text.len(),
            Val::Opaque(_, text) => text.len(),
            Val::Bytes(bytes) => bytes.len(),
            _ => 0,
        }
    }

    pub(crate) fn type_name(&self) -> &'static str {
        match self {
            Val::Null => "null_type",
            Val::Bool(_) => "bool",
            Val::Int(_) => "int",
            Val::Uint(_) => "uint",
            Val::Double(_) => "double",
            Val::Str(_) => "string",
            Val::Bytes(_) => "bytes",
            Val::Duration(_) => "google.protobuf.Duration",
            Val::Timestamp(_) => "google.protobuf.Timestamp",
            Val::Type(_) => "type",
            Val::List(_) => "list",
            Val::Map(_) => "map",
            Val::Optional(..) => "optional_type",
            Val::Quantity(_) => "kubernetes.Quantity",
            Val::Ip(_) => "net.IP",
            Val::Cidr(_) => "net.CIDR",
            Val::Opaque(Opaque::Url, _) => "kubernetes.URL",
            Val::Opaque(Opaque::Semver, _) => "kubernetes.Semver",
            Val::Opaque(Opaque::Format, _) => "kubernetes.NamedFormat",
            Val::Opaque(Opaque::Authorization, _) => "kubernetes.authorization.Authorizer",
        }
    }
}

impl<'a> List<'a> {
    pub(crate) fn len(&self) -> usize {
        match self {
            List::Json(items, _) => items.len(),
            List::Built(items, ..) => items.len(),
        }
    }

    pub(crate) fn shape(&self) -> &'a Shape {
        match self {
            List::Json(_, shape) | List::Built(_, shape, _) => shape,
        }
    }

    pub(crate) fn get(&self, index: usize) -> Option<Outcome<'a>> {
        match self {
            List::Json(items, shape) => Some(Val::from_json(items.get(index)?, shape.item())),
            List::Built(items, ..) => items.get(index).cloned().map(Ok),
        }
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = Outcome<'a>> {
        (0..).map_while(|index| self.get(index))
    }

    pub(crate) fn to_vec(&self) -> Result<Vec<Val<'a>>, Fault> {
        self.iter().collect()
    }
}

impl<'a> Map<'a> {
    pub(crate) fn len(&self) -> usize {
        match self {
            Map::Json(fields, _) => fields.len(),
            Map::Built(entries, _) => entries.len(),
        }
    }

    pub(crate) fn field(&self, name: &str) -> Option<Outcome<'a>> {
        match self {
            Map::Json(fields, shape) => Some(Val::from_json(fields.get(name)?, shape.field(name))),
            Map::Built(entries, _) => entries.get(&Key::Str(name.to_owned())).map(|entry| Ok(entry.1.clone())),
        }
    }

    pub(crate) fn get(&self, key: &Val<'_>) -> Option<Outcome<'a>> {
        match (self, key) {
            (_, Val::Str(name)) => self.field(name),
            (Map::Built(entries, _), key) => entries.get(&key.key().ok()?).map(|entry| Ok(entry.1.clone())),
            (Map::Json(..), _) => None,
        }
    }

    pub(crate) fn iter(&self) -> Box<dyn Iterator<Item = (Val<'a>, Outcome<'a>)> + '_> {
        match self {
            Map::Json(fields, shape) => {
                let fields = *fields;
                let shape = *shape;
                let entry = move |(name, json): (&'a String, &'a Value)| {
                    (Val::Str(Text::Borrowed(name)), Val::from_json(json, shape.field(name)))
                };
                Box::new(fields.iter().map(entry))
            }
            Map::Built(entries, _) => Box::new(entries.values().map(|(key, value)| (key.clone(), Ok(value.clone())))),
        }
    }
}
