//! The parts of the core that need cryptography or HTTP: certificates, signers and webhooks.

use std::sync::Arc;
use steersman_apiserver::ApiServer;
use steersman_application::client::Client;
use steersman_application::controllers::cluster::api_access::ApiBoard;
use steersman_application::gateway::{Certificates, KeyPair, Validity};
use steersman_application::pod_certificates::PodSigner;
use steersman_domain::Str;
use steersman_domain::ports::{Clock, Task};
use steersman_driver::api::Api;
use steersman_gateway::acme::{self, AcmeSettings};
use steersman_http::PodAuthority;
use steersman_http::auth::pki::{Authority, Identity};
use tokio::sync::watch;

type Orders = Box<dyn Fn(Arc<dyn Client>, Arc<dyn Clock>) -> Task + Send + Sync>;

/// The authorities of a cluster.
#[derive(Clone, Debug, Default)]
pub(crate) struct Authorities {
    /// Its own, if it has one. It signs the approved CertificateSigningRequests, and the authority for pods follows from it.
    pub(crate) authority: Option<Arc<Authority>>,
    /// The one at which it orders certificates, which another server may change. A simulation has no such channel.
    pub(crate) acme: Option<watch::Sender<Option<AcmeSettings>>>,
}

impl Authorities {
    pub(super) fn api_server(&self, api: Arc<Api>, has_network: bool) -> ApiServer {
        steersman_http::api_server(api, self.authority.clone(), has_network)
    }

    /// Lets the controller of the gateway inspect and issue certificates.
    pub(super) fn serve_gateway(&self, board: &ApiBoard) {
        board.set_certificates(Arc::new(self.clone()));
    }

    pub(super) fn pod_signer(&self) -> Option<Arc<dyn PodSigner>> {
        Some(Arc::new(PodAuthority::new(self.authority.clone()?)))
    }

    /// Returns a function that starts the orders of certificates, if the cluster can have any.
    pub(super) fn orders(&self) -> Option<Orders> {
        let settings = self.acme.clone()?;
        Some(Box::new(move |client, clock| Box::pin(order(settings.clone(), client, clock))))
    }
}

/// Serves the orders with the present settings, and begins again when they change.
async fn order(settings: watch::Sender<Option<AcmeSettings>>, client: Arc<dyn Client>, clock: Arc<dyn Clock>) {
    let mut changes = settings.subscribe();
    loop {
        let present = changes.borrow_and_update().clone();
        let serve = async {
            if let Some(present) = present {
                Box::pin(acme::run(present, client.clone(), clock.clone())).await;
            }
            std::future::pending::<()>().await;
        };
        tokio::select! {
            biased;
            _ = changes.changed() => {}
            () = serve => {}
        }
    }
}

impl Certificates for Authorities {
    fn inspect(&self, pair: &KeyPair) -> Result<Validity, String> {
        steersman_gateway::inspect(pair)
    }

    fn issue(&self, host: &str) -> Result<KeyPair, String> {
        let authority = self.authority.as_ref().ok_or("the cluster has no certificate authority")?;
        let Identity { certificate, key } =
            authority.browser_server(&[host], &[]).map_err(|error| error.to_string())?;
        Ok(KeyPair { chain: certificate, key })
    }

    fn has_issued(&self, pair: &KeyPair) -> bool {
        self.authority.as_ref().is_none_or(|authority| authority.has_issued_for_browsers(&pair.chain))
    }

    fn acme_directory(&self) -> Option<Str> {
        self.acme.as_ref()?.borrow().as_ref().map(|settings| acme::directory(settings).into())
    }

    fn allows_wildcard(&self, namespace: &str, wildcard: &str) -> bool {
        let Some(settings) = &self.acme else { return false };
        settings.borrow().as_ref().is_some_and(|settings| acme::allows_wildcard(settings, namespace, wildcard))
    }
}
