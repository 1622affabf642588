//! One reconciliation of a release in progress.

use super::health::{self, Health, Problem};
use super::records;
use super::requests::{self, Observation};
use super::start::{self, Start};
use super::target::{Stamp, Target, has_mark, unblock, unfinished_jobs};
use crate::controllers::{Moment, Outcome};
use crate::releases::{
    ContainerName, Count, DEFAULT_TIMEOUT_SECONDS, Phase, RecordName, Reference, Release, RequestBoard, Status,
};
use crate::snapshot::Snapshot;
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::{Kind, Object, Pod, Time, Uid};

/// The time in which a client has to send the manifests of the Release that it has created.
const MANIFESTS_TIMEOUT: Duration = Duration::from_secs(30);
/// The limit of a message, which may quote a webhook or a registry.
const MAX_MESSAGE_CHARS: usize = 2048;

/// The measurements of one step of a release. A new leader begins them again, so that an outage of the servers uses up
/// neither a time limit nor an observation.
#[derive(Debug)]
pub(super) struct Memory {
    uid: Uid,
    phase: Phase,
    stage: u32,
    began: Duration,
    /// The last time at which a workload or a Job of the release was still starting.
    unsettled_at: Time,
    /// The decoded record, which saves work.
    target: Option<Arc<Target>>,
    /// True once the snapshot has had all objects of the stage, so that they need no further comparison.
    is_written: bool,
    observation: Option<Observation>,
    /// The error of a write that the API has refused.
    pub(super) rejection: Option<String>,
}

impl Memory {
    /// Returns the earlier memory if the release is still at the same step, and else an empty one.
    pub(super) fn of(earlier: Option<Memory>, release: &Release, now: Moment) -> Self {
        let uid = release.metadata.uid.clone();
        let phase = release.phase();
        let stage = release.status.as_ref().map_or(0, |status| status.stage);
        match earlier {
            Some(memory) if memory.uid == uid && memory.phase == phase && memory.stage == stage => memory,
            Some(_) | None => Memory {
                uid,
                phase,
                stage,
                began: now.monotonic,
                unsettled_at: now.time.truncated(),
                target: None,
                is_written: false,
                observation: None,
                rejection: None,
            },
        }
    }
}

/// The state of all workloads of a release.
enum Verdict {
    Ready,
    Waiting(Problem),
    Failed(Problem),
}

pub(super) struct Run<'a> {
    snapshot: &'a Snapshot,
    release: &'a Release,
    memory: &'a mut Memory,
    board: &'a RequestBoard,
    now: Moment,
    status: Status,
    outcome: Outcome,
}

fn plain(message: String) -> Problem {
    Problem { message, container: None }
}

impl<'a> Run<'a> {
    pub(super) fn new(
        snapshot: &'a Snapshot,
        release: &'a Release,
        memory: &'a mut Memory,
        board: &'a RequestBoard,
        now: Moment,
    ) -> Self {
        let status = release.status.clone().unwrap_or_default();
        Run { snapshot, release, memory, board, now, status, outcome: Outcome::default() }
    }

    /// Takes the next step. Returns the new status of the release, and the other writes.
    pub(super) fn advance(mut self) -> (Status, Outcome) {
        match self.status.phase {
            Phase::Pending => self.start(),
            Phase::RollingOut | Phase::Observing => {
                if let Err(problem) = self.go_on() {
                    self.status.failed_container = problem.container;
                    self.enter(Phase::Undoing, &problem.message);
                }
            }
            Phase::Undoing => match self.undo() {
                Ok(false) => {}
                Ok(true) => self.enter(Phase::Undone, &self.status.message.clone()),
                Err(problem) => {
                    let message = format!("{}; the undo has failed too: {}", self.status.message, problem.message);
                    self.enter(Phase::Failed, &message);
                }
            },
            Phase::Succeeded | Phase::Undone | Phase::Failed => {}
        }
        (self.status, self.outcome)
    }

    fn enter(&mut self, phase: Phase, message: &str) {
        self.status.phase = phase;
        self.status.message = message.chars().take(MAX_MESSAGE_CHARS).collect();
        if phase.is_final() {
            self.status.finished_at = Some(self.now.time.truncated());
        }
    }

    fn elapsed(&self) -> Duration {
        self.now.monotonic.saturating_sub(self.memory.began)
    }

    fn timeout(&self) -> Duration {
        Duration::from_secs(self.release.spec.timeout_seconds.unwrap_or(DEFAULT_TIMEOUT_SECONDS))
    }

    fn start(&mut self) {
        let refusal = match start::next_step(self.release, self.snapshot) {
            Ok(Start::After(first)) => return self.enter(Phase::Pending, &format!("waiting for release {first}")),
            Ok(Start::AwaitManifests) if self.elapsed() < MANIFESTS_TIMEOUT => return,
            Ok(Start::AwaitManifests) => "its manifests have not arrived".to_owned(),
            Ok(Start::Save(writes)) => match self.memory.rejection.take() {
                Some(rejection) => rejection,
                None => return self.outcome.writes = writes,
            },
            Ok(Start::Ready) => return self.enter(Phase::RollingOut, ""),
            Err(refusal) => refusal.to_string(),
        };
        self.enter(Phase::Failed, &format!("nothing was changed, since {refusal}"));
    }

    fn target(&mut self, name: RecordName) -> Result<Arc<Target>, Problem> {
        if self.memory.target.is_none() {
            let record = records::read(self.release, name, self.snapshot);
            let target = record.and_then(|record| Target::decode(&record, &self.release.metadata.namespace).ok());
            self.memory.target = target.map(Arc::new);
        }
        self.memory.target.clone().ok_or_else(|| plain("a Secret with the record of the release is gone".to_owned()))
    }

    fn stamp(&self) -> Stamp {
        let spec = &self.release.spec;
        let mark = self.release.mark();
        if self.status.phase == Phase::Undoing {
            let cause = format!("undo of release {}", spec.number);
            return Stamp { mark: format!("{mark}/undo"), cause, undoes: Some(mark) };
        }
        let rollback = spec.rollback_to.map(|number| format!(", a rollback to {number}")).unwrap_or_default();
        let commit = spec.commit.as_ref().map(|commit| format!(", commit {commit}")).unwrap_or_default();
        Stamp { mark, cause: format!("release {} by {}{rollback}{commit}", spec.number, spec.author), undoes: None }
    }

    /// Writes the objects of a stage, and judges the workloads as soon as the snapshot has all of them.
    fn reach(&mut self, target: &Target, stage: u32) -> Result<Verdict, Problem> {
        if let Some(rejection) = self.memory.rejection.take() {
            return Err(plain(rejection));
        }
        if self.memory.is_written {
            return Ok(self.judge(target, stage));
        }
        let missing = target.missing(stage, &self.stamp(), self.snapshot);
        if !missing.writes.is_empty() || missing.awaits_deletion.is_some() {
            self.outcome.writes.extend(missing.writes);
            let awaited = missing.awaits_deletion.map(|key| format!("the earlier {} is ending", Reference::of(&key)));
            return Ok(Verdict::Waiting(plain(awaited.unwrap_or_else(|| "its objects are written".to_owned()))));
        }
        self.memory.is_written = true;
        Ok(self.judge(target, stage))
    }

    /// Returns the workloads that decide the result. A release is not undone for a workload that it has not changed,
    /// since that would block the very release that mends another.
    fn judged(&self, workloads: &[&'a Object]) -> Vec<&'a Object> {
        let stamp = self.stamp();
        let is_changed = |workload: &Object| has_mark(workload, &stamp.mark);
        let judges_all = stamp.undoes.is_none() && !workloads.iter().any(|it| it.kind() != Kind::Job && is_changed(it));
        workloads.iter().copied().filter(|it| judges_all || it.kind() == Kind::Job || is_changed(it)).collect()
    }

    fn health(&self, workload: &Object) -> Health {
        let since = self.release.metadata.creation_timestamp.unwrap_or_default();
        health::of(workload, self.snapshot, since, self.now.time)
    }

    fn judge(&mut self, target: &Target, stage: u32) -> Verdict {
        let is_last_stage = target.stage_after(stage).is_none();
        let mut workloads = target.workloads(stage, self.snapshot);
        if is_last_stage {
            workloads = self.judged(&workloads);
        } else {
            workloads.retain(|it| it.kind() == Kind::Job || has_mark(it, &self.release.mark()));
        }
        let states: Vec<Health> = workloads.iter().map(|workload| self.health(workload)).collect();
        let is_unsettled = states.iter().any(|state| state.is_starting);
        if is_unsettled {
            self.memory.unsettled_at = self.now.time.truncated();
        }
        // A program may exit until its database is there, so such an exit decides nothing.
        let is_settled_at = |exit: Time| !is_unsettled && exit >= self.memory.unsettled_at;
        let mut failures = states.iter().filter_map(|state| state.failure.as_ref());
        if let Some(failure) = failures.find(|failure| failure.retried_after.is_none_or(is_settled_at)) {
            return Verdict::Failed(failure.problem.clone());
        }
        for workload in &workloads {
            if let Object::StatefulSet(set) = workload {
                self.outcome.writes.extend(unblock(set, self.snapshot));
            }
        }
        // The next stage awaits only the Jobs.
        let awaited = workloads.iter().zip(states).filter(|(it, _)| is_last_stage || it.kind() == Kind::Job);
        let mut waiting: Vec<Health> = awaited.map(|(_, state)| state).filter(|it| it.waits.is_some()).collect();
        waiting.sort_by_key(|state| (state.failure.is_none(), !state.is_starting));
        waiting.into_iter().find_map(|state| state.waits).map_or(Verdict::Ready, Verdict::Waiting)
    }

    /// Returns whether a verdict is `Ready`, and an error if the step has failed or has used up its time.
    fn is_ready(&self, verdict: &Verdict, limit: Duration) -> Result<bool, Problem> {
        match verdict {
            Verdict::Ready => Ok(true),
            Verdict::Waiting(_) if self.elapsed() < limit => Ok(false),
            Verdict::Waiting(problem) => {
                Err(Problem { message: format!("after {}s, {}", limit.as_secs(), problem.message), ..problem.clone() })
            }
            Verdict::Failed(problem) => Err(problem.clone()),
        }
    }

    fn go_on(&mut self) -> Result<(), Problem> {
        let target = self.target(RecordName::Manifests)?;
        if self.status.baseline.is_none() && !target.routes.is_empty() {
            self.status.baseline = self.board.read().1.map(|sample| requests::recent(&sample, &target.routes));
        }
        let is_written = self.memory.is_written || self.status.phase == Phase::Observing;
        // An undo would bring back a project that its user is taking down.
        if is_written && let Some(key) = target.absent(self.status.stage, self.snapshot) {
            let message = format!("{} was deleted during the release, which is not undone", Reference::of(&key));
            self.enter(Phase::Failed, &message);
            return Ok(());
        }
        if self.status.phase == Phase::Observing { self.observe(&target) } else { self.roll_out(&target) }
    }

    fn roll_out(&mut self, target: &Target) -> Result<(), Problem> {
        let stage = self.status.stage;
        let verdict = self.reach(target, stage)?;
        if !self.is_ready(&verdict, self.timeout())? {
            if let Verdict::Waiting(problem) = verdict {
                self.enter(Phase::RollingOut, &problem.message);
            }
            return Ok(());
        }
        if let Some(next) = target.stage_after(stage) {
            self.status.stage = next;
            return Ok(());
        }
        let removals = target.removals(&self.stamp(), self.snapshot);
        let seconds = self.release.spec.observe_seconds;
        if !removals.is_empty() {
            self.outcome.writes.extend(removals);
        } else if seconds > 0 {
            self.enter(Phase::Observing, &format!("the pods are ready, and are observed for {seconds}s"));
        } else {
            self.succeed(target, "the pods are ready");
        }
        Ok(())
    }

    fn observe(&mut self, target: &Target) -> Result<(), Problem> {
        let window = Duration::from_secs(self.release.spec.observe_seconds);
        let verdict = self.judge(target, self.status.stage);
        let is_ready = self.is_ready(&verdict, window + self.timeout())?;
        let mut result = format!("the pods have run for {}s", window.as_secs());
        if !target.routes.is_empty() {
            let (number, sample) = self.board.read();
            let observation = self.memory.observation.get_or_insert_with(|| Observation::after(number));
            if let Some(sample) = sample {
                observation.add(number, &sample, &target.routes);
            }
            let rise = observation.rise_above(self.status.baseline.unwrap_or_default());
            result = format!("{result}, and {}", summary(observation));
            if let Some(message) = rise {
                return Err(Problem { message, container: self.new_container(target) });
            }
        }
        if is_ready && self.elapsed() >= window {
            self.succeed(target, &result);
        }
        Ok(())
    }

    /// Returns a new container of the release, preferably one that declares a port. Its log has the errors.
    fn new_container(&self, target: &Target) -> Option<ContainerName> {
        let workloads = self.judged(&target.workloads(self.status.stage, self.snapshot));
        let pods = workloads.into_iter().flat_map(|workload| health::new_pods(workload, self.snapshot));
        let containers = pods.flat_map(|pod: &Arc<Pod>| pod.spec.containers.iter().map(move |it| (pod, it)));
        let (pod, container) = containers.min_by_key(|(_, container)| container.ports.is_empty())?;
        Some(ContainerName { pod: pod.metadata.name.clone(), container: container.name.clone() })
    }

    fn succeed(&mut self, target: &Target, result: &str) {
        let workloads = target.workloads(self.status.stage, self.snapshot);
        let unready = workloads.into_iter().find_map(|workload| self.health(workload).waits);
        let warning = unready.map(|problem| format!("; an unchanged workload is not ready: {}", problem.message));
        self.enter(Phase::Succeeded, &format!("{result}{}", warning.unwrap_or_default()));
    }

    /// Returns whether the earlier objects are back and ready.
    fn undo(&mut self) -> Result<bool, Problem> {
        let before = self.target(RecordName::Before)?;
        let mut removals = before.removals(&self.stamp(), self.snapshot);
        removals.extend(unfinished_jobs(&self.release.metadata.namespace, &self.release.mark(), self.snapshot));

        let verdict = self.reach(&before, 0)?;
        let is_ready = self.is_ready(&verdict, self.timeout());
        if removals.is_empty() {
            return is_ready;
        }
        // `reach` has already deleted a StatefulSet that has to be gone first, and its deletion awaits the pods.
        if self.outcome.writes.is_empty() {
            self.outcome.writes = removals;
        }
        Ok(false)
    }
}

fn summary(observation: &Observation) -> String {
    let Count { requests, failures } = observation.seen;
    let gap = if observation.is_partial { " (a server has not reported its gateway's counts)" } else { "" };
    match requests {
        _ if !observation.has_samples() => "no gateway has reported its requests".to_owned(),
        0 => format!("the gateway has had no requests to judge them by{gap}"),
        _ => format!("{failures} of {requests} requests got a status 5xx{gap}"),
    }
}
