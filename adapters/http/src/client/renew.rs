//! Renews a node's certificate before it expires. The request uses the connection of the old
//! certificate and a new key.

use super::connection::{self, tls};
use super::{ClientError, RemoteClient};
use crate::auth::pki::{self, Identity, generate_key};
use http::Method;
use rcgen::CertificateParams;
use serde_json::{Value, json};
use std::time::Duration;
use steersman_application::client::ApiError;
use steersman_application::wall_clock::CHECK_INTERVAL;
use steersman_domain::ports::{Clock, Entropy};
use steersman_domain::{Backoff, Key, Kind, Time};

/// Minimum and maximum backoff between failed attempts. The delay doubles with each failure.
const BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(600));

impl RemoteClient {
    /// Requests a new certificate for the node of this client's certificate. The client does not
    /// use it yet: see [`RemoteClient::show`].
    ///
    /// # Errors
    /// `Forbidden` if the client is not a node, `Unavailable` if the server cannot be reached.
    pub async fn renew(&self) -> Result<Identity, ApiError> {
        self.request_certificate("keep").await
    }

    /// Gives this node a new registration, so that all copies of its old certificate are refused.
    /// `install` stores and [shows](RemoteClient::show) the new certificate. The old one stays valid
    /// until then, so a crash in between does not lock the client out.
    ///
    /// # Errors
    /// As [`RemoteClient::renew`], and `Unavailable` with the message of `install`.
    #[doc(hidden)]
    pub async fn register_again(
        &self,
        install: impl Fn(&Identity) -> Result<(), String> + Send,
    ) -> Result<Identity, ApiError> {
        let identity = self.request_certificate("new").await?;
        install(&identity).map_err(ApiError::Unavailable)?;
        self.0.close().await;
        self.request_certificate("confirm").await?;
        Ok(identity)
    }

    async fn request_certificate(&self, registration: &str) -> Result<Identity, ApiError> {
        let fail = |e: rcgen::Error| ApiError::Unavailable(format!("failed to generate a key: {e}"));
        let key = generate_key().map_err(fail)?;
        let request = CertificateParams::default().serialize_request(&key).and_then(|r| r.pem()).map_err(fail)?;
        let body = json!({"csr": request, "registration": registration}).to_string();
        let path = "/apis/steersman.io/v1/renew";
        let response = self.exchange(Method::POST, path, body.into(), &Key::cluster(Kind::Node, "")).await?;
        let response: Value = serde_json::from_slice(&response).map_err(connection::lost)?;
        let certificate = response["certificate"].as_str().unwrap_or_default().to_owned();
        if pki::validity(&certificate).is_none() {
            return Err(ApiError::Unavailable("the server's response contains no certificate".into()));
        }
        Ok(Identity { certificate, key: key.serialize_pem() })
    }

    /// Presents another client certificate from the next connection on, to servers of these CAs
    /// (PEM).
    ///
    /// # Errors
    /// If the certificate or its key is invalid. The old certificate then stays in use.
    pub fn show(&self, authority: &str, identity: &Identity) -> Result<(), ClientError> {
        let roots = pki::roots(authority).map_err(|e| ClientError::Tls(e.to_string()))?;
        self.0.set_tls(authority, tls(roots, Some(identity))?);
        Ok(())
    }
}

/// Returns when to renew a certificate: after two thirds of its lifetime, minus a random jitter of
/// up to a tenth. Nodes that joined together thus renew at different times.
fn renewal_time(from: Time, until: Time, random: u64) -> Time {
    let lifetime = until.since(from);
    from.after(lifetime * 2 / 3 - jitter(lifetime / 10, random))
}

/// Returns a random part of a duration.
fn jitter(max: Duration, random: u64) -> Duration {
    Duration::from_millis(random % u64::try_from(max.as_millis()).unwrap_or(u64::MAX).max(1))
}

/// Returns the backoff after a number of consecutive failures.
fn backoff(failures: u32, random: u64) -> Duration {
    let delay = BACKOFF.delay(failures.saturating_sub(1));
    delay / 2 + jitter(delay / 2, random)
}

/// Renews a node's certificate whenever it is due, and retries after failures. Runs until it is
/// cancelled. `install` stores and uses the new certificate; if it fails, a new one is requested.
pub async fn keep_renewed(
    client: &RemoteClient,
    (clock, entropy): (&dyn Clock, &dyn Entropy),
    mut certificate: String,
    mut install: impl FnMut(&Identity) -> Result<(), String> + Send,
) {
    let Some(mut validity) = pki::validity(&certificate) else { return };
    loop {
        let due = renewal_time(validity.0, validity.1, entropy.random());
        // A certificate whose validity has not begun is due too: the clock was set back since its issue.
        while (validity.0..due).contains(&clock.now()) {
            clock.sleep(due.since(clock.now()).min(CHECK_INTERVAL)).await;
        }
        let mut failures = 0;
        certificate = loop {
            let outcome = match client.renew().await {
                Ok(identity) => install(&identity).map(|()| identity),
                Err(error) => Err(error.to_string()),
            };
            let error = match outcome {
                Ok(identity) => break identity.certificate,
                Err(error) => error,
            };
            failures += 1;
            let wait = backoff(failures, entropy.random());
            if validity.1 > clock.now() {
                tracing::warn!(%error, ends = %validity.1, again_in = ?wait, "failed to renew the node certificate");
            } else {
                tracing::error!(%error, ended = %validity.1, "the node certificate has expired: the node cannot \
                    reconnect");
            }
            clock.sleep(wait).await;
        };
        validity = pki::validity(&certificate).unwrap_or(validity);
        tracing::info!(until = %validity.1, "node certificate renewed");
        if !(validity.0..renewal_time(validity.0, validity.1, 0)).contains(&clock.now()) {
            tracing::warn!(from = %validity.0, "this node's clock differs from the server's: synchronize both clocks");
            clock.sleep(CHECK_INTERVAL.min(validity.1.since(validity.0) / 10)).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn renewal_is_jittered_and_well_before_expiry() {
        let from = Time::from_secs(1000);
        let until = Time::from_secs(1000 + 300);
        assert_eq!(renewal_time(from, until, 0), Time::from_secs(1200));
        let times: Vec<Time> =
            [3, 70, 29_999, u64::MAX].iter().map(|random| renewal_time(from, until, *random)).collect();
        let early = Time::from_secs(1170);
        assert!(times.iter().all(|time| *time <= Time::from_secs(1200) && *time > early), "{times:?}");
        assert!(times.windows(2).all(|pair| pair[0] != pair[1]), "{times:?}");
        assert_eq!(renewal_time(until, from, 5), until, "a certificate without a life is due at once");
    }

    #[test]
    fn retries_back_off_exponentially() {
        let mut last = Duration::ZERO;
        for failures in 1..=10 {
            let wait = backoff(failures, 0);
            assert!(wait > last, "{failures}: {wait:?} after {last:?}");
            last = wait;
        }
        assert_eq!(last, Duration::from_secs(256));
        assert!(backoff(u32::MAX, u64::MAX) <= BACKOFF.max && backoff(1, u64::MAX) <= BACKOFF.first);
    }
}
