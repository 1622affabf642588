//! Sends the alerts of one webhook. Among several servers, the leader does that.

use super::outbox::Outbox;
use super::settings::{AlertLabel, FindingsSettings, FindingsWebhook};
use crate::service::ApiService;
use crate::webhook::tls;
use bytes::Bytes;
use futures_util::future::join_all;
use http::{Request, StatusCode, header};
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::Backoff;
use steersman_domain::ports::Consensus;
use steersman_driver::spawner::Task;
use steersman_network::outbound::{self, Client, Proxies};

/// The pause between two looks at the leadership and at the times that are due.
const TICK: Duration = Duration::from_secs(1);
/// The pauses after failed requests. The longest leaves several attempts before an alert expires.
const BACKOFF: Backoff = Backoff::new(TICK, Duration::from_secs(30));
/// The wait for a response, as in Prometheus.
const TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug, thiserror::Error)]
enum DeliveryError {
    #[error(transparent)]
    Unreachable(#[from] outbound::Error),
    #[error("no response within {} s", TIMEOUT.as_secs())]
    TimedOut,
    #[error("it responds with {0}")]
    Refused(StatusCode),
}

impl ApiService {
    /// Returns the loop that sends findings to the webhooks of the settings. No receiver delays another one.
    #[doc(hidden)]
    pub fn send_findings(&self, consensus: Arc<dyn Consensus>) -> Task {
        let service = self.clone();
        Box::pin(async move {
            let mut changes = service.findings().settings.subscribe();
            loop {
                let FindingsSettings { webhooks, labels, .. } = changes.borrow_and_update().clone();
                let senders = webhooks.iter().map(|webhook| Sender::new(&service, webhook, &labels).run(&*consensus));
                let senders = join_all(senders);
                tokio::select! {
                    _ = changes.changed() => {}
                    _ = senders, if !webhooks.is_empty() => {}
                }
            }
        })
    }

    /// Replaces the settings for findings while the service runs.
    #[doc(hidden)]
    pub fn set_findings(&self, settings: FindingsSettings) {
        self.findings().set(settings);
    }

    /// Returns the settings for findings that are in effect.
    #[doc(hidden)]
    pub fn findings_settings(&self) -> FindingsSettings {
        self.findings().settings.borrow().clone()
    }
}

struct Sender<'a> {
    service: &'a ApiService,
    webhook: &'a FindingsWebhook,
    labels: &'a [AlertLabel],
    client: Client,
    outbox: Outbox,
    /// Findings from before this monotonic time are in the outbox already, or date from the term of another leader.
    taken: Option<Duration>,
}

impl<'a> Sender<'a> {
    fn new(service: &'a ApiService, webhook: &'a FindingsWebhook, labels: &'a [AlertLabel]) -> Self {
        // An empty bundle stands for the authorities of the system.
        let client =
            Client::builder(|| tls::config(Some(&[]), None).map(Arc::new).map_err(outbound::Error::Configuration));
        let client = client.proxies(Proxies::from_environment()).build();
        Sender { service, webhook, labels, client, outbox: Outbox::default(), taken: None }
    }

    async fn run(mut self, consensus: &dyn Consensus) {
        let clock = self.service.api().clock();
        let receiver = self.webhook.receiver();
        let mut failures = 0_u32;
        loop {
            // While there is no leader, the last one repeats its alerts, so that they do not look resolved.
            let leadership = consensus.leadership();
            if leadership.is_self {
                self.service.refresh_findings().await;
                self.take_findings();
            } else if leadership.leader.is_some() {
                self.outbox = Outbox::default();
                self.taken = Some(clock.monotonic());
            }
            match self.deliver().await {
                Ok(()) => failures = 0,
                Err(error) => {
                    if failures == 0 {
                        tracing::warn!(receiver, %error, "cannot send findings to a webhook: retrying");
                    }
                    failures = failures.saturating_add(1);
                    self.service.findings().failed_deliveries.inc();
                }
            }
            clock.sleep(BACKOFF.delay(failures)).await;
        }
    }

    fn take_findings(&mut self) {
        let known = self.service.findings().known();
        if known.updated > self.taken {
            self.taken = known.updated;
            self.outbox.set_open(known.tracker.open(), self.service.api().now());
        }
    }

    /// Sends all alerts that are due.
    async fn deliver(&mut self) -> Result<(), DeliveryError> {
        let now = self.service.api().now();
        loop {
            let alerts = self.outbox.batch(self.labels, now);
            if alerts.is_empty() {
                return Ok(());
            }
            self.post(serde_json::to_vec(&alerts).expect("alerts have only text keys")).await?;
            self.outbox.confirm(now);
        }
    }

    async fn post(&self, body: Vec<u8>) -> Result<(), DeliveryError> {
        let mut request = Request::post(&self.webhook.url).header(header::CONTENT_TYPE, "application/json");
        if let Some(authorization) = &self.webhook.authorization {
            request = request.header(header::AUTHORIZATION, authorization);
        }
        let request = request.body(Bytes::from(body)).expect("the URL and the headers are parsed");
        let response = tokio::time::timeout(TIMEOUT, self.client.send_on_new_connection(request)).await;
        let status = response.map_err(|_| DeliveryError::TimedOut)??.status();
        if status.is_success() { Ok(()) } else { Err(DeliveryError::Refused(status)) }
    }
}
