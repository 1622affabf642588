//! TLS for browsers: the server's chain leads to the authority for browsers, and clients need no certificate.

use parking_lot::Mutex;
use rustls::ServerConfig;
use rustls_pki_types::pem::{self, PemObject as _};
use rustls_pki_types::{CertificateDer, PrivateKeyDer};
use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use steersman_http::pki::{Authority, PkiError};
use steersman_network::http_server::TlsSource;

/// The dashboard cannot get a certificate.
#[derive(Debug, thiserror::Error)]
pub(crate) enum IssueError {
    #[error("failed to create the dashboard certificate: {0}")]
    Signing(#[from] PkiError),
    #[error("failed to read the dashboard certificate: {0}")]
    Pem(#[from] pem::Error),
    #[error("failed to use the dashboard certificate: {0}")]
    Config(#[from] rustls::Error),
}

/// TLS configuration that renews its certificate while the server runs.
pub struct Tls {
    authority: Arc<Authority>,
    names: Vec<String>,
    addresses: Vec<IpAddr>,
    /// The certificate (PEM), and the configuration that presents it.
    current: Mutex<Option<(String, Arc<ServerConfig>)>>,
}

impl std::fmt::Debug for Tls {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Tls").field("names", &self.names).finish_non_exhaustive()
    }
}

impl TlsSource for Tls {
    fn server_config(&self) -> io::Result<Arc<ServerConfig>> {
        self.config().map_err(io::Error::other)
    }
}

impl Tls {
    /// Creates a configuration whose certificates are signed by `authority` for these names and
    /// addresses.
    pub fn new(authority: Arc<Authority>, names: Vec<String>, addresses: Vec<IpAddr>) -> Self {
        Tls { authority, names, addresses, current: Mutex::default() }
    }

    /// Returns the configuration for the next connection.
    ///
    /// # Errors
    /// If a name is not valid in a certificate.
    pub(crate) fn config(&self) -> Result<Arc<ServerConfig>, IssueError> {
        let mut current = self.current.lock();
        if let Some((certificate, config)) = &*current
            && !self.authority.is_due(certificate)
        {
            return Ok(config.clone());
        }
        let (certificate, config) = self.issue()?;
        let config = Arc::new(config);
        *current = Some((certificate, config.clone()));
        Ok(config)
    }

    fn issue(&self) -> Result<(String, ServerConfig), IssueError> {
        let names: Vec<&str> = self.names.iter().map(String::as_str).collect();
        let identity = self.authority.browser_server(&names, &self.addresses)?;
        let key = PrivateKeyDer::from_pem_slice(identity.key.as_bytes())?;
        let chain = CertificateDer::pem_slice_iter(identity.certificate.as_bytes()).collect::<Result<Vec<_>, _>>()?;
        let provider = steersman_network::tls::provider();
        let mut config = ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()?
            .with_no_client_auth()
            .with_single_cert(chain, key)?;
        config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
        Ok((identity.certificate, config))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_invalid_name_is_an_error_of_signing() {
        let tls = Tls::new(Arc::new(Authority::generate().expect("an authority")), vec!["bücher".into()], Vec::new());
        assert!(matches!(tls.config(), Err(IssueError::Signing(_))));
    }
}
