//! Verification of the servers of webhooks. Like Go, and unlike rustls alone, it accepts a server
//! whose own certificate is in the bundle, also if that is self-signed or a CA.

use crate::auth::pki::Identity;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::server::ParsedCertificate;
use rustls::{
    AlertDescription, CertificateError, ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme,
};
use rustls_pki_types::pem::PemObject as _;
use rustls_pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use std::sync::Arc;
use steersman_domain::tls_trust;

/// Returns the configuration for [`ClientConfig::trusted`](super::ClientConfig::trusted).
pub(crate) fn config(trusted: Option<&[u8]>, identity: Option<&Identity>) -> Result<ClientConfig, String> {
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let verifier = Verifier {
        trusted: trusted.map(certificates).transpose()?,
        algorithms: provider.signature_verification_algorithms,
    };
    let builder = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    let builder = builder.map_err(|e| e.to_string())?.dangerous().with_custom_certificate_verifier(Arc::new(verifier));
    let Some(identity) = identity else { return Ok(builder.with_no_client_auth()) };
    let key = PrivateKeyDer::from_pem_slice(identity.key.as_bytes()).map_err(|e| e.to_string())?;
    builder.with_client_auth_cert(certificates(identity.certificate.as_bytes())?, key).map_err(|e| e.to_string())
}

/// Returns the reason for a failed handshake.
pub(super) fn explain(error: &std::io::Error) -> String {
    match error.get_ref().and_then(|inner| inner.downcast_ref()) {
        Some(Error::InvalidCertificate(
            CertificateError::UnsupportedSignatureAlgorithmContext { signature_algorithm_id: algorithm, .. }
            | CertificateError::UnsupportedSignatureAlgorithmForPublicKeyContext {
                public_key_algorithm_id: algorithm,
                ..
            },
        )) => tls_trust::unsupported_algorithm(algorithm),
        Some(Error::AlertReceived(AlertDescription::HandshakeFailure)) => tls_trust::HANDSHAKE_FAILURE.into(),
        _ => error.to_string(),
    }
}

fn parse(bundle: &[u8]) -> Vec<CertificateDer<'static>> {
    CertificateDer::pem_slice_iter(bundle).flatten().collect()
}

fn system_certificates() -> Vec<CertificateDer<'static>> {
    let bundle = tls_trust::bundles(std::env::var_os).find_map(|file| std::fs::read(file).ok());
    let entries = tls_trust::directories(std::env::var_os).into_iter().flat_map(std::fs::read_dir).flatten().flatten();
    let files = entries.map(|entry| entry.path()).filter(|path| path.is_file()).flat_map(std::fs::read);
    let mut found: Vec<_> = bundle.into_iter().chain(files).flat_map(|bytes| parse(&bytes)).collect();
    // The directories repeat the bundle.
    found.sort_by(|a, b| a[..].cmp(&b[..]));
    found.dedup();
    found
}

fn certificates(bundle: &[u8]) -> Result<Vec<CertificateDer<'static>>, String> {
    let found = if bundle.is_empty() { system_certificates() } else { parse(bundle) };
    if found.is_empty() {
        return Err("unable to load root certificates: set caBundle to certificates in PEM format".into());
    }
    Ok(found)
}

#[derive(Debug)]
struct Verifier {
    trusted: Option<Vec<CertificateDer<'static>>>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let Some(trusted) = &self.trusted else { return Ok(ServerCertVerified::assertion()) };
        let parsed = ParsedCertificate::try_from(certificate)?;
        if trusted.iter().any(|trusted| trusted == certificate) {
            let (_, x509) =
                x509_parser::parse_x509_certificate(certificate).map_err(|_| CertificateError::BadEncoding)?;
            let validity = x509.validity().not_before.timestamp()..=x509.validity().not_after.timestamp();
            if !validity.contains(&i64::try_from(now.as_secs()).unwrap_or(i64::MAX)) {
                return Err(CertificateError::Expired.into());
            }
        } else {
            let mut roots = RootCertStore::empty();
            roots.add_parsable_certificates(trusted.iter().cloned());
            verify_server_cert_signed_by_trust_anchor(&parsed, &roots, intermediates, now, self.algorithms.all)?;
        }
        verify_server_name(&parsed, name).map(|()| ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, certificate, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
