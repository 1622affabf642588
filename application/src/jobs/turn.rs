//! A runner's turn: one transaction that stores new jobs, records outcomes, takes over from lost runners, claims the next
//! jobs and renews the lease. Doing all of this at once is what makes a job cheap: it shares its commits with the jobs
//! around it.

use super::attempts::{apply_crash, apply_outcome, is_left_to_others, is_suspect, requeue};
use super::draft::Draft;
use super::leases::{Expired, Share};
use super::submission::{Admission, NewJob, admit};
use std::collections::BTreeMap;
use std::time::Duration;
use steersman_domain::jobs::{
    JobOptions, JobRecord, JobState, Lease, Position, Progress, QueueChanges, QueueRead, QueueState, QueueView,
    RunOutcome, UnreadableJob,
};
use steersman_domain::{MicroTime, Str};

/// The most jobs that one turn claims, and the most bytes of their parameters. Some stores rewrite the parameters with
/// each change, and a large transaction would delay the lease renewal.
const MAX_CLAIMS: usize = 256;
const MAX_CLAIMED_BYTES: usize = 2 << 20;

/// The most due jobs that a runner reads past, in search of ones that it can run.
const MAX_SKIPPED: usize = 256;

/// A run that holds a place, because its function is executing or its outcome is not recorded yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HeldRun {
    /// The number of the run.
    pub number: u32,
    /// The last progress that the function reported.
    pub progress: Option<Progress>,
}

/// The outcome of a held run.
#[derive(Clone, Debug)]
pub struct Report {
    /// The job's ID.
    pub id: Str,
    /// The outcome.
    pub outcome: RunOutcome,
}

/// The jobs that a runner wants to claim.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Demand {
    /// The next jobs in the queue. The number is how many to read, which is the previous turn's `wanted`.
    Next(usize),
    /// Only these jobs, because the runner is shutting down.
    Only(Vec<Str>),
}

/// The input to a turn.
#[derive(Debug)]
pub struct Turn<'a> {
    /// The runner's ID, which is new for each start.
    pub runner: &'a Str,
    /// The runner's node.
    pub node: &'a Str,
    /// The options that this host has registered.
    pub options: &'a JobOptions,
    /// True for the runner's first turn, which applies its options and takes over from earlier runners on the same node.
    pub is_first: bool,
    /// True if the turn renews the lease even when nothing else has changed, and checks all running jobs.
    pub is_heartbeat: bool,
    /// The lease's new renewal number.
    pub renewal: u64,
    /// Jobs to add. The runner can claim them right away, which saves a commit.
    pub submitted: &'a [&'a NewJob],
    /// The runs that hold a place, by job ID.
    pub held: &'a BTreeMap<Str, HeldRun>,
    /// The outcomes of some of those runs.
    pub reports: &'a [Report],
    /// The leases that this runner has seen expire.
    pub expired: &'a [Expired],
    /// Which jobs to claim.
    pub demand: Demand,
    /// True if the host is not running a [suspect](is_suspect), and may claim one.
    pub takes_suspect: bool,
    /// The source of jitter.
    pub seed: u64,
}

/// The result of a turn. The runner acts on it once the changes are stored.
#[derive(Debug, Default)]
pub struct TurnResult {
    /// The queue's state after the turn. `None` if the queue does not exist.
    pub state: Option<QueueState>,
    /// What happened to each submitted job.
    pub admissions: Vec<Admission>,
    /// The jobs to start, each with the time for which it has been due.
    pub claimed: Vec<(JobRecord, Duration)>,
    /// The held runs to stop, because their jobs were cancelled, deleted or taken over.
    pub revoked: Vec<Str>,
    /// True if the turn wrote the runner's lease.
    pub is_renewed: bool,
    /// True if the runner held jobs but had no lease, so some of them may have been taken over.
    pub was_lease_lost: bool,
    /// True if a suspect is waiting for the host to be free of other suspects.
    pub has_waiting_suspect: bool,
    /// How many due jobs the runner passed over.
    pub skipped: usize,
    /// The most places that the runner can hold at the moment.
    pub capacity: usize,
    /// True if another turn could claim more jobs right now.
    pub has_more: bool,
    /// How long it is until the next delayed job is due.
    pub next_due: Option<Duration>,
}

impl TurnResult {
    /// Returns how many due jobs the next turn should read, given the places that the runner will still hold. It is at
    /// least one, because a runner has to know whether there is a backlog.
    pub fn wanted(&self, places: usize) -> usize {
        self.capacity.saturating_sub(places).clamp(1, MAX_CLAIMS) + self.skipped.min(MAX_SKIPPED)
    }
}

impl Turn<'_> {
    /// Returns what the turn has to read.
    pub fn read(&self) -> QueueRead {
        let reported = self.reports.iter().map(|report| &report.id);
        let ids = reported.chain(self.submitted.iter().map(|job| &job.id)).cloned().collect();
        let mut read = QueueRead { ids, running: self.checks_running_jobs(), ..QueueRead::default() };
        match &self.demand {
            Demand::Next(count) => read.due = *count,
            Demand::Only(ids) => {
                read.ids.extend_from_slice(ids);
                read.with_parameters = !ids.is_empty();
            }
        }
        read
    }

    fn checks_running_jobs(&self) -> bool {
        self.is_first || self.is_heartbeat || !self.expired.is_empty()
    }

    /// Decides the turn.
    pub fn decide(&self, view: QueueView) -> (QueueChanges, TurnResult) {
        let mut result = TurnResult { next_due: view.next_due.map(|due| due.since(view.now)), ..TurnResult::default() };
        if view.state.is_none() && view.due.is_empty() && view.next_due.is_none() && self.submitted.is_empty() {
            // The queue was deleted. Writing a lease would bring it back.
            result.revoked = self.held.keys().cloned().collect();
            return (QueueChanges::default(), result);
        }
        // Jobs behind the last one that was read must wait, or they could overtake the ones that were not read.
        let is_cut_off = matches!(self.demand, Demand::Next(count) if view.due.len() >= count);
        let horizon = if is_cut_off { view.due.last().map(JobRecord::position) } else { None };
        let mut draft = Draft::new(view, self.options);
        result.was_lease_lost = !self.held.is_empty() && !draft.state.leases.contains_key(self.runner);
        if self.is_first {
            draft.state.options = *self.options;
            draft.state.leases.retain(|runner, lease| runner == self.runner || lease.node != *self.node);
        }
        result.admissions = self.submitted.iter().map(|job| admit(&mut draft, job)).collect();
        for (report, index) in self.reports.iter().zip(0..) {
            self.record(&mut draft, report, index, &mut result);
        }
        if self.checks_running_jobs() {
            take_over(&mut draft, self.expired, Some(self.runner));
            self.check_own_jobs(&mut draft, &mut result);
        }
        let has_backlog = self.claim(&mut draft, horizon.as_ref(), &mut result);
        self.renew(&mut draft, has_backlog, &mut result);
        result.state = Some(draft.state.clone());
        (draft.into_changes(), result)
    }

    /// Removes expired leases and requeues their jobs, on behalf of a host that has no runner for the queue. The view
    /// must have selected the running jobs.
    pub fn expire_leases(view: QueueView, expired: &[Expired]) -> QueueChanges {
        let mut draft = Draft::new(view, &JobOptions::DEFAULT);
        if draft.is_new_queue() {
            return QueueChanges::default();
        }
        take_over(&mut draft, expired, None);
        draft.into_changes()
    }

    fn owns(&self, job: &JobRecord) -> bool {
        job.state == JobState::Running && job.details.runner == *self.runner
    }

    fn record(&self, draft: &mut Draft, report: &Report, index: u64, result: &mut TurnResult) {
        let Report { id, outcome } = report;
        let (Some(run), Some(job)) = (self.held.get(id), draft.get(id)) else { return };
        // A job that was taken over but has not started again can still use its result.
        let is_still_useful = job.state == JobState::Queued && matches!(outcome, RunOutcome::Succeeded(_));
        if job.details.runs != run.number || !(self.owns(job) || is_still_useful) {
            return;
        }
        let now = draft.now;
        let options = draft.state.options;
        if let RunOutcome::Unreadable(error) = outcome {
            let at = MicroTime(now);
            draft.state.unreadable =
                Some(UnreadableJob { id: id.clone(), node: self.node.clone(), error: error.clone(), at });
        } else {
            draft.state.unreadable.take_if(|unreadable| unreadable.id == *id);
        }
        let Some(job) = draft.edit(id) else { return };
        job.details.progress = run.progress;
        // The multiplier is odd and large, so consecutive jobs get very different values.
        let random = (self.seed.wrapping_add(index)).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 54;
        apply_outcome(job, outcome, &options, now, random);
        if job.state == JobState::Queued {
            let wait = job.run_at.0.since(now);
            result.next_due = Some(result.next_due.map_or(wait, |next| next.min(wait)));
        }
    }

    /// Compares the runs that the runner holds with the jobs that the store says it holds.
    fn check_own_jobs(&self, draft: &mut Draft, result: &mut TurnResult) {
        let now = draft.now;
        // The runner never heard about these claims, because the response was lost.
        let unknown = draft.jobs().filter(|job| self.owns(job) && !self.held.contains_key(&job.id));
        for id in Vec::from_iter(unknown.map(|job| job.id.clone())) {
            draft.edit(&id).into_iter().for_each(|job| requeue(job, None, now));
            result.has_more = true;
        }
        for (id, run) in self.held {
            match draft.get(id).filter(|job| self.owns(job) && !job.details.is_cancelling) {
                None => result.revoked.push(id.clone()),
                Some(job) if job.details.progress == run.progress => {}
                Some(_) => draft.edit(id).into_iter().for_each(|job| job.details.progress = run.progress),
            }
        }
    }

    fn places_before_claims(&self) -> usize {
        self.held.len().saturating_sub(self.reports.len())
    }

    /// Returns the jobs that the runner could start, in the order in which they should run.
    fn candidates(&self, draft: &Draft, horizon: Option<&Position>, result: &mut TurnResult) -> Vec<Position> {
        let mut candidates = Vec::new();
        // A job that this turn has requeued comes without parameters. The next turn claims it, and no job may overtake it.
        let mut incomplete = Vec::new();
        for job in draft.jobs().filter(|job| job.state == JobState::Queued && job.run_at.0 <= draft.now) {
            if matches!(&self.demand, Demand::Only(ids) if !ids.contains(&job.id)) {
                continue;
            }
            let position = job.position();
            if job.parameters.is_none() {
                result.has_more = true;
                incomplete.push(position);
            } else if horizon.is_some_and(|horizon| position > *horizon) {
                result.has_more = true;
            } else if self.held.contains_key(&job.id) || is_left_to_others(job, self.node, draft.now) {
                result.skipped += 1;
            } else {
                candidates.push(position);
            }
        }
        if let Some(first) = incomplete.iter().min() {
            candidates.retain(|position| position < first);
        }
        candidates.sort_unstable();
        candidates
    }

    /// Claims as many jobs as the runner has places for. Returns whether it left some that it would like to run.
    fn claim(&self, draft: &mut Draft, horizon: Option<&Position>, result: &mut TurnResult) -> bool {
        if draft.state.is_paused {
            result.has_more = false;
            return false;
        }
        let share = Share::of(&draft.state, self.runner);
        let is_leaving = matches!(self.demand, Demand::Only(_));
        result.capacity = if is_leaving { share.available } else { share.available.min(share.fair) } as usize;
        let free = result.capacity.saturating_sub(self.places_before_claims());
        let now = draft.now;
        let mut takes_suspect = self.takes_suspect;
        let mut bytes = 0;
        let mut has_backlog = false;
        for Position { id, .. } in self.candidates(draft, horizon, result) {
            if result.claimed.len() >= free.min(MAX_CLAIMS) || bytes >= MAX_CLAIMED_BYTES {
                has_backlog = true;
                break;
            }
            if draft.get(&id).is_some_and(is_suspect) && !std::mem::take(&mut takes_suspect) {
                result.has_waiting_suspect = true;
                result.skipped += 1;
                continue;
            }
            let Some(job) = draft.edit(&id) else { continue };
            job.state = JobState::Running;
            job.changed_at = MicroTime(now);
            job.details.runs = job.details.runs.wrapping_add(1);
            job.details.runner = self.runner.clone();
            job.details.node = self.node.clone();
            job.details.progress = None;
            bytes += job.parameters.as_ref().map_or(0, Str::len);
            result.claimed.push((job.clone(), now.since(job.run_at.0)));
        }
        result.has_more = (result.has_more || has_backlog || horizon.is_some()) && result.claimed.len() < free;
        has_backlog && share.is_owed && !is_leaving
    }

    /// Writes or removes the runner's lease. A runner without jobs only has one while it waits for its share.
    fn renew(&self, draft: &mut Draft, is_waiting: bool, result: &mut TurnResult) {
        let places = u32::try_from(self.places_before_claims() + result.claimed.len()).unwrap_or(u32::MAX);
        if places == 0 && !is_waiting {
            draft.state.leases.remove(self.runner);
            return;
        }
        let lease = draft.state.leases.entry(self.runner.clone()).or_default();
        let is_leaving = matches!(self.demand, Demand::Only(_));
        *lease = Lease { node: self.node.clone(), renewal: lease.renewal, places, is_leaving };
        result.is_renewed = self.is_heartbeat || !result.claimed.is_empty() || draft.writes_state();
        if result.is_renewed {
            draft.state.leases.entry(self.runner.clone()).or_default().renewal = self.renewal;
        }
    }
}

/// Removes the expired leases, and requeues every running job whose runner has no lease. That includes jobs that were
/// running when a backup was taken.
fn take_over(draft: &mut Draft, expired: &[Expired], own_runner: Option<&Str>) {
    let is_expired =
        |runner: &Str, lease: &Lease| expired.contains(&Expired { runner: runner.clone(), renewal: lease.renewal });
    draft.state.leases.retain(|runner, lease| Some(runner) == own_runner || !is_expired(runner, lease));
    let is_alive = |runner: &Str| Some(runner) == own_runner || draft.state.leases.contains_key(runner);
    let orphans = draft.jobs().filter(|job| job.state == JobState::Running && !is_alive(&job.details.runner));
    let now = draft.now;
    for id in Vec::from_iter(orphans.map(|job| job.id.clone())) {
        draft.edit(&id).into_iter().for_each(|job| apply_crash(job, now));
    }
}
