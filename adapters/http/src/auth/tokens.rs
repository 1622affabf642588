//! Signs the tokens of service accounts, and verifies them and those of OIDC providers.
//!
//! The built-in keys are derived from the CA's key, so the servers need no other shared secret, and the keys rotate
//! with the CA. The ES256 key signs. The EdDSA key only verifies: Secrets and kubeconfigs can still hold tokens that
//! it signed, and some of those never expire.

use crate::auth::jwt::{Jwt, SigningKey};
use crate::auth::pki::Authority;
use crate::auth::settings::Authentication;
use parking_lot::Mutex;
use serde::Deserialize as _;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use steersman_apiserver::access::user::{AUTHENTICATED, Identity, SERVICE_ACCOUNTS, User};
use steersman_application::authority::Stage;
use steersman_application::client::{ApiError, Client as _};
use steersman_application::service_account::{Claims, ISSUER, TokenSigner};
use steersman_domain::ports::Entropy;
use steersman_domain::{Stored, Str, Uid};
use steersman_driver::api::Api;

/// Maximum tokens whose signature is remembered: a few megabytes.
const MAX_CACHED: usize = 4096;
/// Tolerance for a token from a server whose clock is ahead, as in Kubernetes.
const MAX_CLOCK_SKEW_SECS: i64 = 60;
/// Time for which a token outlives the deletion time of an object that finalizers keep.
const DELETION_GRACE_SECS: i64 = 60;

/// The purposes for which the keys are derived.
const EDDSA_PURPOSE: &str = "steersman service account tokens";
const ES256_PURPOSE: &str = "steersman service account tokens, ES256";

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

/// The keys of a cluster.
pub(crate) struct Tokens {
    /// Without a CA, the seed is random and tokens end with the process.
    authority: Option<Arc<Authority>>,
    entropy: Arc<dyn Entropy>,
    settings: Authentication,
    keys: Mutex<Option<Arc<Keys>>>,
}

struct Keys {
    /// The generation of the CA from which they are derived.
    generation: usize,
    current: Arc<SigningKey>,
    /// All that verify, the current one first.
    public: Vec<Value>,
    /// The public keys of the CA that does not issue, during a replacement.
    of_other: Vec<Value>,
    /// Verified tokens by their hash.
    verified: Mutex<HashMap<[u8; 32], Arc<Verified>>>,
}

struct Verified {
    is_of_other: bool,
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
        let mut claims = json!(claims);
        claims["iss"] = self.issuer().into();
        self.keys().current.sign(&claims).into()
    }

    fn authority(&self) -> Str {
        self.authority.as_ref().map(|authority| authority.certificate().into()).unwrap_or_default()
    }
}

impl Tokens {
    pub(crate) fn new(authority: Option<Arc<Authority>>, entropy: Arc<dyn Entropy>, settings: Authentication) -> Self {
        Tokens { authority, entropy, settings, keys: Mutex::default() }
    }

    pub(crate) fn settings(&self) -> &Authentication {
        &self.settings
    }

    pub(crate) fn issuer(&self) -> &str {
        self.settings().audiences().next().unwrap_or(ISSUER)
    }

    fn keys(&self) -> Arc<Keys> {
        let generation = self.authority.as_ref().map_or(0, |authority| authority.generation());
        let mut keys = self.keys.lock();
        keys.take_if(|keys| keys.generation < generation);
        keys.get_or_insert_with(|| Arc::new(self.derive_keys(generation))).clone()
    }

    fn derive_keys(&self, generation: usize) -> Keys {
        let secret = |purpose| match &self.authority {
            Some(authority) => authority.derive_secret(purpose),
            None => Sha256::digest([self.entropy.uid().0, self.entropy.uid().0].concat()).into(),
        };
        let eddsa = SigningKey::ed25519(secret(EDDSA_PURPOSE));
        let derived = Arc::new(SigningKey::p256(secret(ES256_PURPOSE)));
        let current = self.settings().signing_key.clone().unwrap_or_else(|| derived.clone());
        let mut of_other = Vec::new();
        if let Some(authority) = &self.authority {
            of_other.extend(authority.derive_other_secret(ES256_PURPOSE).map(|it| SigningKey::p256(it).public));
            of_other.extend(authority.derive_other_secret(EDDSA_PURPOSE).map(|it| SigningKey::ed25519(it).public));
        }
        let mut public = Vec::new();
        let own = [&current.public, &derived.public, &eddsa.public];
        for key in own.into_iter().chain(&of_other).chain(&self.settings().verifying_keys) {
            public.extend((!public.contains(key)).then(|| key.clone()));
        }
        Keys { generation, current, public, of_other, verified: Mutex::default() }
    }

    /// Returns the JSON Web Keys that verify tokens.
    pub(crate) fn public_keys(&self) -> Vec<Value> {
        self.keys().public.clone()
    }

    /// Checks the signature.
    fn verify(&self, token: &str) -> Option<Arc<Verified>> {
        let keys = self.keys();
        let hash: [u8; 32] = Sha256::digest(token).into();
        let cache = || keys.verified.lock();
        if let Some(verified) = cache().get(&hash) {
            return Some(verified.clone());
        }
        let token = Jwt::parse(token)?;
        if !token.is_signed_by(&keys.public) {
            return None;
        }
        let claims = Claims::deserialize(&token.claims).ok()?;
        let is_of_other = token.is_signed_by(&keys.of_other);
        let verified = Arc::new(Verified { is_of_other, identity: identity(&claims), claims });
        let mut cache = cache();
        if cache.len() >= MAX_CACHED {
            cache.clear();
        }
        cache.insert(hash, verified.clone());
        Some(verified)
    }

    /// Returns whether the holder of a token is not ready for the next stage of the CA. Before the switch, that is a
    /// kubeconfig from the time when there was one CA; pods have their certificates in a file of their own.
    pub(crate) fn is_outdated(&self, token: &str) -> bool {
        let Some((authority, verified)) = self.authority.as_ref().zip(self.verify(token)) else { return false };
        match authority.trusting_since() {
            Some(since) => verified.claims.objects.pod.is_none() && verified.claims.iat < since.secs(),
            None => authority.stage() == Stage::Issuing && verified.is_of_other,
        }
    }

    /// Returns the identity in the token of a provider.
    async fn ask_provider(&self, api: &Api, token: &str) -> Result<Identity, TokenError> {
        let token = Jwt::parse(token).ok_or(TokenError::Unknown)?;
        let provider = self.settings().providers.iter().find(|it| token.claims["iss"] == *it.rules.issuer.url);
        let result = provider.ok_or(TokenError::Unknown)?.authenticate(api, &token).await;
        result.map_err(|reason| TokenError::Invalid(format!("oidc: {reason}")))
    }

    /// Returns the identity in a token, and those of the `audiences` for which it is valid.
    pub(crate) async fn authenticate<'a>(
        &self,
        api: &Api,
        token: &str,
        audiences: &[&'a str],
    ) -> Result<(Identity, Vec<&'a str>), TokenError> {
        let is_api = |audience: &str| self.settings().audiences().any(|own| own == audience);
        let Some(verified) = self.verify(token) else {
            let common: Vec<&str> = audiences.iter().copied().filter(|audience| is_api(audience)).collect();
            if common.is_empty() {
                return Err(TokenError::Unknown);
            }
            return Ok((Box::pin(self.ask_provider(api, token)).await?, common));
        };
        let claims = &verified.claims;
        let now = api.now().secs();
        let invalid = |reason: &str| Err(TokenError::Invalid(reason.to_owned()));
        if claims.exp.is_some_and(|expiry| expiry <= now) {
            return invalid("service account token has expired");
        }
        // A token in a Secret is never issued again, so it stays valid when the clock is set back.
        if claims.exp.is_some() && claims.nbf > now + MAX_CLOCK_SKEW_SECS {
            return invalid("service account token is not valid yet");
        }
        let is_addressed = |one: &&str| claims.aud.iter().any(|given| given == one || is_api(given) && is_api(one));
        let common: Vec<&str> = audiences.iter().copied().filter(is_addressed).collect();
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
