//! Ends the watches and streams of a grant when it is revoked or expires.
//!
//! Each server watches the grant's service account in its own copy of the store, so it does not matter which server
//! handled the revocation.

use crate::auth::registration::RETRY_INTERVAL;
use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, pending};
use std::sync::Arc;
use std::time::Duration;
use steersman_apiserver::access::user::Identity;
use steersman_application::client::{ApiError, Client as _, Selection};
use steersman_application::grants;
use steersman_domain::ports::Scope;
use steersman_domain::{Key, Kind, Time};
use steersman_driver::api::Api;

/// Maximum wait before the expiry is compared with the wall clock again, which can jump.
const MAX_EXPIRY_WAIT: Duration = Duration::from_secs(60);

/// The grant whose credentials a request presented.
#[derive(Clone)]
pub(crate) struct Grant {
    api: Arc<Api>,
    account: Key,
    /// Tells the account from a later one with the same name. Empty if the request came from the dashboard, which
    /// passes on only the user's name.
    uid: String,
    /// The time of the request.
    since: Time,
}

impl Grant {
    /// Returns the grant of an authenticated user, if it has one.
    pub(crate) fn of(api: &Arc<Api>, identity: &Identity) -> Option<Box<Self>> {
        let account = grants::account_of(&identity.user.name)?;
        Some(Box::new(Grant { api: api.clone(), account, uid: identity.uid.clone(), since: api.now() }))
    }

    /// Resolves with the reason once a grant has ended. Without a grant, it never resolves.
    pub(crate) fn ended(grant: Option<&Self>) -> BoxFuture<'static, String> {
        let Some(mut grant) = grant.cloned() else { return pending().boxed() };
        Box::pin(async move {
            loop {
                match grant.watch().await {
                    Ok(how) => return format!("the grant {} {how}", grant.account.name),
                    Err(_) => grant.api.clock().sleep(RETRY_INTERVAL).await,
                }
            }
        })
    }

    /// Checks the account after every change, and returns how the grant ended.
    async fn watch(&mut self) -> Result<&'static str, ApiError> {
        let api = self.api.clone();
        let scope = Scope::namespaced(Kind::ServiceAccount, &self.account.namespace);
        let mut changes = api.watch(&Selection { scope, ..Selection::default() }, api.local_revision().await?).await?;
        loop {
            let stored = match api.get_local(&self.account).await {
                Err(ApiError::NotFound(_)) => return Ok("was revoked"),
                stored => stored?,
            };
            let account = stored.object.meta();
            if self.uid.is_empty() {
                self.uid = account.uid.0.to_string();
            }
            if account.uid.as_str() != self.uid || account.is_deleting() {
                return Ok("was revoked");
            }
            // A request after the expiry has a token that an administrator issued separately.
            let wait = match grants::expiry(account).filter(|expiry| *expiry > self.since) {
                Some(expiry) if expiry <= api.now() => return Ok("has expired"),
                Some(expiry) => expiry.since(api.now()).min(MAX_EXPIRY_WAIT),
                None => MAX_EXPIRY_WAIT,
            };
            tokio::select! {
                biased;
                change = changes.next() => drop(change?),
                () = api.clock().sleep(wait) => {}
            }
        }
    }
}
