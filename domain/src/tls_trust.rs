//! Rules for the certificates of other servers, shared by the clients of registries and of webhooks.

use std::ffi::OsString;
use std::path::PathBuf;

const BUNDLES: [&str; 6] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/pki/tls/cacert.pem",
    "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem",
    "/etc/ssl/cert.pem",
];
const DIRECTORIES: [&str; 2] = ["/etc/ssl/certs", "/etc/pki/tls/certs"];

/// The explanation of the alert with which a server ends a handshake without giving a reason.
pub const HANDSHAKE_FAILURE: &str = "the server ended the handshake: it requires a client certificate, or an \
    unsupported algorithm such as ECDSA with a P-521 key";

/// Returns the files that may have the authorities of the system, as in Go. The first readable one counts.
pub fn bundles(variable: impl Fn(&'static str) -> Option<OsString>) -> impl Iterator<Item = PathBuf> {
    variable("SSL_CERT_FILE").map(PathBuf::from).into_iter().chain(BUNDLES.map(PathBuf::from))
}

/// Returns the directories whose files all have further authorities, as in Go.
pub fn directories(variable: impl Fn(&'static str) -> Option<OsString>) -> Vec<PathBuf> {
    match variable("SSL_CERT_DIR").filter(|list| !list.is_empty()) {
        Some(list) => std::env::split_paths(&list).collect(),
        None => DIRECTORIES.map(PathBuf::from).into(),
    }
}

/// Returns the explanation of a signature that cannot be verified. `identifier` is the algorithm of the
/// signature or of its key, in DER.
pub fn unsupported_algorithm(identifier: &[u8]) -> String {
    let name = match identifier {
        [.., 0x2b, 0x81, 0x04, 0x00, 0x23] => "ECDSA with a P-521 key",
        [.., 0x2a, 0x86, 0x48, 0xce, 0x3d, 0x04, 0x03, 0x04] => "ECDSA with SHA-512",
        [.., 0x2a, 0x86, 0x48, 0xce, 0x3d, 0x04, 0x01] => "ECDSA with SHA-1",
        [.., 0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 0x01, 0x01, 0x05, 0x05, 0x00] => "RSA with SHA-1",
        [.., 0x2b, 0x65, 0x71] => "Ed448",
        _ => "a rare algorithm",
    };
    format!(
        "a certificate of the server is signed by {name}, which is not supported: issue it with RSA, P-256 or \
        P-384, and SHA-256 or SHA-384"
    )
}
