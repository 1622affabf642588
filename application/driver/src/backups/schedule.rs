//! The loop of scheduled backups.

use async_trait::async_trait;
use std::collections::BTreeSet;
use std::time::Duration;
use steersman_application::backups::timetable::Timetable;
use steersman_application::wall_clock::CHECK_INTERVAL;
use steersman_domain::cron::Cron;
use steersman_domain::ports::Clock;
use steersman_domain::{Str, Time};

/// The backups of one store.
#[async_trait]
pub(super) trait Scheduled: Send + Sync {
    /// Returns whether this server writes them now.
    fn is_responsible(&self) -> bool;

    /// Returns the time of the last one, or of the creation of the cluster. `None` if the store cannot be read.
    async fn last_backup(&self) -> Option<Time>;

    /// Writes one. Returns false if it has failed as a whole.
    async fn back_up(&self, timetable: &Timetable) -> bool;

    /// Writes one because a grant was revoked, or because releases finished in these namespaces.
    async fn back_up_changes(&self, namespaces: &BTreeSet<Str>);
}

/// Writes a backup whenever one is due. After a start or an election, one makes up for all that were missed.
pub(super) async fn run(job: &dyn Scheduled, cron: Cron, clock: &dyn Clock) {
    let mut timetable = Timetable::new(cron, clock.now());
    let mut was_responsible = None;
    loop {
        let is_responsible = job.is_responsible();
        // Wrong settings show at the start of each server, and not only when the first backup is due.
        if was_responsible.is_none_or(|was: bool| is_responsible && !was) {
            match job.last_backup().await {
                Some(last) => timetable.resume(last, clock.now()),
                None => timetable.record(clock.now(), false),
            }
        }
        was_responsible = Some(is_responsible);
        match timetable.wait(clock.now()) {
            None => return,
            Some(Duration::ZERO) => {
                let is_written = !job.is_responsible() || job.back_up(&timetable).await;
                timetable.record(clock.now(), is_written);
            }
            Some(wait) => clock.sleep(wait.min(CHECK_INTERVAL)).await,
        }
    }
}
