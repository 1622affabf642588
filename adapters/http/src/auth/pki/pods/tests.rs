//! The certificates of pods, as the verifiers of TLS see them.

use super::*;
use crate::pki::{peer, roots};
use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::ServerCertVerifier as _;
use rustls::server::WebPkiClientVerifier;
use rustls::sign::CertifiedKey;
use rustls_pki_types::pem::PemObject as _;
use rustls_pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use serde_json::json;
use steersman_application::authority::Stage;
use steersman_domain::certificates::{CLUSTER_SIGNER, GENERATED_KEY_TYPES};
use steersman_network::tls::provider;

const HOST: &str = "web.shop.svc.cluster.local";

fn authority() -> PodAuthority {
    PodAuthority::new(Arc::new(Authority::generate().unwrap()))
}

/// Returns a certificate for the Service `web` in the namespace `shop`.
fn issue(authority: &PodAuthority, key: &PodKey) -> CertificateDer<'static> {
    let annotations = json!({"steersman.io/services": "web"});
    let sources = json!([{"podCertificate": {"signerName": CLUSTER_SIGNER, "userAnnotations": annotations}}]);
    let pod = json!({"metadata": {"namespace": "shop"}, "spec": {"volumes": [{"projected": {"sources": sources}}]}});
    let request = json!({"serviceAccountName": "default", "unverifiedUserAnnotations": annotations});
    let names = PodNames::of(&serde_json::from_value(request).unwrap(), &serde_json::from_value(pod).unwrap()).unwrap();
    let now = OffsetDateTime::now_utc().unix_timestamp();
    let pem = authority.sign(&key.stub, &names, Time::from_secs(now - 120), Time::from_secs(now + 3600)).unwrap();
    CertificateDer::from_pem_slice(pem.as_bytes()).unwrap()
}

fn is_client(certificate: &CertificateDer<'_>, trusted: &str) -> bool {
    let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(roots(trusted).unwrap()), provider());
    verifier.build().unwrap().verify_client_cert(certificate, &[], UnixTime::now()).is_ok()
}

fn is_server(certificate: &CertificateDer<'_>, trusted: &str, host: &str) -> bool {
    let verifier = WebPkiServerVerifier::builder_with_provider(Arc::new(roots(trusted).unwrap()), provider());
    let host = ServerName::try_from(host).unwrap();
    verifier.build().unwrap().verify_server_cert(certificate, &[], &host, &[], UnixTime::now()).is_ok()
}

#[test]
fn each_type_of_key_serves_for_mutual_tls() {
    let authority = authority();
    let bundle = authority.trust_bundle("").unwrap();
    for key_type in GENERATED_KEY_TYPES {
        let key = PodKeys.generate(key_type).unwrap();
        let certificate = issue(&authority, &key);
        assert!(is_client(&certificate, &bundle) && is_server(&certificate, &bundle, HOST), "{key_type}");
        assert!(!is_server(&certificate, &bundle, "web.bank.svc.cluster.local"));
        let private = PrivateKeyDer::from_pem_slice(key.private.as_bytes()).unwrap();
        CertifiedKey::from_der(vec![certificate], private, &provider()).unwrap().keys_match().unwrap();
    }
    assert_eq!(PodKeys.generate("RSA4096").unwrap_err(), CertificateError::KeyType("RSA4096".into()));
}

#[test]
fn the_cluster_and_its_pods_do_not_trust_each_other() {
    let authority = authority();
    let certificate = issue(&authority, &PodKeys.generate("ECDSAP256").unwrap());
    let of_cluster = authority.0.certificate();
    assert!(!is_client(&certificate, of_cluster) && !is_server(&certificate, of_cluster, HOST));
    assert_eq!(peer(&certificate), None, "it names no user");

    let node = authority.0.node(&["n1"]).unwrap().certificate;
    let node = CertificateDer::from_pem_slice(node.as_bytes()).unwrap();
    assert!(is_client(&node, of_cluster) && !is_client(&node, &authority.trust_bundle("").unwrap()));
}

#[test]
fn a_published_root_is_kept_and_a_foreign_one_is_dropped() {
    let own = authority();
    let bundle = own.trust_bundle("").unwrap();
    let foreign = authority().trust_bundle("").unwrap();
    assert_eq!(own.trust_bundle(&format!("{foreign}{bundle}")).unwrap(), bundle);
    assert_ne!(own.trust_bundle(&foreign).unwrap(), foreign);
}

#[test]
fn the_root_is_replaced_in_the_stages_of_the_authority() {
    let authority = authority();
    let key = PodKeys.generate("ECDSAP256").unwrap();
    let first = issue(&authority, &key);
    let mut bundle = authority.trust_bundle("").unwrap();
    for (stage, trusts_first) in [(Stage::Trusting, true), (Stage::Issuing, true), (Stage::Single, false)] {
        authority.0.enter(&authority.0.keys_for(stage, false).unwrap()).unwrap();
        let fresh = issue(&authority, &key);
        assert!(is_client(&fresh, &bundle), "the bundle of the stage before {stage:?} verifies it");
        bundle = authority.trust_bundle(&bundle).unwrap();
        assert!(is_client(&fresh, &bundle));
        assert_eq!(is_client(&first, &bundle), trusts_first, "{stage:?}");
    }
}
