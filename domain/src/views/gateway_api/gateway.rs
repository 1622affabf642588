//! GatewayClasses, Gateways and ListenerSets.

use super::reference::Reference;
use crate::views::decode::{Verbatim, if_object, if_valid};
use crate::{LabelSelector, Str};
use serde::Deserialize;
use serde_json::Value;
use std::collections::BTreeMap;

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct GatewayClassSpec {
    pub controller_name: Str,
    #[serde(deserialize_with = "if_object")]
    pub parameters_ref: Option<Reference>,
}

/// The spec of a Gateway or a ListenerSet. A ListenerSet only has `parent_ref` and `listeners`.
#[derive(Clone, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct GatewaySpec {
    /// The Gateway that a ListenerSet extends.
    pub parent_ref: Reference,
    pub listeners: Vec<ListenerSpec>,
    pub gateway_class_name: Str,
    pub addresses: Vec<Address>,
    pub infrastructure: Infrastructure,
    #[serde(deserialize_with = "if_object")]
    pub allowed_listeners: Option<AllowedListeners>,
    pub tls: GatewayTls,
}

impl GatewaySpec {
    /// Returns how client certificates are validated on a port, if at all.
    pub fn client_validation(&self, port: &Verbatim) -> Option<&ClientValidation> {
        let frontend = &self.tls.frontend;
        match frontend.per_port.iter().find(|item| item.port == *port) {
            Some(item) => item.tls.validation.as_ref(),
            None => frontend.default.validation.as_ref(),
        }
    }
}

#[derive(Clone, Default, Deserialize)]
#[serde(default)]
pub struct Address {
    #[serde(rename = "type", deserialize_with = "if_valid")]
    kind: Option<Str>,
    pub value: Str,
}

impl Address {
    /// Returns whether this is an IPv4 address. Host names, IPv6 addresses and other address types are not supported.
    pub fn is_supported(&self) -> bool {
        self.kind.as_deref().is_none_or(|kind| kind == "IPAddress") && !self.value.contains(':')
    }
}

/// The settings for a Gateway's Service. Its labels and annotations are kept as JSON, because non-string values have to
/// be reported in the status.
#[derive(Clone, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Infrastructure {
    pub labels: BTreeMap<Str, Value>,
    pub annotations: BTreeMap<Str, Value>,
    #[serde(deserialize_with = "if_object")]
    pub parameters_ref: Option<Reference>,
}

#[derive(Clone, Default, Deserialize)]
#[serde(default)]
pub struct AllowedListeners {
    pub namespaces: NamespaceRule,
}

/// The namespaces from which routes or ListenerSets may attach.
#[derive(Clone, Default, Deserialize)]
#[serde(default)]
pub struct NamespaceRule {
    #[serde(deserialize_with = "if_valid")]
    pub from: Option<Str>,
    /// `None` if any part of the selector is malformed. Dropping just the malformed part would admit too many
    /// namespaces.
    #[serde(deserialize_with = "if_valid")]
    pub selector: Option<LabelSelector>,
}

#[derive(Clone, Default, Deserialize)]
#[serde(default)]
pub struct GatewayTls {
    frontend: FrontendTls,
    pub backend: GatewayBackendTls,
}

#[derive(Clone, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct GatewayBackendTls {
    pub client_certificate_ref: Option<Reference>,
}

#[derive(Clone, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct FrontendTls {
    default: TlsConfig,
    per_port: Vec<TlsPortConfig>,
}

#[derive(Clone, Default, Deserialize)]
#[serde(default)]
struct TlsPortConfig {
    port: Verbatim,
    tls: TlsConfig,
}

#[derive(Clone, Default, Deserialize)]
#[serde(default)]
struct TlsConfig {
    validation: Option<ClientValidation>,
}

#[derive(Clone, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ClientValidation {
    pub ca_certificate_refs: Vec<Reference>,
    mode: Str,
}

impl ClientValidation {
    /// Returns whether clients without a valid certificate are admitted too.
    pub fn is_optional(&self) -> bool {
        self.mode == "AllowInsecureFallback"
    }
}

#[derive(Clone, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ListenerSpec {
    pub name: Verbatim,
    pub hostname: Verbatim,
    pub port: Verbatim,
    pub protocol: Str,
    pub tls: ListenerTls,
    pub allowed_routes: AllowedRoutes,
}

#[derive(Clone, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ListenerTls {
    pub mode: Str,
    pub certificate_refs: Vec<Reference>,
}

#[derive(Clone, Default, Deserialize)]
#[serde(default)]
pub struct AllowedRoutes {
    pub namespaces: NamespaceRule,
    pub kinds: Vec<Reference>,
}
