//! Signs and verifies the tokens of service accounts: JWTs with Ed25519 signatures. The key is
//! derived from that of the CA, so every server has it without a further secret to distribute.

use crate::auth::pki::Authority;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use ring::signature::{ED25519, Ed25519KeyPair, KeyPair as _, UnparsedPublicKey};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Mutex, PoisonError};
use steersman_apiserver::access::user::{AUTHENTICATED, Identity, SERVICE_ACCOUNTS, User};
use steersman_application::client::{ApiError, Client as _};
use steersman_application::service_account::{Claims, TokenSigner};
use steersman_domain::ports::Entropy;
use steersman_domain::{Stored, Str, Uid};
use steersman_driver::api::Api;

/// Name of the signature algorithm in JWTs (RFC 8037).
pub(crate) const ALGORITHM: &str = "EdDSA";
/// Maximum tokens whose signature is remembered: a few megabytes.
const MAX_CACHED: usize = 4096;
/// Tolerance for a token from a server whose clock is ahead, as in Kubernetes.
const MAX_CLOCK_SKEW_SECS: i64 = 60;
/// Time for which a token outlives the deletion time of an object that finalizers keep.
const DELETION_GRACE_SECS: i64 = 60;

/// Reason why a token is not accepted.
#[derive(Debug, thiserror::Error)]
pub(crate) enum TokenError {
    #[error("invalid bearer token")]
    Unknown,
    #[error("[invalid bearer token, {0}]")]
    Invalid(String),
    /// The store could not be read: the token may be valid.
    #[error(transparent)]
    Unavailable(ApiError),
}

/// The signing key of a cluster.
pub(crate) struct Tokens {
    /// Without a CA, the seed is random and tokens end with the process.
    authority: Option<Arc<Authority>>,
    entropy: Arc<dyn Entropy>,
    key: std::sync::OnceLock<Ed25519KeyPair>,
    /// Verified tokens by their hash.
    verified: Mutex<HashMap<[u8; 32], Arc<Verified>>>,
}

struct Verified {
    claims: Claims,
    identity: Identity,
}

impl std::fmt::Debug for Tokens {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Tokens").finish_non_exhaustive()
    }
}

impl TokenSigner for Tokens {
    fn sign(&self, claims: &Claims) -> Str {
        let header = json!({"alg": ALGORITHM, "kid": self.key_id()});
        let text = format!("{}.{}", BASE64.encode(header.to_string()), BASE64.encode(json!(claims).to_string()));
        format!("{text}.{}", BASE64.encode(self.key().sign(text.as_bytes()))).into()
    }

    fn authority(&self) -> Str {
        self.authority.as_ref().map(|authority| authority.certificate().into()).unwrap_or_default()
    }
}

impl Tokens {
    pub(crate) fn new(authority: Option<Arc<Authority>>, entropy: Arc<dyn Entropy>) -> Self {
        Tokens { authority, entropy, key: std::sync::OnceLock::new(), verified: Mutex::default() }
    }

    fn key(&self) -> &Ed25519KeyPair {
        self.key.get_or_init(|| {
            let seed: [u8; 32] = match &self.authority {
                Some(authority) => authority.derive_secret("steersman service account tokens"),
                None => Sha256::digest([self.entropy.uid().0, self.entropy.uid().0].concat()).into(),
            };
            Ed25519KeyPair::from_seed_unchecked(&seed).expect("any 32 bytes are a seed")
        })
    }

    fn key_id(&self) -> String {
        BASE64.encode(Sha256::digest(self.key().public_key()))
    }

    /// Returns the public key as a JSON Web Key Set.
    pub(crate) fn key_set(&self) -> Value {
        json!({"keys": [{"use": "sig", "kty": "OKP", "crv": "Ed25519", "kid": self.key_id(), "alg": ALGORITHM,
            "x": BASE64.encode(self.key().public_key())}]})
    }

    /// Checks the signature. The header is not read: there is one key and one algorithm.
    fn verify(&self, token: &str) -> Option<Arc<Verified>> {
        let (text, signature) = token.rsplit_once('.')?;
        let hash: [u8; 32] = Sha256::digest(token).into();
        let cache = || self.verified.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(verified) = cache().get(&hash) {
            return Some(verified.clone());
        }
        let key = UnparsedPublicKey::new(&ED25519, self.key().public_key());
        key.verify(text.as_bytes(), &BASE64.decode(signature).ok()?).ok()?;
        let claims: Claims = serde_json::from_slice(&BASE64.decode(text.split_once('.')?.1).ok()?).ok()?;
        let verified = Arc::new(Verified { identity: identity(&claims), claims });
        let mut cache = cache();
        if cache.len() >= MAX_CACHED {
            cache.clear();
        }
        cache.insert(hash, verified.clone());
        Some(verified)
    }

    /// Returns the identity in a token, and those of the `audiences` for which it is valid.
    pub(crate) async fn authenticate<'a>(
        &self,
        api: &Api,
        token: &str,
        audiences: &[&'a str],
    ) -> Result<(Identity, Vec<&'a str>), TokenError> {
        let verified = self.verify(token).ok_or(TokenError::Unknown)?;
        let claims = &verified.claims;
        let now = api.now().secs();
        let invalid = |reason: &str| Err(TokenError::Invalid(reason.to_owned()));
        if claims.exp.is_some_and(|expiry| expiry <= now) {
            return invalid("service account token has expired");
        }
        if claims.nbf > now + MAX_CLOCK_SKEW_SECS {
            return invalid("service account token is not valid yet");
        }
        let common: Vec<&str> = audiences.iter().copied().filter(|one| claims.aud.iter().any(|a| a == one)).collect();
        if common.is_empty() {
            return invalid(&format!(
                "token audiences {:?} is invalid for the target audiences {audiences:?}",
                claims.aud
            ));
        }
        for (key, uid) in claims.required_objects() {
            if api.get_local(&key).await.is_ok_and(|stored| is_alive(&stored, uid, now)) {
                continue;
            }
            // Another server may have issued the token a moment ago.
            match api.get(&key).await {
                Ok(stored) if is_alive(&stored, uid, now) => {}
                Ok(_) | Err(ApiError::NotFound(_)) => return invalid("service account token has been invalidated"),
                Err(error) => return Err(TokenError::Unavailable(error)),
            }
        }
        Ok((verified.identity.clone(), common))
    }
}

fn is_alive(stored: &Stored, uid: &Uid, now: i64) -> bool {
    let meta = stored.object.meta();
    meta.uid == *uid && meta.deletion_timestamp.is_none_or(|deleted| deleted.secs() + DELETION_GRACE_SECS > now)
}

fn identity(claims: &Claims) -> Identity {
    let objects = &claims.objects;
    let groups = [SERVICE_ACCOUNTS, &format!("{SERVICE_ACCOUNTS}:{}", objects.namespace), AUTHENTICATED];
    let mut extra = BTreeMap::new();
    let mut add = |key: String, value: String| extra.insert(format!("authentication.kubernetes.io/{key}"), vec![value]);
    add("credential-id".into(), format!("JTI={}", claims.jti.0));
    for (kind, id) in [("pod", &objects.pod), ("node", &objects.node)] {
        if let Some(id) = id {
            add(format!("{kind}-name"), id.name.to_string());
            add(format!("{kind}-uid"), id.uid.0.to_string());
        }
    }
    Identity { user: User::new(&claims.sub, &groups), uid: objects.serviceaccount.uid.0.to_string(), extra }
}
