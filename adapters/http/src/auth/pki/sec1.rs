//! P-256 private keys in SEC 1 format (RFC 5915). Its header `BEGIN EC PRIVATE KEY` names the type
//! of key, unlike `BEGIN PRIVATE KEY` (PKCS #8). Some Kubernetes clients determine the type from
//! the header alone.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use rustls_pki_types::PrivatePkcs8KeyDer;
use rustls_pki_types::pem::PemObject as _;
use x509_parser::der_parser::parse_der;

/// Characters per line of PEM.
const PEM_LINE_CHARS: usize = 64;
/// A DER sequence of 119 bytes: version 1, then the private key of 32 bytes.
const HEAD: [u8; 7] = [0x30, 0x77, 0x02, 0x01, 0x01, 0x04, 0x20];
/// Object identifier of the curve, 1.2.840.10045.3.1.7, then the header of the public key, a bit
/// string of 65 bytes.
const CURVE: [u8; 17] =
    [0xa0, 0x0a, 0x06, 0x08, 0x2a, 0x86, 0x48, 0xce, 0x3d, 0x03, 0x01, 0x07, 0xa1, 0x44, 0x03, 0x42, 0x00];

/// Converts a P-256 key from PKCS #8 (PEM). Returns `None` for other kinds of key.
pub(super) fn from_pkcs8(pem: &str) -> Option<String> {
    let pkcs8 = PrivatePkcs8KeyDer::from_pem_slice(pem.as_bytes()).ok()?;
    let (_, outer) = parse_der(pkcs8.secret_pkcs8_der()).ok()?;
    let [_version, algorithm, key, ..] = outer.as_sequence().ok()?.as_slice() else { return None };
    let curve = algorithm.as_sequence().ok()?.get(1)?.as_oid().ok()?;
    if curve.as_bytes() != &CURVE[4..12] {
        return None;
    }
    let (_, inner) = parse_der(key.as_slice().ok()?).ok()?;
    let private = inner.as_sequence().ok()?.get(1)?.as_slice().ok()?;
    let public = rcgen::KeyPair::from_pem(pem).ok()?;
    let der = [&HEAD, private, &CURVE, public.public_key_raw()].concat();
    // Both parts have fixed lengths. A key in another encoding is not converted.
    (der.len() == HEAD.len() + 32 + CURVE.len() + 65).then(|| to_pem(&der))
}

fn to_pem(der: &[u8]) -> String {
    let text = STANDARD.encode(der);
    let mut pem = "-----BEGIN EC PRIVATE KEY-----\n".to_owned();
    for at in (0..text.len()).step_by(PEM_LINE_CHARS) {
        pem.push_str(&text[at..text.len().min(at + PEM_LINE_CHARS)]);
        pem.push('\n');
    }
    pem.push_str("-----END EC PRIVATE KEY-----\n");
    pem
}

#[cfg(test)]
mod tests {
    use super::*;
    use rustls_pki_types::PrivateKeyDer;

    #[test]
    fn conversion_to_sec1_preserves_the_key() {
        let key = crate::pki::generate_key().expect("a key");
        let pem = from_pkcs8(&key.serialize_pem()).expect("it is of P-256");
        assert!(pem.starts_with("-----BEGIN EC PRIVATE KEY-----\n"), "{pem}");
        let der = PrivateKeyDer::from_pem_slice(pem.as_bytes()).expect("a key");
        let read = rustls::crypto::ring::sign::any_supported_type(&der).expect("TLS reads it");
        let public = read.public_key().expect("it has one");
        assert!(public.ends_with(key.public_key_raw()), "another public key: {public:?}");
    }

    #[test]
    fn other_key_types_are_not_converted() {
        let other = rcgen::KeyPair::generate_for(&rcgen::PKCS_ED25519).expect("a key");
        assert_eq!(from_pkcs8(&other.serialize_pem()), None);
        assert_eq!(from_pkcs8("nonsense"), None);
        let key = crate::pki::generate_key().expect("a key").serialize_pem();
        assert_eq!(from_pkcs8(&from_pkcs8(&key).expect("it is of P-256")), None, "it is in this form already");
    }
}
