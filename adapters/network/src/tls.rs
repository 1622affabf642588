//! The verification of other programs' servers: registries, webhooks and probed pods. It follows Go,
//! since those servers are set up for clients in Go.

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{WantsClientCert, verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{CryptoProvider, WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{
    AlertDescription, CertificateError, ClientConfig, ConfigBuilder, DigitallySignedStruct, Error, RootCertStore,
    SignatureScheme,
};
use std::path::PathBuf;
use std::sync::Arc;
use std::{env, fs};

const BUNDLES: [&str; 6] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/pki/tls/cacert.pem",
    "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem",
    "/etc/ssl/cert.pem",
];
const DIRECTORIES: [&str; 2] = ["/etc/ssl/certs", "/etc/pki/tls/certs"];

/// The servers that a client accepts.
#[derive(Debug)]
pub enum Trust {
    /// All.
    Any,
    /// The peers that have one of these certificates, or a certificate that one of these has signed.
    Only(Vec<CertificateDer<'static>>),
    /// The same, with the authorities of the system added.
    SystemAnd(Vec<CertificateDer<'static>>),
}

/// Returns the cryptography for TLS, on both sides of a connection: that which the program has installed, or else ring.
#[allow(deprecated, reason = "rustls 0.23.48 deprecates ring for its lack of post-quantum algorithms")]
pub fn provider() -> Arc<CryptoProvider> {
    CryptoProvider::get_default().cloned().unwrap_or_else(|| Arc::new(rustls::crypto::ring::default_provider()))
}

/// Returns the certificates in PEM text.
pub fn certificates(pem: &[u8]) -> Vec<CertificateDer<'static>> {
    CertificateDer::pem_slice_iter(pem.strip_prefix(b"\xef\xbb\xbf").unwrap_or(pem)).flatten().collect()
}

/// Begins the configuration of a client.
pub fn client(trust: Trust) -> ConfigBuilder<ClientConfig, WantsClientCert> {
    client_checking(trust, None)
}

/// A check of a server's certificate that replaces the comparison with the server name.
pub trait NameCheck: std::fmt::Debug + Send + Sync {
    /// Returns whether the certificate has a wanted name.
    fn accepts(&self, certificate: &CertificateDer<'_>) -> bool;
}

/// Like [`client`], with another check of names.
pub fn client_checking(
    trust: Trust,
    names: Option<Box<dyn NameCheck>>,
) -> ConfigBuilder<ClientConfig, WantsClientCert> {
    let mut roots = RootCertStore::empty();
    let trusted = match trust {
        Trust::Any => None,
        Trust::Only(named) => Some(named),
        Trust::SystemAnd(named) => Some(with_system(named, &mut roots)),
    };
    roots.add_parsable_certificates(trusted.iter().flatten().cloned());
    let provider = provider();
    let verifier = Verifier { trusted, roots, names, algorithms: provider.signature_verification_algorithms };
    let builder = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    builder
        .expect("ring supports the default versions")
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier))
}

/// Adds the bundle of the system, and all files in its directories. A host without a bundle gets the
/// built-in authorities as `roots`, unless a variable names the file.
fn with_system(mut all: Vec<CertificateDer<'static>>, roots: &mut RootCertStore) -> Vec<CertificateDer<'static>> {
    let read = |file: PathBuf| certificates(&fs::read(file).unwrap_or_default());
    match env::var_os("SSL_CERT_FILE").filter(|file| !file.is_empty()) {
        Some(file) => all.extend(read(file.into())),
        None => match BUNDLES.iter().map(|file| read(file.into())).find(|bundle| !bundle.is_empty()) {
            Some(bundle) => all.extend(bundle),
            None => roots.roots = webpki_roots::TLS_SERVER_ROOTS.to_vec(),
        },
    }
    let directories: Vec<PathBuf> = match env::var_os("SSL_CERT_DIR").filter(|list| !list.is_empty()) {
        Some(list) => env::split_paths(&list).collect(),
        None => DIRECTORIES.map(PathBuf::from).into(),
    };
    let files = directories.into_iter().flat_map(fs::read_dir).flatten().flatten().map(|entry| entry.path());
    all.extend(files.filter(|path| path.is_file()).flat_map(read));
    // The directories repeat the bundle, and each copy would be tried.
    all.sort_by(|a, b| a[..].cmp(&b[..]));
    all.dedup();
    all
}

/// Returns the reason for a failed handshake, if the text of the error does not name it.
pub fn explain(error: &Error) -> Option<String> {
    match error {
        Error::InvalidCertificate(
            CertificateError::UnsupportedSignatureAlgorithmContext { signature_algorithm_id: algorithm, .. }
            | CertificateError::UnsupportedSignatureAlgorithmForPublicKeyContext {
                public_key_algorithm_id: algorithm,
                ..
            },
        ) => Some(unsupported_algorithm(algorithm)),
        Error::AlertReceived(AlertDescription::HandshakeFailure) => Some(
            "the server aborted the handshake: it requires either a client certificate or an unsupported algorithm \
             such as ECDSA with a P-521 key"
                .into(),
        ),
        _ => None,
    }
}

/// Returns the explanation of a signature that cannot be verified. `identifier` is the algorithm of the
/// signature or of its key, in DER.
fn unsupported_algorithm(identifier: &[u8]) -> String {
    let name = match identifier {
        [.., 0x2b, 0x81, 0x04, 0x00, 0x23] => "ECDSA with a P-521 key",
        [.., 0x2a, 0x86, 0x48, 0xce, 0x3d, 0x04, 0x03, 0x04] => "ECDSA with SHA-512",
        [.., 0x2a, 0x86, 0x48, 0xce, 0x3d, 0x04, 0x01] => "ECDSA with SHA-1",
        [.., 0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 0x01, 0x01, 0x05, 0x05, 0x00] => "RSA with SHA-1",
        [.., 0x2b, 0x65, 0x71] => "Ed448",
        _ => "an uncommon algorithm",
    };
    format!(
        "a certificate in the server's chain is signed with {name}, which is not supported: reissue it with RSA, \
         P-256 or P-384, and SHA-256 or SHA-384"
    )
}

#[derive(Debug)]
struct Verifier {
    /// `None` accepts any server.
    trusted: Option<Vec<CertificateDer<'static>>>,
    roots: RootCertStore,
    names: Option<Box<dyn NameCheck>>,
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
        match verify_server_cert_signed_by_trust_anchor(&parsed, &self.roots, intermediates, now, self.algorithms.all) {
            // A trusted certificate needs no chain or signature, and may be an authority, as those of `openssl req -x509`
            // are. Its times are checked before that, and have errors of their own.
            Err(Error::InvalidCertificate(
                CertificateError::Other(_)
                | CertificateError::UnknownIssuer
                | CertificateError::UnsupportedSignatureAlgorithmContext { .. }
                | CertificateError::UnsupportedSignatureAlgorithmForPublicKeyContext { .. },
            )) if trusted.iter().any(|trusted| trusted == certificate) => {}
            verified => verified?,
        }
        match &self.names {
            Some(names) if names.accepts(certificate) => Ok(ServerCertVerified::assertion()),
            Some(_) => Err(CertificateError::NotValidForName.into()),
            None => verify_server_name(&parsed, name).map(|()| ServerCertVerified::assertion()),
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        match self.trusted {
            Some(_) => verify_tls12_signature(message, certificate, signature, &self.algorithms),
            None => Ok(HandshakeSignatureValid::assertion()),
        }
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        match self.trusted {
            Some(_) => verify_tls13_signature(message, certificate, signature, &self.algorithms),
            None => Ok(HandshakeSignatureValid::assertion()),
        }
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
