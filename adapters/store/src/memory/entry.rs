//! An object with its key, as journals and snapshots write it.

use crate::keys::{KeyError, KeyRing};
use serde::Deserialize;
use serde_json::value::RawValue;
use std::borrow::Cow;
use steersman_domain::{Key, Kind, Object, Stored, StoredKey, Str};

/// The start of the last field. The fields before it cannot contain this text, since strings have their quotes escaped.
const OBJECT_FIELD: &str = ",\"object\":";

/// An object of the snapshot, or an operation of a transaction. Without `object` it is a deletion.
#[derive(Deserialize)]
pub(super) struct Entry {
    kind: String,
    namespace: String,
    name: String,
    /// Author of the change.
    #[serde(default)]
    pub(super) by: Str,
    object: Option<Box<RawValue>>,
}

/// Errors of decoding an [`Entry`].
#[derive(Debug, thiserror::Error)]
pub(super) enum DecodeError {
    #[error("{0}")]
    Invalid(String),
    #[error(transparent)]
    Sealed(#[from] KeyError),
}

impl Entry {
    /// Returns the key and the object, or `None` for a deletion.
    pub(super) fn read(&self, keys: Option<&KeyRing>) -> Result<(Key, Option<Object>), DecodeError> {
        self.read_with(None, keys)
    }

    /// Like [`Entry::read`], for an entry from which [`split_object`] may have taken the object.
    pub(super) fn read_with(
        &self,
        object: Option<&str>,
        keys: Option<&KeyRing>,
    ) -> Result<(Key, Option<Object>), DecodeError> {
        let key = StoredKey::parse(&self.kind, &self.namespace, &self.name);
        let key = key.ok_or_else(|| DecodeError::Invalid(format!("unknown kind {:?}", self.kind)))?;
        let Some(written) = object.or(self.object.as_deref().map(RawValue::get)) else { return Ok((key, None)) };
        let written = written.as_bytes();
        let json = keys.map_or(Ok(Cow::Borrowed(written)), |keys| keys.unseal(&key, written))?;
        let object = Object::decode(key.kind, &json).map_err(|error| DecodeError::Invalid(error.to_string()))?;
        Ok((key, Some(object)))
    }
}

/// Writes an object or its deletion as an [`Entry`]. Secrets are in plain text only if there are no
/// keys.
pub(super) fn write_entry(buffer: &mut Vec<u8>, keys: Option<&KeyRing>, stored: &Stored, removed: bool) {
    let text = |buffer: &mut Vec<u8>, name: &str, value: &str| {
        buffer.extend_from_slice(name.as_bytes());
        serde_json::to_writer(buffer, value).expect("strings always serialize to JSON");
    };
    let key = &stored.key;
    let StoredKey { kind, namespace, name } = StoredKey::of(key);
    text(buffer, "{\"kind\":", kind);
    text(buffer, ",\"namespace\":", namespace);
    text(buffer, ",\"name\":", &name);
    if !stored.by.is_empty() {
        text(buffer, ",\"by\":", &stored.by);
    }
    if !removed {
        buffer.extend_from_slice(OBJECT_FIELD.as_bytes());
        match keys {
            Some(keys) if key.kind == Kind::Secret => {
                buffer.extend_from_slice(&keys.seal(key, stored.object.encode().into()));
            }
            _ => stored.write_json(buffer),
        }
    }
    buffer.push(b'}');
}

/// Returns a line without the object of its entry, and that object, which is followed by the braces `end`. Otherwise the parser
/// would read the object twice: to find its end, and to decode it.
pub(super) fn split_object<'a>(line: &'a str, end: &str) -> (Cow<'a, str>, Option<&'a str>) {
    match line.strip_suffix(end).and_then(|line| line.split_once(OBJECT_FIELD)) {
        Some((head, object)) => (Cow::Owned([head, end].concat()), Some(object)),
        None => (Cow::Borrowed(line), None),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;
    use steersman_domain::Revision;

    #[test]
    fn text_that_looks_like_the_field_does_not_move_the_split() {
        let map = json!({"metadata": {"name": "a"}, "data": {"a": OBJECT_FIELD, "object": "}"}});
        let map = Object::from_value(Kind::ConfigMap, map).unwrap();
        let key = Key::new(Kind::ConfigMap, "object", OBJECT_FIELD);
        let stored = Stored::new(key.clone(), Revision(1), map).written_by(&OBJECT_FIELD.into());
        for expected in [Some(stored.object.clone()), None] {
            let mut line = Vec::new();
            write_entry(&mut line, None, &stored, expected.is_none());
            let (head, object) = split_object(str::from_utf8(&line).unwrap(), "}");
            let entry: Entry = serde_json::from_str(&head).unwrap();
            assert!(entry.object.is_none());
            assert_eq!(entry.by, stored.by);
            assert_eq!(entry.read_with(object, None).unwrap(), (key.clone(), expected));
        }
    }
}
