//! The certificates that a registry may present, and those that are presented to it.

use super::settings::ImageSettings;
use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{
    AlertDescription, CertificateError, ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme,
};
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use steersman_domain::tls_trust;

/// Has a directory for each private registry. Another one may be beside the user's `config.json`.
const DOCKER_CERTIFICATES: &str = "/etc/docker/certs.d";

/// The PEM files for one server.
pub(super) struct Certificates {
    authorities: Vec<PathBuf>,
    /// Its key has the same name, with the extension `key`.
    client: Option<PathBuf>,
}

fn files_in(directory: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    let mut files: Vec<PathBuf> = entries.map(|entry| entry.path()).filter(|path| path.is_file()).collect();
    files.sort();
    files
}

fn read_certificates(file: &Path) -> Result<Vec<CertificateDer<'static>>, String> {
    let bytes = fs::read(file).map_err(|error| format!("{}: {error}", file.display()))?;
    Ok(CertificateDer::pem_slice_iter(bytes.strip_prefix(b"\xef\xbb\xbf").unwrap_or(&bytes)).flatten().collect())
}

fn system_roots() -> RootCertStore {
    let mut roots = RootCertStore::empty();
    let mut bundles = tls_trust::bundles(std::env::var_os).flat_map(|file| read_certificates(&file));
    match bundles.find(|bundle| !bundle.is_empty()) {
        Some(bundle) => _ = roots.add_parsable_certificates(bundle),
        // The built-in authorities serve hosts that have no bundle.
        None => roots.roots = webpki_roots::TLS_SERVER_ROOTS.to_vec(),
    }
    for file in tls_trust::directories(std::env::var_os).iter().flat_map(|directory| files_in(directory)) {
        roots.add_parsable_certificates(read_certificates(&file).unwrap_or_default());
    }
    // The directories repeat the bundle, and each copy would be tried.
    roots.roots.sort_by_cached_key(|root| (root.subject.to_vec(), root.subject_public_key_info.to_vec()));
    roots.roots.dedup();
    roots
}

impl Certificates {
    /// Finds the files for `server`, which is `registry` or a mirror of it. A mirror is not shown the
    /// client certificate of the registry.
    pub(super) fn find(settings: &ImageSettings, registry: &str, server: &str) -> Self {
        let of_user = settings.docker_config.as_ref().map(|file| file.with_file_name("certs.d"));
        let files = |host: &str, extension: &str| {
            let directories = of_user.as_deref().into_iter().chain([Path::new(DOCKER_CERTIFICATES)]);
            let files = directories.flat_map(|directory| files_in(&directory.join(host)));
            files.filter(|file| file.extension().is_some_and(|end| end == extension)).collect::<Vec<_>>()
        };
        let mut authorities = [settings.ca_files.clone(), files(registry, "crt"), files(server, "crt")].concat();
        authorities.dedup();
        Certificates { authorities, client: files(server, "cert").into_iter().next() }
    }

    /// Returns the configuration that also trusts the authorities of the system.
    pub(super) fn tls_config(&self) -> Result<Arc<ClientConfig>, String> {
        let mut roots = system_roots();
        let mut named = Vec::new();
        for file in &self.authorities {
            let found = read_certificates(file)?;
            if roots.add_parsable_certificates(found.iter().cloned()).0 == 0 {
                return Err(format!("{} has no certificate in PEM format", file.display()));
            }
            named.extend(found);
        }
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let chains = WebPkiServerVerifier::builder_with_provider(Arc::new(roots), provider.clone()).build();
        let verifier = Arc::new(Verifier { chains: chains.map_err(|error| error.to_string())?, named });
        let builder = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
        let builder =
            builder.map_err(|error| error.to_string())?.dangerous().with_custom_certificate_verifier(verifier);
        let Some(client) = &self.client else { return Ok(Arc::new(builder.with_no_client_auth())) };
        let key_file = client.with_extension("key");
        let key = PrivateKeyDer::from_pem_file(&key_file)
            .map_err(|error| format!("{} needs its key in {}: {error}", client.display(), key_file.display()))?;
        let config = builder.with_client_auth_cert(read_certificates(client)?, key);
        config.map(Arc::new).map_err(|error| format!("the client certificate {}: {error}", client.display()))
    }
}

/// Returns the reason for a failed handshake, and its remedy.
pub(super) fn explain(error: &Error) -> String {
    match error {
        Error::InvalidCertificate(
            CertificateError::UnsupportedSignatureAlgorithmContext { signature_algorithm_id: algorithm, .. }
            | CertificateError::UnsupportedSignatureAlgorithmForPublicKeyContext {
                public_key_algorithm_id: algorithm,
                ..
            },
        ) => tls_trust::unsupported_algorithm(algorithm),
        Error::InvalidCertificate(_) => format!("{error}: for a private authority, set --registry-ca"),
        Error::AlertReceived(AlertDescription::HandshakeFailure) => tls_trust::HANDSHAKE_FAILURE.into(),
        Error::AlertReceived(AlertDescription::CertificateRequired | AlertDescription::BadCertificate) => format!(
            "the server requires a valid client certificate: put client.cert and client.key in {DOCKER_CERTIFICATES}/HOST"
        ),
        _ => format!("TLS: {error}"),
    }
}

/// Also accepts a server whose own certificate is in one of the files. `openssl req -x509` marks it as
/// an authority, which a chain may not end with.
#[derive(Debug)]
struct Verifier {
    chains: Arc<WebPkiServerVerifier>,
    named: Vec<CertificateDer<'static>>,
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        match self.chains.verify_server_cert(certificate, intermediates, name, ocsp, now) {
            // The times are checked first, and have errors of their own.
            Err(Error::InvalidCertificate(CertificateError::Other(_)))
                if self.named.iter().any(|named| named == certificate) =>
            {
                rustls::client::verify_server_name(&ParsedCertificate::try_from(certificate)?, name)?;
                Ok(ServerCertVerified::assertion())
            }
            verified => verified,
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.chains.verify_tls12_signature(message, certificate, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.chains.verify_tls13_signature(message, certificate, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.chains.supported_verify_schemes()
    }
}
