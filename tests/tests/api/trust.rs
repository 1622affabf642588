//! The servers that clients of registries, webhooks and probes accept.

use rcgen::{BasicConstraints, CertificateParams, CertifiedKey, IsCa, Issuer, KeyPair};
use rustls::pki_types::{PrivatePkcs8KeyDer, ServerName};
use std::process::Command;
use std::sync::Arc;
use steersman_network::tls::{Trust, certificates, client};
use tokio_rustls::{TlsAcceptor, TlsConnector};

/// Returns a certificate for `registry.test` as `openssl req -x509` makes it, with its parameters.
fn authority() -> (CertifiedKey<KeyPair>, CertificateParams) {
    let mut parameters = CertificateParams::new(["registry.test".to_owned()]).expect("a valid name");
    parameters.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let signing_key = KeyPair::generate().expect("a key");
    (CertifiedKey { cert: parameters.self_signed(&signing_key).expect("signed"), signing_key }, parameters)
}

/// Returns a certificate for `registry.test` that an authority has signed.
fn signed_by(issuer: &Issuer<'_, KeyPair>) -> CertifiedKey<KeyPair> {
    let mut parameters = CertificateParams::new(["registry.test".to_owned()]).expect("a valid name");
    parameters.distinguished_name.push(rcgen::DnType::CommonName, "registry");
    let signing_key = KeyPair::generate().expect("a key");
    CertifiedKey { cert: parameters.signed_by(&signing_key, issuer).expect("signed"), signing_key }
}

/// Returns whether a handshake in memory succeeds.
async fn accepts(trust: Trust, server: &CertifiedKey<KeyPair>, name: &'static str) -> bool {
    let key = PrivatePkcs8KeyDer::from(server.signing_key.serialize_der()).into();
    let config = rustls::ServerConfig::builder_with_provider(steersman_network::tls::provider());
    let config = config.with_safe_default_protocol_versions().expect("supported").with_no_client_auth();
    let config = config.with_single_cert(vec![server.cert.der().clone()], key).expect("a pair");
    let acceptor = TlsAcceptor::from(Arc::new(config));
    let connector = TlsConnector::from(Arc::new(client(trust).with_no_client_auth()));
    let (near, far) = tokio::io::duplex(1 << 16);
    let name = ServerName::try_from(name).expect("a valid name");
    tokio::join!(connector.connect(name, near), acceptor.accept(far)).0.is_ok()
}

#[tokio::test]
async fn a_pinned_certificate_needs_no_chain_but_its_name() {
    let (own_authority, _) = authority();
    let (unknown, parameters) = authority();
    let issuer = Issuer::new(parameters, unknown.signing_key);
    let other = signed_by(&issuer);
    for pinned in [own_authority, signed_by(&issuer)] {
        let only = || Trust::Only(vec![pinned.cert.der().clone()]);
        assert!(accepts(only(), &pinned, "registry.test").await);
        assert!(!accepts(only(), &pinned, "other.test").await, "another name");
        assert!(!accepts(only(), &other, "registry.test").await, "another certificate");
    }
}

/// Runs itself again in a process with the variable, since threads share their environment.
#[tokio::test]
async fn ssl_cert_file_names_the_authorities_of_the_system() {
    const KEY: &str = "STEERSMAN_TEST_AUTHORITY_KEY";
    let (unknown, parameters) = authority();
    let system = || Trust::SystemAnd(Vec::new());
    if let Ok(key) = std::env::var(KEY) {
        let issuer = Issuer::new(parameters, KeyPair::from_pem(&key).expect("a key"));
        assert!(accepts(system(), &signed_by(&issuer), "registry.test").await);
        assert!(!accepts(system(), &unknown, "registry.test").await, "it is not in the file");
        assert!(!accepts(Trust::Only(Vec::new()), &signed_by(&issuer), "registry.test").await);
        return;
    }
    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("bundle.pem");
    let bundle = authority().0.cert.pem() + &unknown.cert.pem();
    assert_eq!(certificates(bundle.as_bytes()).len(), 2);
    std::fs::write(&file, bundle).expect("written");
    let mut again = Command::new(std::env::current_exe().expect("this program"));
    again.args(["--exact", "trust::ssl_cert_file_names_the_authorities_of_the_system"]);
    let output = again.env("SSL_CERT_FILE", file).env(KEY, unknown.signing_key.serialize_pem()).output().expect("runs");
    let report = String::from_utf8_lossy(&output.stdout);
    assert!(report.contains("ok. 1 passed"), "{report}");
}
