//! The cipher of Secrets.
//!
//! Each object has its own key, derived with HKDF from a key of the ring and 24 random bytes that
//! precede the ciphertext. Nonces therefore never repeat, however many objects there are. Kind,
//! namespace and name are authenticated data, so ciphertext is invalid under another name.

use ring::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::hkdf;
use ring::rand::{SecureRandom as _, SystemRandom};
use std::io;

const SALT_BYTES: usize = 24;

/// Encrypts with one key of the ring.
#[derive(Clone)]
pub(super) struct Cipher(hkdf::Prk);

pub(super) fn random<const N: usize>() -> io::Result<[u8; N]> {
    let mut bytes = [0; N];
    SystemRandom::new()
        .fill(&mut bytes)
        .map_err(|_| io::Error::other("failed to get random numbers from the operating system"))?;
    Ok(bytes)
}

/// Each key is used only once, so a constant nonce is safe.
fn nonce() -> Nonce {
    Nonce::assume_unique_for_key([0; NONCE_LEN])
}

impl Cipher {
    pub(super) fn new(key: &[u8]) -> Option<Self> {
        Some(Cipher(hkdf::Prk::new_less_safe(hkdf::HKDF_SHA256, key)))
    }

    fn key_of_object(&self, salt: &[u8]) -> LessSafeKey {
        let info = [b"steersman sealed object ".as_slice(), salt];
        let derived = self.0.expand(&info, &AES_256_GCM).expect("the key is within the maximum length of HKDF");
        LessSafeKey::new(UnboundKey::from(derived))
    }

    /// Returns the salt and the ciphertext.
    pub(super) fn seal(&self, associated: &str, plain: &[u8]) -> Vec<u8> {
        let salt = random::<SALT_BYTES>().expect("the system has random numbers");
        let mut sealed = plain.to_vec();
        let done = self.key_of_object(&salt).seal_in_place_append_tag(nonce(), Aad::from(associated), &mut sealed);
        done.expect("the object is within the maximum length of the cipher");
        [&salt[..], &sealed].concat()
    }

    /// Returns `None` if the bytes or the associated data are not those of [`Self::seal`].
    pub(super) fn open(&self, associated: &str, bytes: &[u8]) -> Option<Vec<u8>> {
        let (salt, sealed) = bytes.split_at_checked(SALT_BYTES)?;
        let mut plain = sealed.to_vec();
        let length = self.key_of_object(salt).open_in_place(nonce(), Aad::from(associated), &mut plain).ok()?.len();
        plain.truncate(length);
        Some(plain)
    }
}
