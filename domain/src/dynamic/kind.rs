//! A dynamic kind, which creates the keys and objects of that kind.

use super::builtin;
use crate::object::{DecodeError, Dynamic, from_value};
use crate::ports::Scope;
use crate::{Key, Kind, KindId, KindNames, Object, Str};
use serde_json::{Map, Value};
use smol_str::format_smolstr;

/// A dynamic object kind, across all its versions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DynamicKind {
    /// The API group, which is empty for the core group.
    pub group: Str,
    /// The kind in CamelCase.
    pub kind: Str,
    /// The plural, as used in URL paths.
    pub plural: Str,
    /// True if objects have a namespace.
    pub namespaced: bool,
}

impl DynamicKind {
    /// Returns the kind of a dynamic object, or `None` if the key belongs to a typed object.
    pub fn of(key: &Key) -> Option<Self> {
        let KindNames { group, kind, plural } = key.dynamic_kind()?.names();
        let namespaced = !key.namespace.is_empty();
        Some(DynamicKind { group: group.into(), kind: kind.into(), plural: plural.into(), namespaced })
    }

    /// Returns the ID that keys and scopes use for this kind.
    pub fn id(&self) -> KindId {
        let DynamicKind { group, kind, plural, .. } = self;
        let dot = if group.is_empty() { "" } else { "." };
        KindId::new(match builtin::has_dotted_id(self) {
            true => format_smolstr!(".{plural}{dot}{group}:{kind}"),
            false => format_smolstr!("{plural}{dot}{group}/{kind}"),
        })
    }

    /// Returns the key of an object. The namespace is empty for a cluster-scoped object.
    pub fn key(&self, namespace: &str, name: &str) -> Key {
        Key::dynamic(self.id(), namespace.into(), name.into())
    }

    /// Selects all objects of the kind.
    pub fn scope(&self) -> Scope {
        Scope::dynamic(self.id())
    }

    /// Returns whether a key belongs to an object of this kind.
    pub fn contains(&self, key: &Key) -> bool {
        let names = KindNames { group: &self.group, kind: &self.kind, plural: &self.plural };
        key.kind == Kind::Dynamic && key.kind_names() == names
    }

    /// The maximum nesting depth of an object. JSON parsers stop at 128 levels, and lists, watch events and managed
    /// fields each add a few.
    pub const MAX_DEPTH: usize = 100;

    /// Creates an object of this kind from its JSON.
    ///
    /// # Errors
    /// Fails if the value is not an object, is nested too deeply, or has malformed metadata or a malformed `apiVersion`.
    pub fn object(&self, json: Value) -> Result<Object, DecodeError> {
        let Value::Object(mut fields) = json else { return Err(DecodeError("expected an object".into())) };
        fields.remove("kind");
        let metadata = fields.remove("metadata").filter(|value| !value.is_null()).unwrap_or_else(|| Map::new().into());
        if fields.values().any(|field| is_deeper(field, Self::MAX_DEPTH - 1)) {
            return Err(DecodeError(format!("the object is nested deeper than {} levels", Self::MAX_DEPTH)));
        }
        let metadata = from_value(&metadata).map_err(|error| DecodeError(format!("metadata: {error}")))?;
        let api_version = match fields.remove("apiVersion") {
            None | Some(Value::Null) => Str::default(),
            Some(Value::String(version)) => version.into(),
            Some(_) => return Err(DecodeError("apiVersion: expected a string".into())),
        };
        let status = fields.remove("status").unwrap_or_default();
        Ok(Dynamic::new(self.id(), api_version, metadata, &fields.into(), &status).into())
    }
}

/// Returns whether a value has more levels of nesting than `max`.
fn is_deeper(value: &Value, max: usize) -> bool {
    match value {
        Value::Array(items) => max == 0 || items.iter().any(|item| is_deeper(item, max - 1)),
        Value::Object(fields) => max == 0 || fields.values().any(|field| is_deeper(field, max - 1)),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dynamic::builtin::ROLE;
    use serde_json::json;

    #[test]
    fn nesting_is_limited() {
        let nested = |levels| (0..levels).fold(json!(1), |inner, _| json!({"a": inner}));
        assert!(ROLE.object(nested(DynamicKind::MAX_DEPTH)).is_ok());
        assert!(ROLE.object(nested(DynamicKind::MAX_DEPTH + 1)).is_err());
    }

    #[test]
    fn an_api_version_must_be_a_string() {
        let error = ROLE.object(json!({"apiVersion": 1})).expect_err("a number");
        assert_eq!(error.0, "apiVersion: expected a string");
    }
}
