//! Stands in for `authorities.rs` without the feature `server`. What would need cryptography or HTTP fails, and says so.

use serde_json::Value;
use std::sync::Arc;
use std::time::Duration;
use steersman_apiserver::ApiServer;
use steersman_apiserver::access::signer::CertificateSigner;
use steersman_apiserver::access::user::User;
use steersman_apiserver::webhook::{ClientConfig, WebhookClient, WebhookError};
use steersman_application::client::Client;
use steersman_application::controllers::cluster::api_access::ApiBoard;
use steersman_application::pod_certificates::PodSigner;
use steersman_domain::ports::{Clock, Task};
use steersman_driver::api::Api;

const NO_CERTIFICATES: &str = "certificates require the `steersman` crate";

type Orders = fn(Arc<dyn Client>, Arc<dyn Clock>) -> Task;

#[derive(Clone, Debug, Default)]
pub(crate) struct Authorities(());

impl Authorities {
    pub(super) fn api_server(&self, api: Arc<Api>, has_network: bool) -> ApiServer {
        ApiServer::new(api, has_network.then(|| Arc::new(self.clone()) as _), Arc::new(self.clone()))
    }

    pub(super) fn serve_gateway(&self, _: &ApiBoard) {}

    pub(super) fn pod_signer(&self) -> Option<Arc<dyn PodSigner>> {
        None
    }

    pub(super) fn orders(&self) -> Option<Orders> {
        None
    }
}

/// The failure policy of each webhook then decides, as for one that is unreachable.
#[async_trait::async_trait]
impl WebhookClient for Authorities {
    async fn post(&self, _: &Api, _: &ClientConfig, _: Duration, _: &Value) -> Result<Value, WebhookError> {
        Err(WebhookError::NoResponse("webhooks require the `steersman` crate".into()))
    }
}

impl CertificateSigner for Authorities {
    fn subject(&self, _: &[u8]) -> Result<User, String> {
        Err(NO_CERTIFICATES.into())
    }

    fn check(&self, _: &[u8]) -> Result<(), String> {
        Err(NO_CERTIFICATES.into())
    }

    fn sign(&self, _: &[u8], _: Option<i64>) -> Result<String, String> {
        Err(NO_CERTIFICATES.into())
    }
}
