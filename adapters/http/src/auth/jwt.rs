//! Signatures of JSON Web Tokens (RFC 7515) and their keys (RFC 7517), on the primitives of `ring`.

use super::pki::pods::ED25519_PREFIX;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use ring::signature::{self as algorithms, RsaPublicKeyComponents, UnparsedPublicKey};
use rustls::SignatureScheme;
use rustls::sign::Signer;
use rustls_pki_types::pem::PemObject as _;
use rustls_pki_types::{CertificateDer, PrivateKeyDer, SubjectPublicKeyInfoDer};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use x509_parser::prelude::{FromDer as _, SubjectPublicKeyInfo};
use x509_parser::public_key::PublicKey;
use x509_parser::signature_value::EcdsaSigValue;

/// The algorithms whose signatures can be checked.
pub(crate) const ALGORITHMS: [&str; 9] =
    ["RS256", "RS384", "RS512", "PS256", "PS384", "PS512", "ES256", "ES384", "EdDSA"];
const SUPPORTED_KEYS: &str = "use RSA with at least 2048 bits, or ECDSA on P-256";
/// Bytes of a coordinate on P-256, and of half a signature.
const P256_BYTES: usize = 32;

/// A token whose signature has not been checked.
pub(crate) struct Jwt<'a> {
    header: Value,
    pub(crate) claims: Value,
    signed: &'a str,
    signature: Vec<u8>,
}

impl<'a> Jwt<'a> {
    pub(crate) fn parse(token: &'a str) -> Option<Self> {
        let json = |part| serde_json::from_slice::<Value>(&BASE64.decode(part).ok()?).ok();
        let (signed, signature) = token.rsplit_once('.')?;
        let (header, claims) = signed.split_once('.')?;
        // `crit` names extensions that a verifier must understand.
        let header = json(header).filter(|header| header["crit"].is_null())?;
        Some(Jwt { header, claims: json(claims)?, signed, signature: BASE64.decode(signature).ok()? })
    }

    pub(crate) fn algorithm(&self) -> &str {
        self.header["alg"].as_str().unwrap_or_default()
    }

    /// Returns whether one of these JSON Web Keys has signed it.
    pub(crate) fn is_signed_by(&self, keys: &[Value]) -> bool {
        let agrees =
            |key: &Value, name| key[name].is_null() || self.header[name].is_null() || key[name] == self.header[name];
        let mut keys = keys.iter().filter(|key| agrees(key, "kid") && agrees(key, "alg") && key["use"] != "enc");
        keys.any(|key| self.verify(key).is_some())
    }

    fn verify(&self, key: &Value) -> Option<()> {
        let part = |name: &str| BASE64.decode(key[name].as_str()?.trim_end_matches('=')).ok();
        let rsa = |parameters| {
            // Some providers encode the modulus with a sign.
            let n: Vec<u8> = part("n")?.into_iter().skip_while(|byte| *byte == 0).collect();
            RsaPublicKeyComponents { n, e: part("e")? }.verify(parameters, self.signed.as_bytes(), &self.signature).ok()
        };
        let point = || Some([vec![4], part("x")?, part("y")?].concat());
        let key = match self.algorithm() {
            "RS256" => return rsa(&algorithms::RSA_PKCS1_2048_8192_SHA256),
            "RS384" => return rsa(&algorithms::RSA_PKCS1_2048_8192_SHA384),
            "RS512" => return rsa(&algorithms::RSA_PKCS1_2048_8192_SHA512),
            "PS256" => return rsa(&algorithms::RSA_PSS_2048_8192_SHA256),
            "PS384" => return rsa(&algorithms::RSA_PSS_2048_8192_SHA384),
            "PS512" => return rsa(&algorithms::RSA_PSS_2048_8192_SHA512),
            "ES256" => UnparsedPublicKey::new(&algorithms::ECDSA_P256_SHA256_FIXED, point()?),
            "ES384" => UnparsedPublicKey::new(&algorithms::ECDSA_P384_SHA384_FIXED, point()?),
            "EdDSA" if key["crv"] == "Ed25519" => UnparsedPublicKey::new(&algorithms::ED25519, part("x")?),
            _ => return None,
        };
        key.verify(self.signed.as_bytes(), &self.signature).ok()
    }
}

/// Returns a public key as a JSON Web Key. Its ID is the one that Kubernetes gives it.
fn web_key(der: &[u8]) -> Option<Value> {
    let (_, info) = SubjectPublicKeyInfo::from_der(der).ok()?;
    let id = |bytes: &[u8]| BASE64.encode(Sha256::digest(bytes));
    Some(match info.parsed().ok()? {
        PublicKey::RSA(key) if key.modulus.len() >= 256 => {
            let n = BASE64.encode(key.modulus.strip_prefix(&[0]).unwrap_or(key.modulus));
            json!({"use": "sig", "kty": "RSA", "alg": "RS256", "kid": id(der), "n": n, "e": BASE64.encode(key.exponent)})
        }
        PublicKey::EC(point) if point.data().len() == 1 + 2 * P256_BYTES => {
            let (x, y) = point.data()[1..].split_at(P256_BYTES);
            json!({"use": "sig", "kty": "EC", "crv": "P-256", "alg": "ES256", "kid": id(der),
                "x": BASE64.encode(x), "y": BASE64.encode(y)})
        }
        PublicKey::Unknown(x) if info.algorithm.algorithm == x509_parser::oid_registry::OID_SIG_ED25519 => {
            json!({"use": "sig", "kty": "OKP", "crv": "Ed25519", "alg": "EdDSA", "kid": id(x), "x": BASE64.encode(x)})
        }
        _ => return None,
    })
}

/// Returns the JSON Web Keys for the public keys, certificates and private keys of a PEM text.
pub(crate) fn web_keys(pem: &str) -> Result<Vec<Value>, String> {
    let pem = pem.as_bytes();
    let of_certificate =
        |der: CertificateDer<'_>| web_key(x509_parser::parse_x509_certificate(&der).ok()?.1.public_key().raw);
    let public = SubjectPublicKeyInfoDer::pem_slice_iter(pem).map(|der| web_key(&der.ok()?));
    let certified = CertificateDer::pem_slice_iter(pem).map(|der| of_certificate(der.ok()?));
    let private = PrivateKeyDer::pem_slice_iter(pem).map(|der| Some(SigningKey::new(&der.ok()?)?.public));
    let keys: Option<Vec<Value>> = public.chain(certified).chain(private).collect();
    keys.filter(|keys| !keys.is_empty())
        .ok_or_else(|| format!("expected PEM-encoded keys or certificates: {SUPPORTED_KEYS}"))
}

/// A private key.
#[derive(Debug)]
pub(crate) struct SigningKey {
    signer: Box<dyn Signer>,
    /// Its JSON Web Key.
    pub(crate) public: Value,
}

impl SigningKey {
    fn new(der: &PrivateKeyDer<'_>) -> Option<Self> {
        let key = rustls::crypto::ring::sign::any_supported_type(der).ok()?;
        let schemes =
            [SignatureScheme::RSA_PKCS1_SHA256, SignatureScheme::ECDSA_NISTP256_SHA256, SignatureScheme::ED25519];
        Some(SigningKey { signer: key.choose_scheme(&schemes)?, public: web_key(&key.public_key()?)? })
    }

    pub(crate) fn from_pem(pem: &str) -> Result<Self, String> {
        let der = PrivateKeyDer::from_pem_slice(pem.as_bytes()).ok();
        der.as_ref()
            .and_then(Self::new)
            .ok_or_else(|| format!("expected an unencrypted PEM-encoded private key: {SUPPORTED_KEYS}"))
    }

    /// Returns the key for ES256 that follows from a secret.
    pub(crate) fn p256(mut secret: [u8; 32]) -> Self {
        // A scalar is below the order of the group.
        secret[0] &= 0x7f;
        let der = p256::SecretKey::from_slice(&secret).ok().and_then(|key| key.to_sec1_der().ok());
        der.and_then(|der| Self::new(&PrivateKeyDer::Sec1(der.as_slice().into()))).expect("a hash is not zero")
    }

    /// Returns the key for EdDSA that follows from a secret.
    pub(crate) fn ed25519(secret: [u8; 32]) -> Self {
        Self::new(&PrivateKeyDer::Pkcs8([ED25519_PREFIX, &secret].concat().into())).expect("any 32 bytes are a seed")
    }

    /// Returns the token with these claims.
    pub(crate) fn sign(&self, claims: &Value) -> String {
        let header = json!({"alg": self.public["alg"], "kid": self.public["kid"]});
        let text = format!("{}.{}", BASE64.encode(header.to_string()), BASE64.encode(claims.to_string()));
        let mut signature = self.signer.sign(text.as_bytes()).expect("the system has random numbers");
        if self.signer.scheme() == SignatureScheme::ECDSA_NISTP256_SHA256 {
            // TLS writes the two numbers as ASN.1, and a token with a fixed width.
            let (_, pair) = EcdsaSigValue::from_der(&signature).expect("the signer writes DER");
            let padded = [pair.r, pair.s].map(|number| [&[0; P256_BYTES], number.as_ref()].concat());
            signature = padded.iter().flat_map(|number| &number[number.len() - P256_BYTES..]).copied().collect();
        }
        format!("{text}.{}", BASE64.encode(signature))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_key_of_a_token_verifies_it() {
        let keys = [SigningKey::p256([1; 32]), SigningKey::p256([0xff; 32]), SigningKey::ed25519([1; 32])];
        for (index, key) in keys.iter().enumerate() {
            // One signature in 128 has a number with a leading zero.
            for n in 0..600 {
                let token = key.sign(&json!({"n": n}));
                let token = Jwt::parse(&token).expect("three parts");
                let verdicts = keys.each_ref().map(|key| token.verify(&key.public).is_some());
                assert_eq!(verdicts, [0, 1, 2].map(|other| other == index));
            }
        }
    }

    #[test]
    fn fuzz_tokens() {
        let keys = [SigningKey::p256([1; 32]), SigningKey::ed25519([1; 32])];
        let tokens = keys.each_ref().map(|key| key.sign(&json!({"sub": "ann"})));
        let public = keys.map(|key| key.public);
        steersman_domain::testing::fuzz(&tokens, |token| {
            let token = String::from_utf8_lossy(token);
            let is_valid = Jwt::parse(&token).is_some_and(|token| token.is_signed_by(&public));
            assert_eq!(is_valid, tokens.iter().any(|signed| *signed == token));
        });
    }

    #[test]
    fn unsigned_and_symmetric_tokens_are_refused() {
        let key = [SigningKey::p256([1; 32]).public, json!({"kty": "oct", "k": ""})];
        for algorithm in ["none", "HS256", "RS256", ""] {
            let token = format!("{}.e30.", BASE64.encode(json!({"alg": algorithm}).to_string()));
            assert!(!Jwt::parse(&token).expect("three parts").is_signed_by(&key), "{algorithm}");
        }
    }
}
