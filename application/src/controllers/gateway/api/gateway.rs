//! GatewayClasses, Gateways and ListenerSets.

use super::decode::{Verbatim, if_object, if_valid};
use super::reference::Reference;
use serde::Deserialize;
use serde_json::Value;
use std::collections::BTreeMap;
use steersman_domain::{LabelSelector, Str};

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct GatewayClassSpec {
    pub(crate) controller_name: Str,
    #[serde(deserialize_with = "if_object")]
    pub(crate) parameters_ref: Option<Reference>,
}

/// The spec of a Gateway or of a ListenerSet. A set has only `parent_ref` and `listeners`.
#[derive(Clone, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct GatewaySpec {
    /// The Gateway that a set extends.
    pub(crate) parent_ref: Reference,
    pub(crate) listeners: Vec<ListenerSpec>,
    pub(crate) gateway_class_name: Str,
    pub(crate) addresses: Vec<Address>,
    pub(crate) infrastructure: Infrastructure,
    #[serde(deserialize_with = "if_object")]
    pub(crate) allowed_listeners: Option<AllowedListeners>,
    pub(crate) tls: GatewayTls,
}

impl GatewaySpec {
    /// Returns how the certificates of clients are validated on a port, if they are.
    pub(crate) fn client_validation(&self, port: &Verbatim) -> Option<&ClientValidation> {
        let frontend = &self.tls.frontend;
        match frontend.per_port.iter().find(|item| item.port == *port) {
            Some(item) => item.tls.validation.as_ref(),
            None => frontend.default.validation.as_ref(),
        }
    }
}

#[derive(Clone, Default, Deserialize)]
#[serde(default)]
pub(crate) struct Address {
    #[serde(rename = "type", deserialize_with = "if_valid")]
    kind: Option<Str>,
    pub(crate) value: Str,
}

impl Address {
    /// Returns false for a host name, an IPv6 address, and any other type of address but IPv4.
    pub(crate) fn is_supported(&self) -> bool {
        self.kind.as_deref().is_none_or(|kind| kind == "IPAddress") && !self.value.contains(':')
    }
}

/// The settings for the Service of a Gateway. Its labels and annotations stay JSON, because a value that is no string
/// is reported in the status.
#[derive(Clone, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Infrastructure {
    pub(crate) labels: BTreeMap<Str, Value>,
    pub(crate) annotations: BTreeMap<Str, Value>,
    #[serde(deserialize_with = "if_object")]
    pub(crate) parameters_ref: Option<Reference>,
}

#[derive(Clone, Default, Deserialize)]
#[serde(default)]
pub(crate) struct AllowedListeners {
    pub(crate) namespaces: NamespaceRule,
}

/// The namespaces from which routes or ListenerSets may attach.
#[derive(Clone, Default, Deserialize)]
#[serde(default)]
pub(crate) struct NamespaceRule {
    #[serde(deserialize_with = "if_valid")]
    pub(crate) from: Option<Str>,
    /// A malformed selector is `None` as a whole. Without its malformed part, it would admit too many namespaces.
    #[serde(deserialize_with = "if_valid")]
    pub(crate) selector: Option<LabelSelector>,
}

#[derive(Clone, Default, Deserialize)]
#[serde(default)]
pub(crate) struct GatewayTls {
    frontend: FrontendTls,
    pub(crate) backend: GatewayBackendTls,
}

#[derive(Clone, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct GatewayBackendTls {
    pub(crate) client_certificate_ref: Option<Reference>,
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
pub(crate) struct ClientValidation {
    pub(crate) ca_certificate_refs: Vec<Reference>,
    mode: Str,
}

impl ClientValidation {
    /// Returns whether clients without a valid certificate are admitted too.
    pub(crate) fn is_optional(&self) -> bool {
        self.mode == "AllowInsecureFallback"
    }
}

#[derive(Clone, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct ListenerSpec {
    pub(crate) name: Verbatim,
    pub(crate) hostname: Verbatim,
    pub(crate) port: Verbatim,
    pub(crate) protocol: Str,
    pub(crate) tls: ListenerTls,
    pub(crate) allowed_routes: AllowedRoutes,
}

#[derive(Clone, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct ListenerTls {
    pub(crate) mode: Str,
    pub(crate) certificate_refs: Vec<Reference>,
}

#[derive(Clone, Default, Deserialize)]
#[serde(default)]
pub(crate) struct AllowedRoutes {
    pub(crate) namespaces: NamespaceRule,
    pub(crate) kinds: Vec<Reference>,
}
