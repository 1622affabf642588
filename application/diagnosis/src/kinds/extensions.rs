//! The kinds that extend the API with the help of a Service: webhook configurations and APIServices.

use super::{lenient, lenient_list};
use serde::Deserialize;
use steersman_domain::Str;

/// A MutatingWebhookConfiguration or a ValidatingWebhookConfiguration.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct WebhookConfiguration {
    #[serde(deserialize_with = "lenient_list")]
    pub(crate) webhooks: Vec<Webhook>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Webhook {
    #[serde(deserialize_with = "lenient")]
    pub(crate) name: Str,
    #[serde(deserialize_with = "lenient")]
    pub(crate) client_config: ClientConfig,
    /// With `Ignore`, the API accepts a request although the webhook cannot be called.
    #[serde(deserialize_with = "lenient")]
    pub(crate) failure_policy: Str,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct ClientConfig {
    #[serde(deserialize_with = "lenient")]
    pub(crate) service: ServiceReference,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct ApiService {
    #[serde(deserialize_with = "lenient")]
    pub(crate) spec: ApiServiceSpec,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct ApiServiceSpec {
    #[serde(deserialize_with = "lenient")]
    pub(crate) service: ServiceReference,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct ServiceReference {
    #[serde(deserialize_with = "lenient")]
    pub(crate) namespace: Str,
    /// This is absent if a webhook is called by its URL, or if the API server itself serves an APIService.
    #[serde(deserialize_with = "lenient")]
    pub(crate) name: Option<Str>,
}
