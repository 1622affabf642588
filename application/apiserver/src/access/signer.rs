//! The port for parsing and signing X.509 certificates.

use super::user::User;
use steersman_domain::Time;

/// Port for X.509. Errors are messages for the user.
pub trait CertificateSigner: Send + Sync {
    /// Verifies a request (PEM), and returns the user that it names.
    fn subject(&self, request: &[u8]) -> Result<User, String>;

    /// Checks that PEM consists of certificates.
    fn check(&self, certificates: &[u8]) -> Result<(), String>;

    /// Returns a client certificate (PEM) for a request, valid for at most so many seconds.
    fn sign(&self, request: &[u8], seconds: Option<i64>) -> Result<String, String>;

    /// Parses a certificate (DER). Returns `None` if it is malformed.
    fn inspect(&self, _certificate: &[u8]) -> Option<CertificateFacts> {
        None
    }

    /// Verifies the request (DER) in a PodCertificateRequest, and returns its `SubjectPublicKeyInfo` (DER).
    fn requested_key(&self, _stub: &[u8]) -> Result<Vec<u8>, StubError> {
        Err(StubError::KeyType)
    }
}

/// The fields of a certificate that the API checks.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct CertificateFacts {
    /// True if it may sign others.
    pub is_authority: bool,
    /// Its `SubjectPublicKeyInfo` as DER.
    pub public_key: Vec<u8>,
    /// The DNS names among its alternative names.
    pub dns_names: Vec<String>,
    /// Start of its validity.
    pub not_before: Time,
    /// End of its validity.
    pub not_after: Time,
}

/// The fault of the request in a PodCertificateRequest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum StubError {
    /// It cannot be parsed.
    #[error("must be a valid PKCS#10 CSR")]
    Malformed,
    /// Its key has another algorithm, curve or size.
    #[error("the key must be Ed25519, ECDSA on P256 or P384, or RSA with 3072 or 4096 bits")]
    KeyType,
    /// Its key has not signed it.
    #[error("invalid signature")]
    Signature,
}
