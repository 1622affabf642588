//! Decodes `JSONSchemaProps`, the schema of a CustomResourceDefinition. It is not in the field
//! table: it is recursive, and its JSON has unions where its messages have wrappers.

use super::wire::{Reader, WireValue};
use serde_json::{Map, Value, json};

type Decoded<T> = Result<T, &'static str>;

/// Maximum nesting of schemas. Each takes up to two levels of JSON, and objects may have 100.
const MAX_DEPTH: usize = 96;

/// The encoding of a field. `Text` and `Flag` are absent if they are zero.
#[derive(Clone, Copy)]
enum Form {
    Text,
    OptionalText,
    Flag,
    OptionalFlag,
    Integer,
    Double,
    Json,
    Message(Fields),
    Schema,
    SchemaOrList,
    SchemaOrBool,
    SchemaOrTexts,
    List(&'static Form),
    Map(&'static Form),
}

/// JSON names and forms, by field number from 1.
type Fields = &'static [(&'static str, Form)];

const SCHEMA: Fields = &[
    ("id", Form::Text),
    ("$schema", Form::Text),
    ("$ref", Form::OptionalText),
    ("description", Form::Text),
    ("type", Form::Text),
    ("format", Form::Text),
    ("title", Form::Text),
    ("default", Form::Json),
    ("maximum", Form::Double),
    ("exclusiveMaximum", Form::Flag),
    ("minimum", Form::Double),
    ("exclusiveMinimum", Form::Flag),
    ("maxLength", Form::Integer),
    ("minLength", Form::Integer),
    ("pattern", Form::Text),
    ("maxItems", Form::Integer),
    ("minItems", Form::Integer),
    ("uniqueItems", Form::Flag),
    ("multipleOf", Form::Double),
    ("enum", Form::List(&Form::Json)),
    ("maxProperties", Form::Integer),
    ("minProperties", Form::Integer),
    ("required", Form::List(&Form::Text)),
    ("items", Form::SchemaOrList),
    ("allOf", Form::List(&Form::Schema)),
    ("oneOf", Form::List(&Form::Schema)),
    ("anyOf", Form::List(&Form::Schema)),
    ("not", Form::Schema),
    ("properties", Form::Map(&Form::Schema)),
    ("additionalProperties", Form::SchemaOrBool),
    ("patternProperties", Form::Map(&Form::Schema)),
    ("dependencies", Form::Map(&Form::SchemaOrTexts)),
    ("additionalItems", Form::SchemaOrBool),
    ("definitions", Form::Map(&Form::Schema)),
    ("externalDocs", Form::Message(&[("description", Form::Text), ("url", Form::Text)])),
    ("example", Form::Json),
    ("nullable", Form::Flag),
    ("x-kubernetes-preserve-unknown-fields", Form::OptionalFlag),
    ("x-kubernetes-embedded-resource", Form::Flag),
    ("x-kubernetes-int-or-string", Form::Flag),
    ("x-kubernetes-list-map-keys", Form::List(&Form::Text)),
    ("x-kubernetes-list-type", Form::OptionalText),
    ("x-kubernetes-map-type", Form::OptionalText),
    ("x-kubernetes-validations", Form::List(&Form::Message(RULE))),
];

const RULE: Fields = &[
    ("rule", Form::Text),
    ("message", Form::Text),
    ("messageExpression", Form::Text),
    ("reason", Form::OptionalText),
    ("fieldPath", Form::Text),
    ("optionalOldSelf", Form::OptionalFlag),
];

/// Decodes a schema.
pub(super) fn decode(bytes: &[u8]) -> Decoded<Value> {
    value(Form::Schema, WireValue::Bytes(bytes), 0)
}

fn message(fields: Fields, bytes: &[u8], depth: usize) -> Decoded<Map<String, Value>> {
    let mut map = Map::new();
    let mut reader = Reader::new(bytes);
    while let Some((number, wire)) = reader.next()? {
        let Some(&(name, form)) = fields.get(number as usize - 1) else { continue };
        match (form, wire) {
            (Form::Text, WireValue::Bytes([])) | (Form::Flag, WireValue::Varint(0)) => drop(map.remove(name)),
            (Form::List(element), wire) => {
                if let Value::Array(list) = map.entry(name).or_insert_with(|| json!([])) {
                    list.push(value(*element, wire, depth)?);
                }
            }
            (Form::Map(element), WireValue::Bytes(bytes)) => {
                let key = std::str::from_utf8(last_bytes(bytes, 1)?).map_err(|_| "invalid UTF-8")?;
                if let Value::Object(entries) = map.entry(name).or_insert_with(|| json!({})) {
                    entries.insert(key.to_owned(), value(*element, WireValue::Bytes(last_bytes(bytes, 2)?), depth)?);
                }
            }
            (form, wire) => drop(map.insert(name.to_owned(), value(form, wire, depth)?)),
        }
    }
    Ok(map)
}

fn value(form: Form, wire: WireValue<'_>, depth: usize) -> Decoded<Value> {
    // A union is its schema if it has one, and otherwise its other member.
    let union = |fields, bytes, absent| -> Decoded<Value> {
        let mut members = message(fields, bytes, depth)?;
        Ok(members.remove("schema").or_else(|| members.remove("other")).unwrap_or(absent))
    };
    Ok(match (form, wire) {
        (Form::Flag | Form::OptionalFlag, WireValue::Varint(number)) => (number != 0).into(),
        (Form::Integer, WireValue::Varint(number)) => (number as i64).into(),
        (Form::Double, WireValue::Double(bits)) => match f64::from_bits(bits) {
            // As in JSON from Go, whole numbers have no fraction.
            whole if whole.fract() == 0.0 && whole.abs() < 9e18 => (whole as i64).into(),
            number => number.into(),
        },
        (Form::Text | Form::OptionalText, WireValue::Bytes(bytes)) => {
            std::str::from_utf8(bytes).map_err(|_| "invalid UTF-8")?.into()
        }
        (Form::Json, WireValue::Bytes(bytes)) => match last_bytes(bytes, 1)? {
            [] => Value::Null,
            json => serde_json::from_slice(json).map_err(|_| "a value in the schema is not JSON")?,
        },
        (Form::Message(fields), WireValue::Bytes(bytes)) => message(fields, bytes, depth)?.into(),
        (Form::Schema, _) if depth >= MAX_DEPTH => return Err("nested too deeply"),
        (Form::Schema, WireValue::Bytes(bytes)) => message(SCHEMA, bytes, depth + 1)?.into(),
        (Form::SchemaOrList, WireValue::Bytes(bytes)) => {
            union(&[("schema", Form::Schema), ("other", Form::List(&Form::Schema))], bytes, Value::Null)?
        }
        (Form::SchemaOrTexts, WireValue::Bytes(bytes)) => {
            union(&[("schema", Form::Schema), ("other", Form::List(&Form::Text))], bytes, Value::Null)?
        }
        (Form::SchemaOrBool, WireValue::Bytes(bytes)) => {
            union(&[("other", Form::Flag), ("schema", Form::Schema)], bytes, Value::Bool(false))?
        }
        _ => return Err("wire type mismatch"),
    })
}

/// Returns the last value of a field of bytes in a message; empty if there is none.
fn last_bytes(message: &[u8], field: u32) -> Decoded<&[u8]> {
    let mut found: &[u8] = &[];
    let mut reader = Reader::new(message);
    while let Some(next) = reader.next()? {
        if let (number, WireValue::Bytes(bytes)) = next
            && number == field
        {
            found = bytes;
        }
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protobuf::wire::Writer;
    use proptest::test_runner::{Config, RngSeed};

    #[test]
    fn wrappers_become_unions_and_zeros_disappear() {
        let mut schema = Writer::default();
        schema.bytes(4, b"");
        schema.varint_field(10, 0);
        schema.message(29, |entry| {
            entry.text(1, "sizes");
            entry.message(2, |list| {
                list.message(8, |default| default.text(1, "[1]"));
                list.varint_field(17, 0);
                list.message(24, |items| {
                    items.message(1, |item| {
                        item.raw(&[[9 << 3 | 1].as_slice(), &2.5_f64.to_le_bytes()].concat());
                        item.raw(&[[11 << 3 | 1].as_slice(), &0_f64.to_le_bytes()].concat());
                    });
                });
            });
        });
        schema.message(30, |additional| additional.flag(1, true));
        schema.message(44, |rule| rule.text(1, "true"));
        let sizes = json!({"default": [1], "minItems": 0, "items": {"maximum": 2.5, "minimum": 0}});
        let expected = json!({"properties": {"sizes": sizes}, "additionalProperties": true,
            "x-kubernetes-validations": [{"rule": "true"}]});
        assert_eq!(decode(&schema.finish()), Ok(expected));
    }

    #[test]
    fn nesting_is_limited() {
        let nested = (0..MAX_DEPTH).fold(Vec::new(), |inner, _| {
            let mut outer = Writer::default();
            outer.bytes(28, &inner);
            outer.finish()
        });
        assert_eq!(decode(&nested), Err("nested too deeply"));
    }

    proptest::proptest! {
        #![proptest_config(Config { rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..Config::default() })]

        #[test]
        fn arbitrary_fields_never_panic(number in 1..50_u32, bytes in proptest::collection::vec(0..40_u8, 0..40)) {
            let mut schema = Writer::default();
            schema.bytes(number, &bytes);
            let _ = decode(&schema.finish());
        }
    }
}
