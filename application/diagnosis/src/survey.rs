//! A diagnosis that remembers what it could not see. Without that, a finding whose objects could not be read or judged
//! would look like a finding that is resolved.

mod sight;

use crate::checks::recently_failed_releases;
use crate::examine::{Examination, investigate};
use crate::finding::Diagnosis;
use crate::reader::Reader;
use crate::scene::{Subject, Want};
pub(crate) use sight::Sight;
use std::collections::BTreeSet;
use steersman_domain::Time;

/// The lists, logs and measurements that a diagnosis has asked for.
#[derive(Debug, Default)]
pub(crate) struct Reads {
    pub(crate) succeeded: BTreeSet<Want>,
    /// The reads that have failed, and those that were beyond the limits of the diagnosis.
    pub(crate) failed: BTreeSet<Want>,
}

impl Reads {
    fn of(examination: &Examination) -> Self {
        let scene = &examination.scene;
        let mut reads = Reads { failed: examination.unread.iter().cloned().collect(), ..Reads::default() };
        for (collection, listed) in &scene.listed {
            reads.note(Want::List(collection.clone()), listed.is_ok());
        }
        for (log, text) in &scene.logs {
            reads.note(Want::Log(log.clone()), text.is_some());
        }
        for (log, digest) in &scene.digests {
            reads.note(Want::Log(log.clone()), digest.is_some());
        }
        for (pod, usage) in &scene.usages {
            reads.note(Want::Usage(pod.clone()), usage.is_some());
        }
        for ((pod, query), inspection) in &scene.inspections {
            reads.note(Want::Inspection(pod.clone(), query.clone()), inspection.is_some());
        }
        for (pod, latest) in &scene.latest {
            reads.note(Want::Latest(pod.clone()), latest.is_some());
        }
        if let Some(traffic) = &scene.traffic {
            // A server that stays away leaves a gap for good, which must not keep every finding open.
            reads.note(Want::Traffic(Vec::new()), traffic.gaps.is_empty() || !traffic.routes.is_empty());
        }
        reads
    }

    fn note(&mut self, want: Want, has_succeeded: bool) {
        if has_succeeded {
            self.succeeded.insert(want);
        } else {
            self.failed.insert(want);
        }
    }
}

/// One of a series of diagnoses, for a [`Tracker`](crate::Tracker).
#[derive(Debug, Default)]
pub struct Survey {
    /// The result of the checks.
    pub diagnosis: Diagnosis,
    pub(crate) reads: Reads,
    pub(crate) sight: Sight,
}

impl Survey {
    /// Works like [`examine`](crate::examine()), and adds a warning for each release that has just failed.
    pub async fn of(reader: &dyn Reader, subject: &Subject, now: Time) -> Self {
        let examination = investigate(reader, subject, now).await;
        let reads = Reads::of(&examination);
        let sight = Sight::of(&examination, subject);
        let mut diagnosis = examination.diagnosis;
        diagnosis.findings.extend(recently_failed_releases(&examination.scene));
        Survey { diagnosis, reads, sight }
    }

    /// Returns whether anything could be read.
    pub fn has_read(&self) -> bool {
        !self.reads.succeeded.is_empty()
    }
}
