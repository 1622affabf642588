//! TLS to the servers of webhooks.

use crate::auth::pki::Identity;
use rustls::ClientConfig;
use rustls_pki_types::PrivateKeyDer;
use rustls_pki_types::pem::PemObject as _;
use steersman_network::tls::{self, Trust};

/// Returns the configuration for [`ClientConfig::trusted`](super::ClientConfig::trusted).
pub(crate) fn config(trusted: Option<&[u8]>, identity: Option<&Identity>) -> Result<ClientConfig, String> {
    let builder = tls::client(match trusted.map(|bundle| (bundle, tls::certificates(bundle))) {
        None => Trust::Any,
        Some(([], none)) => Trust::SystemAnd(none),
        Some((_, found)) if !found.is_empty() => Trust::Only(found),
        Some(_) => return Err("unable to load root certificates: set caBundle to certificates in PEM format".into()),
    });
    let Some(identity) = identity else { return Ok(builder.with_no_client_auth()) };
    let key = PrivateKeyDer::from_pem_slice(identity.key.as_bytes()).map_err(|e| e.to_string())?;
    builder.with_client_auth_cert(tls::certificates(identity.certificate.as_bytes()), key).map_err(|e| e.to_string())
}
