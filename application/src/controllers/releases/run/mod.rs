//! One reconciliation of a release in progress.

mod failure;
mod memory;
mod observation;
mod rollout;
mod workloads;

use super::health::Problem;
use super::preflight::Preflight;
use super::start::{self, Start};
use super::target::{Stamp, Target};
use super::{records, waiting_rollback};
use crate::controllers::cluster::api_access::ApiBoard;
use crate::controllers::{Moment, Outcome};
use crate::releases::{DEFAULT_TIMEOUT_SECONDS, Phase, RecordName, Release, Status, UNDO_SUFFIX, name_of};
use crate::snapshot::Snapshot;
pub(super) use memory::Memory;
use std::sync::Arc;
use std::time::Duration;

/// The time in which a client has to send the manifests of the Release that it has created.
const MANIFESTS_TIMEOUT: Duration = Duration::from_secs(30);
/// The limit of a message, which may quote a webhook or a registry.
const MAX_MESSAGE_CHARS: usize = 2048;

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
    board: &'a ApiBoard,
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
        board: &'a ApiBoard,
        now: Moment,
    ) -> Self {
        let status = release.status.clone().unwrap_or_default();
        Run { snapshot, release, memory, board, now, status, outcome: Outcome::default() }
    }

    /// Takes the next step. Returns the new status of the release, and the other writes.
    pub(super) fn advance(mut self) -> (Status, Outcome) {
        let rollback = waiting_rollback(self.release, self.snapshot).map(|it| name_of(&self.release.spec.project, it));
        match (self.status.phase, rollback) {
            (Phase::Pending, None) => self.start(),
            (Phase::Pending, Some(rollback)) => self.refuse(&format!("it was cancelled by rollback {rollback}")),
            (Phase::RollingOut | Phase::Observing, Some(rollback)) => {
                self.begin_undo(plain(format!("it was interrupted by rollback {rollback}")), &[]);
            }
            (Phase::RollingOut | Phase::Observing, None) => {
                if !self.await_diagnosis()
                    && let Err(problem) = self.proceed()
                {
                    self.fail(problem);
                }
            }
            (Phase::Undoing, rollback) => match self.undo(rollback.is_some()) {
                Ok(false) => {}
                Ok(true) => self.enter(Phase::Undone, &self.status.message.clone()),
                Err(problem) => {
                    let message = format!("{}; the undo also failed: {}", self.status.message, problem.message);
                    self.enter(Phase::Failed, &message);
                }
            },
            (Phase::Succeeded | Phase::Undone | Phase::Failed, _) => {}
        }
        (self.status, self.outcome)
    }

    fn enter(&mut self, phase: Phase, message: &str) {
        self.status.phase = phase;
        self.status.message = message.chars().take(MAX_MESSAGE_CHARS).collect();
        if phase.is_final() {
            self.status.finished_at = Some(self.now.time.truncated());
            self.status.known_findings.clear();
            self.status.open_ports.clear();
        }
    }

    fn elapsed(&self) -> Duration {
        self.now.monotonic.saturating_sub(self.memory.began)
    }

    fn timeout(&self) -> Duration {
        Duration::from_secs(self.release.spec.timeout_seconds.unwrap_or(DEFAULT_TIMEOUT_SECONDS))
    }

    fn refuse(&mut self, reason: &str) {
        self.enter(Phase::Failed, &format!("nothing was changed, because {reason}"));
    }

    fn start(&mut self) {
        if self.memory.preflight.is_none() {
            let Some(target) = self.await_turn() else { return };
            self.memory.preflight = Some(Preflight::new(Arc::new(target), self.release, self.snapshot, self.now));
        }
        self.status.saved_routes.clone_from(&self.memory.saved_routes);
        let Some(preflight) = &mut self.memory.preflight else { return };
        match preflight.advance(self.release, self.snapshot, self.board, self.now.monotonic, &mut self.status) {
            Ok(true) => self.enter(Phase::RollingOut, ""),
            Ok(false) => self.enter(Phase::Pending, "checking the sites as they are now"),
            Err(objection) => self.refuse(&objection.to_string()),
        }
    }

    /// Returns the state to reach, once it is this release's turn and its records are stored.
    fn await_turn(&mut self) -> Option<Target> {
        match start::next_step(self.release, self.snapshot) {
            Ok(Start::Ready(target, saved_routes)) => {
                self.memory.saved_routes = saved_routes;
                return Some(target);
            }
            Ok(Start::After(first)) => self.enter(Phase::Pending, &format!("waiting for release {first}")),
            Ok(Start::AwaitManifests) if self.elapsed() < MANIFESTS_TIMEOUT => {}
            Ok(Start::AwaitManifests) => self.refuse("its manifests have not arrived"),
            Ok(Start::Save(writes)) => match self.memory.rejection.take() {
                Some(rejection) => self.refuse(&rejection),
                None => self.outcome.writes = writes,
            },
            Err(refusal) => self.refuse(&refusal.to_string()),
        }
        None
    }

    fn target(&mut self, name: RecordName) -> Result<Arc<Target>, Problem> {
        if self.memory.target.is_none() {
            let record = records::read(self.release, name, self.snapshot);
            let target = record.and_then(|record| Target::decode(&record, &self.release.metadata.namespace).ok());
            self.memory.target = target.map(Arc::new);
        }
        self.memory
            .target
            .clone()
            .ok_or_else(|| plain("a Secret that holds the release record is missing or was replaced".to_owned()))
    }

    fn stamp(&self) -> Stamp {
        let spec = &self.release.spec;
        let mark = self.release.mark();
        if self.status.phase == Phase::Undoing {
            let cause = format!("undo of release {}", spec.number);
            return Stamp { mark: format!("{mark}{UNDO_SUFFIX}"), cause, undoes: Some(mark) };
        }
        let rollback = spec.rollback_to.map(|number| format!(", a rollback to {number}")).unwrap_or_default();
        let commit = spec.commit.as_ref().map(|commit| format!(", commit {commit}")).unwrap_or_default();
        Stamp { mark, cause: format!("release {} by {}{rollback}{commit}", spec.number, spec.author), undoes: None }
    }
}
