//! URL paths of objects and selections.

use form_urlencoded::Serializer;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use steersman_application::client::{ApiError, Selection, Write, WriteOptions};
use steersman_domain::Stored;
use steersman_domain::dynamic::builtin::NETWORK_POLICY;
use steersman_domain::object::DecodeError;
use steersman_domain::selector::{FieldSelector, Requirement, Selector};
use steersman_domain::{Key, Kind, Object, Str};

pub(super) fn key_of(object: &Object) -> Key {
    let meta = object.meta();
    Key { kind: object.kind(), namespace: meta.namespace.clone(), name: meta.name.clone() }
}

pub(super) fn key_of_write(write: &Write) -> Key {
    match write {
        Write::Create(object) | Write::Update(object, _) => key_of(object),
        Write::Delete(key, _) | Write::Evict(key, _) => key.clone(),
        Write::Replace(object, _) => key_of(object),
        Write::Bind { pod, .. } => pod.clone(),
    }
}

fn escaped(text: &str) -> impl std::fmt::Display + '_ {
    utf8_percent_encode(text, NON_ALPHANUMERIC)
}

/// Returns the collection path of a kind, across all namespaces if `namespace` is empty.
pub(super) fn collection(kind: Kind, namespace: &str) -> String {
    let info = kind.info();
    let root = if info.group.is_empty() { "/api" } else { "/apis" };
    let scope = if namespace.is_empty() { String::new() } else { format!("/namespaces/{}", escaped(namespace)) };
    format!("{root}/{}{scope}/{}", info.api_version, info.plural)
}

pub(super) fn object(key: &Key) -> String {
    format!("{}/{}", collection(key.kind, &key.namespace), escaped(&key.name))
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

/// Returns whether a selection is that of NetworkPolicies, the only kind without a Rust type that nodes read.
fn is_of_policies(selection: &Selection) -> bool {
    selection.scope == NETWORK_POLICY.scope()
}

/// Decodes an object of a selection's kind.
pub(super) fn decode(selection: &Selection, kind: Kind, json: &[u8]) -> Result<Stored, DecodeError> {
    let object = match is_of_policies(selection) {
        true => NETWORK_POLICY.object(serde_json::from_slice(json).map_err(|error| DecodeError(error.to_string()))?)?,
        false => Object::decode(kind, json)?,
    };
    Ok(Stored::new(object.key(), object.meta().resource_version, object))
}

/// Returns the kind and the path of a selection.
pub(super) fn selection(selection: &Selection) -> Result<(Kind, String), ApiError> {
    let Some(kind) = selection.scope.kind else {
        return Err(ApiError::NotSupported("remote clients list and watch one kind at a time".into()));
    };
    let mut path = match is_of_policies(selection) {
        true => "/apis/networking.k8s.io/v1/networkpolicies".to_owned(),
        false => collection(kind, selection.scope.namespace.as_deref().unwrap_or_default()),
    };
    let mut query = Serializer::new(String::new());
    if !selection.labels.is_empty() {
        query.append_pair("labelSelector", &labels(&selection.labels));
    }
    if !selection.fields.0.is_empty() {
        query.append_pair("fieldSelector", &fields(&selection.fields));
    }
    let query = query.finish();
    if !query.is_empty() {
        path = format!("{path}?{query}");
    }
    Ok((kind, path))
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
        assert_eq!(object(&Key::new(Kind::Deployment, "d", "a.b")), "/apis/apps/v1/namespaces/d/deployments/a%2Eb");
        assert_eq!(collection(Kind::Node, ""), "/api/v1/nodes");
    }
}
