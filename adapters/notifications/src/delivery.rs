//! The requests to one webhook, and the pauses after those that fail.

use crate::settings::FindingsWebhook;
use bytes::Bytes;
use http::request::Builder;
use http::{HeaderMap, Method, StatusCode, header};
use std::sync::Arc;
use std::time::Duration;
use steersman_alerts::chat::Chat;
use steersman_domain::Backoff;
use steersman_domain::meter::Counter;
use steersman_network::outbound::{self, Client, Proxies};
use steersman_network::tls::{self, Trust};

/// The pauses after failed requests. The longest leaves several attempts before an alert expires.
const BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(30));
/// The wait for a response, as in Prometheus.
const TIMEOUT: Duration = Duration::from_secs(10);
/// The longest pause that a chat can ask for, so that one wrong response does not end the messages.
const MAX_RETRY_AFTER: Duration = Duration::from_secs(3600);
/// The number of failures in a row that count as a problem. With [`BACKOFF`], they span about 15 seconds.
const LASTING_FAILURES: u32 = 4;
/// Discord refuses requests without this header.
const USER_AGENT: &str = concat!("Steersman/", env!("CARGO_PKG_VERSION"));

/// None of these quotes the URL or the body of a response, which may repeat the URL.
#[derive(Debug, thiserror::Error)]
enum DeliveryError {
    #[error(transparent)]
    Unreachable(#[from] outbound::Error),
    #[error("no response within {} s", TIMEOUT.as_secs())]
    TimedOut,
    #[error("the webhook responded with {status}")]
    Refused { status: StatusCode, retry_after: Duration },
}

/// The pause that must follow a failed request.
pub(crate) struct Pause(pub(crate) Duration);

pub(crate) struct Delivery<'a> {
    webhook: &'a FindingsWebhook,
    client: Client,
    /// The failures since the last success.
    failures: u32,
    all_failures: &'a Counter,
    last_error: String,
}

impl<'a> Delivery<'a> {
    pub(crate) fn new(webhook: &'a FindingsWebhook, all_failures: &'a Counter) -> Self {
        let client = Client::builder(|| Ok(Arc::new(tls::client(Trust::SystemAnd(Vec::new())).with_no_client_auth())));
        let client = client.proxies(Proxies::from_environment()).build();
        Delivery { webhook, client, failures: 0, all_failures, last_error: String::new() }
    }

    /// Returns the last error, if so many requests in a row have failed that the webhook needs attention.
    pub(crate) fn lasting_failure(&self) -> Option<String> {
        let receiver = self.webhook.receiver();
        (self.failures >= LASTING_FAILURES).then(|| format!("alerts are not reaching {receiver}: {}", self.last_error))
    }

    /// Forgets the failures, because another server now sends the alerts.
    pub(crate) fn reset(&mut self) {
        self.failures = 0;
    }

    /// Posts a body with the headers of a request.
    pub(crate) async fn post(&mut self, request: Builder, body: Vec<u8>) -> Result<(), Pause> {
        let Err(error) = self.exchange(request, body).await else {
            self.failures = 0;
            return Ok(());
        };
        if self.failures == 0 {
            tracing::warn!(receiver = self.webhook.receiver(), %error, "cannot send findings to a webhook: retrying");
        }
        self.failures = self.failures.saturating_add(1);
        self.last_error = error.to_string();
        self.all_failures.inc();
        let backoff = BACKOFF.delay(self.failures);
        match error {
            // Alertmanager's alerts would expire during a longer pause.
            DeliveryError::Refused { retry_after, .. } if self.webhook.chat.is_some() => {
                Err(Pause(backoff.max(retry_after)))
            }
            _ => Err(Pause(backoff)),
        }
    }

    async fn exchange(&self, request: Builder, body: Vec<u8>) -> Result<(), DeliveryError> {
        let mut request = request.method(Method::POST).uri(target(self.webhook)).header(header::USER_AGENT, USER_AGENT);
        if let Some(authorization) = &self.webhook.authorization {
            request = request.header(header::AUTHORIZATION, authorization);
        }
        let request = request.body(Bytes::from(body)).expect("the URL is parsed, and the headers are our own");
        let response = tokio::time::timeout(TIMEOUT, self.client.send_on_new_connection(request)).await;
        let response = response.map_err(|_| DeliveryError::TimedOut)??;
        let status = response.status();
        if status.is_success() {
            return Ok(());
        }
        Err(DeliveryError::Refused { status, retry_after: retry_after(response.headers()).unwrap_or_default() })
    }
}

/// Returns the URL of the requests. Without `wait`, Discord reports success also for a message that it does not save.
fn target(webhook: &FindingsWebhook) -> String {
    let url = &webhook.url;
    match (webhook.chat, url.query()) {
        (Some(Chat::Discord), None) => format!("{url}?wait=true"),
        (Some(Chat::Discord), Some(query)) if !query.contains("wait=") => format!("{url}&wait=true"),
        _ => url.to_string(),
    }
}

/// Reads a number of seconds, which may have a fraction.
fn retry_after(headers: &HeaderMap) -> Option<Duration> {
    let seconds = headers.get(header::RETRY_AFTER)?.to_str().ok()?.parse().ok()?;
    Some(Duration::try_from_secs_f64(seconds).ok()?.min(MAX_RETRY_AFTER))
}
