//! Notifications between hosts. A payload is `WRITER NAMESPACE QUEUE`, followed by the IDs of the jobs that ended.

use super::super::session::with_timeout;
use async_trait::async_trait;
use sqlx::Executor as _;
use sqlx::postgres::{PgConnectOptions, PgListener, PgPoolOptions};
use std::time::Duration;
use steersman_domain::jobs::{JobNotices, Notice, QueueChanges, QueueId};
use steersman_domain::ports::StoreError;

/// PostgreSQL limits a payload to 8,000 bytes. This leaves room for one more ID.
const MAX_PAYLOAD_BYTES: usize = 7500;

/// How long the connection may be silent before it is tested. A database that disappears sends nothing.
const PING_INTERVAL: Duration = Duration::from_secs(10);

/// Returns the payloads that announce some changes.
pub(super) fn payloads(writer: &str, queue: &QueueId, changes: &QueueChanges) -> Vec<String> {
    let header = format!("{writer} {} {}", queue.namespace, queue.name);
    let mut payloads = Vec::new();
    let mut payload = header.clone();
    for id in changes.finished().map(|job| &job.id).chain(&changes.delete) {
        if payload.len() > MAX_PAYLOAD_BYTES {
            payloads.push(std::mem::replace(&mut payload, header.clone()));
        }
        payload.extend([" ", id]);
    }
    payloads.push(payload);
    payloads
}

/// Parses a payload, unless it comes from this writer.
fn parse(payload: &str, own_writer: &str) -> Option<Notice> {
    let mut words = payload.split(' ');
    words.next().filter(|writer| *writer != own_writer)?;
    let queue = QueueId::new(words.next()?, words.next()?);
    Some(Notice { queue, ended: words.map(Into::into).collect() })
}

pub(super) struct Listener {
    connection: PgListener,
    writer: String,
}

impl Listener {
    pub(super) async fn connect(
        options: PgConnectOptions,
        channel: String,
        writer: String,
    ) -> Result<Self, sqlx::Error> {
        let pool = PgPoolOptions::new().max_connections(1).idle_timeout(None).max_lifetime(None);
        let mut connection = PgListener::connect_with(&pool.connect_lazy_with(options)).await?;
        connection.eager_reconnect(false);
        connection.listen(&channel).await?;
        Ok(Listener { connection, writer })
    }

    async fn receive(&mut self) -> Result<Vec<Notice>, sqlx::Error> {
        loop {
            let Ok(received) = tokio::time::timeout(PING_INTERVAL, self.connection.try_recv()).await else {
                with_timeout(self.connection.execute(sqlx::raw_sql("SELECT"))).await?;
                continue;
            };
            let notification = received?.ok_or_else(|| sqlx::Error::Io(std::io::ErrorKind::ConnectionReset.into()))?;
            if let Some(notice) = parse(notification.payload(), &self.writer) {
                return Ok(vec![notice]);
            }
        }
    }
}

#[async_trait]
impl JobNotices for Listener {
    async fn next(&mut self) -> Result<Vec<Notice>, StoreError> {
        self.receive().await.map_err(|error| StoreError::Unavailable(format!("listening for jobs failed: {error}")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_ended_jobs_are_split_over_payloads_that_fit() {
        let queue = QueueId::new("shop", "mail");
        let ids = Vec::from_iter((0..500).map(|number| format!("{number:0200}").into()));
        let payloads = payloads("me", &queue, &QueueChanges { delete: ids.clone(), ..QueueChanges::default() });
        assert!(payloads.iter().all(|payload| payload.len() < 8000 && parse(payload, "me").is_none()));
        let notices = payloads.iter().map(|payload| parse(payload, "other").unwrap());
        assert_eq!(Vec::from_iter(notices.flat_map(|notice| notice.ended)), ids);
    }
}
