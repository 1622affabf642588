//! The kinds that extend the API through another server: webhook configurations and APIServices.

use super::decode::{WithJson, if_object, if_valid};
use crate::Str;
use serde::Deserialize;

/// A MutatingWebhookConfiguration or a ValidatingWebhookConfiguration.
#[derive(Default, Deserialize)]
#[serde(default)]
pub struct WebhookConfiguration {
    pub webhooks: Vec<WebhookSpec>,
}

/// One webhook in a configuration. The fields that select which requests it receives are left out.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct WebhookSpec {
    pub name: String,
    pub client_config: WithJson<ClientConfigSpec>,
    failure_policy: Str,
    reinvocation_policy: Str,
    #[serde(deserialize_with = "if_valid")]
    pub timeout_seconds: Option<u64>,
    pub admission_review_versions: Vec<Str>,
}

impl WebhookSpec {
    /// Returns whether the API accepts a request even if the webhook cannot be called.
    pub fn ignores_failure(&self) -> bool {
        self.failure_policy == "Ignore"
    }

    /// Returns whether the webhook is called again after later ones have changed the object.
    pub fn is_reinvoked(&self) -> bool {
        self.reinvocation_policy == "IfNeeded"
    }
}

/// The location of a server: the `clientConfig` of a webhook, or the spec of an APIService.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ClientConfigSpec {
    #[serde(deserialize_with = "if_valid")]
    pub url: Option<String>,
    /// This is absent if a webhook is called by its URL, or if the API server itself serves an APIService.
    #[serde(deserialize_with = "if_object")]
    pub service: Option<ServiceReference>,
    /// Certificates as PEM, in base64.
    pub ca_bundle: String,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub struct ServiceReference {
    pub namespace: String,
    pub name: String,
    #[serde(deserialize_with = "if_valid")]
    pub port: Option<u16>,
    pub path: String,
}
