//! Asks the diagnosis for the verdict. An error fails a release if it is new, lasts, and lies in a changed workload or
//! in one that depends on it.

use super::health::Problem;
use crate::controllers::Moment;
use crate::releases::{
    FindingKey, Inquiries, Inquiry, PublishedPort, Reference, Release, ReleaseDiagnosis, ReleaseFinding, Reply, Status,
};
use crate::snapshot::Snapshot;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use steersman_domain::{Key, Kind, Object, Str, Time};

/// The shortest pause between two diagnoses. After a slow one, the pause is [`PAUSE_FACTOR`] times its duration, so that
/// observing a large project does not keep a core busy.
const MIN_PAUSE: Duration = Duration::from_secs(5);
const PAUSE_FACTOR: u32 = 10;
/// The timeout for a diagnosis during the observation. Its log reads can each wait for a node that is down.
const TIMEOUT: Duration = Duration::from_secs(60);
/// The number of failed diagnoses in a row after which the release fails, because nothing vouches for it.
const MAX_ATTEMPTS: u32 = 3;
/// The time that clients get to reconnect after the rollout. Earlier crashes and errors may be due to its downtime.
const RECONNECT_TIME: Duration = Duration::from_secs(5);
/// The time, from the start of the observation, for which a release waits to see whether such an error recurs. It covers
/// the default interval of a health check, and the first restart delays.
const RECURRENCE_TIME: Duration = Duration::from_secs(45);
/// The number of problems of each kind that a result lists.
const MAX_LISTED: usize = 3;

/// A diagnosis that has been requested.
#[derive(Debug)]
pub(super) struct PendingDiagnosis {
    /// The monotonic time of the request.
    pub(super) asked: Duration,
    reply: Reply<Option<ReleaseDiagnosis>>,
}

/// The state of a [`PendingDiagnosis`].
pub(super) enum Answer<'a> {
    Awaited,
    Received(&'a ReleaseDiagnosis),
    /// The diagnosis failed or timed out.
    Unavailable,
}

impl PendingDiagnosis {
    pub(super) fn ask(inquiries: &Inquiries, namespace: &Str, objects: Vec<Object>, now: Duration) -> Self {
        let [reply, kept] = Reply::pair();
        if objects.is_empty() {
            reply.send(Some(ReleaseDiagnosis::default()));
        } else {
            inquiries.post(Inquiry::Diagnosis { namespace: namespace.clone(), objects, reply });
        }
        PendingDiagnosis { asked: now, reply: kept }
    }

    pub(super) fn answer(&self, now: Duration, timeout: Duration) -> Answer<'_> {
        match self.reply.get() {
            Some(Some(diagnosis)) => Answer::Received(diagnosis),
            None if now < self.asked + timeout => Answer::Awaited,
            Some(None) | None => Answer::Unavailable,
        }
    }
}

/// Returns the current version of the objects that exist.
pub(super) fn live_objects(keys: &BTreeSet<Key>, snapshot: &Snapshot) -> Vec<Object> {
    keys.iter().filter_map(|key| snapshot.object(key)).filter(|it| !it.meta().is_deleting()).cloned().collect()
}

/// What the diagnoses so far say about a release.
pub(super) enum DiagnosisVerdict {
    Passed,
    Waiting(Problem),
    /// Includes the text of the new findings.
    Failed(Problem, Vec<String>),
}

/// The diagnoses of one observation.
#[derive(Debug)]
pub(super) struct Diagnoses {
    release: Release,
    /// The changed objects, and the workloads that depend on them.
    scope: BTreeSet<Key>,
    /// The findings from just before the rollout.
    known: BTreeSet<FindingKey>,
    /// The published ports that were open before the rollout.
    open_ports: BTreeSet<PublishedPort>,
    /// The ones in `open_ports` that are closed in the latest diagnosis.
    closed_ports: Vec<PublishedPort>,
    /// False if new errors are only reported.
    is_deciding: bool,
    began: Moment,
    pending: Option<PendingDiagnosis>,
    /// The monotonic time at which the next periodic diagnosis is due.
    next_due: Duration,
    failed_attempts: u32,
    /// The findings of the latest diagnosis, and the monotonic time at which it was requested.
    latest: Vec<ReleaseFinding>,
    latest_asked: Option<Duration>,
    /// The errors that can fail the release, each with whether the previous diagnosis had it too.
    suspected: BTreeMap<FindingKey, bool>,
    /// The summaries of all such errors so far.
    seen: BTreeMap<FindingKey, String>,
    /// The monotonic time since which everything else has passed.
    ready_since: Option<Duration>,
}

impl Diagnoses {
    pub(super) fn new(release: &Release, scope: BTreeSet<Key>, status: &Status, now: Moment) -> Self {
        Diagnoses {
            release: release.clone(),
            scope,
            known: status.known_findings.clone(),
            open_ports: status.open_ports.clone(),
            closed_ports: Vec::new(),
            is_deciding: release.checks_sites(),
            began: now,
            pending: None,
            next_due: now.monotonic + MIN_PAUSE,
            failed_attempts: 0,
            latest: Vec::new(),
            latest_asked: None,
            suspected: BTreeMap::new(),
            seen: BTreeMap::new(),
            ready_since: None,
        }
    }

    /// Returns the time of the request whose reply is still awaited.
    pub(super) fn last_asked(&self) -> Option<Duration> {
        self.pending.as_ref().map(|pending| pending.asked)
    }

    /// Reads a reply, and asks again if that is due. `is_ready` says that all other checks have passed. The verdict is
    /// `Passed` only for a diagnosis that was requested after that.
    pub(super) fn advance(
        &mut self,
        snapshot: &Snapshot,
        inquiries: &Inquiries,
        is_ready: bool,
        now: Moment,
    ) -> DiagnosisVerdict {
        self.ready_since = is_ready.then(|| self.ready_since.unwrap_or(now.monotonic));
        self.read_reply(now.monotonic);
        let is_fresh = self.ready_since.is_some_and(|since| self.latest_asked >= Some(since));
        let is_due = now.monotonic >= self.next_due || (is_ready && !is_fresh && self.failed_attempts == 0);
        if is_due && self.pending.is_none() {
            let objects = live_objects(&self.scope, snapshot);
            self.pending =
                Some(PendingDiagnosis::ask(inquiries, &self.release.metadata.namespace, objects, now.monotonic));
        }
        self.verdict(is_fresh, now.monotonic)
    }

    fn read_reply(&mut self, now: Duration) {
        let Some(pending) = &self.pending else { return };
        match pending.answer(now, TIMEOUT) {
            Answer::Awaited => return,
            Answer::Unavailable => {
                self.failed_attempts += 1;
                self.next_due = now + MIN_PAUSE;
            }
            Answer::Received(diagnosis) => {
                self.failed_attempts = 0;
                self.next_due = now + MIN_PAUSE.max(now.saturating_sub(pending.asked) * PAUSE_FACTOR);
                self.latest = diagnosis.findings.clone();
                self.latest_asked = Some(pending.asked);
                let is_closed = |port: &&PublishedPort| diagnosis.published_ports.get(*port) == Some(&false);
                self.closed_ports = self.open_ports.iter().filter(is_closed).cloned().collect();
                self.update_suspects();
            }
        }
        self.pending = None;
    }

    fn update_suspects(&mut self) {
        let scope = BTreeSet::from_iter(self.scope.iter().map(Reference::of));
        let earlier = std::mem::take(&mut self.suspected);
        for finding in &self.latest {
            let is_waived = finding.unmatched_host.as_ref().is_some_and(|host| self.release.may_drop(host));
            if finding.key.is_error
                && finding.is_undoable
                && !is_waived
                && self.is_new(finding)
                && lies_in(finding, &scope)
            {
                self.suspected.insert(finding.key.clone(), earlier.contains_key(&finding.key));
                self.seen.insert(finding.key.clone(), finding.summary.clone());
            }
        }
    }

    /// A warning that has become an error is new, but the reverse is not.
    fn is_new(&self, finding: &ReleaseFinding) -> bool {
        let as_error = FindingKey { is_error: true, ..finding.key.clone() };
        !self.known.contains(&finding.key) && !self.known.contains(&as_error)
    }

    fn verdict(&self, is_fresh: bool, now: Duration) -> DiagnosisVerdict {
        let problem = |message: String| Problem { message, container: None };
        if self.failed_attempts >= MAX_ATTEMPTS {
            let message = "the server could not diagnose the release: see the server log".to_owned();
            return if self.is_deciding {
                DiagnosisVerdict::Failed(problem(message), Vec::new())
            } else {
                DiagnosisVerdict::Passed
            };
        }
        // A release that replaces no server, such as one that only changes a schedule, causes no downtime.
        let has_rollout =
            self.scope.iter().any(|key| matches!(key.kind, Kind::Deployment | Kind::StatefulSet | Kind::DaemonSet));
        let reconnected: Option<Time> = has_rollout.then(|| self.began.time.after(RECONNECT_TIME));
        let mut waiting = (!is_fresh).then(|| "running the diagnosis".to_owned());
        // The diagnosis cannot tell such a program from one that is still starting, so the release's timeout decides.
        if self.is_deciding {
            waiting = self.closed_port().or(waiting);
        }
        for finding in &self.latest {
            let (true, Some(is_confirmed)) = (self.is_deciding, self.suspected.get(&finding.key)) else { continue };
            let is_current = finding.last_occurred.is_none_or(|time| Some(time) > reconnected);
            if is_current && *is_confirmed {
                let hint = finding.unmatched_host.as_ref().filter(|host| !host.is_empty());
                let hint =
                    hint.map(|host| format!("; if that is intended, pass `--drop-host {host}`")).unwrap_or_default();
                return DiagnosisVerdict::Failed(problem(format!("{}{hint}", finding.summary)), self.new_findings());
            }
            if is_current || now < self.began.monotonic + RECURRENCE_TIME {
                waiting = Some(format!("checking whether this error lasts: {}", finding.summary));
            }
        }
        waiting.map_or(DiagnosisVerdict::Passed, |message| DiagnosisVerdict::Waiting(problem(message)))
    }

    fn closed_port(&self) -> Option<String> {
        let PublishedPort { workload, number } = self.closed_ports.first()?;
        Some(format!("{workload} is not listening on its published port {number}, which was open before the release"))
    }

    /// Returns the text of the findings that are open now and were not before the release, worst first.
    pub(super) fn new_findings(&self) -> Vec<String> {
        self.latest.iter().filter(|finding| self.is_new(finding)).map(|finding| finding.text.clone()).collect()
    }

    /// Returns what the diagnoses found, for the message of a successful release.
    pub(super) fn summary(&self) -> Vec<String> {
        let mut parts = Vec::new();
        match self.new_findings().len() {
            _ if self.failed_attempts > 0 => parts.push("the server could not diagnose the release".to_owned()),
            0 => {}
            1 => parts.push("the diagnosis has 1 new finding".to_owned()),
            count => parts.push(format!("the diagnosis has {count} new findings")),
        }
        parts.extend(self.closed_port());
        let gone = self.seen.iter().filter(|(key, _)| !self.suspected.contains_key(key));
        parts.extend(gone.take(MAX_LISTED).map(|(_, summary)| format!("this error came and went: {summary}")));
        let old = self.latest.iter().filter(|finding| !self.is_new(finding));
        parts.extend(old.take(MAX_LISTED).map(|it| format!("this problem was there before: {}", it.summary)));
        parts
    }
}

/// Returns whether a problem lies in the scope, rather than in a workload that the scope only calls. Its root can also be
/// an object that belongs to no workload, such as a missing Secret.
fn lies_in(finding: &ReleaseFinding, scope: &BTreeSet<Reference>) -> bool {
    let root = &finding.key.object;
    if scope.contains(root) || root.is_workload() {
        return scope.contains(root);
    }
    // The Jobs of a CronJob are not among a release's objects.
    let mut workloads = finding.affected.iter().filter(|object| object.is_workload() && object.kind != "Job");
    finding.affected.iter().any(|object| scope.contains(object)) && workloads.all(|workload| scope.contains(workload))
}
