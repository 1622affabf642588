//! OpenAPI documents of the built-in and custom resources.

use crate::call::Call;
use crate::wire::body::Body;
use crate::wire::error::bytes_response;
use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Response, StatusCode, header};
use parking_lot::Mutex;
use serde_json::json;
use std::collections::BTreeMap;
use std::sync::LazyLock;
use steersman_apiserver::definitions::CustomKind;
use steersman_apiserver::informer::Objects;
use steersman_apiserver::status::Failure;
use steersman_domain::KubernetesVersion;
use steersman_kubernetes::custom::{Definition, Version};
use steersman_kubernetes::openapi::{self, Documents};

/// Serialized documents by version of Kubernetes and name, each with the hash of the definitions in it. They are built
/// at the first request. They depend on nothing else, so all clusters of a process share them.
static DOCUMENTS: LazyLock<Mutex<BTreeMap<String, (u64, Bytes)>>> = LazyLock::new(Mutex::default);

/// The custom resources of one document.
#[derive(Default)]
struct Published<'a> {
    resources: Vec<(&'a Definition, &'a Version)>,
    hash: u64,
}

impl<'a> Published<'a> {
    fn add(&mut self, kind: &'a CustomKind, version: &'a Version) {
        self.resources.push((&kind.spec, version));
        self.hash = fnv(&[self.hash.to_le_bytes(), kind.hash().to_le_bytes()].concat());
    }
}

/// Returns the custom resources by the path of their document of version 3.
fn by_path(definitions: &Objects<CustomKind>) -> BTreeMap<String, Published<'_>> {
    let mut all = BTreeMap::<_, Published<'_>>::new();
    for kind in definitions.values() {
        for (_, version) in kind.served() {
            all.entry(format!("apis/{}/{}", kind.spec.group, version.name)).or_default().add(kind, version);
        }
    }
    all
}

impl Call<'_> {
    /// Returns the OpenAPI document of version 2, as JSON or protobuf.
    pub(crate) async fn openapi_v2(&self) -> Result<Response<Body>, Failure> {
        let mut accepted = self.headers.get_all(header::ACCEPT).iter().filter_map(|value| value.to_str().ok());
        let protobuf = accepted.any(|value| value.contains("application/com.github.proto-openapi.spec.v2"));
        let (name, media_type) = if protobuf { ("v2.pb", openapi::V2_PROTOBUF) } else { ("v2", "application/json") };
        let definitions = self.server().definitions().await?;
        let mut custom = Published::default();
        for kind in definitions.values() {
            kind.served().for_each(|(_, version)| custom.add(kind, version));
        }
        let served = self.api().kubernetes_version();
        let bytes = cached_document(served, name, custom.hash, |all| Some(all.v2_with(&custom.resources, protobuf)));
        Ok(etag_response(self.headers, media_type, bytes.unwrap_or_default()))
    }

    /// Returns an OpenAPI document of version 3, or their index if the path is empty.
    pub(crate) async fn openapi_v3(&self, path: &str) -> Result<Response<Body>, Failure> {
        self.accepted_format()?;
        let definitions = self.server().definitions().await?;
        let custom = by_path(&definitions);
        let served = self.api().kubernetes_version();
        let bytes = match custom.get(path) {
            // Clients cache these by their URL, and a copy here would outlive its definition.
            Some(custom) => Some(Documents::of(served).v3_document_with(path, &custom.resources).to_string().into()),
            None if path.is_empty() => {
                let hash = custom.values().fold(0, |hash: u64, custom| hash.rotate_left(1) ^ custom.hash);
                cached_document(served, "v3", hash, |all| Some(index(all, &custom)))
            }
            None => {
                cached_document(served, &format!("v3/{path}"), 0, |all| Some(all.v3_document(path)?.to_string().into()))
            }
        };
        Ok(etag_response(self.headers, "application/json", bytes.ok_or_else(Failure::no_such_path)?))
    }
}

fn index(documents: &Documents, custom: &BTreeMap<String, Published<'_>>) -> Vec<u8> {
    let mut index = documents.v3_index();
    for (path, Published { hash, .. }) in custom {
        index["paths"][path] = json!({"serverRelativeURL": format!("/openapi/v3/{path}?hash={hash:016X}")});
    }
    index.to_string().into_bytes()
}

fn cached_document(
    served: KubernetesVersion,
    name: &str,
    hash: u64,
    build: impl FnOnce(&Documents) -> Option<Vec<u8>>,
) -> Option<Bytes> {
    let key = format!("{served}/{name}");
    let mut documents = DOCUMENTS.lock();
    if let Some((_, bytes)) = documents.get(&key).filter(|(cached, _)| *cached == hash) {
        return Some(bytes.clone());
    }
    let bytes = Bytes::from(build(&Documents::of(served))?);
    documents.insert(key, (hash, bytes.clone()));
    Some(bytes)
}

/// Returns the FNV-1a hash.
fn fnv(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, |hash, byte| (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3))
}

/// Returns a document with its ETag, or "not modified" if the client's copy is current. The ETag
/// consists of the length and FNV-1a hash of the bytes.
fn etag_response(headers: &HeaderMap, media_type: &'static str, bytes: Bytes) -> Response<Body> {
    let tag = format!("\"{:x}-{:x}\"", bytes.len(), fnv(&bytes));
    let not_modified = headers.get_all(header::IF_NONE_MATCH).iter().any(|v| v.as_bytes() == tag.as_bytes());
    let mut response = if not_modified {
        let mut response = Response::new(Body::empty());
        *response.status_mut() = StatusCode::NOT_MODIFIED;
        response
    } else {
        bytes_response(StatusCode::OK, media_type, bytes)
    };
    if let Ok(value) = HeaderValue::from_str(&tag) {
        response.headers_mut().insert(header::ETAG, value);
    }
    // The representation depends on the request's Accept header.
    response.headers_mut().insert(header::VARY, HeaderValue::from_static("Accept"));
    response
}
