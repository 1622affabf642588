//! Tests of the authority, its files and its certificates.

use super::*;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;

#[test]
fn the_ca_is_persisted_and_identifies_its_clients() {
    let directory = tempfile::tempdir().expect("a directory");
    let first = Authority::open(directory.path()).expect("made");
    let mode = fs::metadata(directory.path().join("ca.key")).expect("the key is stored").permissions().mode();
    assert_eq!(mode & 0o777, 0o600);
    let again = Authority::open(directory.path()).expect("read");
    assert_eq!((again.fingerprint(), again.fingerprint().len()), (first.fingerprint(), 64));
    let admin = again.client("admin", "system:masters").expect("issued");
    let der = CertificateDer::from_pem_slice(admin.certificate.as_bytes()).expect("a certificate");
    let expected = Peer { user: "admin".into(), groups: vec!["system:masters".into()] };
    assert_eq!(peer(&der), Some(expected));
    assert!(again.kubeconfig("https://127.0.0.1:6443", &[], &admin).contains("server: https://127.0.0.1:6443\n"));
    again.server_config(&["localhost"], &["127.0.0.1".parse().expect("an address")]).expect("a configuration");
}

#[test]
fn validity_starts_at_the_time_of_the_given_clock() {
    let clock = Arc::new(steersman_domain::testing::ManualClock::default());
    let authority = Authority::generate().expect("made").with_clock(clock.clone());
    clock.advance(std::time::Duration::from_secs(1000 * 24 * 3600));
    let (from, until) = validity(&authority.server(&["a"], &[]).expect("issued").certificate).expect("it is one");
    assert_eq!((clock.now().since(from).as_secs(), until.since(clock.now()).as_secs()), (3600, 365 * 24 * 3600));
}

#[test]
fn signing_ignores_the_names_in_the_request() {
    let directory = tempfile::tempdir().expect("a directory");
    let authority = Authority::open(directory.path()).expect("made");
    let key = generate_key().expect("a key");
    let request = issued_params("system:masters", Some("system:masters")).serialize_request(&key).expect("a request");
    let pem = request.pem().expect("a request");
    let signed = authority.sign_node(&pem, "n1").expect("signed");
    let der = CertificateDer::from_pem_slice(signed.as_bytes()).expect("a certificate");
    assert_eq!(peer(&der).map(|p| p.user), Some("system:node:n1".into()));
    assert!(authority.sign_node("nonsense", "a").is_err());
    let life = |pem: &str| validity(pem).map(|(from, until)| until.since(from).as_secs());
    assert_eq!(life(&signed), Some(365 * 24 * 3600 + 3600));
    let brief = authority.with_node_lifetime(std::time::Duration::from_secs(100));
    assert_eq!(life(&brief.sign_node(&pem, "n1").expect("signed")), Some(110));
    assert_eq!(validity("nonsense"), None);
}

#[test]
fn errors_name_the_invalid_file() {
    let directory = tempfile::tempdir().expect("a directory");
    Authority::open(directory.path()).expect("made");
    fs::write(directory.path().join("ca.key"), "broken").expect("writable");
    let error = Authority::open(directory.path()).expect_err("broken").to_string();
    assert!(error.starts_with("ca.key: "), "{error}");
    fs::remove_file(directory.path().join("ca.key")).expect("there");
    let error = Authority::open(directory.path()).expect_err("missing").to_string();
    assert!(error.contains("ca.key: No such file"), "{error}");
}
