//! OpenAPI documents, generated from the field table: version 2 as JSON and protobuf, version 3 as
//! an index and one document per group and version. They contain what kubectl reads: types with
//! descriptions and merge keys, the kinds, and the kind and query parameters of every operation.
//!
//! Building a document takes milliseconds, and its text is about a megabyte. Servers should cache
//! the bytes.

mod custom;
mod definitions;
mod gnostic;
mod paths;

use crate::custom::{Definition, Version};
use crate::schema::{Base, KINDS, Kind, Type, TypeId, schema};
use serde_json::{Map, Value, json};
use std::collections::BTreeSet;
use steersman_domain::KubernetesVersion;

/// Media type of version 2 as protobuf in responses. Clients request it with `@` instead of the dot
/// before `v1.0`, which is not a valid media type.
pub const V2_PROTOBUF: &str = "application/com.github.proto-openapi.spec.v2.v1.0+protobuf";

/// OpenAPI version. The versions differ in the location of types and parameters.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Dialect {
    V2,
    V3,
}

impl Dialect {
    /// Returns a reference to a type by its full name.
    fn reference(self, name: &str) -> String {
        match self {
            Self::V2 => format!("#/definitions/{name}"),
            Self::V3 => format!("#/components/schemas/{name}"),
        }
    }
}

fn info() -> Value {
    json!({"title": "Steersman", "version": concat!("v", env!("CARGO_PKG_VERSION"))})
}

/// The documents of one version of Kubernetes. The functions of this module return those of the latest.
#[derive(Debug, Clone)]
pub struct Documents {
    version: KubernetesVersion,
    kinds: Vec<Kind>,
}

impl Documents {
    /// Selects the kinds of a version.
    #[must_use]
    pub fn of(version: KubernetesVersion) -> Self {
        Documents { version, kinds: KINDS.iter().filter_map(|kind| kind.served_in(version)).collect() }
    }

    fn v2(&self) -> Value {
        let kinds: Vec<&Kind> = self.kinds.iter().collect();
        json!({
            "swagger": "2.0",
            "info": info(),
            "paths": paths::paths(&kinds, Dialect::V2),
            "definitions": definitions(&kinds, Dialect::V2, self.version),
        })
    }

    /// See [`v2_with`].
    #[must_use]
    pub fn v2_with(&self, resources: &[(&Definition, &Version)], as_protobuf: bool) -> Vec<u8> {
        let mut document = self.v2();
        resources.iter().for_each(|(definition, version)| custom::add(&mut document, definition, version, Dialect::V2));
        if as_protobuf { gnostic::document(&document) } else { document.to_string().into_bytes() }
    }

    /// See [`v3_document_with`].
    #[must_use]
    pub fn v3_document_with(&self, path: &str, resources: &[(&Definition, &Version)]) -> Value {
        let mut document = self.v3_document(path).unwrap_or_else(|| {
            let scale: Vec<&Kind> = self.kinds.iter().filter(|kind| kind.kind == "Scale").collect();
            let schemas = definitions(&scale, Dialect::V3, self.version);
            json!({"openapi": "3.0.0", "info": info(), "paths": {}, "components": {"schemas": schemas}})
        });
        resources.iter().for_each(|(definition, version)| custom::add(&mut document, definition, version, Dialect::V3));
        document
    }

    /// See [`v3_index`].
    #[must_use]
    pub fn v3_index(&self) -> Value {
        let hash = table_hash(self.version);
        let entry =
            |path: &String| (path.clone(), json!({"serverRelativeURL": format!("/openapi/v3/{path}?hash={hash}")}));
        let paths: Map<String, Value> = group_paths(&self.kinds).iter().map(entry).collect();
        json!({"paths": paths})
    }

    /// See [`v3_document`].
    #[must_use]
    pub fn v3_document(&self, path: &str) -> Option<Value> {
        let kinds: Vec<&Kind> = self.kinds.iter().filter(|k| !k.plural.is_empty() && group_path(k) == path).collect();
        (!kinds.is_empty()).then(|| {
            json!({
                "openapi": "3.0.0",
                "info": info(),
                "paths": paths::paths(&kinds, Dialect::V3),
                "components": {"schemas": definitions(&kinds, Dialect::V3, self.version)},
            })
        })
    }
}

/// Returns `/openapi/v2` as JSON.
#[must_use]
pub fn v2() -> Value {
    Documents::of(KubernetesVersion::LATEST).v2()
}

/// Returns `/openapi/v2` as protobuf (`openapi.v2.Document` of gnostic), for clients that accept
/// [`V2_PROTOBUF`].
#[must_use]
pub fn v2_protobuf() -> Vec<u8> {
    gnostic::document(&v2())
}

/// Returns `/openapi/v2` with custom resources, as JSON or as protobuf.
#[must_use]
pub fn v2_with(resources: &[(&Definition, &Version)], as_protobuf: bool) -> Vec<u8> {
    Documents::of(KubernetesVersion::LATEST).v2_with(resources, as_protobuf)
}

/// Like [`v3_document`], with the custom resources of that group and version.
#[must_use]
pub fn v3_document_with(path: &str, resources: &[(&Definition, &Version)]) -> Value {
    Documents::of(KubernetesVersion::LATEST).v3_document_with(path, resources)
}

/// Returns `/openapi/v3`: the index of the documents of all groups and versions.
#[must_use]
pub fn v3_index() -> Value {
    Documents::of(KubernetesVersion::LATEST).v3_index()
}

/// Returns `/openapi/v3/PATH` for a path in the index, such as `api/v1` or `apis/apps/v1`.
#[must_use]
pub fn v3_document(path: &str) -> Option<Value> {
    Documents::of(KubernetesVersion::LATEST).v3_document(path)
}

/// Returns `api/v1` or `apis/GROUP/VERSION`.
fn group_path(kind: &Kind) -> String {
    if kind.group.is_empty() {
        format!("api/{}", kind.version)
    } else {
        format!("apis/{}/{}", kind.group, kind.version)
    }
}

fn group_paths(kinds: &[Kind]) -> BTreeSet<String> {
    kinds.iter().filter(|k| !k.plural.is_empty()).map(group_path).collect()
}

/// Returns a hash of the table (FNV-1a over names, types and descriptions), so that clients can
/// cache documents.
fn table_hash(version: KubernetesVersion) -> String {
    let mut hash = 0xcbf2_9ce4_8422_2325_u64;
    let mut mix = |text: &str| {
        for byte in text.bytes().chain([0]) {
            hash = (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
        }
    };
    mix(env!("CARGO_PKG_VERSION"));
    mix(&version.to_string());
    for ty in &schema().types {
        mix(ty.name);
        for field in &ty.fields {
            mix(field.name);
            mix(field.docs);
            field.values.iter().for_each(|value| mix(value));
        }
    }
    format!("{hash:016X}")
}

/// Returns the types of these kinds and their subresources, and all types that they refer to.
fn definitions(kinds: &[&Kind], dialect: Dialect, version: KubernetesVersion) -> Map<String, Value> {
    let mut all = definitions::scalars(dialect);
    let mut pending: Vec<TypeId> = Vec::new();
    let mut enqueue = |name: &str| pending.extend(schema().named(name));
    for kind in kinds {
        enqueue(kind.type_name);
        for body in kind.subresources.iter().filter_map(paths::body_kind) {
            enqueue(body.type_name);
        }
    }
    ["meta.v1.DeleteOptions", "meta.v1.Status", "meta.v1.ListMeta"].into_iter().for_each(enqueue);
    let mut seen = BTreeSet::new();
    while let Some(id) = pending.pop() {
        if seen.insert(id.0) {
            let ty: &Type = schema().get(id);
            all.insert(ty.openapi_name(), definitions::definition(ty, dialect, version));
            pending.extend(ty.fields_in(version).filter_map(|f| match f.base {
                Base::Object(inner) => Some(inner),
                _ => None,
            }));
        }
    }
    for kind in kinds.iter().filter(|k| !k.plural.is_empty()) {
        let (name, list) = definitions::list(kind, dialect);
        all.insert(name, list);
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Collects every `$ref` of a document.
    fn references(value: &Value, found: &mut BTreeSet<String>) {
        match value {
            Value::Object(map) => {
                if let Some(Value::String(reference)) = map.get("$ref") {
                    found.insert(reference.clone());
                }
                map.values().for_each(|v| references(v, found));
            }
            Value::Array(list) => list.iter().for_each(|v| references(v, found)),
            _ => {}
        }
    }

    #[track_caller]
    fn no_dangling_reference(document: &Value) {
        let mut found = BTreeSet::new();
        references(document, &mut found);
        assert!(found.len() > 5);
        for reference in found {
            let pointer = reference.trim_start_matches('#');
            assert!(document.pointer(pointer).is_some(), "{reference} leads nowhere");
        }
    }

    #[test]
    fn all_references_resolve() {
        for documents in [KubernetesVersion::OLDEST, KubernetesVersion::LATEST].map(Documents::of) {
            no_dangling_reference(&documents.v2());
            for path in group_paths(&documents.kinds) {
                no_dangling_reference(&documents.v3_document(&path).expect(&path));
            }
        }
    }

    #[test]
    fn types_carry_kinds_merge_keys_and_descriptions() {
        let document = v2();
        let pod = &document["definitions"]["io.k8s.api.core.v1.Pod"];
        let kind = json!([{"group": "", "kind": "Pod", "version": "v1"}]);
        assert_eq!(pod["x-kubernetes-group-version-kind"], kind);
        let ports = &document["definitions"]["io.k8s.api.core.v1.Container"]["properties"]["ports"];
        assert_eq!(ports["x-kubernetes-patch-merge-key"], "containerPort");
        assert_eq!(ports["x-kubernetes-patch-strategy"], "merge");
        assert_eq!(ports["x-kubernetes-list-map-keys"], json!(["containerPort", "protocol"]));
        assert_eq!(ports["items"]["$ref"], "#/definitions/io.k8s.api.core.v1.ContainerPort");
        assert!(ports["description"].as_str().is_some_and(|d| d.starts_with("List of ports")));
        let volumes = &document["definitions"]["io.k8s.api.core.v1.PodSpec"]["properties"]["volumes"];
        assert_eq!(volumes["x-kubernetes-patch-strategy"], "merge,retainKeys");
    }

    #[test]
    fn nested_values_are_described_as_in_kubernetes() {
        let document = v2();
        let types = &document["definitions"];
        let extra = &types["io.k8s.api.authentication.v1.UserInfo"]["properties"]["extra"];
        assert_eq!(extra["additionalProperties"], json!({"type": "array", "items": {"type": "string"}}));
        let owners = &types["io.k8s.apimachinery.pkg.apis.meta.v1.ObjectMeta"]["properties"]["ownerReferences"];
        assert_eq!(owners["items"]["x-kubernetes-map-type"], "atomic");
    }

    #[test]
    fn patches_have_the_parameters_that_kubectl_expects() {
        let document = v3_document("apis/apps/v1").expect("apps/v1");
        let patch = &document["paths"]["/apis/apps/v1/namespaces/{namespace}/deployments/{name}"]["patch"];
        let names: Vec<&str> =
            patch["parameters"].as_array().into_iter().flatten().filter_map(|p| p["name"].as_str()).collect();
        assert!(names.contains(&"fieldValidation") && names.contains(&"dryRun"), "{names:?}");
        assert_eq!(patch["x-kubernetes-group-version-kind"]["kind"], "Deployment");
        let old = &v2()["paths"]["/api/v1/namespaces/{namespace}/pods/{name}"]["patch"];
        assert!(old["parameters"].to_string().contains("dryRun"));
    }

    #[test]
    fn subresources_name_their_own_kind() {
        let document = v3_document("api/v1").expect("api/v1");
        let eviction = &document["paths"]["/api/v1/namespaces/{namespace}/pods/{name}/eviction"]["post"];
        assert_eq!(
            eviction["x-kubernetes-group-version-kind"],
            json!({"group": "policy", "kind": "Eviction", "version": "v1"})
        );
        assert!(document["components"]["schemas"]["io.k8s.api.policy.v1.Eviction"].is_object());
    }

    #[test]
    fn the_index_lists_every_document() {
        let index = v3_index();
        let paths = index["paths"].as_object().expect("paths");
        assert!(paths.contains_key("api/v1") && paths.contains_key("apis/apps/v1"));
        for (path, entry) in paths {
            assert!(v3_document(path).is_some());
            let url = entry["serverRelativeURL"].as_str().expect("a URL");
            assert!(url.starts_with(&format!("/openapi/v3/{path}?hash=")), "{url}");
        }
        assert!(v3_document("apis/example.org/v1").is_none());
    }
}
