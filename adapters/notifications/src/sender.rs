//! Sends the findings to each webhook. Among several servers, the leader does that.

use crate::chat::Conversation;
use crate::delivery::{Delivery, Pause};
use crate::refresh::refresh;
use crate::server::Server;
use crate::settings::{AlertLabel, FindingsSettings, FindingsWebhook};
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

/// Returns the loop that sends findings to the configured webhooks. No receiver delays another one.
pub fn send_findings(server: Arc<dyn Server>, consensus: Arc<dyn Consensus>) -> Task {
    Box::pin(async move {
        let monitor = server.monitor();
        server.api().clock().sleep(START.min(monitor.interval())).await;
        let mut changes = monitor.settings.subscribe();
        loop {
            let FindingsSettings { webhooks, labels, .. } = changes.borrow_and_update().clone();
            let labels = Vec::from_iter(labels.iter().map(AlertLabel::name_and_value));
            let senders = webhooks.iter().enumerate().map(|(index, it)| send(&server, index, it, &labels, &*consensus));
            let senders = join_all(senders);
            monitor.failing_webhooks.lock().clear();
            tokio::select! {
                _ = changes.changed() => {}
                _ = senders, if !webhooks.is_empty() => {}
            }
        }
    })
}

/// The things that a receiver has got and has yet to get.
enum Receiver<'a> {
    Alertmanager(Outbox),
    Chat(Conversation<'a>),
}

impl<'a> Receiver<'a> {
    fn new(server: &'a dyn Server, webhook: &'a FindingsWebhook) -> Self {
        match webhook.chat {
            Some(chat) => Receiver::Chat(Conversation::new(server, webhook, chat)),
            None => Receiver::Alertmanager(Outbox::default()),
        }
    }
}

async fn send(
    server: &Arc<dyn Server>,
    index: usize,
    webhook: &FindingsWebhook,
    labels: &[(&str, &str)],
    consensus: &dyn Consensus,
) {
    let clock = server.api().clock();
    let monitor = server.monitor();
    let mut delivery = Delivery::new(webhook, &monitor.failed_deliveries);
    let mut receiver = Receiver::new(&**server, webhook);
    // Findings from before this monotonic time were taken already, or date from the term of another leader.
    let mut taken = None;
    loop {
        // During an election, the previous leader keeps resending its alerts so that they do not look resolved.
        let leadership = consensus.leadership();
        if leadership.is_self {
            refresh(server).await;
            let updated = monitor.known.lock().updated;
            if updated > taken {
                taken = updated;
                match &mut receiver {
                    Receiver::Alertmanager(outbox) => outbox.take(&monitor.known.lock().open, server.api().now()),
                    Receiver::Chat(conversation) => conversation.take().await,
                }
            }
        } else if leadership.leader.is_some() {
            receiver = Receiver::new(&**server, webhook);
            taken = Some(clock.monotonic());
            delivery.reset();
        }
        let sent = match &mut receiver {
            Receiver::Alertmanager(outbox) => send_alerts(&**server, outbox, labels, &mut delivery).await,
            Receiver::Chat(conversation) => conversation.send(labels, &mut delivery).await,
        };
        match delivery.lasting_failure() {
            Some(failure) => monitor.failing_webhooks.lock().insert(index, failure),
            None => monitor.failing_webhooks.lock().remove(&index),
        };
        clock.sleep(sent.err().map_or(TICK, |Pause(pause)| pause)).await;
    }
}

/// Sends all alerts that are due.
async fn send_alerts(
    server: &dyn Server,
    outbox: &mut Outbox,
    labels: &[(&str, &str)],
    delivery: &mut Delivery<'_>,
) -> Result<(), Pause> {
    let now = server.api().now();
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
