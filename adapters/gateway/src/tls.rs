//! The certificates of listeners, and TLS to backends.

use parking_lot::Mutex;
use rustls::client::danger::HandshakeSignatureValid;
use rustls::crypto::ring::Ticketer;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, DigitallySignedStruct, RootCertStore, ServerConfig};
use std::collections::HashMap;
use std::io;
use std::sync::Arc;
use steersman_application::gateway::{BackendTls, KeyPair, Listener, Protocol, ServiceRef, Validity, hosts};
use steersman_domain::{Str, Time};
use steersman_network::proxy::PodStream;
use steersman_network::tls::{NameCheck, Trust, certificates, client_checking, provider};
use tokio_rustls::TlsConnector;
use x509_parser::extensions::GeneralName;

/// The configurations that are kept. Past this number, all are made again.
const MAX_CONFIGS: usize = 10_000;

/// A certificate, the authorities of clients, and whether the protocol is HTTP.
type ConfigKey = (Arc<KeyPair>, Option<Arc<str>>, bool);

/// A configuration, and the names of its certificate.
type Named = (Arc<ServerConfig>, Arc<[Str]>);

/// The configurations of servers. Each is made at its first handshake.
#[derive(Debug, Default)]
pub(crate) struct Configs(Mutex<HashMap<ConfigKey, Named>>);

fn certified(pair: &KeyPair) -> Result<CertifiedKey, String> {
    let chain = certificates(pair.chain.as_bytes());
    if chain.is_empty() {
        return Err("tls.crt does not contain a PEM certificate".into());
    }
    let key = PrivateKeyDer::from_pem_slice(pair.key.as_bytes())
        .map_err(|_| "tls.key does not contain an unencrypted PEM key")?;
    CertifiedKey::from_der(chain, key, &provider()).map_err(|error| match error {
        rustls::Error::InconsistentKeys(_) => "tls.key does not match the first certificate in tls.crt".into(),
        error => format!("{error}; the key must be RSA with 2048 to 4096 bits, P-256, P-384 or Ed25519"),
    })
}

/// Returns the period of a certificate, with its DNS names and URIs.
fn validity(certificate: &[u8]) -> Option<Validity> {
    let (_, parsed) = x509_parser::parse_x509_certificate(certificate).ok()?;
    let alternatives = parsed.subject_alternative_name().ok()?;
    let names = alternatives.iter().flat_map(|all| &all.value.general_names).filter_map(|name| match name {
        GeneralName::DNSName(name) => Some(name.to_lowercase().into()),
        GeneralName::URI(uri) => Some((*uri).into()),
        _ => None,
    });
    let [from, until] =
        [parsed.validity().not_before, parsed.validity().not_after].map(|it| Time::from_secs(it.timestamp()));
    Some(Validity { from, until, names: names.collect() })
}

/// Reads a certificate, and checks that a server can use it with its key.
///
/// # Errors
/// The reason why it cannot.
pub fn inspect(pair: &KeyPair) -> Result<Validity, String> {
    validity(&certified(pair)?.cert[0]).ok_or_else(|| "the first certificate in tls.crt is malformed".into())
}

/// Asks clients for a certificate, and admits them whatever they send.
#[derive(Debug)]
struct AnyClient;

type Verified = Result<HandshakeSignatureValid, rustls::Error>;

impl ClientCertVerifier for AnyClient {
    fn client_auth_mandatory(&self) -> bool {
        false
    }

    fn root_hint_subjects(&self) -> &[rustls::DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: UnixTime,
    ) -> Result<ClientCertVerified, rustls::Error> {
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(&self, _: &[u8], _: &CertificateDer<'_>, _: &DigitallySignedStruct) -> Verified {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(&self, _: &[u8], _: &CertificateDer<'_>, _: &DigitallySignedStruct) -> Verified {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn supported_verify_schemes(&self) -> Vec<rustls::SignatureScheme> {
        provider().signature_verification_algorithms.supported_schemes()
    }
}

fn server_config((pair, authorities, is_http): &ConfigKey) -> Option<Named> {
    let provider = provider();
    let verifier = match authorities {
        None => WebPkiClientVerifier::no_client_auth(),
        Some(pem) if pem.is_empty() => Arc::new(AnyClient),
        Some(pem) => {
            let mut roots = RootCertStore::empty();
            roots.add_parsable_certificates(certificates(pem.as_bytes()));
            WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider.clone()).build().ok()?
        }
    };
    let key = certified(pair).ok()?;
    let names = validity(&key.cert[0])?.names.into();
    let builder = ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions().ok()?;
    let mut config =
        builder.with_client_cert_verifier(verifier).with_cert_resolver(Arc::new(SingleCertAndKey::from(key)));
    // Tickets take no memory. Each configuration has its own key, so a session is resumed only under the same checks.
    config.session_storage = Arc::new(rustls::server::NoServerSessionStorage {});
    config.ticketer = Ticketer::new().ok()?;
    if *is_http {
        config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec(), b"http/1.0".to_vec()];
    }
    Some((Arc::new(config), names))
}

impl Configs {
    /// Returns the configuration with the certificate for a server name, or else with the first one.
    pub(crate) fn server(
        &self,
        listener: &Listener,
        further: &[Arc<KeyPair>],
        host: &str,
    ) -> Option<Arc<ServerConfig>> {
        let mut all = self.0.lock();
        let mut first = None;
        for pair in listener.certificates.iter().chain(further) {
            let key = (pair.clone(), listener.client_authorities.clone(), listener.protocol == Protocol::Https);
            let Some((config, names)) = all.get(&key).cloned().or_else(|| server_config(&key)) else { continue };
            if !all.contains_key(&key) {
                // A certificate that only this map holds was replaced or removed.
                all.retain(|(pair, ..), _| Arc::strong_count(pair) > 1);
            }
            if all.len() >= MAX_CONFIGS {
                all.clear();
            }
            all.insert(key, (config.clone(), names.clone()));
            if names.iter().any(|name| hosts::certifies(name, host)) {
                return Some(config);
            }
            first.get_or_insert(config);
        }
        first
    }
}

#[derive(Debug)]
struct OneOf(Vec<Str>);

impl NameCheck for OneOf {
    fn accepts(&self, certificate: &CertificateDer<'_>) -> bool {
        let names = validity(certificate).map(|validity| validity.names).unwrap_or_default();
        names.iter().any(|name| self.0.iter().any(|wanted| hosts::certifies(name, wanted)))
    }
}

/// Returns the configuration for a backend, with the protocol to ask for.
pub(crate) fn client(
    tls: &BackendTls,
    identity: Option<&KeyPair>,
    protocol: Option<&str>,
) -> io::Result<Arc<ClientConfig>> {
    let trust = match &tls.authorities {
        _ if tls.host.is_empty() => Trust::Any,
        Some(pem) => Trust::Only(certificates(pem.as_bytes())),
        None => Trust::SystemAnd(Vec::new()),
    };
    let builder = client_checking(trust, (!tls.names.is_empty()).then(|| Box::new(OneOf(tls.names.clone())) as _));
    let mut config = match identity.map(certified).transpose().map_err(io::Error::other)? {
        Some(key) => builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(key))),
        None => builder.with_no_client_auth(),
    };
    config.alpn_protocols = Vec::from_iter(protocol.map(Vec::from));
    Ok(Arc::new(config))
}

/// Secures a connection to a backend.
pub(crate) async fn connect(
    config: Arc<ClientConfig>,
    tls: &BackendTls,
    service: &ServiceRef,
    stream: Box<dyn PodStream>,
) -> io::Result<Box<dyn PodStream>> {
    const TIMEOUT: std::time::Duration = std::time::Duration::from_secs(10);
    let name =
        if tls.host.is_empty() { format!("{}.{}.svc", service.name, service.namespace) } else { tls.host.to_string() };
    let name = ServerName::try_from(name).map_err(io::Error::other)?;
    Ok(Box::new(tokio::time::timeout(TIMEOUT, TlsConnector::from(config).connect(name, stream)).await??))
}
