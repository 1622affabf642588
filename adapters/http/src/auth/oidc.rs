//! OpenID Connect providers: fetches their keys, and checks their ID tokens.

use crate::auth::jwt::Jwt;
use crate::webhook::{self, tls};
use serde_json::Value;
use std::sync::Arc;
use std::time::Duration;
use steersman_apiserver::access::user::{Identity, User};
use steersman_driver::api::Api;
use steersman_kubernetes::authentication::Authenticator;
use steersman_network::outbound::Proxies;
use tokio::sync::{Mutex, watch};

/// Age at which keys are fetched again, so that a withdrawn one ends.
const MAX_KEY_AGE: Duration = Duration::from_secs(300);
/// Minimum time between two fetches, since anyone can send a token with an unknown key.
const MIN_FETCH_INTERVAL: Duration = Duration::from_secs(2);

/// A provider, with its last known keys. They stay in use while it is unreachable.
#[derive(Debug)]
pub(crate) struct Provider {
    pub(crate) rules: Authenticator,
    /// Empty: all.
    algorithms: Vec<String>,
    keys: watch::Sender<Arc<[Value]>>,
    /// Monotonic time of the last attempt. It is locked during one.
    fetched: Mutex<Option<Duration>>,
}

impl Provider {
    pub(crate) fn new(rules: Authenticator, algorithms: &[&str]) -> Result<Self, String> {
        if tls::config(Some(rules.issuer.certificate_authority.as_bytes()), None).is_err() {
            return Err(format!(
                "the certificate authority for {} must contain PEM-encoded certificates",
                rules.issuer.url
            ));
        }
        let algorithms = algorithms.iter().map(|name| (*name).to_owned()).collect();
        Ok(Provider { rules, algorithms, keys: watch::Sender::default(), fetched: Mutex::default() })
    }

    /// Returns the user of a token, or the reason why it has none.
    pub(crate) async fn authenticate(&self, api: &Api, token: &Jwt<'_>) -> Result<Identity, String> {
        if !self.algorithms.is_empty() && !self.algorithms.iter().any(|name| name == token.algorithm()) {
            return Err(format!(
                "the token's signing algorithm is not one of {:?}: see --oidc-signing-algs",
                self.algorithms
            ));
        }
        let is_signed = || token.is_signed_by(&self.keys.borrow());
        // Other requests go on with the old keys meanwhile.
        if let Ok(mut fetched) = self.fetched.try_lock() {
            self.refresh(api, &mut fetched, MAX_KEY_AGE).await;
        }
        if !is_signed() {
            self.refresh(api, &mut *self.fetched.lock().await, MIN_FETCH_INTERVAL).await;
            if !is_signed() {
                return Err("the token is not signed by any of the provider's known keys".into());
            }
        }
        let info = self.rules.user(&token.claims, api.now().secs())?;
        let user = User { name: info.username.into(), groups: info.groups.into() };
        // Servers may fetch the keys of the cluster.
        if user.is_server() {
            return Err("an OIDC provider cannot authenticate a user as a cluster server".into());
        }
        Ok(Identity { user: user.authenticated(), uid: info.uid, extra: info.extra })
    }

    async fn refresh(&self, api: &Api, fetched: &mut Option<Duration>, max_age: Duration) {
        let clock = api.clock();
        if fetched.is_some_and(|at| clock.monotonic() < at + max_age) {
            return;
        }
        // Also counts if the client leaves meanwhile.
        *fetched = Some(clock.monotonic());
        match Box::pin(self.fetch_keys()).await {
            Ok(keys) => drop(self.keys.send_replace(keys)),
            Err(error) => {
                tracing::warn!(issuer = self.rules.issuer.url, error, "cannot fetch the keys of an OIDC provider")
            }
        }
        *fetched = Some(clock.monotonic());
    }

    async fn fetch_keys(&self) -> Result<Arc<[Value]>, String> {
        let issuer = &self.rules.issuer;
        let proxies = Proxies::from_environment();
        let discovered = webhook::get(&issuer.discovery_url(), &issuer.certificate_authority, proxies.clone()).await?;
        if discovered["issuer"] != *issuer.url {
            return Err(format!(
                "the provider reports its issuer as {}: use exactly that value as the issuer URL",
                discovered["issuer"]
            ));
        }
        let url = discovered["jwks_uri"].as_str().ok_or("the provider's discovery document has no jwks_uri")?;
        let set = webhook::get(url, &issuer.certificate_authority, proxies).await?;
        Ok(set["keys"].as_array().ok_or_else(|| format!("{url} did not return a list of keys"))?.as_slice().into())
    }
}
