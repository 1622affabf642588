//! Runs one diagnosis at a time for all scrapes and webhooks.

use super::workers::on_own_thread;
use crate::handlers::diagnosis::reader_of;
use crate::service::ApiService;
use std::time::Duration;
use steersman_diagnosis::{Subject, Survey};
use steersman_domain::Time;
use tokio::sync::OwnedMutexGuard;

/// A pause is at least this many times as long as the diagnosis took, which limits the load of a large cluster.
const PAUSE_PER_WORK: u32 = 10;
/// The limit of that longer pause, so that a slow diagnosis still gives an alert within about a minute.
const MAX_PAUSE: Duration = Duration::from_secs(25);
/// The wait for a diagnosis. After it, the caller goes on with the earlier findings, so that no scrape times out.
const MAX_WAIT: Duration = Duration::from_secs(2);

impl ApiService {
    /// Starts a diagnosis if one is due, and waits a short time for its end.
    pub(crate) async fn refresh_findings(&self) {
        let refresh = async {
            let due = self.findings().due.clone().lock_owned().await;
            if self.api().clock().monotonic() >= *due {
                let _ended = tokio::spawn(self.clone().update_findings(due)).await;
            }
        };
        let _is_late = tokio::time::timeout(MAX_WAIT, refresh).await;
    }

    async fn survey(self, time: Time) -> Survey {
        let namespaces = self.mirrored().map(|mirror| mirror.coverage.borrow().namespaces.clone()).unwrap_or_default();
        let subject = if namespaces.is_empty() { Subject::Cluster } else { Subject::Namespaces(namespaces) };
        Survey::of(&reader_of(&self), &subject, time).await
    }

    async fn update_findings(self, mut due: OwnedMutexGuard<Duration>) {
        let monitor = self.findings();
        let clock = self.api().clock();
        let began = clock.monotonic();
        // This time stands if the diagnosis panics.
        *due = began.saturating_add(monitor.interval());
        // A mirror without its source has nothing new, and without logs it would name other causes.
        let lost_since = self.source_lost_since();
        if lost_since.is_some() && monitor.known().as_of.is_some() {
            return;
        }
        let time = lost_since.unwrap_or_else(|| clock.now());
        let mut stopping = self.stopping();
        let stopped = async move { _ = stopping.wait_for(|stop| *stop).await };
        let Some(survey) = on_own_thread(Box::pin(self.clone().survey(time)), stopped).await else { return };
        let ended = clock.monotonic();
        let mut interval = monitor.interval();
        if survey.has_read() {
            let mut known = monitor.known();
            known.open.update(survey, began);
            known.as_of = Some(time);
            known.updated = Some(ended);
            interval = known.open.next_interval();
        }
        let pause = (ended.saturating_sub(began) * PAUSE_PER_WORK).min(MAX_PAUSE);
        *due = began.saturating_add(interval).max(ended + pause);
    }
}
