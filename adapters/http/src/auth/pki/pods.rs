//! The keys of pods, and the authority that signs their certificates.
//!
//! That authority is a root of its own, so neither the API nor a node nor a server accepts what it signs. Its key
//! follows from the key of the cluster's authority. All servers therefore have it, the store never does, and both are
//! replaced together.

use super::requests::requested_key;
use super::{Authority, fingerprint_of, generate_key, name};
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, PKCS_ECDSA_P256_SHA256, PKCS_ECDSA_P384_SHA384, PKCS_ED25519, SanType, SubjectPublicKeyInfo,
};
use ring::rand::{SecureRandom as _, SystemRandom};
use rustls_pki_types::PrivatePkcs8KeyDer;
use std::sync::Arc;
use steersman_application::pod_certificates::{CertificateError, KeyGenerator, PodKey, PodNames, PodSigner};
use steersman_domain::Time;
use steersman_domain::certificates::PemBlock;
use time::{Duration, OffsetDateTime};
use x509_parser::parse_x509_certificate;

/// The purpose from which the key of the authority is derived. Another text would replace that key in every cluster.
const PURPOSE: &str = "pod certificates";
/// The bytes of PKCS #8 before a key on P-256 in the format SEC 1.
const P256_PREFIX: &[u8] = b"\x30\x81\x87\x02\x01\x00\x30\x13\x06\x07\x2a\x86\x48\xce\x3d\x02\x01\
    \x06\x08\x2a\x86\x48\xce\x3d\x03\x01\x07\x04\x6d";
/// The bytes of PKCS #8 before the seed of an Ed25519 key.
pub(crate) const ED25519_PREFIX: &[u8] = b"\x30\x2e\x02\x01\x00\x30\x05\x06\x03\x2b\x65\x70\x04\x22\x04\x20";

fn failed(error: impl std::fmt::Display) -> CertificateError {
    CertificateError::Cryptography(error.to_string())
}

/// Generates the keys of pods.
#[derive(Clone, Copy, Debug, Default)]
pub struct PodKeys;

impl KeyGenerator for PodKeys {
    fn generate(&self, key_type: &str) -> Result<PodKey, CertificateError> {
        let key = match key_type {
            "ECDSAP256" => generate_key().map_err(failed)?,
            "ECDSAP384" => KeyPair::generate_for(&PKCS_ECDSA_P384_SHA384).map_err(failed)?,
            "ED25519" => generate_ed25519()?,
            other => return Err(CertificateError::KeyType(other.into())),
        };
        let request = without_subject().serialize_request(&key).map_err(failed)?;
        Ok(PodKey::new(key.serialize_pem(), request.der().to_vec()))
    }
}

/// Generates a key in version 1 of PKCS #8. The library writes version 2, which OpenSSL 3.0 cannot read.
fn generate_ed25519() -> Result<KeyPair, CertificateError> {
    let mut seed = [0_u8; 32];
    SystemRandom::new().fill(&mut seed).map_err(|_| failed("the system random number generator failed"))?;
    let pkcs8 = PrivatePkcs8KeyDer::from([ED25519_PREFIX, seed.as_slice()].concat());
    KeyPair::from_pkcs8_der_and_sign_algo(&pkcs8, &PKCS_ED25519).map_err(failed)
}

fn without_subject() -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    params
}

/// The authority for the pods of a cluster.
#[derive(Debug)]
pub struct PodAuthority(Arc<Authority>);

impl PodAuthority {
    /// Returns the one that follows from the authority of a cluster.
    pub fn new(cluster: Arc<Authority>) -> Self {
        PodAuthority(cluster)
    }
}

impl PodSigner for PodAuthority {
    fn trust_bundle(&self, published: &str) -> Result<String, CertificateError> {
        let published = PemBlock::all(published);
        let mut bundle = String::new();
        for secret in [self.0.derive_secret(PURPOSE)].into_iter().chain(self.0.derive_other_secret(PURPOSE)) {
            let key = derived_key(secret)?;
            let fresh = root_params(&key).self_signed(&key).map_err(failed)?;
            // Each signature is random, so a new one would change the files of all pods with each leader.
            let kept = published.iter().map(|block| block.der.as_slice()).find(|der| is_same_root(der, fresh.der()));
            bundle.push_str(&PemBlock::certificate(kept.unwrap_or(&fresh.der()[..])).to_string());
        }
        Ok(bundle)
    }

    fn sign(&self, stub: &[u8], names: &PodNames, from: Time, until: Time) -> Result<String, CertificateError> {
        let public_key = SubjectPublicKeyInfo::from_der(&requested_key(stub).map_err(failed)?).map_err(failed)?;
        // The API takes its user from the subject, so a certificate without one is no login there.
        let mut params = without_subject();
        params.not_before = OffsetDateTime::UNIX_EPOCH + Duration::seconds(from.secs());
        params.not_after = OffsetDateTime::UNIX_EPOCH + Duration::seconds(until.secs());
        params.is_ca = IsCa::ExplicitNoCa;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        params.use_authority_key_identifier_extension = true;
        params.subject_alt_names.push(SanType::URI(names.uri.as_str().try_into().map_err(failed)?));
        for host in &names.dns {
            params.subject_alt_names.push(SanType::DnsName(host.as_str().try_into().map_err(failed)?));
        }
        let key = derived_key(self.0.derive_secret(PURPOSE))?;
        let issuer = Issuer::new(root_params(&key), key);
        Ok(params.signed_by(&public_key, &issuer).map_err(failed)?.pem())
    }
}

/// Returns the key on P-256 that follows from a secret.
pub(super) fn derived_key(mut secret: [u8; 32]) -> Result<KeyPair, CertificateError> {
    // A scalar is below the order of the group.
    secret[0] &= 0x7f;
    let sec1 = p256::SecretKey::from_slice(&secret).map_err(failed)?.to_sec1_der().map_err(failed)?;
    let pkcs8 = PrivatePkcs8KeyDer::from([P256_PREFIX, sec1.as_slice()].concat());
    KeyPair::from_pkcs8_der_and_sign_algo(&pkcs8, &PKCS_ECDSA_P256_SHA256).map_err(failed)
}

/// Returns the content of the root certificate, which depends only on the key. It keeps the library's default validity
/// of centuries: the root ends when the cluster's authority is replaced.
fn root_params(key: &KeyPair) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name = name(&format!("steersman-pod-ca-{}", &fingerprint_of(key.public_key_raw())[..8]), None);
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    params
}

/// Returns whether a certificate has the content of a root, and a valid signature by its own key. Both are DER.
pub(super) fn is_same_root(certificate: &[u8], root: &[u8]) -> bool {
    let (Ok((_, certificate)), Ok((_, root))) = (parse_x509_certificate(certificate), parse_x509_certificate(root))
    else {
        return false;
    };
    let content: &[u8] = certificate.tbs_certificate.as_ref();
    let expected: &[u8] = root.tbs_certificate.as_ref();
    content == expected && certificate.verify_signature(None).is_ok()
}

#[cfg(test)]
mod tests;
