//! Listener for writes of other servers. The database sends a notification for each batch of
//! changes, and the store then fetches them. Where a notification may have been lost, the store
//! also checks for changes.

use super::postgres::NotificationChannel;
use super::writer::WriterRequest;
use crate::memory::MemoryStore;
use sqlx::postgres::{PgConnectOptions, PgListener, PgPoolOptions};
use std::ops::ControlFlow;
use std::pin::pin;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};

/// Interval between checks for changes without a notification. Notifications are lost only with
/// their connection, which is detected, so this is a safety net.
const POLL_INTERVAL: Duration = Duration::from_secs(10);
/// Timeout for connecting.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// Delay between connection attempts.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// Listens until the log is closed.
pub(super) async fn listen(source: NotificationChannel, view: MemoryStore, requests: mpsc::WeakSender<WriterRequest>) {
    let NotificationChannel { options, channel, closed } = source;
    let listen = async {
        loop {
            let ended = match connect(&options, &channel).await {
                Ok(listener) => handle_notifications(listener, &view, &requests).await,
                // Clients of the store get the error.
                Err(_) => ControlFlow::Continue(()),
            };
            if ended.is_break() {
                return;
            }
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
    };
    tokio::select! {
        biased;
        _ = closed => {}
        () = listen => {}
    }
}

async fn connect(options: &PgConnectOptions, channel: &str) -> Result<PgListener, sqlx::Error> {
    let pool = PgPoolOptions::new().max_connections(1).idle_timeout(None).max_lifetime(None);
    // The pool's own retries have increasing delays. This loop retries at a fixed interval instead.
    let pool = pool.acquire_timeout(CONNECT_TIMEOUT).acquire_slow_threshold(CONNECT_TIMEOUT);
    let mut listener = PgListener::connect_with(&pool.connect_lazy_with(options.clone())).await?;
    listener.listen(channel).await?;
    Ok(listener)
}

/// Requests a check for changes from the store's writer. Breaks if the store is closed.
async fn request_updates(requests: &mpsc::WeakSender<WriterRequest>) -> ControlFlow<()> {
    let Some(requests) = requests.upgrade() else { return ControlFlow::Break(()) };
    let (reply, response) = oneshot::channel();
    if requests.send(WriterRequest::CatchUp(reply)).await.is_err() {
        return ControlFlow::Break(());
    }
    drop(requests);
    // A failed check is repeated at the next notification or interval.
    let _ignored = response.await;
    ControlFlow::Continue(())
}

/// Handles the notifications of one connection until it closes.
async fn handle_notifications(
    mut listener: PgListener,
    view: &MemoryStore,
    requests: &mpsc::WeakSender<WriterRequest>,
) -> ControlFlow<()> {
    // Fetches what was written before this connection was listening.
    request_updates(requests).await?;
    loop {
        let mut received = pin!(listener.try_recv());
        let received = loop {
            tokio::select! {
                biased;
                received = &mut received => break received,
                () = tokio::time::sleep(POLL_INTERVAL) => request_updates(requests).await?,
            }
        };
        match received {
            // Each notification has the last revision of its batch. Most batches are this server's
            // own, or were already fetched.
            Ok(Some(notification))
                if notification.payload().parse().is_ok_and(|last: u64| last <= view.revision().0) => {}
            Ok(Some(_)) => request_updates(requests).await?,
            Ok(None) | Err(_) => return ControlFlow::Continue(()),
        }
    }
}
