//! URL paths of objects and selections.

use form_urlencoded::Serializer;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use std::sync::Arc;
use steersman_application::client::{ApiError, Selection, Write, WriteOptions};
use steersman_diagnosis::Collection;
use steersman_domain::selector::{FieldSelector, Requirement, Selector};
use steersman_domain::{Key, Object, Stored, Str};

pub(super) fn key_of_write(write: &Write) -> Key {
    match write {
        Write::Create(object) | Write::Update(object, _) | Write::Replace(object, _) => object.key(),
        Write::Delete(key, _) | Write::Evict(key, _) | Write::Bind { pod: key, .. } => key.clone(),
    }
}

fn escaped(text: &str) -> impl std::fmt::Display + '_ {
    utf8_percent_encode(text, NON_ALPHANUMERIC)
}

/// Returns the path of an object, or without a name that of its collection.
pub(super) fn of(api_version: &str, key: &Key) -> String {
    let root = if api_version.contains('/') { "apis" } else { "api" };
    let part =
        |prefix: &str, text: &str| if text.is_empty() { String::new() } else { format!("{prefix}{}", escaped(text)) };
    let namespace = part("/namespaces/", &key.namespace);
    format!("/{root}/{api_version}{namespace}/{}{}", key.kind_names().plural, part("/", &key.name))
}

/// Typed objects have no unknown fields, so field validation is off.
pub(super) fn options(options: &WriteOptions) -> String {
    let mut query = Serializer::new(String::new());
    query.append_pair("fieldValidation", "Ignore");
    if options.dry_run {
        query.append_pair("dryRun", "All");
    }
    if !options.field_manager.is_empty() {
        query.append_pair("fieldManager", &options.field_manager);
    }
    query.finish()
}

/// Decodes an object of a key's kind.
pub(super) fn decode(like: &Key, json: &[u8]) -> Result<Arc<Stored>, ApiError> {
    let object = match like.is_dynamic() {
        true => Collection::of(like).decode(serde_json::from_slice(json).unwrap_or_default()),
        false => Object::decode(like.kind, json),
    };
    let invalid = |e| ApiError::Unavailable(format!("the server's response is not a {}: {e}", like.kind_names().kind));
    let object = object.map_err(invalid)?;
    Ok(Arc::new(Stored::new(object.key(), object.meta().resource_version, object)))
}

/// Returns the kind and the namespace of a selection, as a key without a name.
pub(super) fn collection(selection: &Selection) -> Result<Key, ApiError> {
    let Some(kind) = selection.scope.kind else {
        return Err(ApiError::NotSupported("remote clients list and watch one kind at a time".into()));
    };
    Ok(selection.scope.first_key(kind))
}

/// Returns the selectors as parameters of a query.
pub(super) fn selectors(selection: &Selection) -> Vec<String> {
    let all = [("labelSelector", labels(&selection.labels)), ("fieldSelector", fields(&selection.fields))];
    let given = all.into_iter().filter(|(_, text)| !text.is_empty());
    given.map(|(name, text)| Serializer::new(String::new()).append_pair(name, &text).finish()).collect()
}

pub(super) fn with_query(path: String, parameters: &[String]) -> String {
    if parameters.is_empty() { path } else { format!("{path}?{}", parameters.join("&")) }
}

fn labels(selector: &Selector) -> String {
    let join = |values: &[Str]| values.iter().map(|v| v.as_str()).collect::<Vec<_>>().join(",");
    let parts: Vec<String> = selector
        .0
        .iter()
        .map(|r| match r {
            Requirement::In(key, values) => format!("{key} in ({})", join(values)),
            Requirement::NotIn(key, values) => format!("{key} notin ({})", join(values)),
            Requirement::Exists(key) => key.to_string(),
            Requirement::NotExists(key) => format!("!{key}"),
            Requirement::Gt(key, bound) => format!("{key}>{bound}"),
            Requirement::Lt(key, bound) => format!("{key}<{bound}"),
        })
        .collect();
    parts.join(",")
}

fn fields(selector: &FieldSelector) -> String {
    let escape = |v: &str| v.replace('\\', "\\\\").replace(',', "\\,").replace('=', "\\=");
    let parts: Vec<String> = selector
        .0
        .iter()
        .map(|r| format!("{}{}{}", r.path, if r.equal { "=" } else { "!=" }, escape(&r.value)))
        .collect();
    parts.join(",")
}

#[cfg(test)]
mod tests {
    use super::*;
    use steersman_domain::Kind;

    #[test]
    fn selectors_round_trip() {
        let text = "a in (b,c),d notin (e),f,!g,h>1,i<2";
        let selector = Selector::parse(text).expect("parses");
        assert_eq!(labels(&selector), text);
        let written = FieldSelector::parse("metadata.name=a\\,b,status.phase!=Running").expect("parses");
        assert_eq!(FieldSelector::parse(&fields(&written)), Ok(written));
    }

    #[test]
    fn keys_map_to_url_paths() {
        assert_eq!(
            of("apps/v1", &Key::new(Kind::Deployment, "d", "a.b")),
            "/apis/apps/v1/namespaces/d/deployments/a%2Eb"
        );
        assert_eq!(of("v1", &Key::cluster(Kind::Node, "")), "/api/v1/nodes");
    }
}
