//! The cluster's certificate authority, with server and client certificates and the kubeconfig.
//! Keys are ECDSA P-256, and files are readable only by their owner. Certificates are issued at
//! each start and renewed while a server runs, so only the CA is stored. The CA can be replaced in stages
//! while it is in use.

mod browser;
pub(crate) mod key_set;
pub(crate) mod node;
pub(crate) mod pods;
pub(crate) mod requests;
pub(crate) mod rotation;
mod sec1;
mod serving;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use key_set::{KeySet, Pair};
use parking_lot::Mutex;
use rcgen::{
    BasicConstraints, Certificate, CertificateParams, CertificateSigningRequestParams, DistinguishedName, DnType,
    ExtendedKeyUsagePurpose, IsCa, KeyPair, KeyUsagePurpose, PKCS_ECDSA_P256_SHA256, PublicKeyData, SanType,
};
use rotation::{Generation, REPLACES};
pub use rotation::{cluster_id, lineage, names_issuer};
use rustls::server::WebPkiClientVerifier;
use rustls::{RootCertStore, ServerConfig};
use rustls_pki_types::pem::PemObject as _;
use rustls_pki_types::{CertificateDer, PrivateKeyDer};
pub use serving::ServingTls;
use sha2::{Digest as _, Sha256};
use std::io;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use steersman_domain::ports::Clock;
use steersman_domain::{Str, Time};
use steersman_files::{Durability, Replacement};
use time::{Duration, OffsetDateTime};
use tokio::sync::watch;

/// Validity of the CA certificate, in days.
const CA_VALIDITY_DAYS: i64 = 3650;
/// Validity of issued certificates, in days. They are reissued at every start, and after two thirds
/// of this time.
const CERT_VALIDITY_DAYS: i64 = 365;
/// Certificates are backdated for clients whose clock is slow: by this time, or by a tenth of a
/// short lifetime.
const MAX_BACKDATING: Duration = Duration::hours(1);

/// Group of servers that have presented a join token but are not members yet.
pub const JOINING: &str = steersman_apiserver::access::user::JOINING;

/// Errors while creating or reading keys and certificates.
#[derive(Debug, thiserror::Error)]
pub enum PkiError {
    /// A file cannot be read or written.
    #[error("{path}: {source}")]
    Io {
        /// Path of the file.
        path: PathBuf,
        /// The system's error.
        source: io::Error,
    },
    /// Invalid key or certificate.
    #[error("{what}: {why}")]
    Invalid {
        /// The item that was to be created or read.
        what: String,
        /// The reason.
        why: String,
    },
}

fn invalid(item: &str) -> impl Fn(String) -> PkiError + '_ {
    move |reason| PkiError::Invalid { what: item.to_owned(), why: reason }
}

/// Peer of a connection, as identified by its certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Peer {
    /// Common name of the certificate.
    pub user: String,
    /// Organizations of the certificate.
    pub groups: Vec<String>,
}

/// A certificate and its key, as PEM.
#[derive(Clone)]
pub struct Identity {
    /// The certificate, followed by intermediate ones.
    pub certificate: String,
    /// The private key.
    pub key: String,
}

impl std::fmt::Debug for Identity {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Identity").field("certificate", &self.certificate).finish_non_exhaustive()
    }
}

/// The certificate authority of a cluster.
pub struct Authority {
    /// The keys with which the authority was opened. Later ones are appended.
    first: Generation,
    /// `None`: the keys are not stored.
    directory: Option<PathBuf>,
    /// Held while the keys change.
    writing: Mutex<()>,
    changes: watch::Sender<()>,
    /// The generation to which all certificates of this process belong.
    confirmed: watch::Sender<usize>,
    /// Validity of certificates for joining nodes.
    node_lifetime: Duration,
    /// Clock for the validity of certificates. `None`: the system clock.
    clock: Option<Arc<dyn Clock>>,
}

impl std::fmt::Debug for Authority {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Authority").field("fingerprint", &self.fingerprint()).finish_non_exhaustive()
    }
}

/// Atomically writes a file that only its owner can read.
///
/// # Errors
/// If the file cannot be written.
pub fn write_private(path: &Path, text: &str) -> Result<(), PkiError> {
    let replacement = Replacement::new(path, Durability::Full).temporary(path.with_extension("new"));
    replacement.write(text.as_bytes()).map_err(|source| PkiError::Io { path: path.to_owned(), source })
}

impl Authority {
    /// Opens the CA in `ca.crt` and `ca.key` of a directory, and creates it if it does not exist.
    ///
    /// # Errors
    /// If the files cannot be read or written, or do not contain a certificate and its key.
    pub fn open(directory: &Path) -> Result<Self, PkiError> {
        let keys = match KeySet::read(directory)? {
            Some(keys) => keys,
            None => {
                let keys = first_keys()?;
                keys.write(directory)?;
                keys
            }
        };
        Self::with_keys(keys, Some(directory.to_owned()))
    }

    /// Creates a CA that is not stored.
    ///
    /// # Errors
    /// If no key can be created.
    pub fn generate() -> Result<Self, PkiError> {
        Self::with_keys(first_keys()?, None)
    }

    fn with_keys(keys: KeySet, directory: Option<PathBuf>) -> Result<Self, PkiError> {
        Ok(Authority {
            first: Generation::new(keys, 0)?,
            directory,
            writing: Mutex::default(),
            changes: watch::Sender::default(),
            confirmed: watch::Sender::default(),
            node_lifetime: Duration::days(CERT_VALIDITY_DAYS),
            clock: None,
        })
    }

    /// Sets the clock from which certificates take their validity. Default: the system clock.
    #[must_use]
    pub fn with_clock(self, clock: Arc<dyn Clock>) -> Self {
        Authority { clock: Some(clock), ..self }
    }

    /// Sets the validity of certificates for joining nodes. Default: one year.
    #[must_use]
    pub fn with_node_lifetime(self, lifetime: std::time::Duration) -> Self {
        let node_lifetime = lifetime.try_into().unwrap_or(Duration::days(CERT_VALIDITY_DAYS));
        Authority { node_lifetime, ..self }
    }

    /// Returns the CA certificate as PEM. While the CA is being replaced, the text has both certificates, and begins
    /// with the one that issues.
    pub fn certificate(&self) -> &str {
        &self.current().certificates
    }

    /// Returns whether an issued certificate (PEM) is to be replaced: two thirds of its lifetime have passed, its
    /// validity begins in the future because the clock was set back, or another CA issues now.
    #[doc(hidden)]
    pub fn is_due(&self, certificate: &str) -> bool {
        let now = Time::from_secs(self.now().unix_timestamp());
        let Some((from, until)) = validity(certificate) else { return true };
        now < from || now >= from.after(until.since(from) * 2 / 3) || !self.has_issued(certificate)
    }

    fn now(&self) -> OffsetDateTime {
        let nanos = self.clock.as_ref().map(|clock| i128::from(clock.now().micros()) * 1000);
        let now = nanos.and_then(|nanos| OffsetDateTime::from_unix_timestamp_nanos(nanos).ok());
        now.unwrap_or_else(OffsetDateTime::now_utc)
    }

    /// Returns the SHA-256 of the CA certificate in hexadecimal, as join tokens contain it.
    pub fn fingerprint(&self) -> String {
        fingerprint(self.certificate())
    }

    /// Returns a secret that all servers of the cluster share. It reveals nothing about the key of
    /// the CA, or about the secret for another purpose.
    pub(crate) fn derive_secret(&self, purpose: &str) -> [u8; 32] {
        derive_secret(self.current().issuer.key(), purpose)
    }

    /// Returns the same secret of the CA that is trusted and does not issue, during a replacement.
    pub(crate) fn derive_other_secret(&self, purpose: &str) -> Option<[u8; 32]> {
        self.current().other_key.as_ref().map(|key| derive_secret(key, purpose))
    }

    /// Returns a root store that trusts only this CA.
    ///
    /// # Errors
    /// If the CA certificate is invalid.
    pub fn roots(&self) -> Result<RootCertStore, PkiError> {
        roots(self.certificate())
    }

    /// Issues a client certificate with a new key for a user (common name) and a group
    /// (organization; the library writes only one).
    ///
    /// # Errors
    /// If the names are not valid in a certificate.
    pub fn client(&self, user: &str, group: &str) -> Result<Identity, PkiError> {
        let fail = |e: rcgen::Error| invalid("client certificate")(e.to_string());
        let key = generate_key().map_err(fail)?;
        let certificate = self.issue(client_params(user, group).map_err(fail)?, &key).map_err(fail)?;
        Ok(Identity { certificate: certificate.pem(), key: key.serialize_pem() })
    }

    /// Signs a certificate request for a joining server. For one hour, the server may fetch its
    /// configuration ([`JOINING`]) and nothing else.
    ///
    /// # Errors
    /// As [`Authority::sign_node`].
    pub fn sign_server(&self, request: &str, server: &str) -> Result<String, PkiError> {
        let fail = |e: rcgen::Error| invalid("certificate request")(e.to_string());
        let request = CertificateSigningRequestParams::from_pem(request).map_err(fail)?;
        let params = client_params(&format!("steersman:server:{server}"), JOINING).map_err(fail)?;
        Ok(self.issue_for(Duration::hours(1), params, &request.public_key).map_err(fail)?.pem())
    }

    /// Issues a certificate with a new key for a server that acts as both server and client to
    /// other servers.
    ///
    /// # Errors
    /// If the name is not valid in a certificate.
    pub fn both_ways(&self, dns_name: &str) -> Result<Identity, PkiError> {
        let fail = |e: rcgen::Error| invalid("server certificate")(e.to_string());
        let key = generate_key().map_err(fail)?;
        let mut params = issued_params(dns_name, None);
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        params.subject_alt_names.push(SanType::DnsName(dns_name.try_into().map_err(fail)?));
        let certificate = self.issue(params, &key).map_err(fail)?;
        Ok(Identity { certificate: certificate.pem(), key: key.serialize_pem() })
    }

    /// Issues a certificate with a new key for the nodes of one process. The first node determines
    /// the user.
    ///
    /// # Errors
    /// If a name is not valid in a certificate.
    pub fn node(&self, nodes: &[&str]) -> Result<Identity, PkiError> {
        let fail = |e: rcgen::Error| invalid("node certificate")(e.to_string());
        let key = generate_key().map_err(fail)?;
        let certificate = self.issue(node_params(nodes).map_err(fail)?, &key).map_err(fail)?;
        Ok(Identity { certificate: certificate.pem(), key: key.serialize_pem() })
    }

    /// Issues a certificate with a new key for the API under these names and addresses.
    ///
    /// # Errors
    /// If a name is not valid in a certificate.
    pub fn server(&self, names: &[&str], addresses: &[IpAddr]) -> Result<Identity, PkiError> {
        let fail = |e: rcgen::Error| invalid("server certificate")(e.to_string());
        let mut params = issued_params("steersman-api", None);
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
        for name in names {
            let name = (*name).try_into().map_err(fail)?;
            params.subject_alt_names.push(SanType::DnsName(name));
        }
        params.subject_alt_names.extend(addresses.iter().map(|a| SanType::IpAddress(*a)));
        let key = generate_key().map_err(fail)?;
        let certificate = self.issue(params, &key).map_err(fail)?;
        Ok(Identity { certificate: certificate.pem(), key: key.serialize_pem() })
    }

    /// Returns the TLS configuration of the API with a new certificate for these names and
    /// addresses; see [`Authority::serve`].
    ///
    /// # Errors
    /// If a name is not valid in a certificate.
    pub fn server_config(&self, names: &[&str], addresses: &[IpAddr]) -> Result<ServerConfig, PkiError> {
        self.serve(&self.server(names, addresses)?)
    }

    /// Returns the TLS configuration of the API with a certificate from [`Authority::server`]:
    /// HTTP/2 and HTTP/1.1, with optional client certificates of this CA.
    ///
    /// # Errors
    /// If the identity has no certificate, or the key does not match it.
    pub fn serve(&self, identity: &Identity) -> Result<ServerConfig, PkiError> {
        let fail = |e: &dyn std::fmt::Display| invalid("TLS configuration")(e.to_string());
        let provider = steersman_network::tls::provider();
        let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(self.roots()?), provider.clone())
            .allow_unauthenticated()
            .build()
            .map_err(|e| fail(&e))?;
        let key = PrivateKeyDer::from_pem_slice(identity.key.as_bytes()).map_err(|e| fail(&e))?;
        // The chain includes the CA certificate, since a joining node knows only its fingerprint.
        let chain = [identity.certificate.as_str(), self.certificate()];
        let chain = chain.map(|pem| CertificateDer::from_pem_slice(pem.as_bytes()));
        let mut config = ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .map_err(|e| fail(&e))?
            .with_client_cert_verifier(verifier)
            .with_single_cert(chain.into_iter().collect::<Result<_, _>>().map_err(|e| fail(&e))?, key)
            .map_err(|e| fail(&e))?;
        config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
        Ok(config)
    }

    fn issue(&self, params: CertificateParams, key: &impl PublicKeyData) -> Result<Certificate, rcgen::Error> {
        self.issue_for(Duration::days(CERT_VALIDITY_DAYS), params, key)
    }

    fn issue_for(
        &self,
        lifetime: Duration,
        mut params: CertificateParams,
        key: &impl PublicKeyData,
    ) -> Result<Certificate, rcgen::Error> {
        set_validity(&mut params, lifetime, self.now());
        params.signed_by(key, &self.current().issuer)
    }

    /// Returns a kubeconfig for a client of this CA. The cluster extension `steersman.io/servers`
    /// lists the other servers, for clients that support it. The key is in SEC 1 format, which
    /// every client reads: some take a `PRIVATE KEY` for an RSA key.
    pub fn kubeconfig(&self, server: &str, others: &[Str], identity: &Identity) -> String {
        let ca = STANDARD.encode(self.certificate());
        let certificate = STANDARD.encode(&identity.certificate);
        let key = STANDARD.encode(sec1::from_pkcs8(&identity.key).as_ref().unwrap_or(&identity.key));
        let others = match others {
            [] => String::new(),
            others => format!(
                "    extensions:\n    - name: steersman.io/servers\n      extension:\n        servers: [{}]\n",
                others.join(", ")
            ),
        };
        format!(
            "apiVersion: v1\nkind: Config\nclusters:\n- name: steersman\n  cluster:\n    server: {server}\n    \
             certificate-authority-data: {ca}\n{others}users:\n- name: admin\n  user:\n    client-certificate-data: {certificate}\n    \
             client-key-data: {key}\ncontexts:\n- name: steersman\n  context:\n    cluster: steersman\n    user: admin\n\
             current-context: steersman\n"
        )
    }
}

/// Generates a key for ECDSA on P-256. The default of `rcgen` depends on its version, and signatures
/// on P-384, which newer ones choose, make each TLS handshake many times slower.
pub(crate) fn generate_key() -> Result<KeyPair, rcgen::Error> {
    KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)
}

fn derive_secret(key: &KeyPair, purpose: &str) -> [u8; 32] {
    let purpose = ring::hmac::Key::new(ring::hmac::HMAC_SHA256, purpose.as_bytes());
    Sha256::digest(ring::hmac::sign(&purpose, &key.serialize_der())).into()
}

fn first_keys() -> Result<KeySet, PkiError> {
    new_authority(&[], Time::from_secs(OffsetDateTime::now_utc().unix_timestamp())).map(KeySet::Single)
}

/// Creates a CA that replaces those with these fingerprints. Its name differs from theirs, so that the issuer in a
/// certificate tells them apart.
fn new_authority(predecessors: &[String], now: Time) -> Result<Pair, PkiError> {
    let fail = |e: rcgen::Error| invalid("new authority")(e.to_string());
    let key = generate_key().map_err(fail)?;
    let mut params = CertificateParams::default();
    // Clients check the validity of the CA too, and it cannot be issued again after the clock was set back.
    params.not_before = OffsetDateTime::UNIX_EPOCH;
    params.not_after = OffsetDateTime::UNIX_EPOCH + Duration::seconds(now.secs()) + Duration::days(CA_VALIDITY_DAYS);
    params.distinguished_name = match predecessors.len() {
        0 => name("steersman-ca", None),
        count => name(&format!("steersman-ca-{}", count + 1), None),
    };
    for fingerprint in predecessors {
        params.subject_alt_names.push(SanType::URI(format!("{REPLACES}{fingerprint}").try_into().map_err(fail)?));
    }
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign, KeyUsagePurpose::DigitalSignature];
    Ok(Pair { certificate: params.self_signed(&key).map_err(fail)?.pem(), key: key.serialize_pem() })
}

fn set_validity(params: &mut CertificateParams, lifetime: Duration, now: OffsetDateTime) {
    params.not_before = now - MAX_BACKDATING.min(lifetime / 10);
    params.not_after = now + lifetime;
}

fn name(common_name: &str, organisation: Option<&str>) -> DistinguishedName {
    let mut name = DistinguishedName::new();
    if let Some(organisation) = organisation {
        name.push(DnType::OrganizationName, organisation);
    }
    name.push(DnType::CommonName, common_name);
    name
}

fn issued_params(common_name: &str, organisation: Option<&str>) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name = name(common_name, organisation);
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature, KeyUsagePurpose::KeyEncipherment];
    params
}

fn client_params(user: &str, group: &str) -> Result<CertificateParams, rcgen::Error> {
    let mut params = issued_params(user, Some(group));
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
    Ok(params)
}

/// Returns the DNS name under which a node serves other nodes. API servers never have such a name,
/// so a node cannot impersonate one, whatever its own name is.
pub fn node_dns_name(node: &str) -> String {
    format!("{node}.node.steersman.internal")
}

fn node_params(nodes: &[&str]) -> Result<CertificateParams, rcgen::Error> {
    let first = nodes.first().copied().unwrap_or_default();
    let mut params = client_params(&format!("system:node:{first}"), "system:nodes")?;
    params.extended_key_usages.push(ExtendedKeyUsagePurpose::ServerAuth);
    for node in nodes {
        params.subject_alt_names.push(SanType::DnsName(node_dns_name(node).try_into()?));
    }
    Ok(params)
}

/// Returns the start and end of a certificate's validity (PEM), or `None` if it is invalid.
pub fn validity(certificate: &str) -> Option<(Time, Time)> {
    let der = CertificateDer::from_pem_slice(certificate.as_bytes()).ok()?;
    let (_, certificate) = x509_parser::parse_x509_certificate(&der).ok()?;
    let validity = certificate.validity();
    Some((Time::from_secs(validity.not_before.timestamp()), Time::from_secs(validity.not_after.timestamp())))
}

/// Returns the SHA-256 of the first certificate in a PEM text in hexadecimal, or an empty string if
/// there is none.
pub fn fingerprint(certificate: &str) -> String {
    match CertificateDer::from_pem_slice(certificate.as_bytes()) {
        Ok(der) => fingerprint_of(&der),
        Err(_) => String::new(),
    }
}

/// Returns the SHA-256 of a certificate in hexadecimal.
pub fn fingerprint_of(certificate: &[u8]) -> String {
    hex::encode(Sha256::digest(certificate))
}

/// Returns a root store that trusts the certificates in a PEM text.
///
/// # Errors
/// If there is no certificate, or one is invalid.
pub fn roots(certificates: &str) -> Result<RootCertStore, PkiError> {
    let mut roots = RootCertStore::empty();
    for certificate in CertificateDer::pem_slice_iter(certificates.as_bytes()) {
        let certificate = certificate.map_err(|e| invalid("certificate authority")(e.to_string()))?;
        roots.add(certificate).map_err(|e| invalid("certificate authority")(e.to_string()))?;
    }
    if roots.is_empty() { Err(invalid("certificate authority")("contains no certificate".into())) } else { Ok(roots) }
}

/// Returns the peer that a verified client certificate names, or `None` if it has no common name.
pub fn peer(certificate: &[u8]) -> Option<Peer> {
    let (_, certificate) = x509_parser::parse_x509_certificate(certificate).ok()?;
    let subject = certificate.subject();
    let user = subject.iter_common_name().next()?.as_str().ok()?.to_owned();
    let groups = subject.iter_organization().filter_map(|o| o.as_str().ok()).map(str::to_owned).collect();
    Some(Peer { user, groups })
}

#[cfg(test)]
mod tests;
