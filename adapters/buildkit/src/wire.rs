//! The messages of BuildKit's control API and session services, with the fields that this client uses. The numbers are
//! those of BuildKit 0.35 and of containerd's content service. On the wire, a `oneof` is the same as optional fields, and
//! an enum is a number.

use bytes::Bytes;
use prost::Message;
use std::collections::BTreeMap;

/// A message without fields, or one whose fields are not read.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Empty {}

/// A part of a tunnel, or the value of a secret.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Data {
    #[prost(bytes = "bytes", tag = "1")]
    pub(crate) data: Bytes,
}

/// A request that only names a build, secret, SSH agent, registry or blob.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Name {
    #[prost(string, tag = "1")]
    pub(crate) name: String,
}

/// The response to a health check.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Serving {
    #[prost(int32, tag = "1")]
    pub(crate) status: i32,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct SolveRequest {
    #[prost(string, tag = "1")]
    pub(crate) reference: String,
    #[prost(string, tag = "5")]
    pub(crate) session: String,
    #[prost(string, tag = "6")]
    pub(crate) frontend: String,
    #[prost(btree_map = "string, string", tag = "7")]
    pub(crate) frontend_attributes: BTreeMap<String, String>,
    #[prost(message, optional, tag = "8")]
    pub(crate) cache: Option<CacheOptions>,
    #[prost(string, repeated, tag = "9")]
    pub(crate) entitlements: Vec<String>,
    #[prost(message, repeated, tag = "13")]
    pub(crate) exporters: Vec<Plugin>,
    #[prost(string, tag = "15")]
    pub(crate) policy_session: String,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct CacheOptions {
    #[prost(message, repeated, tag = "5")]
    pub(crate) imports: Vec<Plugin>,
}

/// An exporter or a cache backend.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Plugin {
    #[prost(string, tag = "1")]
    pub(crate) kind: String,
    #[prost(btree_map = "string, string", tag = "2")]
    pub(crate) attributes: BTreeMap<String, String>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct SolveResponse {
    #[prost(btree_map = "string, string", tag = "1")]
    pub(crate) exported: BTreeMap<String, String>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Status {
    #[prost(message, repeated, tag = "1")]
    pub(crate) steps: Vec<Step>,
    #[prost(message, repeated, tag = "2")]
    pub(crate) tasks: Vec<Task>,
    #[prost(message, repeated, tag = "3")]
    pub(crate) logs: Vec<Log>,
    #[prost(message, repeated, tag = "4")]
    pub(crate) warnings: Vec<Warning>,
}

/// BuildKit calls this a vertex.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Step {
    #[prost(string, tag = "1")]
    pub(crate) digest: String,
    #[prost(string, tag = "3")]
    pub(crate) name: String,
    #[prost(bool, tag = "4")]
    pub(crate) is_cached: bool,
    #[prost(message, optional, tag = "5")]
    pub(crate) started: Option<Timestamp>,
    #[prost(message, optional, tag = "6")]
    pub(crate) completed: Option<Timestamp>,
    #[prost(string, tag = "7")]
    pub(crate) error: String,
}

/// A part of a step, such as one layer's download.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Task {
    #[prost(string, tag = "1")]
    pub(crate) id: String,
    #[prost(string, tag = "2")]
    pub(crate) step: String,
    #[prost(int64, tag = "4")]
    pub(crate) current: i64,
    #[prost(int64, tag = "5")]
    pub(crate) total: i64,
    #[prost(message, optional, tag = "8")]
    pub(crate) completed: Option<Timestamp>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Log {
    #[prost(string, tag = "1")]
    pub(crate) step: String,
    #[prost(bytes = "bytes", tag = "4")]
    pub(crate) text: Bytes,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Warning {
    #[prost(bytes = "bytes", tag = "3")]
    pub(crate) summary: Bytes,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Timestamp {
    #[prost(int64, tag = "1")]
    pub(crate) seconds: i64,
    #[prost(int32, tag = "2")]
    pub(crate) nanos: i32,
}

/// A message of the file transfer protocol.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Packet {
    #[prost(int32, tag = "1")]
    pub(crate) kind: i32,
    #[prost(message, optional, tag = "2")]
    pub(crate) stat: Option<Stat>,
    /// The file's position in the listing.
    #[prost(uint32, tag = "3")]
    pub(crate) id: u32,
    #[prost(bytes = "bytes", tag = "4")]
    pub(crate) data: Bytes,
}

/// A file in a context. Its owner is left out, which makes it root.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Stat {
    #[prost(bytes = "bytes", tag = "1")]
    pub(crate) path: Bytes,
    /// Go's `FileMode`.
    #[prost(uint32, tag = "2")]
    pub(crate) mode: u32,
    #[prost(int64, tag = "5")]
    pub(crate) size: i64,
    #[prost(int64, tag = "6")]
    pub(crate) modified_nanos: i64,
    #[prost(bytes = "bytes", tag = "7")]
    pub(crate) link_target: Bytes,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Credentials {
    #[prost(string, tag = "1")]
    pub(crate) username: String,
    #[prost(string, tag = "2")]
    pub(crate) secret: String,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct PolicyRequest {
    #[prost(message, optional, tag = "1")]
    pub(crate) platform: Option<Platform>,
    #[prost(message, optional, tag = "2")]
    pub(crate) resolved: Option<ResolvedSource>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Platform {
    #[prost(string, tag = "1")]
    pub(crate) architecture: String,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct ResolvedSource {
    #[prost(message, optional, tag = "1")]
    pub(crate) source: Option<Source>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Source {
    #[prost(string, tag = "1")]
    pub(crate) identifier: String,
    #[prost(btree_map = "string, string", tag = "2")]
    pub(crate) attributes: BTreeMap<String, String>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct PolicyResponse {
    #[prost(message, optional, tag = "1")]
    pub(crate) decision: Option<Decision>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Decision {
    #[prost(int32, tag = "1")]
    pub(crate) action: i32,
    #[prost(message, optional, tag = "3")]
    pub(crate) update: Option<Source>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct InfoResponse {
    #[prost(message, optional, tag = "1")]
    pub(crate) info: Option<BlobInfo>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct BlobInfo {
    #[prost(string, tag = "1")]
    pub(crate) digest: String,
    #[prost(int64, tag = "2")]
    pub(crate) size: i64,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct ReadRequest {
    #[prost(string, tag = "1")]
    pub(crate) digest: String,
    #[prost(int64, tag = "2")]
    pub(crate) offset: i64,
    /// Zero reads to the end.
    #[prost(int64, tag = "3")]
    pub(crate) size: i64,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct ReadResponse {
    #[prost(int64, tag = "1")]
    pub(crate) offset: i64,
    #[prost(bytes = "bytes", tag = "2")]
    pub(crate) data: Bytes,
}
