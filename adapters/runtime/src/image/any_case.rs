//! JSON objects whose keys match in any case, as in Go. Docker and containerd run an image that says `EntryPoint` or `cmd`.

use serde::de::{DeserializeOwned, Error as _, MapAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::{Map, Value};
use std::fmt;

/// Decodes a struct whose field names are in lower case. If several keys differ only in case, the last one counts.
#[derive(Debug)]
pub(super) struct AnyCase<T>(pub(super) T);

impl<'de, T: DeserializeOwned> Deserialize<'de> for AnyCase<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let object = deserializer.deserialize_map(LowerCaseKeys)?;
        T::deserialize(Value::Object(object)).map(AnyCase).map_err(D::Error::custom)
    }
}

struct LowerCaseKeys;

impl<'de> Visitor<'de> for LowerCaseKeys {
    type Value = Map<String, Value>;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<Self::Value, A::Error> {
        let mut object = Map::new();
        while let Some(key) = entries.next_key::<String>()? {
            let key = key.to_ascii_lowercase();
            // The other objects are not structs: their keys are paths, ports and labels, which keep their case.
            let value = match key.as_str() {
                "config" | "rootfs" => entries.next_value::<Option<AnyCase<Value>>>()?.map(|it| it.0).into(),
                _ => entries.next_value()?,
            };
            object.insert(key, value);
        }
        Ok(object)
    }
}
