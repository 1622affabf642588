//! The end of a failed release: its explanation, and the return to the earlier objects.

use super::memory::Unexplained;
use super::{MAX_MESSAGE_CHARS, Run};
use crate::controllers::releases::diagnosis::{Answer, PendingDiagnosis};
use crate::controllers::releases::health::Problem;
use crate::controllers::releases::pulls;
use crate::controllers::releases::target::unfinished_jobs;
use crate::releases::{Message, Phase, RecordName};
use std::time::Duration;

/// The longest that a rollback waits for the diagnosis. The site may be down meanwhile.
const DIAGNOSIS_TIMEOUT: Duration = Duration::from_secs(3);
/// The findings and the lines of changes that a status keeps.
const MAX_FINDINGS: usize = 3;
const MAX_CHANGES: usize = 40;

impl Run<'_> {
    /// Asks for a diagnosis, and starts the undo once that is there.
    pub(super) fn fail(&mut self, problem: Problem) {
        let (Ok(target), true) = (self.target(RecordName::Manifests), self.board.inquiries().is_served()) else {
            return self.begin_undo(problem, &[]);
        };
        let workloads = self.judged(&target.workloads(self.status.stage, self.snapshot));
        let objects = workloads.into_iter().cloned().collect();
        let namespace = &self.release.metadata.namespace;
        let diagnosis = PendingDiagnosis::ask(self.board.inquiries(), namespace, objects, self.now.monotonic);
        self.memory.failure = Some(Unexplained { problem, diagnosis });
    }

    /// Returns whether the release has failed. It then waits for its diagnosis, or has just started its undo.
    pub(super) fn await_diagnosis(&mut self) -> bool {
        let Some(Unexplained { problem, diagnosis }) = &self.memory.failure else { return false };
        let findings = match diagnosis.answer(self.now.monotonic, DIAGNOSIS_TIMEOUT) {
            Answer::Awaited => return true,
            Answer::Received(diagnosis) => Vec::from_iter(diagnosis.findings.iter().map(|it| it.text.clone())),
            Answer::Unavailable => Vec::new(),
        };
        self.begin_undo(problem.clone(), &findings);
        true
    }

    pub(super) fn record_findings(&mut self, findings: &[String]) {
        let findings = findings.iter().take(MAX_FINDINGS);
        self.status.findings = findings.map(|text| Message { message: shortened(text) }).collect();
    }

    pub(super) fn begin_undo(&mut self, problem: Problem, findings: &[String]) {
        self.record_findings(findings);
        if let Ok(target) = self.target(RecordName::Manifests) {
            self.status.changes = target.changes.iter().take(MAX_CHANGES).map(|line| shortened(line)).collect();
            let more = target.changes.len().saturating_sub(MAX_CHANGES);
            self.status.changes.extend((more > 0).then(|| format!("and {more} more objects")));
        }
        self.status.failed_container = problem.container;
        self.enter(Phase::Undoing, &problem.message);
    }

    /// Returns whether the earlier objects are back and ready. A waiting rollback takes over as soon as they are back.
    pub(super) fn undo(&mut self, is_rollback_waiting: bool) -> Result<bool, Problem> {
        let before = self.target(RecordName::Before)?;
        let mut removals = before.removals(&self.stamp(), self.snapshot);
        removals.extend(unfinished_jobs(&self.release.metadata.namespace, &self.release.mark(), self.snapshot));
        removals.extend(pulls::clean_up(self.release, self.snapshot));

        let verdict = self.reach(&before, 0)?;
        let is_handed_over = is_rollback_waiting && self.memory.is_written;
        let is_ready = if is_handed_over { Ok(true) } else { self.is_ready(&verdict, self.timeout()) };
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

fn shortened(text: &str) -> String {
    text.chars().take(MAX_MESSAGE_CHARS).collect()
}
