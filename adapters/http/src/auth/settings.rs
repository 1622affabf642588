//! The settings for bearer tokens: providers of identities, and the issuer and keys of service accounts.

use crate::auth::jwt::{ALGORITHMS, SigningKey, web_keys};
use crate::auth::oidc::Provider;
use serde_json::Value;
use std::sync::Arc;
use steersman_application::service_account::ISSUER;
use steersman_kubernetes::authentication::authenticators;

/// The providers whose ID tokens a server accepts, and the issuer and keys of its own tokens. All servers of a cluster
/// need the same.
///
/// ```
/// # use steersman_http::Authentication;
/// let providers = serde_json::json!({"apiVersion": "apiserver.config.k8s.io/v1", "kind": "AuthenticationConfiguration",
///     "jwt": [{"issuer": {"url": "https://id.example.com", "audiences": ["cluster"]},
///         "claimMappings": {"username": {"claim": "email", "prefix": ""}}}]});
/// let settings = Authentication::default().providers(&providers, &[])?.issuer("https://cluster.example.com")?;
/// # Ok::<(), steersman_http::InvalidAuthentication>(())
/// ```
#[derive(Clone, Debug, Default)]
pub struct Authentication {
    pub(crate) providers: Vec<Arc<Provider>>,
    issuers: Vec<String>,
    pub(crate) keys_url: Option<String>,
    pub(crate) signing_key: Option<Arc<SigningKey>>,
    pub(crate) verifying_keys: Vec<Value>,
}

/// A mistake in the settings for tokens.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{0}")]
pub struct InvalidAuthentication(String);

type Configured = Result<Authentication, InvalidAuthentication>;

impl Authentication {
    /// Accepts the ID tokens of the providers in an `AuthenticationConfiguration`, if they are signed with one of the
    /// `algorithms`. None means all asymmetric ones except ES512. A provider is first contacted for its first token.
    ///
    /// # Errors
    /// For an invalid configuration, or an unknown algorithm.
    pub fn providers(mut self, configuration: &Value, algorithms: &[&str]) -> Configured {
        if let Some(unknown) = algorithms.iter().find(|name| !ALGORITHMS.contains(name)) {
            return Err(InvalidAuthentication(format!(
                "unsupported algorithm {unknown:?}: expected one of {}",
                ALGORITHMS.join(", ")
            )));
        }
        for authenticator in authenticators(configuration).map_err(InvalidAuthentication)? {
            self.providers.push(Arc::new(Provider::new(authenticator, algorithms).map_err(InvalidAuthentication)?));
        }
        Ok(self)
    }

    /// Sets the claim `iss` of the tokens of service accounts. The API also accepts it as an audience, like the
    /// issuers of later calls.
    ///
    /// # Errors
    /// For an empty name, or one with white space.
    pub fn issuer(mut self, name: &str) -> Configured {
        if name.is_empty() || name.contains(char::is_whitespace) {
            return Err(InvalidAuthentication(format!(
                "{name:?} is not a valid issuer: use a URL such as https://example.com"
            )));
        }
        self.issuers.push(name.to_owned());
        Ok(self)
    }

    /// Sets `jwks_uri` of the discovery document. By default it has the address by which the client came.
    ///
    /// # Errors
    /// Unless the URL has the scheme `https`.
    pub fn keys_url(mut self, url: &str) -> Configured {
        if !url.starts_with("https://") {
            return Err(InvalidAuthentication(format!("{url:?} must begin with https://")));
        }
        self.keys_url = Some(url.to_owned());
        Ok(self)
    }

    /// Signs tokens with the private key in a PEM text, in place of one that follows from the key of the CA.
    ///
    /// # Errors
    /// Unless it is a key for RS256, ES256 or EdDSA.
    pub fn signing_key(mut self, pem: &str) -> Configured {
        self.signing_key = Some(Arc::new(SigningKey::from_pem(pem).map_err(InvalidAuthentication)?));
        Ok(self)
    }

    /// Also accepts and publishes the keys in a PEM text: earlier signing keys, and the next one.
    ///
    /// # Errors
    /// If it has no key, or one of another type.
    pub fn verifying_keys(mut self, pem: &str) -> Configured {
        self.verifying_keys.extend(web_keys(pem).map_err(InvalidAuthentication)?);
        Ok(self)
    }

    /// Returns the audiences of the API. The first is the issuer.
    pub(crate) fn audiences(&self) -> impl Iterator<Item = &str> {
        self.issuers.iter().map(String::as_str).chain([ISSUER])
    }
}
