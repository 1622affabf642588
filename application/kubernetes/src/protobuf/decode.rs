//! Decodes messages to JSON by the field table.

use super::ProtobufError;
use super::json_schema;
use super::wire::{Reader, WireValue};
use crate::check::Path;
use crate::schema::{Base, Field, Shape, TypeId, Wire, schema};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use jiff::Timestamp;
use serde_json::{Map, Value};

/// Maximum nesting of messages. Kubernetes' own types have about fifteen levels.
const MAX_DEPTH: usize = 64;

/// Decodes a message of a type.
pub(super) fn message(id: TypeId, bytes: &[u8]) -> Result<Value, ProtobufError> {
    let mut map = Map::new();
    Decoder { path: Path::default(), depth: 0 }.message(id, bytes, &mut map)?;
    Ok(Value::Object(map))
}

struct Decoder {
    path: Path,
    depth: usize,
}

impl Decoder {
    fn invalid(&self, problem: &str) -> ProtobufError {
        let path = self.path.to_string();
        let path = if path.is_empty() { "the message".to_owned() } else { path };
        ProtobufError::Invalid { path, problem: problem.to_owned() }
    }

    /// Decodes a message into an object. Existing content is merged, as the wire format requires.
    fn message(&mut self, id: TypeId, bytes: &[u8], map: &mut Map<String, Value>) -> Result<(), ProtobufError> {
        if self.depth >= MAX_DEPTH {
            return Err(self.invalid("nested too deeply"));
        }
        self.depth += 1;
        let ty = schema().get(id);
        let mut reader = Reader::new(bytes);
        while let Some((number, value)) = reader.next().map_err(|problem| self.invalid(problem))? {
            let Ok(at) = ty.wire.binary_search_by_key(&number, |(n, _)| *n) else { continue };
            match (ty.wire[at].1, value) {
                (Wire::Inline(inner), WireValue::Bytes(bytes)) => self.message(inner, bytes, map)?,
                (Wire::Inline(_), _) => return Err(self.invalid("an inlined field is not a message")),
                (Wire::Field(field), value) => {
                    let field = &ty.fields[usize::from(field)];
                    let parent_len = self.path.enter(field.name);
                    self.field(field, value, map)?;
                    self.path.leave(parent_len);
                }
            }
        }
        self.depth -= 1;
        Ok(())
    }

    fn field(
        &mut self,
        field: &Field,
        value: WireValue<'_>,
        map: &mut Map<String, Value>,
    ) -> Result<(), ProtobufError> {
        match field.shape {
            Shape::One => match (field.base, value) {
                (Base::Object(id), WireValue::Bytes(bytes)) => {
                    let slot = map.entry(field.name).or_insert_with(|| Value::Object(Map::new()));
                    if let Value::Object(inner) = slot {
                        self.message(id, bytes, inner)?;
                    }
                }
                (Base::Raw, WireValue::Bytes(bytes)) if field.name == "openAPIV3Schema" => {
                    let decoded = json_schema::decode(bytes).map_err(|problem| self.invalid(problem))?;
                    map.insert(field.name.to_owned(), decoded);
                }
                (base, value) => match self.scalar(base, value)? {
                    Some(value) if field.required || field.pointer || !is_zero(&value) => {
                        map.insert(field.name.to_owned(), value);
                    }
                    // The last value on the wire counts, even if it is a zero that means absence.
                    _ => {
                        map.remove(field.name);
                    }
                },
            },
            Shape::List(_) => {
                let mut list = match map.remove(field.name) {
                    Some(Value::Array(list)) => list,
                    _ => Vec::new(),
                };
                self.elements(field.base, value, &mut list)?;
                map.insert(field.name.to_owned(), Value::Array(list));
            }
            Shape::Map => {
                let (key, value) = self.entry(field.base, value)?;
                let slot = map.entry(field.name).or_insert_with(|| Value::Object(Map::new()));
                if let Value::Object(entries) = slot {
                    entries.insert(key, value);
                }
            }
        }
        Ok(())
    }

    /// Decodes a list element, or several packed numbers.
    fn elements(&mut self, base: Base, value: WireValue<'_>, list: &mut Vec<Value>) -> Result<(), ProtobufError> {
        match (base, value) {
            (Base::Object(id), WireValue::Bytes(bytes)) => {
                let mut inner = Map::new();
                self.message(id, bytes, &mut inner)?;
                list.push(Value::Object(inner));
            }
            (Base::Int32 | Base::Int64 | Base::Bool, WireValue::Bytes(bytes)) => {
                let mut reader = Reader::new(bytes);
                while let Some(number) = reader.next_packed().map_err(|problem| self.invalid(problem))? {
                    list.extend(self.scalar(base, WireValue::Varint(number))?);
                }
            }
            (base, value) => list.push(self.scalar(base, value)?.unwrap_or(Value::Null)),
        }
        Ok(())
    }

    /// Decodes a map entry, which is a message of key and value.
    fn entry(&mut self, base: Base, value: WireValue<'_>) -> Result<(String, Value), ProtobufError> {
        let WireValue::Bytes(bytes) = value else {
            return Err(self.invalid("a map entry is not a message"));
        };
        let mut key = String::new();
        let mut found = matches!(base, Base::Object(_)).then(|| Value::Object(Map::new()));
        let mut reader = Reader::new(bytes);
        while let Some((number, value)) = reader.next().map_err(|problem| self.invalid(problem))? {
            match (number, value) {
                (1, WireValue::Bytes(bytes)) => key = self.text(bytes)?.to_owned(),
                // The only maps of raw values are the `extra` of users, whose values are lists.
                (2, WireValue::Bytes(bytes)) if base == Base::Raw => found = Some(self.strings(bytes)?),
                (2, value) => match (base, value, &mut found) {
                    (Base::Object(id), WireValue::Bytes(bytes), Some(Value::Object(map))) => {
                        self.message(id, bytes, map)?;
                    }
                    _ => found = self.scalar(base, value)?,
                },
                _ => {}
            }
        }
        let value = match found {
            Some(value) => value,
            None => self.scalar(base, WireValue::Bytes(&[]))?.unwrap_or_default(),
        };
        Ok((key, value))
    }

    /// Decodes a scalar. Returns `None` for an unset time.
    fn scalar(&self, base: Base, value: WireValue<'_>) -> Result<Option<Value>, ProtobufError> {
        Ok(match (base, value) {
            (Base::String, WireValue::Bytes(bytes)) => Some(Value::from(self.text(bytes)?)),
            (Base::Bytes, WireValue::Bytes(bytes)) => Some(Value::from(STANDARD.encode(bytes))),
            (Base::Bool, WireValue::Varint(number)) => Some(Value::from(number != 0)),
            // The lower half contains the number, regardless of the upper bits.
            (Base::Int32, WireValue::Varint(number)) => Some(Value::from(number as i32)),
            (Base::Int64, WireValue::Varint(number)) => Some(Value::from(number as i64)),
            (Base::Quantity, WireValue::Bytes(bytes)) => Some(self.quantity(bytes)?),
            (Base::IntOrString, WireValue::Bytes(bytes)) => Some(self.int_or_string(bytes)?),
            (Base::Time, WireValue::Bytes(bytes)) => self.time(bytes, 0)?,
            (Base::MicroTime, WireValue::Bytes(bytes)) => self.time(bytes, 6)?,
            (Base::Raw, WireValue::Bytes(bytes)) => self.raw(bytes)?,
            (Base::Object(_), _) => return Err(self.invalid("expected a message")),
            _ => return Err(self.invalid("wire type mismatch")),
        })
    }

    fn text<'a>(&self, bytes: &'a [u8]) -> Result<&'a str, ProtobufError> {
        std::str::from_utf8(bytes).map_err(|_| self.invalid("invalid UTF-8"))
    }

    /// Decodes a message whose first field is a list of strings.
    fn strings(&self, bytes: &[u8]) -> Result<Value, ProtobufError> {
        let mut list = Vec::new();
        let mut reader = Reader::new(bytes);
        while let Some((number, value)) = reader.next().map_err(|problem| self.invalid(problem))? {
            if let (1, WireValue::Bytes(bytes)) = (number, value) {
                list.push(Value::from(self.text(bytes)?));
            }
        }
        Ok(Value::Array(list))
    }

    fn quantity(&self, bytes: &[u8]) -> Result<Value, ProtobufError> {
        let mut text = "0";
        let mut reader = Reader::new(bytes);
        while let Some((number, value)) = reader.next().map_err(|problem| self.invalid(problem))? {
            if let (1, WireValue::Bytes(bytes)) = (number, value) {
                text = self.text(bytes)?;
            }
        }
        Ok(Value::from(if text.is_empty() { "0" } else { text }))
    }

    fn int_or_string(&self, bytes: &[u8]) -> Result<Value, ProtobufError> {
        let mut kind = 0;
        let mut number = 0;
        let mut text = "";
        let mut reader = Reader::new(bytes);
        while let Some((field, value)) = reader.next().map_err(|problem| self.invalid(problem))? {
            match (field, value) {
                (1, WireValue::Varint(value)) => kind = value,
                (2, WireValue::Varint(value)) => number = value as i32,
                (3, WireValue::Bytes(bytes)) => text = self.text(bytes)?,
                _ => {}
            }
        }
        match kind {
            0 => Ok(Value::from(number)),
            1 => Ok(Value::from(text)),
            _ => Err(self.invalid("the value is neither a number nor a string")),
        }
    }

    /// Decodes a Unix time of seconds and nanoseconds, formatted with `decimals` decimals. Both
    /// zero mean unset.
    fn time(&self, bytes: &[u8], decimals: u8) -> Result<Option<Value>, ProtobufError> {
        let mut seconds = 0_i64;
        let mut nanos = 0_i32;
        let mut reader = Reader::new(bytes);
        while let Some((field, value)) = reader.next().map_err(|problem| self.invalid(problem))? {
            match (field, value) {
                (1, WireValue::Varint(value)) => seconds = value as i64,
                (2, WireValue::Varint(value)) => nanos = value as i32,
                _ => {}
            }
        }
        if seconds == 0 && nanos == 0 {
            return Ok(None);
        }
        let time = Timestamp::new(seconds, if decimals == 0 { 0 } else { nanos });
        let time = time.map_err(|_| self.invalid("time out of range"))?;
        Ok(Some(Value::from(format!("{time:.*}", usize::from(decimals)))))
    }

    /// Decodes `RawExtension` and `FieldsV1`: a message whose first field contains JSON.
    fn raw(&self, bytes: &[u8]) -> Result<Option<Value>, ProtobufError> {
        let mut reader = Reader::new(bytes);
        while let Some((field, value)) = reader.next().map_err(|problem| self.invalid(problem))? {
            if let (1, WireValue::Bytes(json)) = (field, value) {
                let parsed = serde_json::from_slice(json);
                return parsed.map(Some).map_err(|_| self.invalid("the embedded object is not JSON"));
            }
        }
        Ok(None)
    }
}

/// Returns whether a value is what an encoder writes for an unset non-pointer field.
fn is_zero(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::Bool(flag) => !flag,
        Value::Number(number) => number.as_i64() == Some(0),
        Value::String(text) => text.is_empty(),
        Value::Array(_) | Value::Object(_) => false,
    }
}
