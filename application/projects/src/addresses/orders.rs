//! The certificates that ACME is to issue for an Ingress. A new Ingress lacks them for some seconds, which is no failure.

use crate::api::{ApiClient, ApiRequest};
use crate::typed;
use serde::Deserialize;
use steersman_application::network::trace::Step;
use steersman_domain::Event;

/// A certificate that the cluster orders.
#[derive(Deserialize)]
pub(super) struct Order {
    secret: String,
    hosts: Vec<String>,
}

impl Order {
    /// Returns whether a step fails only until this certificate is issued.
    pub(super) fn resolves(&self, step: &Step, namespace: &str) -> bool {
        let names = [format!("Secret {namespace}/{} ", self.secret), format!("Secret {} ", self.secret)];
        step.reason == "InvalidCertificate" && names.iter().any(|name| step.message.contains(name))
    }

    pub(super) fn line(&self, ingress: &str) -> String {
        let hosts = self.hosts.join(", ");
        format!(
            "  the certificate for {hosts} is being ordered: if HTTPS keeps failing, see `steer why ingress/{ingress}`"
        )
    }
}

/// Returns the failure of the last attempt to get a certificate for an Ingress, if this user may read its Events.
pub(super) async fn last_failure(api: &ApiClient, namespace: &str, ingress: &str) -> Option<Step> {
    let selector = format!("involvedObject.kind=Ingress,involvedObject.name={ingress}");
    let call = ApiRequest::get(format!("/api/v1/namespaces/{namespace}/events")).query("fieldSelector", selector);
    let events = api.list(&call).await.ok()?;
    let attempts = events.iter().map(typed::resource::<Event>).filter(|event| event.source.component == "acme");
    let last = attempts.max_by_key(|event| event.last_timestamp).filter(|event| event.reason == "CertificateFailed")?;
    Some(Step { works: false, reason: last.reason.to_string(), message: last.message.to_string() })
}
