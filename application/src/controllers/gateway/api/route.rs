//! HTTPRoutes, GRPCRoutes and TLSRoutes. The three kinds share their structs, and each uses a subset of the fields.

use super::decode::{Verbatim, WithJson, decode, if_valid};
use super::reference::Reference;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::Value;
use steersman_domain::Str;

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct RouteSpec {
    /// The status repeats each of these references as it was written.
    pub(crate) parent_refs: Vec<WithJson<Reference>>,
    pub(crate) hostnames: Vec<Str>,
    pub(crate) rules: Vec<RuleSpec>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct RuleSpec {
    pub(crate) matches: Vec<MatchSpec>,
    pub(crate) filters: Vec<FilterSpec>,
    pub(crate) backend_refs: Vec<BackendRef>,
    pub(crate) timeouts: Option<TimeoutsSpec>,
    pub(crate) retry: Option<IgnoredAny>,
    pub(crate) session_persistence: Option<IgnoredAny>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct BackendRef {
    /// Serde decodes a flattened struct strictly. That cannot fail here, since each of its fields accepts any value.
    #[serde(flatten)]
    pub(crate) reference: Reference,
    #[serde(deserialize_with = "if_valid")]
    pub(crate) weight: Option<u32>,
    pub(crate) filters: Vec<FilterSpec>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct TimeoutsSpec {
    pub(crate) request: Str,
    pub(crate) backend_request: Str,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct MatchSpec {
    pub(crate) path: PathSpec,
    pub(crate) method: Method,
    pub(crate) headers: Vec<ValueMatch>,
    pub(crate) query_params: Vec<ValueMatch>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct PathSpec {
    #[serde(rename = "type")]
    pub(crate) kind: Str,
    #[serde(deserialize_with = "if_valid")]
    pub(crate) value: Option<Str>,
}

/// The field `method` of a match, which is a string in an HTTPRoute and an object in a GRPCRoute.
#[derive(Default, Deserialize)]
#[serde(from = "Value")]
pub(crate) enum Method {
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
pub(crate) struct GrpcMethod {
    #[serde(rename = "type")]
    pub(crate) kind: Str,
    #[serde(deserialize_with = "if_valid")]
    pub(crate) service: Option<Str>,
    #[serde(deserialize_with = "if_valid")]
    pub(crate) method: Option<Str>,
}

/// A condition for a header or for a parameter of the query.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct ValueMatch {
    #[serde(rename = "type")]
    pub(crate) kind: Str,
    pub(crate) name: Str,
    pub(crate) value: Str,
}

/// A filter. Its type says which of the other fields applies.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct FilterSpec {
    #[serde(rename = "type")]
    pub(crate) kind: Str,
    pub(crate) request_header_modifier: HeaderModifier,
    pub(crate) response_header_modifier: HeaderModifier,
    pub(crate) request_redirect: RedirectSpec,
    pub(crate) url_rewrite: RewriteSpec,
    pub(crate) request_mirror: MirrorSpec,
    pub(crate) cors: CorsSpec,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct HeaderModifier {
    pub(crate) set: Vec<Header>,
    pub(crate) add: Vec<Header>,
    pub(crate) remove: Vec<Str>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct Header {
    pub(crate) name: Verbatim,
    pub(crate) value: Str,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct RedirectSpec {
    #[serde(deserialize_with = "if_valid")]
    pub(crate) status_code: Option<u16>,
    #[serde(deserialize_with = "if_valid")]
    pub(crate) scheme: Option<Str>,
    #[serde(deserialize_with = "if_valid")]
    pub(crate) hostname: Option<Str>,
    #[serde(deserialize_with = "if_valid")]
    pub(crate) port: Option<u16>,
    pub(crate) path: PathModifier,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct RewriteSpec {
    #[serde(deserialize_with = "if_valid")]
    pub(crate) hostname: Option<Str>,
    pub(crate) path: PathModifier,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct PathModifier {
    #[serde(deserialize_with = "if_valid")]
    pub(crate) replace_full_path: Option<Str>,
    #[serde(deserialize_with = "if_valid")]
    pub(crate) replace_prefix_match: Option<Str>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct MirrorSpec {
    pub(crate) backend_ref: Reference,
    #[serde(deserialize_with = "if_valid")]
    pub(crate) percent: Option<u32>,
    pub(crate) fraction: Fraction,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct Fraction {
    #[serde(deserialize_with = "if_valid")]
    pub(crate) numerator: Option<u32>,
    #[serde(deserialize_with = "if_valid")]
    pub(crate) denominator: Option<u32>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct CorsSpec {
    /// An item that is no string must not become the empty origin.
    pub(crate) allow_origins: Vec<Verbatim>,
    pub(crate) allow_methods: Vec<Str>,
    pub(crate) allow_headers: Vec<Str>,
    pub(crate) expose_headers: Vec<Str>,
    pub(crate) allow_credentials: bool,
    #[serde(deserialize_with = "if_valid")]
    pub(crate) max_age: Option<u64>,
}
