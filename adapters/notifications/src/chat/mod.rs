//! Sends the news of each diagnosis to a chat, and remembers what the chat knows.

mod record;

use crate::delivery::{Delivery, Pause};
use crate::server::Server;
use crate::settings::FindingsWebhook;
use http::Request;
use std::time::Duration;
use steersman_alerts::chat::{Announced, Chat, Message, News, Post};

/// The least time between two messages, unless the interval is shorter. ntfy allows a request every five seconds.
const SPACING: Duration = Duration::from_secs(5);

/// The state of one chat during one term of this server as the leader.
pub(crate) struct Conversation<'a> {
    server: &'a dyn Server,
    webhook: &'a FindingsWebhook,
    chat: Chat,
    /// The time of the first diagnosis of this term, on the monotonic clock.
    began: Option<Duration>,
    announced: Announced,
    is_saved: bool,
    /// The news of the last diagnosis that are yet to be sent, the most important first.
    news: Vec<News>,
    /// The earliest time of the next message, on the monotonic clock.
    due: Duration,
}

impl<'a> Conversation<'a> {
    pub(crate) fn new(server: &'a dyn Server, webhook: &'a FindingsWebhook, chat: Chat) -> Self {
        Conversation {
            server,
            webhook,
            chat,
            began: None,
            announced: Announced::default(),
            is_saved: true,
            news: Vec::new(),
            due: Duration::ZERO,
        }
    }

    /// Takes the findings of the last diagnosis.
    pub(crate) async fn take(&mut self) {
        if self.began.is_none() {
            self.announced = record::load(self.server, self.webhook).await.unwrap_or_default();
        }
        self.save().await;
        let open = &self.server.monitor().known.lock().open;
        let now = self.server.api().clock().monotonic();
        // A finding of an earlier term gets as much time to show again as an open one does.
        let may_resolve = now.saturating_sub(*self.began.get_or_insert(now)) >= open.hold();
        self.news = self.announced.news(open, may_resolve);
    }

    /// Sends the next message, if one is due.
    pub(crate) async fn send(&mut self, labels: &[(&str, &str)], delivery: &mut Delivery<'_>) -> Result<(), Pause> {
        let clock = self.server.api().clock();
        if self.news.is_empty() || clock.monotonic() < self.due {
            return Ok(());
        }
        let message = Message::of(self.chat, &self.news, labels);
        let Post { headers, body } = message.post();
        let request =
            headers.into_iter().fold(Request::builder(), |request, (name, value)| request.header(name, value));
        delivery.post(request, body).await?;
        self.due = clock.monotonic() + SPACING.min(self.server.monitor().interval());
        let later: Vec<News> = self.news.drain(message.postponed).collect();
        for news in std::mem::replace(&mut self.news, later) {
            self.announced.note(news);
        }
        self.is_saved = false;
        self.save().await;
        Ok(())
    }

    /// Saves the announced findings. After a failure, the next diagnosis tries again.
    async fn save(&mut self) {
        if !self.is_saved {
            self.is_saved = record::save(self.server, self.webhook, &self.announced).await.is_some();
        }
    }
}
