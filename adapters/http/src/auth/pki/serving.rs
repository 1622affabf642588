//! TLS of the API with certificates that another program has issued, as kube-apiserver's
//! `--tls-cert-file` and `--client-ca-file` name them.

use super::{Identity, PkiError, invalid, roots};
use rustls::client::danger::HandshakeSignatureValid;
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, ServerConfig, SignatureScheme};
use rustls_pki_types::pem::PemObject as _;
use rustls_pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
use std::sync::Arc;

/// A serving certificate, and the authorities of client certificates.
#[derive(Clone)]
pub struct ServingTls(Arc<ServerConfig>);

impl std::fmt::Debug for ServingTls {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ServingTls").finish_non_exhaustive()
    }
}

impl ServingTls {
    /// Creates the configuration from PEM texts. Keys are RSA, ECDSA or Ed25519. A client
    /// certificate must be issued by one of `client_authorities`, or be one of them. Without
    /// authorities, clients need tokens.
    ///
    /// # Errors
    /// If a text has no certificate or key, or the key does not match the certificate.
    pub fn new(identity: &Identity, client_authorities: Option<&str>) -> Result<Self, PkiError> {
        let fail = |item: &str, error: &dyn std::fmt::Display| invalid(item)(error.to_string());
        let provider = steersman_network::tls::provider();
        let verifier: Arc<dyn ClientCertVerifier> = match client_authorities {
            None => WebPkiClientVerifier::no_client_auth(),
            Some(pem) => {
                let trusted = certificates(pem, "client authorities")?;
                let issued = WebPkiClientVerifier::builder_with_provider(Arc::new(roots(pem)?), provider.clone());
                let issued = issued.build().map_err(|e| fail("client authorities", &e))?;
                Arc::new(ClientVerifier { trusted, issued })
            }
        };
        let chain = certificates(&identity.certificate, "serving certificate")?;
        let key = PrivateKeyDer::from_pem_slice(identity.key.as_bytes()).map_err(|e| fail("serving key", &e))?;
        let mut config = ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .map_err(|e| fail("TLS configuration", &e))?
            .with_client_cert_verifier(verifier)
            .with_single_cert(chain, key)
            .map_err(|e| fail("serving certificate and key", &e))?;
        config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
        Ok(ServingTls(Arc::new(config)))
    }

    /// Returns the configuration for a listener.
    pub fn config(&self) -> Arc<ServerConfig> {
        self.0.clone()
    }
}

fn certificates(pem: &str, item: &str) -> Result<Vec<CertificateDer<'static>>, PkiError> {
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem.as_bytes()).collect();
    let found = found.map_err(|error| invalid(item)(error.to_string()))?;
    if found.is_empty() { Err(invalid(item)("contains no certificate".into())) } else { Ok(found) }
}

/// Accepts client certificates of some authorities, and, as Go does, the authorities' own
/// certificates. WebPKI rejects those if they are marked as a CA.
#[derive(Debug)]
struct ClientVerifier {
    trusted: Vec<CertificateDer<'static>>,
    issued: Arc<dyn ClientCertVerifier>,
}

/// Checks that a trusted certificate is valid now, and for clients.
fn check_trusted(certificate: &[u8], now: UnixTime) -> Result<ClientCertVerified, CertificateError> {
    let (_, parsed) = x509_parser::parse_x509_certificate(certificate).map_err(|_| CertificateError::BadEncoding)?;
    let now = i64::try_from(now.as_secs()).unwrap_or(i64::MAX);
    if now < parsed.validity().not_before.timestamp() {
        return Err(CertificateError::NotValidYet);
    }
    if now > parsed.validity().not_after.timestamp() {
        return Err(CertificateError::Expired);
    }
    match parsed.extended_key_usage().map_err(|_| CertificateError::BadEncoding)? {
        Some(usage) if !usage.value.client_auth && !usage.value.any => Err(CertificateError::InvalidPurpose),
        Some(_) | None => Ok(ClientCertVerified::assertion()),
    }
}

impl ClientCertVerifier for ClientVerifier {
    fn client_auth_mandatory(&self) -> bool {
        false
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.issued.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, rustls::Error> {
        if self.trusted.iter().any(|trusted| trusted.as_ref() == end_entity.as_ref()) {
            return check_trusted(end_entity, now).map_err(rustls::Error::InvalidCertificate);
        }
        self.issued.verify_client_cert(end_entity, intermediates, now)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.issued.verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.issued.verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.issued.supported_verify_schemes()
    }
}
