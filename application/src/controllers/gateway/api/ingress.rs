//! Ingresses and IngressClasses.

use super::decode::{Verbatim, if_object, if_valid};
use serde::Deserialize;
use serde_json::Value;
use steersman_domain::Str;

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct IngressClassSpec {
    pub(crate) controller: Str,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct IngressSpec {
    #[serde(deserialize_with = "if_valid")]
    pub(crate) ingress_class_name: Option<Str>,
    #[serde(deserialize_with = "if_object")]
    pub(crate) default_backend: Option<IngressBackend>,
    pub(crate) rules: Vec<IngressRule>,
    pub(crate) tls: Vec<IngressTls>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct IngressRule {
    /// Empty for a rule that applies to all hosts.
    pub(crate) host: Str,
    pub(crate) http: HttpRule,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct HttpRule {
    pub(crate) paths: Vec<IngressPath>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct IngressPath {
    pub(crate) path: Str,
    pub(crate) path_type: Str,
    pub(crate) backend: IngressBackend,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct IngressBackend {
    /// `None` if the backend is a `resource`.
    pub(crate) service: Option<ServiceBackend>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct ServiceBackend {
    pub(crate) name: Str,
    pub(crate) port: BackendPort,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct BackendPort {
    name: Verbatim,
    number: Verbatim,
}

impl BackendPort {
    pub(crate) fn name_or_number(&self) -> &Verbatim {
        if self.name.as_str().is_some() { &self.name } else { &self.number }
    }
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct IngressTls {
    pub(crate) hosts: Vec<Str>,
    pub(crate) secret_name: Str,
}

/// The status that an Ingress has now.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct StoredIngressStatus {
    pub(crate) load_balancer: StoredLoadBalancer,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct StoredLoadBalancer {
    /// The list of addresses. It stays JSON, so that a comparison also sees the fields that another program has added.
    pub(crate) ingress: Value,
}

/// An item of `metadata.managedFields`.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct ManagedFieldsEntry {
    pub(crate) manager: Str,
    pub(crate) subresource: Str,
}
