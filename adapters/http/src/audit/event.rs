//! An audit event in the format of `audit.k8s.io/v1`.

use super::policy::{Level, Stage, Target};
use serde::Serialize;
use serde_json::Value;
use std::collections::BTreeMap;
use std::net::IpAddr;
use steersman_domain::{MicroTime, Uid};

/// One line of the log.
#[derive(Serialize)]
#[serde(tag = "kind", rename_all = "camelCase")]
pub(super) struct Event<'a> {
    pub(super) api_version: &'static str,
    pub(super) level: Level,
    pub(super) stage: Stage,
    pub(super) stage_timestamp: MicroTime,
    #[serde(flatten)]
    pub(super) exchange: &'a Exchange,
}

/// All that is known so far about a request and its response.
#[derive(Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Exchange {
    #[serde(rename = "auditID")]
    pub(super) id: Uid,
    #[serde(rename = "requestURI")]
    pub(super) uri: String,
    pub(super) verb: String,
    /// An empty object until the user is authenticated.
    pub(super) user: Value,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) impersonated_user: Option<Value>,
    #[serde(rename = "sourceIPs", skip_serializing_if = "Vec::is_empty")]
    pub(super) source_ips: Vec<IpAddr>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) user_agent: Option<String>,
    /// `None` for a path that is not a resource.
    #[serde(rename = "objectRef", skip_serializing_if = "Option::is_none")]
    pub(super) target: Option<Target>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) response_status: Option<ResponseStatus>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) request_object: Option<Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) response_object: Option<Value>,
    pub(super) request_received_timestamp: MicroTime,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) annotations: BTreeMap<String, String>,
}

/// The `Status` of a response. A success has only its code.
#[derive(Default, Serialize)]
pub(super) struct ResponseStatus {
    metadata: Metadata,
    #[serde(skip_serializing_if = "Option::is_none")]
    status: Option<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    reason: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    message: Option<String>,
    pub(super) code: u16,
}

/// Kubernetes writes this field even though it is always empty.
#[derive(Default, Serialize)]
struct Metadata {}

impl ResponseStatus {
    pub(super) fn failure(code: u16, reason: Option<String>, message: Option<String>) -> Self {
        ResponseStatus { metadata: Metadata {}, status: Some("Failure"), reason, message, code }
    }
}
