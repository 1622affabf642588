//! The certificates of pods: the ports for their cryptography, and the names that the cluster's own signer certifies.
//!
//! A node generates a key for each `podCertificate` source of a pod, and creates a PodCertificateRequest with the
//! public key. A signer answers in the status of the request. The private key never leaves the node.

mod names;
mod simulated;

pub use names::{Denial, PodNames};
pub use simulated::SimulatedCryptography;
use std::fmt::Debug;
use steersman_domain::certificates::GENERATED_KEY_TYPES;
use steersman_domain::{Str, Time};

/// Port for the keys that a node generates.
pub trait KeyGenerator: Debug + Send + Sync {
    /// Generates a key of a type such as `ECDSAP256`.
    fn generate(&self, key_type: &str) -> Result<PodKey, CertificateError>;
}

/// A new key.
#[non_exhaustive]
pub struct PodKey {
    /// The private key, as PEM in the format PKCS #8.
    pub private: String,
    /// A certificate request (PKCS #10) with the public key and no names, as DER.
    pub stub: Vec<u8>,
}

impl PodKey {
    /// Combines a private key with its request.
    pub fn new(private: String, stub: Vec<u8>) -> Self {
        PodKey { private, stub }
    }
}

impl Debug for PodKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("PodKey").finish_non_exhaustive()
    }
}

/// Port for the authority of the cluster's own signer. Servers and nodes must not trust this authority.
pub trait PodSigner: Debug + Send + Sync {
    /// Returns the certificates that verify those of pods, as PEM. The `published` ones stay if they are right.
    fn trust_bundle(&self, published: &str) -> Result<String, CertificateError>;

    /// Returns a certificate (PEM) for the key of a request (DER), for use by clients and by servers.
    fn sign(&self, stub: &[u8], names: &PodNames, from: Time, until: Time) -> Result<String, CertificateError>;

    /// Returns whether the trust bundle is published only with the first request. Most simulations have no use for
    /// the bundle, and its write would change the names and revisions of their other objects.
    fn publishes_on_demand(&self) -> bool {
        false
    }
}

/// A key or a certificate cannot be created.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum CertificateError {
    /// The type is not among [`GENERATED_KEY_TYPES`].
    #[error(
        "nodes cannot generate keys of type {0}: set keyType to one of {types}",
        types = GENERATED_KEY_TYPES.join(", ")
    )]
    KeyType(Str),
    /// The cluster has no key from which that of its signer follows.
    #[error("the cluster has no certificate authority, because it runs without an API listener")]
    NoAuthority,
    /// The message of the library for cryptography.
    #[error("{0}")]
    Cryptography(String),
}
