//! Patches: JSON Patch (RFC 6902), JSON Merge Patch (RFC 7386) and Kubernetes' strategic merge
//! patch. All return a new JSON value. Server-side apply is in [`crate::apply`].

mod list;
mod operations;
#[cfg(test)]
mod properties;
mod strategic;

pub use list::pair_elements;
pub use operations::json_patch;
use serde_json::{Map, Value};
pub use strategic::{strategic_merge, strategic_merge_of};

/// Errors of applying a patch.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PatchError {
    /// The patch is invalid for any object (400).
    #[error("invalid patch: {0}")]
    Malformed(String),
    /// The patch does not fit the object (422).
    #[error("the patch does not apply: {0}")]
    Inapplicable(String),
    /// The patch exceeds a limit (413).
    #[error("the patch is too large: {0}")]
    TooLarge(String),
    /// The patch format is not supported for this kind (415).
    #[error("unsupported patch: {0}")]
    Unsupported(String),
}

/// Patch formats by media type.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PatchType {
    /// `application/json-patch+json`
    Json,
    /// `application/merge-patch+json`
    Merge,
    /// `application/strategic-merge-patch+json`
    Strategic,
}

impl PatchType {
    /// Returns the format for a `Content-Type`, ignoring its parameters.
    ///
    /// # Errors
    /// [`PatchError::Unsupported`] with the supported formats.
    pub fn from_media_type(media_type: &str) -> Result<Self, PatchError> {
        match media_type.split(';').next().unwrap_or_default().trim() {
            "application/json-patch+json" => Ok(Self::Json),
            "application/merge-patch+json" => Ok(Self::Merge),
            "application/strategic-merge-patch+json" => Ok(Self::Strategic),
            crate::apply::MEDIA_TYPE => {
                Err(PatchError::Unsupported("server-side apply needs the managed fields of a stored object".to_owned()))
            }
            other => Err(PatchError::Unsupported(format!(
                "unknown media type {other:?}, use application/json-patch+json, application/merge-patch+json, \
                    application/strategic-merge-patch+json or application/apply-patch+yaml"
            ))),
        }
    }
}

/// Applies a JSON Merge Patch (RFC 7386) and returns the patched object.
///
/// # Errors
/// [`PatchError::Malformed`] if the patch is not an object, since it would replace the whole
/// object.
pub fn merge_patch(original: &Value, patch: &Value) -> Result<Value, PatchError> {
    if !patch.is_object() {
        return Err(PatchError::Malformed("a merge patch must be an object".to_owned()));
    }
    let mut result = original.clone();
    merge(&mut result, patch);
    Ok(result)
}

fn merge(target: &mut Value, patch: &Value) {
    let Value::Object(patch) = patch else {
        target.clone_from(patch);
        return;
    };
    if !target.is_object() {
        *target = Value::Object(Map::new());
    }
    let Value::Object(target) = target else { return };
    for (name, value) in patch {
        match value {
            Value::Null => drop(target.remove(name)),
            value => merge(target.entry(name.as_str()).or_insert(Value::Null), value),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn merge_patch_removes_by_null_and_replaces_lists() {
        let original = json!({"a": {"b": 1, "c": 2}, "l": [1, 2]});
        let patched = merge_patch(&original, &json!({"a": {"b": null, "d": 3}, "l": [9]}));
        assert_eq!(patched, Ok(json!({"a": {"c": 2, "d": 3}, "l": [9]})));
        assert!(merge_patch(&original, &json!([1])).is_err());
    }

    #[test]
    fn the_media_type_selects_the_patch_type() {
        let json = PatchType::from_media_type("application/json-patch+json; charset=utf-8");
        assert_eq!(json, Ok(PatchType::Json));
        let apply = PatchType::from_media_type("application/apply-patch+yaml").expect_err("not supported");
        assert!(apply.to_string().contains("server-side apply"));
        assert!(PatchType::from_media_type("text/plain").is_err());
    }
}
