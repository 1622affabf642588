//! TLS configuration of tunnels. Both ends use a node certificate, which is replaced at runtime
//! when it is renewed.

use super::revocations::Revocations;
use crate::auth::pki::{self, Identity, PkiError};
use parking_lot::RwLock;
use rustls::server::WebPkiClientVerifier;
use rustls::{ClientConfig, ServerConfig};
use rustls_pki_types::pem::PemObject as _;
use rustls_pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::sync::{Arc, OnceLock};
use steersman_application::client::Client;
use steersman_domain::ports::Clock;
use tokio::sync::watch;

/// Certificate, key and trusted CA of a node's tunnels.
pub struct TunnelKeys {
    configs: RwLock<Configs>,
    identity: watch::Sender<Identity>,
    pub(super) revocations: Revocations,
    pub(super) links: OnceLock<tokio::sync::mpsc::Sender<super::Link>>,
}

// This type was released with both traits, which `parking_lot`'s locks do not provide.
impl UnwindSafe for TunnelKeys {}
impl RefUnwindSafe for TunnelKeys {}

#[derive(Clone)]
pub(super) struct Configs {
    /// The trusted CAs as PEM.
    authority: Arc<str>,
    pub(super) server: Arc<ServerConfig>,
    pub(super) client: Arc<ClientConfig>,
}

impl std::fmt::Debug for TunnelKeys {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("TunnelKeys").finish_non_exhaustive()
    }
}

impl TunnelKeys {
    /// Creates the keys of a node that trusts only the cluster's CA (PEM).
    ///
    /// # Errors
    /// If a certificate or a key is invalid.
    pub fn new(authority: &str, identity: &Identity) -> Result<Self, PkiError> {
        let configs = RwLock::new(configs(authority, identity)?);
        let identity = watch::Sender::new(identity.clone());
        Ok(TunnelKeys { configs, identity, revocations: Revocations::default(), links: OnceLock::new() })
    }

    /// Uses another certificate for new connections. Open connections stay.
    ///
    /// # Errors
    /// As [`TunnelKeys::new`]. The old certificate then stays in use.
    pub fn renew(&self, identity: &Identity) -> Result<(), PkiError> {
        self.replace(&self.authority(), identity)
    }

    /// Returns the trusted CAs as PEM.
    pub fn authority(&self) -> Arc<str> {
        self.configs().authority
    }

    /// Like [`TunnelKeys::renew`], and trusts these CAs from now on.
    ///
    /// # Errors
    /// As [`TunnelKeys::renew`].
    pub fn replace(&self, authority: &str, identity: &Identity) -> Result<(), PkiError> {
        let new = configs(authority, identity)?;
        *self.configs.write() = new;
        self.identity.send_replace(identity.clone());
        Ok(())
    }

    /// Returns the certificate and key, and each renewed one.
    pub fn identity(&self) -> watch::Receiver<Identity> {
        self.identity.subscribe()
    }

    /// Watches the API for revoked nodes, whose connections are then closed and refused in both
    /// directions. Returns, with the reason, only when the API refuses the client itself.
    pub async fn follow_revocations(&self, client: &dyn Client, clock: &dyn Clock) -> String {
        self.revocations.follow(client, clock).await
    }

    /// Completes once [`TunnelKeys::follow_revocations`] knows the revoked nodes.
    pub async fn revocations_listed(&self) {
        let _never_closed = self.revocations.are_known.subscribe().wait_for(|known| *known).await.is_ok();
    }

    pub(super) fn configs(&self) -> Configs {
        self.configs.read().clone()
    }
}

fn configs(authority: &str, identity: &Identity) -> Result<Configs, PkiError> {
    let roots = Arc::new(pki::roots(authority)?);
    let fail = |reason: &dyn std::fmt::Display| PkiError::Invalid { what: "tunnel".into(), why: reason.to_string() };
    let chain: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(identity.certificate.as_bytes()).collect();
    let chain = chain.map_err(|e| fail(&e))?;
    let key = PrivateKeyDer::from_pem_slice(identity.key.as_bytes()).map_err(|e| fail(&e))?;
    let provider = steersman_network::tls::provider();
    let verifier =
        WebPkiClientVerifier::builder_with_provider(roots.clone(), provider.clone()).allow_unauthenticated().build();
    let mut server = ServerConfig::builder_with_provider(provider.clone())
        .with_protocol_versions(&[&rustls::version::TLS13])
        .map_err(|e| fail(&e))?
        .with_client_cert_verifier(verifier.map_err(|e| fail(&e))?)
        .with_single_cert(chain.clone(), key.clone_key())
        .map_err(|e| fail(&e))?;
    let mut client = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&rustls::version::TLS13])
        .map_err(|e| fail(&e))?
        .with_root_certificates(roots)
        .with_client_auth_cert(chain, key)
        .map_err(|e| fail(&e))?;
    // Tunnels offer only HTTP/2, and need a certificate. Monitors offer both, and may have a token.
    server.alpn_protocols = vec![b"http/1.1".to_vec(), b"h2".to_vec(), super::link::PROTOCOL.to_vec()];
    client.alpn_protocols = vec![b"h2".to_vec()];
    Ok(Configs { authority: authority.into(), server: Arc::new(server), client: Arc::new(client) })
}

/// Returns the DNS name in a node's certificate.
pub(super) fn server_name(node: &str) -> Result<ServerName<'static>, String> {
    ServerName::try_from(pki::node_dns_name(node)).map_err(|e| format!("{node:?} is not valid in a certificate: {e}"))
}
