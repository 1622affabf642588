//! Keys and certificates for simulations. Real ones are random, so a simulation with them could not be repeated.

use super::{CertificateError, KeyGenerator, PodKey, PodNames, PodSigner};
use steersman_domain::Time;
use steersman_domain::certificates::{GENERATED_KEY_TYPES, PemBlock};

/// Returns placeholders, which no simulated container reads.
#[derive(Clone, Copy, Debug, Default)]
pub struct SimulatedCryptography;

impl KeyGenerator for SimulatedCryptography {
    fn generate(&self, key_type: &str) -> Result<PodKey, CertificateError> {
        if !GENERATED_KEY_TYPES.contains(&key_type) {
            return Err(CertificateError::KeyType(key_type.into()));
        }
        Ok(PodKey::new("simulated key\n".into(), b"simulated request".to_vec()))
    }
}

impl PodSigner for SimulatedCryptography {
    fn trust_bundle(&self, _: &str) -> Result<String, CertificateError> {
        Ok(PemBlock::certificate(b"simulated authority").to_string())
    }

    fn sign(&self, _: &[u8], names: &PodNames, _: Time, _: Time) -> Result<String, CertificateError> {
        Ok(PemBlock::certificate(names.uri.as_bytes()).to_string())
    }

    fn publishes_on_demand(&self) -> bool {
        true
    }
}
