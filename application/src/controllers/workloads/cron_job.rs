//! The CronJob controller: creates a Job at each scheduled time and deletes old ones. The name of a
//! Job contains its scheduled time, so that no time gets two Jobs after retries. The controller
//! sleeps until the next scheduled time. Source of the algorithm: Kubernetes
//! `pkg/controller/cronjob/cronjob_controllerv2.go`.

use crate::client::{DeleteOptions, Part, Propagation, Write};
use crate::controllers::ownership::controller_reference;
use crate::controllers::{Moment, Note, Outcome, Reconciler};
use crate::snapshot::Snapshot;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::cron::{Cron, TimeZone, time_zone};
use steersman_domain::ports::Change;
use steersman_domain::{
    CRON_JOB_TIME, CronJob, CronJobStatus, Job, Key, Kind, Namespace, Object, ObjectReference, Resource, Stored, Str,
    Time, Uid, jobs,
};

/// Number of missed start times above which a warning event is recorded.
const MISSED_TIMES_WARNING: usize = 100;
/// Period in which a time skipped by a clock change is reported: one hour, in case a new leader
/// starts late.
const SKIPPED_TIME_WINDOW_MICROS: i64 = 3_600_000_000;

/// Time by which a recorded time may be in the future and still count. Leaders differ in their clocks, and a small
/// step back must not repeat a run.
const MAX_CLOCK_SKEW: Duration = Duration::from_secs(60);

/// State of a CronJob between passes. Losing it costs a duplicate event.
#[derive(Clone, Debug, Default)]
struct CronJobState {
    uid: Uid,
    /// The last scheduled time whose Job name is already taken.
    taken: Option<Time>,
    /// Takes the place of the creation time, if the clock was set back to before the creation.
    began: Option<Time>,
    /// The last schedule time from before the clock was set back. It counts again when the clock is corrected.
    displaced: Option<Time>,
    /// The last reported message, to avoid duplicates.
    last_event: String,
}

impl CronJobState {
    /// Sets aside the recorded times that are in the future. Returns the start of the schedule.
    fn follow_clock(&mut self, cron: &CronJob, now: Time) -> Time {
        self.taken.take_if(|taken| is_ahead(*taken, now));
        self.displaced = self.displaced.max(cron.status.last_schedule_time.filter(|last| is_ahead(*last, now)));
        let created = cron.metadata.creation_timestamp.unwrap_or(now);
        if !is_ahead(created, now) {
            self.began = None;
            return created;
        }
        self.began.take_if(|began| is_ahead(*began, now));
        *self.began.get_or_insert(now)
    }
}

/// The CronJob controller.
#[derive(Clone, Debug, Default)]
pub struct CronJobs {
    states: BTreeMap<Key, CronJobState>,
}

impl Reconciler for CronJobs {
    fn name(&self) -> &'static str {
        "cronjob-controller"
    }

    fn triggers(&self, change: &Change, _: &Snapshot) -> Vec<Key> {
        match change.key().kind {
            Kind::CronJob => vec![change.key().clone()],
            Kind::Job => {
                let (before, after): (Option<&Arc<Stored>>, Option<&Arc<Stored>>) = match change {
                    Change::Put { before, after } => (before.as_ref(), Some(after)),
                    Change::Delete { before, .. } => (Some(before), None),
                };
                [before, after].into_iter().flatten().filter_map(|stored| owner(stored.typed::<Job>()?)).collect()
            }
            _ => Vec::new(),
        }
    }

    fn all(&self, snapshot: &Snapshot) -> Vec<Key> {
        snapshot.all::<CronJob>().map(|cron| cron.key()).collect()
    }

    fn reconcile(&mut self, snapshot: &Snapshot, key: &Key, now: Moment) -> Outcome {
        let Some(cron) = snapshot.get::<CronJob>(&key.namespace, &key.name) else {
            self.states.remove(key);
            return Outcome::default();
        };
        let states = self.states.entry(key.clone()).or_default();
        if states.uid != cron.metadata.uid {
            *states = CronJobState { uid: cron.metadata.uid.clone(), ..CronJobState::default() };
        }
        let began = states.follow_clock(cron, now.time);
        let mut jobs: Vec<&Arc<Job>> = snapshot.controlled::<Job>(&cron.metadata.uid).collect();
        // Jobs with a creation time in the future are older than those created since the clock was set back.
        jobs.sort_by_key(|job| {
            let created = job.metadata.creation_timestamp;
            (!created.is_some_and(|created| is_ahead(created, now.time)), created, job.metadata.name.clone())
        });
        let mut outcome = Outcome::default();
        let pass = CronJobPass { cron, key, snapshot, now, began, jobs: &jobs };
        let status = pass.status(states);
        pass.update_status(&status, &mut outcome);
        if !cron.metadata.is_deleting() {
            pass.delete_old_jobs(&mut outcome);
            pass.start(&status, states, &mut outcome);
        }
        outcome
    }
}

/// Returns whether a recorded time dates from before the clock was set back.
fn is_ahead(time: Time, now: Time) -> bool {
    time.since(now) > MAX_CLOCK_SKEW
}

fn owner(job: &Job) -> Option<Key> {
    let owner = job.metadata.controller().filter(|owner| owner.kind == "CronJob")?;
    Some(Key::from_parts(Kind::CronJob, job.metadata.namespace.clone(), owner.name.clone()))
}

/// Input of a decision about a CronJob.
struct CronJobPass<'a> {
    cron: &'a Arc<CronJob>,
    key: &'a Key,
    snapshot: &'a Snapshot,
    now: Moment,
    /// The start of its schedule.
    began: Time,
    /// Its Jobs, oldest first.
    jobs: &'a [&'a Arc<Job>],
}

impl CronJobPass<'_> {
    fn active(&self) -> impl Iterator<Item = &Arc<Job>> {
        self.jobs.iter().copied().filter(|job| job.finished().is_none())
    }

    /// Returns the status derived from the Jobs.
    fn status(&self, state: &CronJobState) -> CronJobStatus {
        let old = &self.cron.status;
        let reference = |job: &Arc<Job>| ObjectReference {
            kind: "Job".into(),
            api_version: Job::KIND.info().api_version.into(),
            namespace: job.metadata.namespace.clone(),
            name: job.metadata.name.clone(),
            uid: job.metadata.uid.clone(),
            ..ObjectReference::default()
        };
        let due = |job: &&Arc<Job>| job.metadata.annotations.get(CRON_JOB_TIME).and_then(|t| Time::parse(t).ok());
        let ended = |job: &&Arc<Job>| job.finished().filter(|c| c.kind == "Complete").and(job.status.completion_time);
        let now = self.now.time;
        let has_passed = |time: &Time| !is_ahead(*time, now);
        let scheduled =
            self.jobs.iter().filter_map(due).chain(state.displaced).filter(has_passed).chain(state.taken).max();
        let succeeded = self.jobs.iter().filter_map(ended).chain(old.last_successful_time).filter(has_passed).max();
        // After the clock was set back, the schedule continues from the present, and catches up on nothing.
        let last = old.last_schedule_time.map(|last| if is_ahead(last, now) { now.truncated() } else { last });
        CronJobStatus {
            active: self.active().map(reference).collect(),
            last_schedule_time: last.max(scheduled),
            last_successful_time: succeeded,
            extra: old.extra.clone(),
        }
    }

    fn update_status(&self, status: &CronJobStatus, outcome: &mut Outcome) {
        if *status == self.cron.status {
            return;
        }
        let at = outcome.writes.len();
        for gone in self.cron.status.active.iter().filter(|old| status.active.iter().all(|new| new.uid != old.uid)) {
            let job = self.jobs.iter().find(|job| job.metadata.uid == gone.uid);
            let note = match job.and_then(|job| job.finished()) {
                Some(end) => {
                    let message = format!("Saw completed job: {}, condition: {}", gone.name, end.kind);
                    self.note(false, "SawCompletedJob", message)
                }
                None => self.note(false, "MissingJob", format!("Active job went missing: {}", gone.name)),
            };
            outcome.notes_of_writes.push((at, note));
        }
        let mut changed = CronJob::clone(self.cron);
        changed.status = status.clone();
        outcome.writes.push(Write::Update(Object::CronJob(Arc::new(changed)), Part::Status));
    }

    /// Deletes the oldest finished Jobs beyond the history limits.
    fn delete_old_jobs(&self, outcome: &mut Outcome) {
        let spec = &self.cron.spec;
        let limits = [
            ("Complete", spec.successful_jobs_history_limit.unwrap_or(3)),
            ("Failed", spec.failed_jobs_history_limit.unwrap_or(1)),
        ];
        for (kind, keep) in limits {
            let finished =
                |job: &&&Arc<Job>| !job.metadata.is_deleting() && job.finished().is_some_and(|c| c.kind == kind);
            let finished: Vec<_> = self.jobs.iter().filter(finished).collect();
            let surplus = finished.len().saturating_sub(usize::try_from(keep).unwrap_or(0));
            for job in finished.into_iter().take(surplus) {
                self.delete(job, outcome);
            }
        }
    }

    fn delete(&self, job: &Job, outcome: &mut Outcome) {
        let options = DeleteOptions {
            uid: Some(job.metadata.uid.clone()),
            propagation: Some(Propagation::Background),
            ..DeleteOptions::default()
        };
        let note = self.note(false, "SuccessfulDelete", format!("Deleted job {}", job.metadata.name));
        outcome.write_with_event(Write::Delete(job.key(), options), note);
    }

    /// Creates the Job that is due, or sets a timer for the next one.
    fn start(&self, status: &CronJobStatus, state: &mut CronJobState, outcome: &mut Outcome) {
        let spec = &self.cron.spec;
        if spec.suspend == Some(true) {
            return outcome.why.push("suspended".into());
        }
        let zone = time_zone(spec.time_zone.as_deref().unwrap_or_default());
        let (schedule, zone) = match (Cron::parse(&spec.schedule), zone) {
            (Ok(schedule), Ok(zone)) => (schedule, zone),
            (Err(reason), _) => return outcome.why.push(format!("invalid schedule: {reason}")),
            (_, Err(reason)) => return outcome.why.push(format!("invalid time zone: {reason}")),
        };
        let now = self.now.time;
        let last = status.last_schedule_time.unwrap_or(self.began);
        let schedule = schedule.starting(last);
        self.report_skipped_time(&schedule, &zone, state, outcome);
        match schedule.next(now, &zone) {
            Some(next) => outcome.requeue_after(next.since(now)),
            None => outcome.why.push("the schedule has no future time".into()),
        }
        let mut after = last.max(state.taken.unwrap_or(self.began));
        let deadline = spec.starting_deadline_seconds.map(|s| Duration::from_secs(u64::try_from(s).unwrap_or(0)));
        if let Some(deadline) = deadline {
            // Times beyond the starting deadline are not considered.
            let begin = i64::try_from(deadline.as_micros()).unwrap_or(i64::MAX);
            after = after.max(Time::from_micros(now.micros().saturating_sub(begin).saturating_sub(1)));
        }
        let skipped = if self.runs_skipped_times() { schedule.skipped(after, now, &zone) } else { None };
        let last = schedule.last(after, now, &zone, MISSED_TIMES_WARNING);
        let Some((due, too_many)) = last.or(skipped.map(|(change, _)| (change, false))) else {
            return outcome.why.push("no Job is due".into());
        };
        if too_many {
            let message =
                "too many missed start times. Set or decrease .spec.startingDeadlineSeconds or check clock skew";
            self.record_event("TooManyMissedTimes", message.into(), due, state, outcome);
        }
        if deadline.is_some_and(|deadline| due.after(deadline) < now) {
            let message = format!("Missed scheduled time to start a job: {due}");
            return self.record_event("MissSchedule", message, due, state, outcome);
        }
        let running: Vec<&Arc<Job>> = self.active().collect();
        match spec.concurrency_policy.as_str() {
            "Forbid" if !running.is_empty() => {
                outcome
                    .why
                    .push(format!("{} is still running: the Job for {due} is delayed", running[0].metadata.name));
                let message = "Not starting job because prior execution is running and concurrency policy is Forbid";
                return self.record_event("JobAlreadyActive", message.into(), due, state, outcome);
            }
            "Replace" => {
                running.iter().filter(|job| !job.metadata.is_deleting()).for_each(|job| self.delete(job, outcome))
            }
            _ => {}
        }
        if self.snapshot.get::<Namespace>("", &self.key.namespace).is_some_and(|n| n.is_terminating()) {
            return outcome.why.push("the namespace is terminating: no Job is created".into());
        }
        let job = self.job(due);
        outcome.why.push(format!("scheduled for {due}: creating Job {}", job.metadata.name));
        let note = self.note(false, "SuccessfulCreate", format!("Created job {}", job.metadata.name));
        outcome.write_with_event(Write::Create(Object::Job(Arc::new(job))), note);
        // The new Job triggers the next pass; a rejected write triggers a retry.
        if self.snapshot.get::<Job>(&self.key.namespace, &self.name(due)).is_some() {
            state.taken = Some(due);
        }
        outcome.requeue_after(Duration::from_secs(10));
    }

    /// Returns whether a time that the clocks skip runs at the moment of the change, as in cron. Kubernetes leaves it out,
    /// but the schedule of a background job promises to catch up on missed times.
    fn runs_skipped_times(&self) -> bool {
        jobs::queue(&self.cron.metadata).is_some()
    }

    /// Reports a scheduled time that does not exist because clocks were put forward, and sets a
    /// timer for the next one.
    fn report_skipped_time(&self, schedule: &Cron, zone: &TimeZone, state: &mut CronJobState, outcome: &mut Outcome) {
        let now = self.now.time;
        let recently = Time::from_micros(now.micros().saturating_sub(SKIPPED_TIME_WINDOW_MICROS)).max(self.began);
        if !self.runs_skipped_times()
            && let Some((change, missed)) = schedule.skipped(recently, now, zone)
        {
            let message = format!("The clock change skipped {missed}: no job is started for that time");
            self.record_event("SkippedByClockChange", message, change, state, outcome);
        }
        let next = schedule.next(now, zone).and_then(|next| schedule.skipped(now, next, zone));
        if let Some((change, _)) = next {
            outcome.requeue_after(change.since(now));
        }
    }

    fn name(&self, due: Time) -> Str {
        format!("{}-{}", self.cron.metadata.name, due.secs().div_euclid(60)).into()
    }

    fn job(&self, due: Time) -> Job {
        let template = &self.cron.spec.job_template;
        let mut job = Job::default();
        job.metadata.name = self.name(due);
        job.metadata.namespace = self.cron.metadata.namespace.clone();
        job.metadata.labels = template.metadata.labels.clone();
        job.metadata.annotations = template.metadata.annotations.clone();
        job.metadata.annotations.insert(CRON_JOB_TIME, due.to_string().into());
        job.metadata.owner_references = vec![controller_reference(&**self.cron)];
        job.spec = template.spec.clone();
        job
    }

    /// Records an event about a scheduled time, once.
    fn record_event(
        &self,
        reason: &'static str,
        message: String,
        due: Time,
        state: &mut CronJobState,
        outcome: &mut Outcome,
    ) {
        outcome.why.push(message.clone());
        let event = format!("{reason} {due}");
        if state.last_event != event {
            state.last_event = event;
            let is_warning = reason != "JobAlreadyActive";
            outcome.notes.push(self.note(is_warning, reason, message));
        }
    }

    fn note(&self, is_warning: bool, reason: &'static str, message: String) -> Note {
        Note { about: self.key.clone(), uid: self.cron.metadata.uid.clone(), is_warning, reason, message }
    }
}
