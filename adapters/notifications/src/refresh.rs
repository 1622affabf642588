//! Runs one diagnosis at a time for all scrapes and webhooks.

use crate::server::Server;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::OwnedMutexGuard;

/// A pause is at least this many times as long as the diagnosis took, which limits the load of a large cluster.
const PAUSE_PER_WORK: u32 = 10;
/// The limit of that longer pause, so that a slow diagnosis still gives an alert within about a minute.
const MAX_PAUSE: Duration = Duration::from_secs(25);
/// How long a caller waits for a diagnosis before it uses the previous findings, so that scrapes do not time out.
const MAX_WAIT: Duration = Duration::from_secs(2);

/// Starts a diagnosis if one is due, and waits a short time for it to finish.
pub async fn refresh(server: &Arc<dyn Server>) {
    let refresh = async {
        let due = server.monitor().due.clone().lock_owned().await;
        if server.api().clock().monotonic() >= *due {
            let _ended = tokio::spawn(update_findings(server.clone(), due)).await;
        }
    };
    let _is_late = tokio::time::timeout(MAX_WAIT, refresh).await;
}

async fn update_findings(server: Arc<dyn Server>, mut due: OwnedMutexGuard<Duration>) {
    let monitor = server.monitor();
    let clock = server.api().clock();
    let began = clock.monotonic();
    // This time stands if the diagnosis panics.
    *due = began.saturating_add(monitor.interval());
    // A mirror without its source has nothing new, and without logs it would name other causes.
    let lost_since = server.source_lost_since();
    if lost_since.is_some() && monitor.known.lock().as_of.is_some() {
        return;
    }
    let time = lost_since.unwrap_or_else(|| clock.now());
    let Some(survey) = server.survey(time).await else { return };
    let ended = clock.monotonic();
    let mut interval = monitor.interval();
    if survey.has_read() {
        let mut known = monitor.known.lock();
        known.open.update(survey, began);
        known.as_of = Some(time);
        known.updated = Some(ended);
        interval = known.open.next_interval();
    }
    let pause = (ended.saturating_sub(began) * PAUSE_PER_WORK).min(MAX_PAUSE);
    *due = began.saturating_add(interval).max(ended + pause);
}
