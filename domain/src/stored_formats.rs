//! How data format 1 stores keys and dynamic objects. The stores, the Raft log, continue tokens and the network process
//! all share this encoding, and convert at their boundary.
//!
//! The format has a fixed list of kinds, so it stores every dynamic object under the internal kind `AddressLedger`. The
//! real ledger is cluster-scoped, which leaves the key's namespace free to hold the [`KindId`].

use crate::entity::Omit;
use crate::object::Dynamic;
use crate::{Key, Kind, KindId, ObjectMeta, Str};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::value::RawValue;
use smol_str::format_smolstr;
use std::borrow::Cow;
use std::sync::Arc;

/// A key as three strings that together are unique, for a store that saves keys as text.
///
/// ```
/// use steersman_domain::StoredKey;
/// use steersman_domain::dynamic::builtin::ROLE;
///
/// let key = ROLE.key("shop", "reader");
/// let StoredKey { kind, namespace, name } = StoredKey::of(&key);
/// assert_eq!(StoredKey::parse(kind, namespace, &name), Some(key.clone()));
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredKey<'a> {
    /// The stored kind.
    pub kind: &'static str,
    /// The stored namespace.
    pub namespace: &'a str,
    /// The stored name.
    pub name: Str,
}

impl<'a> StoredKey<'a> {
    /// Encodes a key.
    pub fn of(key: &'a Key) -> Self {
        let kind = Self::stored_kind(key.kind).info().kind;
        match key.dynamic_kind() {
            Some(id) => {
                StoredKey { kind, namespace: id.as_str(), name: format_smolstr!("{}/{}", key.namespace, key.name) }
            }
            None => StoredKey { kind, namespace: &key.namespace, name: key.name.clone() },
        }
    }

    /// Decodes a key, or returns `None` if the kind is unknown.
    pub fn parse(kind: &str, namespace: &str, name: &str) -> Option<Key> {
        let kind = Kind::ALL.iter().find(|known| known.info().kind == kind)?;
        Some(Self::decode(*kind, namespace, name))
    }

    /// Returns the kind under which objects of a kind are stored.
    pub fn stored_kind(kind: Kind) -> Kind {
        if kind == Kind::Dynamic { Kind::AddressLedger } else { kind }
    }

    /// Like [`StoredKey::parse`], but takes the result of [`StoredKey::stored_kind`] instead of its name.
    pub fn decode(kind: Kind, namespace: &str, name: &str) -> Key {
        if kind != Kind::AddressLedger || namespace.is_empty() {
            return Key::new(kind, namespace, name);
        }
        let id = KindId::new(namespace.into());
        let (namespace, name) = name.split_once('/').unwrap_or(("", name));
        Key::dynamic(id, namespace.into(), name.into())
    }
}

/// The stored JSON of a dynamic object. The order of the fields is part of the format.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct StoredDynamic<'a> {
    #[serde(skip_deserializing)]
    api_version: &'a str,
    #[serde(skip_deserializing)]
    kind: &'a str,
    #[serde(default, skip_serializing_if = "is_empty")]
    metadata: Cow<'a, ObjectMeta>,
    collection: Str,
    content: Cow<'a, RawValue>,
    #[serde(skip_serializing_if = "Option::is_none")]
    status: Option<Cow<'a, RawValue>>,
    #[serde(default, skip_serializing_if = "Omit::omit")]
    status_is_content: bool,
    #[serde(default, deserialize_with = "text_or_empty", skip_serializing_if = "Omit::omit")]
    version: Str,
}

/// Release 0.1.5 could store an `apiVersion` of any type, and one such object must not keep a store from loading.
fn text_or_empty<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Str, D::Error> {
    Ok(serde_json::Value::deserialize(deserializer)?.as_str().unwrap_or_default().into())
}

fn is_empty(metadata: &ObjectMeta) -> bool {
    metadata.omit()
}

impl Serialize for Dynamic {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let stored_as = StoredKey::stored_kind(Kind::Dynamic).info();
        let stored = StoredDynamic {
            api_version: stored_as.api_version,
            kind: stored_as.kind,
            metadata: Cow::Borrowed(&self.metadata),
            collection: self.kind.as_str().clone(),
            content: Cow::Borrowed(&self.content),
            status: self.status.as_deref().map(Cow::Borrowed),
            status_is_content: self.status_is_content,
            version: self.api_version.clone(),
        };
        stored.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Dynamic {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let stored = StoredDynamic::deserialize(deserializer)?;
        let shared = |json: Cow<'_, RawValue>| Arc::from(json.into_owned());
        Ok(Dynamic {
            metadata: stored.metadata.into_owned(),
            kind: KindId::new(stored.collection),
            api_version: stored.version,
            content: shared(stored.content),
            status: stored.status.map(shared),
            status_is_content: stored.status_is_content,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Object;
    use crate::dynamic::DynamicKind;
    use crate::dynamic::builtin::{CLUSTER_ROLE, CLUSTER_TRUST_BUNDLE, ROLE};
    use serde_json::json;

    fn widgets() -> DynamicKind {
        DynamicKind { group: "example.com".into(), kind: "Widget".into(), plural: "widgets".into(), namespaced: true }
    }

    #[test]
    fn dynamic_objects_keep_their_stored_bytes() {
        let json = json!({"apiVersion": "example.com/v1", "kind": "Widget", "metadata": {"name": "a", "namespace": "b"},
            "content": null, "taken": "x y", "status": {"n": 1}});
        let object = widgets().object(json.clone()).expect("valid");
        let object = Dynamic::of(&object).expect("dynamic").with_status_as_content();
        let stored = concat!(
            r#"{"apiVersion":"steersman.internal/v1","kind":"AddressLedger","metadata":{"name":"a","namespace":"b"},"#,
            r#""collection":"widgets.example.com/Widget","content":{"content":null,"taken":"x y"},"status":{"n":1},"#,
            r#""statusIsContent":true,"version":"example.com/v1"}"#,
        );
        assert_eq!(String::from_utf8_lossy(&object.encode()), stored);
        let decoded = Object::decode(Kind::Dynamic, stored.as_bytes()).expect("decodes");
        assert_eq!(decoded, object);
        assert_eq!(Dynamic::of(&decoded).map(Dynamic::value), Some(json));
        assert_eq!(DynamicKind::of(&decoded.key()), Some(widgets()));
        assert_eq!(decoded.key().to_string(), "widget b/a");
    }

    #[test]
    fn an_api_version_of_the_wrong_type_reads_as_empty() {
        for version in ["1", "true", "null", r#"{"a":[]}"#] {
            let stored = format!(r#"{{"collection":"widgets.example.com/Widget","content":{{}},"version":{version}}}"#);
            let decoded = Object::decode(Kind::Dynamic, stored.as_bytes()).expect(version);
            assert_eq!(Dynamic::of(&decoded).map(|object| object.api_version.as_str()), Some(""));
        }
    }

    #[test]
    fn keys_keep_their_stored_form() {
        let bundles = ".clustertrustbundles.certificates.k8s.io:ClusterTrustBundle";
        for (key, stored) in [
            (Key::new(Kind::Pod, "shop", "web"), ("Pod", "shop", "web")),
            (Key::cluster(Kind::AddressLedger, "services"), ("AddressLedger", "", "services")),
            (widgets().key("shop", "a"), ("AddressLedger", "widgets.example.com/Widget", "shop/a")),
            (CLUSTER_TRUST_BUNDLE.key("", "a:b"), ("AddressLedger", bundles, "/a:b")),
        ] {
            let StoredKey { kind, namespace, name } = StoredKey::of(&key);
            assert_eq!((kind, namespace, &*name), stored);
            assert_eq!(StoredKey::parse(kind, namespace, &name).as_ref(), Some(&key));
        }
        assert_eq!(StoredKey::parse("Dynamic", "", "a"), None);
    }

    #[test]
    fn keys_sort_like_their_stored_form() {
        let mut keys = vec![Key::cluster(Kind::AddressLedger, "services"), CLUSTER_TRUST_BUNDLE.key("", "x")];
        for name in ["x", "x-1", "y"] {
            keys.push(CLUSTER_ROLE.key("", name));
            for namespace in ["a", "a-b", "a0", "b"] {
                keys.extend([Key::new(Kind::Pod, namespace, name), ROLE.key(namespace, name)]);
                keys.push(widgets().key(namespace, name));
            }
        }
        let stored = |key: &Key| {
            let StoredKey { namespace, name, .. } = StoredKey::of(key);
            (StoredKey::stored_kind(key.kind), namespace.to_owned(), name)
        };
        for (a, b) in keys.iter().flat_map(|a| keys.iter().map(move |b| (a, b))) {
            assert_eq!(a.cmp(b), stored(a).cmp(&stored(b)), "{a} and {b}");
        }
    }
}
