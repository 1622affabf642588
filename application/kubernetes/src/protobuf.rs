//! Kubernetes' protobuf. A body has the magic bytes `k8s\0`, a `runtime.Unknown`
//! envelope with the kind, and the object. Bodies are decoded to JSON by the field numbers in the
//! field table.
//!
//! Kubernetes' encoder writes all non-pointer fields even if they are empty. Zeros therefore count
//! as absent, except in pointer fields. An [`Encoder`] writes lists and watch events.

mod decode;
mod encode;
mod json_schema;
mod response;
mod wire;

use crate::schema::{Gvk, schema};
pub use response::Encoder;
use serde_json::Value;
pub(crate) use wire::Writer;
use wire::{Reader, WireValue};

/// Media type of Kubernetes' protobuf bodies.
pub const MEDIA_TYPE: &str = "application/vnd.kubernetes.protobuf";
/// Start of every body.
const MAGIC: &[u8] = b"k8s\0";

/// Decoding errors. All are client errors (400).
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ProtobufError {
    /// The body does not start with the magic bytes.
    #[error("the body is not Kubernetes protobuf: it does not start with \"k8s\\0\"")]
    NotKubernetes,
    /// The kind in the envelope is not served.
    #[error("unknown kind {kind:?} in version {api_version:?}")]
    UnknownKind {
        /// `apiVersion` of the envelope.
        api_version: String,
        /// Kind of the envelope.
        kind: String,
    },
    /// The content encoding is not supported.
    #[error("unsupported content encoding {0:?}: send the body without one")]
    Encoding(String),
    /// Invalid message.
    #[error("invalid protobuf: {path}: {problem}")]
    Invalid {
        /// Field or message in which the error occurred.
        path: String,
        /// Description of the error.
        problem: String,
    },
}

/// Returns whether a body starts with the magic bytes of Kubernetes' protobuf.
#[must_use]
pub fn is_protobuf(body: &[u8]) -> bool {
    body.starts_with(MAGIC)
}

/// Decodes a body to JSON with `apiVersion` and `kind`. Unknown fields are skipped, as usual in
/// protobuf.
///
/// # Errors
/// See [`ProtobufError`]. No body can cause a panic, or use more memory than a small multiple of
/// its size.
pub fn decode(body: &[u8]) -> Result<Value, ProtobufError> {
    let raw = body.strip_prefix(MAGIC).ok_or(ProtobufError::NotKubernetes)?;
    let envelope = Envelope::read(raw)?;
    if !envelope.content_encoding.is_empty() {
        return Err(ProtobufError::Encoding(envelope.content_encoding.to_owned()));
    }
    let gvk = Gvk::from_api_version(envelope.api_version, envelope.kind);
    let Some(id) = schema().of_kind(gvk) else {
        let api_version = envelope.api_version.to_owned();
        let kind = envelope.kind.to_owned();
        return Err(ProtobufError::UnknownKind { api_version, kind });
    };
    let mut object = match envelope.content_type {
        "" | MEDIA_TYPE => decode::message(id, envelope.raw)?,
        "application/json" => serde_json::from_slice(envelope.raw).map_err(|e| invalid("raw", &e.to_string()))?,
        other => return Err(ProtobufError::Encoding(other.to_owned())),
    };
    let Value::Object(map) = &mut object else {
        return Err(invalid("raw", "expected an object"));
    };
    map.insert("apiVersion".to_owned(), Value::from(envelope.api_version));
    map.insert("kind".to_owned(), Value::from(envelope.kind));
    Ok(object)
}

fn invalid(path: &str, problem: &str) -> ProtobufError {
    ProtobufError::Invalid { path: path.to_owned(), problem: problem.to_owned() }
}

/// `k8s.io.apimachinery.pkg.runtime.Unknown`.
#[derive(Default)]
struct Envelope<'a> {
    api_version: &'a str,
    kind: &'a str,
    raw: &'a [u8],
    content_encoding: &'a str,
    content_type: &'a str,
}

impl<'a> Envelope<'a> {
    fn read(bytes: &'a [u8]) -> Result<Self, ProtobufError> {
        let bad = |problem: &'static str| invalid("the envelope", problem);
        let text = |bytes: &'a [u8]| std::str::from_utf8(bytes).map_err(|_| bad("invalid UTF-8"));
        let mut envelope = Self::default();
        let mut reader = Reader::new(bytes);
        while let Some((number, value)) = reader.next().map_err(bad)? {
            match (number, value) {
                (1, WireValue::Bytes(meta)) => {
                    let mut inner = Reader::new(meta);
                    while let Some((number, value)) = inner.next().map_err(bad)? {
                        match (number, value) {
                            (1, WireValue::Bytes(bytes)) => envelope.api_version = text(bytes)?,
                            (2, WireValue::Bytes(bytes)) => envelope.kind = text(bytes)?,
                            _ => {}
                        }
                    }
                }
                (2, WireValue::Bytes(bytes)) => envelope.raw = bytes,
                (3, WireValue::Bytes(bytes)) => envelope.content_encoding = text(bytes)?,
                (4, WireValue::Bytes(bytes)) => envelope.content_type = text(bytes)?,
                _ => {}
            }
        }
        Ok(envelope)
    }
}

#[cfg(test)]
mod tests;
