//! Sends the findings to each webhook. Among several servers, the leader does that.

use super::chat::Conversation;
use super::delivery::{Delivery, Pause};
use super::settings::{AlertLabel, FindingsSettings, FindingsWebhook};
use crate::service::ApiService;
use futures_util::future::join_all;
use http::{Request, header};
use std::sync::Arc;
use std::time::Duration;
use steersman_alerts::Outbox;
use steersman_domain::ports::Consensus;
use steersman_driver::spawner::Task;

/// The pause between two looks at the leadership and at the times that are due.
const TICK: Duration = Duration::from_secs(1);
/// The wait for the first diagnosis. Until the nodes and the controllers have acted, the objects are as old as the stop.
const START: Duration = Duration::from_secs(10);

impl ApiService {
    /// Returns the loop that sends findings to the webhooks of the settings. No receiver delays another one.
    #[doc(hidden)]
    pub fn send_findings(&self, consensus: Arc<dyn Consensus>) -> Task {
        let service = self.clone();
        Box::pin(async move {
            service.api().clock().sleep(START.min(service.findings().interval())).await;
            let mut changes = service.findings().settings.subscribe();
            loop {
                let FindingsSettings { webhooks, labels, .. } = changes.borrow_and_update().clone();
                let labels = Vec::from_iter(labels.iter().map(AlertLabel::name_and_value));
                let senders =
                    webhooks.iter().enumerate().map(|(index, it)| send(&service, index, it, &labels, &*consensus));
                let senders = join_all(senders);
                service.findings().failing_webhooks().clear();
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

    /// Returns a sentence for each webhook that keeps rejecting alerts or cannot be reached.
    #[doc(hidden)]
    pub fn failing_webhooks(&self) -> Vec<String> {
        self.findings().failing_webhooks().values().cloned().collect()
    }

    /// Returns the settings for findings that are in effect.
    #[doc(hidden)]
    pub fn findings_settings(&self) -> FindingsSettings {
        self.findings().settings.borrow().clone()
    }
}

/// The things that a receiver has got and has yet to get.
enum Receiver<'a> {
    Alertmanager(Outbox),
    Chat(Conversation<'a>),
}

impl<'a> Receiver<'a> {
    fn new(service: &'a ApiService, webhook: &'a FindingsWebhook) -> Self {
        match webhook.chat {
            Some(chat) => Receiver::Chat(Conversation::new(service, webhook, chat)),
            None => Receiver::Alertmanager(Outbox::default()),
        }
    }
}

async fn send(
    service: &ApiService,
    index: usize,
    webhook: &FindingsWebhook,
    labels: &[(&str, &str)],
    consensus: &dyn Consensus,
) {
    let clock = service.api().clock();
    let monitor = service.findings();
    let mut delivery = Delivery::new(webhook, &monitor.failed_deliveries);
    let mut receiver = Receiver::new(service, webhook);
    // Findings from before this monotonic time were taken already, or date from the term of another leader.
    let mut taken = None;
    loop {
        // While there is no leader, the last one repeats its alerts, so that they do not look resolved.
        let leadership = consensus.leadership();
        if leadership.is_self {
            service.refresh_findings().await;
            let updated = monitor.known().updated;
            if updated > taken {
                taken = updated;
                match &mut receiver {
                    Receiver::Alertmanager(outbox) => outbox.take(&monitor.known().open, service.api().now()),
                    Receiver::Chat(conversation) => conversation.take().await,
                }
            }
        } else if leadership.leader.is_some() {
            receiver = Receiver::new(service, webhook);
            taken = Some(clock.monotonic());
            delivery.reset();
        }
        let sent = match &mut receiver {
            Receiver::Alertmanager(outbox) => send_alerts(service, outbox, labels, &mut delivery).await,
            Receiver::Chat(conversation) => conversation.send(labels, &mut delivery).await,
        };
        match delivery.lasting_failure() {
            Some(failure) => monitor.failing_webhooks().insert(index, failure),
            None => monitor.failing_webhooks().remove(&index),
        };
        clock.sleep(sent.err().map_or(TICK, |Pause(pause)| pause)).await;
    }
}

/// Sends all alerts that are due.
async fn send_alerts(
    service: &ApiService,
    outbox: &mut Outbox,
    labels: &[(&str, &str)],
    delivery: &mut Delivery<'_>,
) -> Result<(), Pause> {
    let now = service.api().now();
    loop {
        let alerts = outbox.batch(labels, now);
        if alerts.is_empty() {
            return Ok(());
        }
        let body = serde_json::to_vec(&alerts).expect("alerts have only text keys");
        delivery.post(Request::builder().header(header::CONTENT_TYPE, "application/json"), body).await?;
        outbox.confirm(now);
    }
}
