//! HTTPRoutes, GRPCRoutes and TLSRoutes. The three kinds share their structs, and each uses a subset of the fields.

use super::reference::Reference;
use crate::Str;
use crate::views::decode::{Verbatim, WithJson, decode, if_valid};
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::Value;

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct RouteSpec {
    /// The status repeats each of these references as it was written.
    pub parent_refs: Vec<WithJson<Reference>>,
    pub hostnames: Vec<Str>,
    pub rules: Vec<RuleSpec>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct RuleSpec {
    pub matches: Vec<MatchSpec>,
    pub filters: Vec<FilterSpec>,
    pub backend_refs: Vec<BackendRef>,
    pub timeouts: Option<TimeoutsSpec>,
    pub retry: Option<IgnoredAny>,
    pub session_persistence: Option<IgnoredAny>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub struct BackendRef {
    /// Serde decodes a flattened struct strictly. That cannot fail here, because every field of `Reference` accepts any
    /// value.
    #[serde(flatten)]
    pub reference: Reference,
    #[serde(deserialize_with = "if_valid")]
    pub weight: Option<u32>,
    pub filters: Vec<FilterSpec>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct TimeoutsSpec {
    pub request: Str,
    pub backend_request: Str,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct MatchSpec {
    pub path: PathSpec,
    pub method: Method,
    pub headers: Vec<ValueMatch>,
    pub query_params: Vec<ValueMatch>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub struct PathSpec {
    #[serde(rename = "type")]
    pub kind: Str,
    #[serde(deserialize_with = "if_valid")]
    pub value: Option<Str>,
}

/// A match's `method` field, which is a string in an HTTPRoute and an object in a GRPCRoute.
#[derive(Default, Deserialize)]
#[serde(from = "Value")]
pub enum Method {
    #[default]
    Any,
    Http(Str),
    Grpc(GrpcMethod),
}

impl From<Value> for Method {
    fn from(json: Value) -> Self {
        match json {
            Value::String(method) => Method::Http(method.into()),
            Value::Object(_) => Method::Grpc(decode(&json)),
            _ => Method::Any,
        }
    }
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub struct GrpcMethod {
    #[serde(rename = "type")]
    pub kind: Str,
    #[serde(deserialize_with = "if_valid")]
    pub service: Option<Str>,
    #[serde(deserialize_with = "if_valid")]
    pub method: Option<Str>,
}

/// A condition on a header or query parameter.
#[derive(Default, Deserialize)]
#[serde(default)]
pub struct ValueMatch {
    #[serde(rename = "type")]
    pub kind: Str,
    pub name: Str,
    pub value: Str,
}

/// A filter. Its type says which of the other fields applies.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct FilterSpec {
    #[serde(rename = "type")]
    pub kind: Str,
    pub request_header_modifier: HeaderModifier,
    pub response_header_modifier: HeaderModifier,
    pub request_redirect: RedirectSpec,
    pub url_rewrite: RewriteSpec,
    pub request_mirror: MirrorSpec,
    pub cors: CorsSpec,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub struct HeaderModifier {
    pub set: Vec<Header>,
    pub add: Vec<Header>,
    pub remove: Vec<Str>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub struct Header {
    pub name: Verbatim,
    pub value: Str,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct RedirectSpec {
    #[serde(deserialize_with = "if_valid")]
    pub status_code: Option<u16>,
    #[serde(deserialize_with = "if_valid")]
    pub scheme: Option<Str>,
    #[serde(deserialize_with = "if_valid")]
    pub hostname: Option<Str>,
    #[serde(deserialize_with = "if_valid")]
    pub port: Option<u16>,
    pub path: PathModifier,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub struct RewriteSpec {
    #[serde(deserialize_with = "if_valid")]
    pub hostname: Option<Str>,
    pub path: PathModifier,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct PathModifier {
    #[serde(deserialize_with = "if_valid")]
    pub replace_full_path: Option<Str>,
    #[serde(deserialize_with = "if_valid")]
    pub replace_prefix_match: Option<Str>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct MirrorSpec {
    pub backend_ref: Reference,
    #[serde(deserialize_with = "if_valid")]
    pub percent: Option<u32>,
    pub fraction: Fraction,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub struct Fraction {
    #[serde(deserialize_with = "if_valid")]
    pub numerator: Option<u32>,
    #[serde(deserialize_with = "if_valid")]
    pub denominator: Option<u32>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct CorsSpec {
    /// Kept verbatim so that a non-string item does not turn into the empty origin.
    pub allow_origins: Vec<Verbatim>,
    pub allow_methods: Vec<Str>,
    pub allow_headers: Vec<Str>,
    pub expose_headers: Vec<Str>,
    pub allow_credentials: bool,
    #[serde(deserialize_with = "if_valid")]
    pub max_age: Option<u64>,
}
