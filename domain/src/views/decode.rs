//! Decodes an object's JSON without ever failing.
//!
//! Gateway API kinds are custom resources. Users install their definitions, in any version and with any schema, so a
//! field's type is never guaranteed. If one bad field made an object undecodable, a route would vanish, and its
//! requests would go to a broader rule in another route. The client and diagnosis code also read objects from other
//! clusters and from unvalidated dumps.
//!
//! A bad field therefore never affects the rest of the object:
//!
//! | Type of the field | Absent or null | A value of another type |
//! |---|---|---|
//! | text, `bool`, list, map or struct | empty or false | empty or false |
//! | `Option` | `None` | `Some`, with an empty value |
//! | `Option` with [`if_valid`] or [`if_object`] | `None` | `None` |
//! | [`Verbatim`] | null | kept |
//!
//! Numbers and enums have no empty value, so their fields must use [`if_valid`].

use crate::dynamic::Dynamic;
use crate::{IntOrString, Object};
use serde::de::value::{MapDeserializer, SeqDeserializer};
use serde::de::{DeserializeOwned, IntoDeserializer, Visitor};
use serde::{Deserialize, Deserializer, Serialize, forward_to_deserialize_any};
use serde_json::Value;
use std::fmt;

/// Decodes a value using this module's rules.
pub fn decode<T: DeserializeOwned + Default>(json: &Value) -> T {
    T::deserialize(Lenient(json)).unwrap_or_default()
}

/// Decodes JSON text using this module's rules.
pub fn decode_text<T: DeserializeOwned + Default>(json: &str) -> T {
    decode(&parse(json))
}

/// Decodes the fields of a dynamic object other than its metadata and its status.
pub fn content_of<T: DeserializeOwned + Default>(object: &Object) -> T {
    decode(&content(object))
}

/// Decodes the spec of a dynamic object.
pub fn spec_of<T: DeserializeOwned + Default>(object: &Object) -> T {
    decode(&content(object)["spec"])
}

/// Decodes the status of a dynamic object.
pub fn status_of<T: DeserializeOwned + Default>(object: &Object) -> T {
    Dynamic::of(object).and_then(Dynamic::status).map(decode_text).unwrap_or_default()
}

fn content(object: &Object) -> Value {
    Dynamic::of(object).map(Dynamic::content).map(parse).unwrap_or_default()
}

fn parse(json: &str) -> Value {
    serde_json::from_str(json).unwrap_or_default()
}

/// Decodes an optional field using its type's strict rules. An invalid value counts as absent.
pub fn if_valid<'de, D: Deserializer<'de>, T: DeserializeOwned>(field: D) -> Result<Option<T>, D::Error> {
    let json = Value::deserialize(field)?;
    Ok(serde_json::from_value(json).ok())
}

/// Decodes an optional struct. A value that is not a JSON object counts as absent.
pub fn if_object<'de, D, T>(field: D) -> Result<Option<T>, D::Error>
where
    D: Deserializer<'de>,
    T: DeserializeOwned + Default,
{
    let json = Value::deserialize(field)?;
    Ok(if json.is_object() { Some(decode(&json)) } else { None })
}

/// A name or port, exactly as its author wrote it.
///
/// The controller compares these fields with their counterparts in other objects, or echoes them in a status or
/// message, so it has to distinguish an absent field from an empty one.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Verbatim(Value);

impl Verbatim {
    pub fn new(value: impl Into<Value>) -> Self {
        Verbatim(value.into())
    }

    pub fn is_absent(&self) -> bool {
        self.0.is_null()
    }

    pub fn as_str(&self) -> Option<&str> {
        self.0.as_str()
    }

    /// Returns the field's text, or an empty string if the field is not a string.
    pub fn text(&self) -> &str {
        self.as_str().unwrap_or_default()
    }

    pub fn as_number<T: TryFrom<i64>>(&self) -> Option<T> {
        self.0.as_i64()?.try_into().ok()
    }

    /// Returns the field as a port name or number.
    pub fn as_port(&self) -> Option<IntOrString> {
        match self.as_str() {
            Some(name) => Some(IntOrString::Text(name.into())),
            None => self.as_number().map(IntOrString::Int),
        }
    }
}

/// Shows the field as JSON, so a name is in quotes and a number is not.
impl fmt::Display for Verbatim {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// A struct together with the JSON from which it was decoded, for parts that are copied into a status unchanged.
#[derive(Clone, Default)]
pub struct WithJson<T> {
    pub fields: T,
    pub json: Value,
}

impl<'de, T: DeserializeOwned + Default> Deserialize<'de> for WithJson<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let json = Value::deserialize(deserializer)?;
        Ok(WithJson { fields: decode(&json), json })
    }
}

/// A deserializer that supplies an empty value of the requested type where the JSON has another type.
struct Lenient<'de>(&'de Value);

impl<'de> Deserializer<'de> for Lenient<'de> {
    type Error = serde_json::Error;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Self::Error> {
        self.0.deserialize_any(visitor)
    }

    fn deserialize_bool<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Self::Error> {
        visitor.visit_bool(self.0.as_bool().unwrap_or_default())
    }

    fn deserialize_str<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Self::Error> {
        visitor.visit_borrowed_str(self.0.as_str().unwrap_or_default())
    }

    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Self::Error> {
        self.deserialize_str(visitor)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Self::Error> {
        if self.0.is_null() { visitor.visit_none() } else { visitor.visit_some(self) }
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Self::Error> {
        let items = self.0.as_array().into_iter().flatten();
        visitor.visit_seq(SeqDeserializer::new(items.map(Lenient)))
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Self::Error> {
        let fields = self.0.as_object().into_iter().flatten();
        visitor.visit_map(MapDeserializer::new(fields.map(|(name, value)| (name.as_str(), Lenient(value)))))
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _name: &'static str,
        _fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Self::Error> {
        self.deserialize_map(visitor)
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _name: &'static str,
        visitor: V,
    ) -> Result<V::Value, Self::Error> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_ignored_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Self::Error> {
        visitor.visit_unit()
    }

    forward_to_deserialize_any! {
        i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char bytes byte_buf unit unit_struct tuple tuple_struct enum
        identifier
    }
}

impl<'de> IntoDeserializer<'de, serde_json::Error> for Lenient<'de> {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Str;
    use serde_json::json;

    #[derive(Debug, Default, PartialEq, Deserialize)]
    #[serde(default)]
    struct Sample {
        name: Str,
        flag: bool,
        children: Vec<Sample>,
        note: Option<Str>,
        #[serde(deserialize_with = "if_valid")]
        port: Option<u16>,
        #[serde(deserialize_with = "if_object")]
        next: Option<Box<Sample>>,
    }

    fn named(name: &str) -> Sample {
        Sample { name: name.into(), ..Sample::default() }
    }

    #[test]
    fn a_field_of_a_wrong_type_affects_no_other_field() {
        let json = json!({"name": "a", "flag": "true", "children": {}, "note": 1, "port": 65_536, "next": []});
        assert_eq!(decode::<Sample>(&json), Sample { note: Some("".into()), ..named("a") });
    }

    #[test]
    fn null_is_the_same_as_an_absent_field() {
        let json = json!({"name": "a", "flag": null, "children": null, "note": null, "port": null, "next": null});
        assert_eq!(decode::<Sample>(&json), named("a"));
    }

    #[test]
    fn an_item_of_a_wrong_type_keeps_its_place_in_the_list() {
        let json = json!({"children": [7, ["by position"], {"name": "b", "port": 80, "next": {"name": 1}}]});
        let last = Sample { port: Some(80), next: Some(Box::default()), ..named("b") };
        assert_eq!(decode::<Sample>(&json).children, [named(""), named(""), last]);
    }
}
