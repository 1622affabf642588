//! Shows the progress of a release until it has ended. The cluster carries the release on without this client.

use super::history::{History, author, decode};
use crate::api::ApiRequest;
use crate::errors::{AlreadyPrinted, Error, Result, format_causes};
use crate::hiding::{Filter, KnownSecrets};
use crate::pod_logs::last_lines;
use std::collections::BTreeSet;
use std::time::Duration;
use steersman_application::releases::{ContainerName, Phase, Record, Release, Status};

const POLL_INTERVAL: Duration = Duration::from_millis(50);
const SLOW_POLL_INTERVAL: Duration = Duration::from_millis(250);
/// The server masks Secret values in each response, which takes longer in a large project. So a release that is not over
/// quickly pauses for a multiple of the last request's duration, up to a limit.
const PAUSE_PER_WORK: u32 = 10;
const MAX_POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The time after which a phase is polled slowly. Most phases end sooner.
const FAST_POLLING: Duration = Duration::from_secs(3);
/// The time for which the servers may be unreachable, as during an election or a restart.
const OUTAGE_TIMEOUT: Duration = Duration::from_secs(120);
/// The time after which a release without a status shows a leader that knows no releases. Any other leader has given up
/// on missing manifests by then.
const UNSEEN_TIMEOUT: Duration = Duration::from_secs(60);
/// The time that a state has to last before it gets a line.
const SHOWN_AFTER: Duration = Duration::from_millis(300);
const LOG_LINES: usize = 30;

/// Waits until no release of the project is in progress, and returns all of them.
pub(crate) async fn wait_for_earlier_releases(history: History<'_>) -> Result<Vec<Release>> {
    loop {
        let all = history.list().await?;
        let Some(other) = all.iter().find(|release| !release.phase().is_final()) else { return Ok(all) };
        let hint = if other.spec.rollback_to.is_some() { "" } else { ": `steer rollback` aborts it" };
        history.api.host.show(&format!("waiting for release {} by {}{hint}", other.metadata.name, author(other)));
        let mut poll = Poll::new(history, other);
        while poll.next().await?.is_some_and(|status| !status.phase.is_final()) {}
    }
}

/// Follows a release to its end, or until `interrupt` completes.
///
/// # Errors
/// When it has not succeeded. Its cause is printed, with the log.
pub(crate) async fn follow(history: History<'_>, release: &Release, interrupt: impl Future<Output = ()>) -> Result<()> {
    tokio::select! {
        biased;
        () = interrupt => Err(Error::Interrupted(detached_message(release))),
        result = show_progress(history, release) => result,
    }
}

fn detached_message(release: &Release) -> String {
    let hint = if release.spec.rollback_to.is_some() { "" } else { ", and `steer rollback` aborts it" };
    format!("release {} continues without this command: `steer releases` shows its result{hint}", release.metadata.name)
}

/// Returns the filter for the messages and logs of a release. Its record keeps the passwords that an undo removes.
async fn filter_of(history: History<'_>, release: &Release) -> Filter {
    let mut known = KnownSecrets::default();
    for entry in history.record(release).await.ok().flatten().unwrap_or_default().objects {
        known.add_object(entry.manifest);
    }
    known.into_filter(history.api, history.namespace, "").await
}

async fn show_progress(history: History<'_>, release: &Release) -> Result<()> {
    let name = &release.metadata.name;
    let mut poll = Poll::new(history, release);
    let filter = filter_of(history, release).await;
    // A pod that retries alternates between two messages, so each is shown only once.
    let mut shown = BTreeSet::new();
    let mut has_shown_cause = false;
    loop {
        let Some(mut status) = poll.next().await? else {
            return Err(Error::Conflict(format!(
                "release {name} was deleted before it finished, so it may be only partly applied"
            )));
        };
        status.message = filter.text(&status.message);
        match status.phase {
            Phase::Pending | Phase::RollingOut | Phase::Observing => {
                let is_due = status.phase == Phase::Observing || history.api.host.elapsed(poll.changed) >= SHOWN_AFTER;
                if is_due && !status.message.is_empty() && shown.insert(status.message.clone()) {
                    history.api.host.show(&format!("  {}", status.message));
                }
            }
            Phase::Succeeded if status.is_site_down => {
                print_findings(history, &status, &filter);
                return Err(Error::NotReady(format!(
                    "release {name} is running, but its site is still down: {}",
                    status.message
                )));
            }
            Phase::Succeeded => {
                history.api.host.show(&format!("release {name} succeeded: {}", status.message));
                print_findings(history, &status, &filter);
                return Ok(());
            }
            Phase::Undoing | Phase::Undone | Phase::Failed => {
                if !has_shown_cause || status.phase == Phase::Failed {
                    history.api.host.note(format!("error: release {name} failed: {}", status.message));
                }
                if !has_shown_cause {
                    explain(history, &status, &filter).await;
                }
                has_shown_cause = true;
                if status.phase == Phase::Undone {
                    history.api.host.note(format!("release {name} was undone. Changes to data are not rolled back."));
                    note_unrestored_routes(history, release).await;
                }
                if status.phase.is_final() {
                    return Err(AlreadyPrinted(1).into());
                }
            }
        }
    }
}

/// Prints the diagnosis of a failed release, the log of the container at fault, and what the release changed.
async fn explain(history: History<'_>, status: &Status, filter: &Filter) {
    let host = &history.api.host;
    print_findings(history, status, filter);
    if let Some(container) = &status.failed_container {
        print_log(history, container, filter).await;
    }
    if !status.changes.is_empty() {
        host.note("the release:");
        status.changes.iter().for_each(|change| host.note(format!("  {change}")));
    }
}

/// Ends the output of an undone release with the routes that were applied before it started, because their manifests
/// use another API version than `v1`.
async fn note_unrestored_routes(history: History<'_>, release: &Release) {
    let Record { routes, objects, .. } = history.record(release).await.ok().flatten().unwrap_or_default();
    let unrestored = routes.iter().filter(|route| objects.iter().all(|entry| entry.reference != **route));
    let routes = Vec::from_iter(unrestored.map(ToString::to_string));
    if !routes.is_empty() && release.spec.rollback_to.is_none() {
        history.api.host.note(format!(
            "Warning: the undo did not restore {}. If you changed a route, its site may still be down: fix the route, and \
             deploy again.",
            routes.join(", ")
        ));
    }
}

fn print_findings(history: History<'_>, status: &Status, filter: &Filter) {
    for finding in &status.findings {
        filter.text(&finding.message).lines().for_each(|line| history.api.host.note(line));
    }
}

async fn print_log(history: History<'_>, name: &ContainerName, filter: &Filter) {
    let ContainerName { pod, container } = name;
    match last_lines(history.api, history.namespace, pod, container, LOG_LINES).await {
        Ok(log) if log.trim().is_empty() => history.api.host.note(format!("pod {pod} has no log output")),
        Ok(log) => {
            history.api.host.note(format!("the log of pod {pod} ends with:"));
            filter.text(&log).lines().for_each(|line| history.api.host.note(format!("  {line}")));
        }
        Err(error) => history.api.host.note(format!("cannot read the log of pod {pod}: {}", format_causes(&error))),
    }
}

/// Reads the status of one release again and again.
struct Poll<'a> {
    history: History<'a>,
    release: &'a Release,
    last: Option<Status>,
    /// The time of the last change of the status.
    changed: Duration,
    started: Duration,
    /// The shortest pause before the next request.
    pause: Duration,
}

impl<'a> Poll<'a> {
    fn new(history: History<'a>, release: &'a Release) -> Self {
        let now = history.api.host.monotonic();
        Poll { history, release, last: None, changed: now, started: now, pause: Duration::ZERO }
    }

    /// Returns the status after a pause, or `None` if the release has been deleted.
    async fn next(&mut self) -> Result<Option<Status>> {
        let host = &self.history.api.host;
        let name = &self.release.metadata.name;
        let began = host.monotonic();
        let latest = loop {
            let is_fast = host.elapsed(self.changed) < FAST_POLLING;
            host.sleep(self.pause.max(if is_fast { POLL_INTERVAL } else { SLOW_POLL_INTERVAL })).await;
            let asked = host.monotonic();
            let found =
                self.history.api.find(ApiRequest::get(self.history.path(self.release)).hide_secrets(true)).await;
            if host.elapsed(self.started) > FAST_POLLING {
                self.pause = MAX_POLL_INTERVAL.min(host.elapsed(asked) * PAUSE_PER_WORK);
            }
            match found {
                Ok(None) => return Ok(None),
                Ok(Some(json)) => break decode(&json)?,
                Err(error)
                    if error.has_status(401) || error.has_status(403) || host.elapsed(began) > OUTAGE_TIMEOUT =>
                {
                    return Err(error.context(detached_message(self.release)));
                }
                Err(_) => {}
            }
        };
        if latest.status != self.last {
            self.last.clone_from(&latest.status);
            self.changed = host.monotonic();
        }
        if latest.status.is_none()
            && host.elapsed(self.changed) > UNSEEN_TIMEOUT
            && self.history.withdraw(&latest).await
        {
            return Err(Error::Unsupported(format!(
                "the leader has not started release {name}: update all servers (see `steer cluster status`)"
            )));
        }
        Ok(Some(latest.status.unwrap_or_default()))
    }
}
